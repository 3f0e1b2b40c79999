/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the BEAM members that have a relay, and chooses one for a request. */
#ifndef HOLT_NODE_SOCKET_RELAYS_H
#define HOLT_NODE_SOCKET_RELAYS_H

#include "socket/state.h"

enum relay_state {
  RELAY_PROBED,
  RELAY_PRESENT,
  RELAY_ABSENT
};

struct relay {
  struct list link; /* In server->relays. */
  struct dist_peer *peer;
  enum relay_state state;
  bool serves_entities; /* It knows entity requests and timeouts. */
  uint64_t probed_ms;
  struct term_writer pid; /* If it is present. */
};

struct choice {
  struct server *server;
  const struct dist_peer *pinned;
  const struct dist_peer *holder;
  bool needs_entities;
  /* The fields below are the result. */
  bool is_holder_without; /* The holder's node has no relay. */
  unsigned rank;
  struct relay *relay;
  struct term_slice instance; /* Its name on that node. */
};

/* Finds the best relay among the members of an instance, if there is one. */
void relays_choose(struct choice *choice, const struct instance *instance);

/* Returns the program's pin for the instance, or NULL if memory runs out. */
struct pin *relays_pin(struct program *program,
                       const struct instance *instance);

/* Returns whether the chosen relay can take the request now.  Otherwise the
 * request has been refused. */
bool relays_admit(struct program *program, const struct request *request,
                  const struct relay *relay);

/* Sends the message of a request to a relay.  After false, the request has been
 * refused. */
bool relays_send(struct program *program, const struct request *request,
                 const struct relay *relay, const struct term_writer *message);

#endif /* HOLT_NODE_SOCKET_RELAYS_H */

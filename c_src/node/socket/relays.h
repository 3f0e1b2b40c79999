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
  bool serves_trips;    /* It is of release 0.10.0 or later. */
  struct list trips;
  uint64_t heard_ms; /* Its latest report or answer to a question. */
  uint64_t asked_ms; /* The first question since then, or 0. */
  uint64_t probed_ms;
  struct term_writer pid; /* If it is present. */
};

struct choice {
  struct server *server;
  const struct dist_peer *pinned;
  const struct dist_peer *holder;
  const struct dist_peer *preferred; /* Unless the holder's node will do. */
  bool is_known;                     /* The daemon has the key. */
  bool needs_entities;
  bool needs_trips;
  bool prefers_trips; /* A proxy cannot have a request repeated in order. */
  /* The fields below are the result. */
  bool is_holder_without; /* The holder's node has no such relay. */
  unsigned rank;
  struct relay *relay;
  struct term_slice instance; /* Its name on that node. */
};

/* Finds the best relay among the members of an instance, if there is one. */
void relays_choose(struct choice *choice, const struct instance *instance);

/* Visits the relays of an instance's connected members, also the absent ones.
 * instance is its name on that node. */
typedef void (*relays_visit_fn)(void *user, struct relay *relay,
                                struct term_slice instance);
void relays_each(struct server *server, const struct instance *instance,
                 relays_visit_fn visit, void *user);

void relays_note_heard(struct server *server, const struct dist_peer *peer);

/* Returns whether a node is not reading, or has yet to answer the probe.
 * Accepts NULL. */
bool relays_have_backlog(const struct server *server,
                         const struct dist_peer *peer);

/* Returns the node of the program's pin, or NULL.  Accepts a NULL program. */
const struct dist_peer *relays_pinned(const struct program *program,
                                      const struct instance *instance);

/* Returns the program's pin for the instance, or NULL if memory runs out. */
struct pin *relays_pin(struct program *program,
                       const struct instance *instance);

/* Returns whether the chosen relay can take the request now.  Otherwise the
 * request has been refused. */
bool relays_admit(struct program *program, const struct request *request,
                  const struct relay *relay);

/* Sends the message of a request to a proxy.  After false, the request has been
 * refused. */
bool relays_send(struct program *program, const struct request *request,
                 const struct relay *relay, const struct term_writer *message);

/* Sends a message to a relay that is present.  Returns false if the writer has
 * run out of memory. */
bool relays_post(struct server *server, const struct relay *relay,
                 const struct term_writer *message);

/* Serve a request through the chosen relay's proxy, or refuse it. */
void relay_to_proxy(struct program *program, const struct request *request,
                    const struct choice *choice,
                    const struct instance *instance);
void entity_to_proxy(struct program *program, const struct request *request,
                     const struct choice *choice, const struct instance *type);

/* Takes back the errands of the trips after this one, which a stopping relay
 * has not seen. */
void trips_refuse_after(struct relay *relay, uint64_t last);

/* Ends the trips of a lost relay.  why follows its name in the log. */
void trips_abandon(struct relay *relay, const char *why);

/* Ends those of a silent relay, unless outages.c keeps them. */
void trips_leave_silent(struct relay *relay);

#endif /* HOLT_NODE_SOCKET_RELAYS_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Ask: a gen_server:call to the daemon, and what it sends after that, as a
 * hidden node of the moment.
 *
 * The node has a random name, is registered nowhere, and is gone when the
 * program ends.
 *
 * Threads: none.
 */
#ifndef HOLT_CLIENT_ASK_H
#define HOLT_CLIENT_ASK_H

#include <stdint.h>

#include <ei.h>

#include <holt/etf.h>

#include "secret.h"
#include "transport.h"

struct ask {
  ei_cnode node;
  ei_x_buff request; /* Being written: what is called. */
  ei_x_buff reply;
  unsigned timeout_ms;
  int socket; /* Or -1. */
  bool wrong_cookie;
  struct transport transport;
};

/* Connects.  On failure, ask->transport.error says why. */
bool ask_open(struct ask *ask, const char *node, const struct route *route,
              const struct secret *cookie, unsigned timeout_ms);
void ask_close(struct ask *ask);

/* Begin a request: one term has to be appended to ask->request. */
bool ask_begin(struct ask *ask);

/* The same for a gen_server:cast. */
bool ask_begin_cast(struct ask *ask);

/* Send it, and read the answer, which is well-formed and lives until the next
 * request. */
bool ask_call(struct ask *ask, struct holt_etf_reader *answer,
              const char **why);

/* The same in two steps, for who does other things meanwhile. */
bool ask_send(struct ask *ask, const char **why);

/* Sends the request to another process of the daemon. */
bool ask_send_to(struct ask *ask, erlang_pid *pid, const char **why);

/* Waits for the answer to what was sent. */
bool ask_await(struct ask *ask, unsigned timeout_ms,
               struct holt_etf_reader *answer, const char **why);

enum ask_heard {
  ASK_NOTHING, /* Until then. */
  ASK_OTHER,   /* A tick, which was answered; what is not for us. */
  ASK_ANSWER,
  ASK_LOST /* See why. */
};
enum ask_heard ask_next(struct ask *ask, uint64_t until_ms,
                        struct holt_etf_reader *answer, const char **why);

/* A clock that does not go back. */
uint64_t ask_now_ms(void);

/* Waits for the next message, and fails once not even a tick has come for
 * silence_ms.  The message lives until the next request or message. */
bool ask_hear(struct ask *ask, unsigned silence_ms,
              struct holt_etf_reader *message, const char **why);

#endif /* HOLT_CLIENT_ASK_H */

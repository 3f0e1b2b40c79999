/* SPDX-License-Identifier: Apache-2.0 */
/* Replies to calls. */
#ifndef HOLT_NODE_REPLY_H
#define HOLT_NODE_REPLY_H

#include "dist/dist.h"

/* Somebody who waits for an answer. */
struct caller {
  struct dist_peer *peer;
  uint32_t process;       /* Of ours, that answers. */
  struct term_slice from; /* As of the call: a term. */
};

/* Send what was written, or what went wrong with that.  True: the former.  The
 * writer may be empty after this. */
bool commands_reply(const struct caller *caller, struct term_writer *answer);

/* {error, {What, Text}}, in place of what was written. */
void commands_put_error(struct term_writer *writer, const char *what,
                        const char *text);

#endif /* HOLT_NODE_REPLY_H */

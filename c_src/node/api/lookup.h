/* SPDX-License-Identifier: Apache-2.0 */
/* Lookups: who has a key that any number of processes may have, which keys
 * begin like this, and which groups are there?
 *
 * The answer may be long, so it is gathered in pieces, a job of turn.h each,
 * and sent when it is whole.
 *
 *     LOOKUP_KEY -----> tour over the rows of the key --> dist_reply
 *     LOOKUP_PREFIX --> scan of all registrations ------>
 *     LOOKUP_GROUPS --> scan of all keys --------------->
 *                       LOOKUP_ROWS a piece
 *
 * Whoever has the key from the first piece to the last is in the answer; who
 * comes or goes meanwhile may be.
 *
 * Whoever asks for much at a time waits for it: of the large answers to one
 * node one is made at a time, and it leaves when what left before it has.
 *
 * Memory:  an answer of LOOKUP_BYTES_MAX for each node that asks, and for each
 *          other one about LOOKUP_BYTES_SMALL.
 * Threads: that of the loop.
 */
#ifndef HOLT_NODE_LOOKUP_H
#define HOLT_NODE_LOOKUP_H

#include <stddef.h>
#include <stdint.h>

#include <uv.h>

#include "base/list.h"
#include "base/turn.h"
#include "dist/dist.h"
#include "instance/instance.h"
#include "instance/view.h"

#define LOOKUP_ROWS 128u
#define LOOKUP_BYTES_MAX (32u << 20)
#define LOOKUP_BYTES_SMALL (64u * 1024u)

/* An answer waits while more than this does, and looks again after so long. */
#define LOOKUP_QUEUED_BYTES (1u << 20)
#define LOOKUP_RETRY_MS 5u

/* At a time. */
#define LOOKUPS_MAX 1024u

struct lookups {
  uv_timer_t timer;
  struct turn *turn;
  struct holt_mem *mem;
  uint32_t process; /* That answers. */
  struct list running;
  size_t count;
};

void lookups_init(struct lookups *lookups, uv_loop_t *loop, struct turn *turn,
                  struct holt_mem *mem, uint32_t process);

/* Forget all; the loop has to close the timer. */
void lookups_close(struct lookups *lookups);

enum lookup_kind {
  LOOKUP_KEY,    /* [{Pid, Value}], of this key: canonical bytes. */
  LOOKUP_PREFIX, /* [{Key, Pid, Value}], of binary keys that begin so. */
  LOOKUP_GROUPS  /* [Key], each once. */
};

/* All is borrowed. */
struct lookup_request {
  struct instance *instance;
  struct dist_peer *peer;
  struct term_slice from; /* Whose call it is: a term. */
  enum lookup_kind kind;
  struct term_slice filter;
  struct term_slice node; /* KEY: of its processes only; empty: of all. */
  uint64_t limit;         /* So many at the most; 0: all. */
};

/* Begin to answer a call.
 *
 * HOLT_ERR_NOT_FOUND: nobody has the key; nothing was begun.
 * HOLT_ERR_NOMEM, HOLT_ERR_BUSY (LOOKUPS_MAX): likewise. */
int lookup_start(struct lookups *lookups, const struct lookup_request *request);

/* Whether a key, a term, is a binary that begins with these bytes. */
bool lookup_has_prefix(struct term_slice key, struct term_slice prefix);

/* Forget those of a peer that is lost. */
void lookups_forget(struct lookups *lookups, const struct dist_peer *peer);

/* {Pid, Value}, of a registration. */
void lookup_put(struct term_writer *writer, const struct holt_view *view);
/* {Key, Pid, Value}. */
void lookup_put_entry(struct term_writer *writer, const struct holt_view *view);
/* {Key, Value}, of an entry of a map. */
void lookup_put_pair(struct term_writer *writer, const struct holt_view *view);
void lookup_put_value(struct term_writer *writer, const struct holt_view *view);

#endif /* HOLT_NODE_LOOKUP_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Outbox: what waits to be written to one peer?
 *
 * Bytes in blocks, in order.  New ones go into the last block while they fit;
 * a block that is being written never moves.
 *
 *     head                                   tail
 *     [####written|======unwritten======]--->[=======|     room     ]
 *
 * A whole frame is put at once or not at all, so that the stream can never hold
 * half of one.
 *
 * Cost:    putting copies its bytes once, taking does not; O(blocks) for the
 *          rest.
 * Memory:  blocks of OUTBOX_BLOCK_BYTES, or larger ones for larger frames; none
 *          while empty.
 * Threads: none.
 */
#ifndef HOLT_NODE_OUTBOX_H
#define HOLT_NODE_OUTBOX_H

#include <stddef.h>
#include <stdint.h>

#include <holt/mem.h>

#include "base/term.h"

/* Large enough for many small frames, small enough to be cheap to get. */
#define OUTBOX_BLOCK_BYTES ((size_t)16 << 10)

struct outbox_block;

/* Bytes that several outboxes hold, and that the last holder frees. */
struct outbox_shared {
  struct holt_mem *mem;
  size_t holders;
  size_t size;
  uint8_t bytes[];
};

struct outbox {
  struct holt_mem *mem;
  struct outbox_block *head; /* Owned, and all behind it. */
  struct outbox_block *tail;
  size_t size; /* Bytes not written yet. */
};

void outbox_init(struct outbox *outbox, struct holt_mem *mem);

/* Free everything; it is then as after outbox_init(). */
void outbox_deinit(struct outbox *outbox);

/* Add a frame: its head, then count parts.  All or nothing.  HOLT_ERR_NOMEM. */
int outbox_put(struct outbox *outbox, struct term_slice head,
               const struct term_slice *parts, size_t count);

/* Likewise a head and what is in a writer of the same account, whose memory it
 * takes if that is more than a block: the writer is then empty. */
int outbox_take(struct outbox *outbox, struct term_slice head,
                struct term_writer *writer);

/* Returns a copy that the caller holds, or NULL if memory runs out. */
struct outbox_shared *outbox_shared_new(struct holt_mem *mem,
                                        struct term_slice bytes);

/* Accepts NULL. */
void outbox_shared_release(struct outbox_shared *shared);

/* Adds a frame of count heads, which are copied, and shared bytes, which are
 * held until they are written.  All or nothing.  HOLT_ERR_NOMEM. */
int outbox_share(struct outbox *outbox, const struct term_slice *heads,
                 size_t count, struct outbox_shared *shared);

/* The first at most count pieces that wait, in order; returns how many.  They
 * stay where they are until outbox_written(). */
size_t outbox_peek(const struct outbox *outbox, struct term_slice *pieces,
                   size_t count);

/* Returns the pieces, at most two, that wait before a place where a frame ends.
 * A piece over OUTBOX_BLOCK_BYTES is the last, and is the end of one frame.
 * The outbox must not have been used with outbox_take(). */
size_t outbox_peek_to_boundary(const struct outbox *outbox,
                               struct term_slice pieces[2]);

/* The first size bytes have been written. */
void outbox_written(struct outbox *outbox, size_t size);

#endif /* HOLT_NODE_OUTBOX_H */

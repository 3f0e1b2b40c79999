/* SPDX-License-Identifier: Apache-2.0 */
/* Guards: how can memory be read that somebody else may free?
 *
 * Lookups take no lock.  So what they read stays in memory until everybody who
 * could have seen it has finished.  A reader says when it begins and when it
 * ends, in a counter of its own thread, which is odd in between:
 *
 *     thread 1   ... 6 |---- 7 ----| 8 ...
 *     thread 2   ... 2 ...................................
 *     retire           x  unlinked; thread 1 was at 7
 *     reclaim                        ^ thread 1 has moved on: x is freed
 *
 * Nobody waits: whoever retires something leaves it here, and it is freed by a
 * later call that finds the readers gone.
 *
 * A reader must not begin to read before others can see that it is there.  On
 * Linux whoever frees sees to that for all threads at once (membarrier(2)), and
 * readers only keep the compiler from changing the order; elsewhere each reader
 * pays for a barrier.
 *
 * Cost:    begin and end: 2 ns; with a barrier some 10 ns.  Reclaiming looks at
 *          each thread that has ever read.
 * Memory:  128 bytes for each such thread, until the guard goes.
 * Threads: any.  A thread reads under one guard at a time, and does not begin
 *          again before it has ended.
 */
#ifndef HOLT_NIF_GUARD_H
#define HOLT_NIF_GUARD_H

struct nif_guard;
struct nif_reader;

/* Something that has been unlinked: the first member of what is retired. */
struct nif_retired {
  struct nif_retired *next;
  void (*free)(struct nif_retired *retired);
};

/* A guard, or NULL without memory.  Deleting frees what is retired; nobody
 * reads any more. */
struct nif_guard *nif_guard_new(void);
void nif_guard_delete(struct nif_guard *guard);

/* Begin and end reading.  NULL: there is no memory to say so, and nothing may
 * be read. */
struct nif_reader *nif_guard_begin(struct nif_guard *guard);
void nif_guard_end(struct nif_reader *reader);

/* Have `free` called once nobody can read it.  It has been unlinked before: who
 * begins now does not find it. */
void nif_guard_retire(struct nif_guard *guard, struct nif_retired *retired,
                      void (*free)(struct nif_retired *retired));

/* Free what can be freed.  False: something is left for a later call. */
bool nif_guard_reclaim(struct nif_guard *guard);

#endif /* HOLT_NIF_GUARD_H */

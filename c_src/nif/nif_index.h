/* SPDX-License-Identifier: Apache-2.0 */
/* The index of names for those who only look: no lock, and mostly one miss.
 *
 * A replica finds a name in five steps that each wait for memory, under a lock.
 * Here is what lookups want of it, and no more: for each name its process, in
 * buckets of two cache lines that lie side by side.
 *
 *     name --> canonical bytes --> 128 bits:  which bucket | print
 *
 *     bucket   | version, next | print, word | ... 6 of them |
 *
 *     word     a local process; or a member, if it is shown, and a term
 *
 * Names are not here, only their prints: 95 bits of a keyed hash.  Nobody knows
 * the key, so two names have the same print by chance alone, and among a
 * million names the chance is one in 10^22 for each other name that is looked
 * up: memory fails more often.
 *
 * What is here is always true: the replica tells of each change while it makes
 * it (struct holt_mirror).  But it need not be all: ASK says that the replica
 * has to be asked, because several rows have the key, or memory was short.
 *
 * A name may have a second print beside its first, for the answer to lookup/2,
 * a term that is copied to whoever asks.  It is made when somebody asks for the
 * first time, and kept with others in an environment (a block), since one for
 * each would take kilobytes.  Once half of all that were kept are of no use any
 * more, the oldest block goes, and what is missed of it is made anew.
 *
 * The table grows and shrinks by linear hashing (Litwin 1980), a bucket at a
 * time.
 *
 * Order:   a bucket's version is odd while it changes; whoever has read it
 *          looks at that again, and reads once more if it is another one.
 * Cost:    find: one miss, some 10 ns else.  A change: the same, and now and
 *          then a bucket is split.  No call goes through more than a block.
 * Memory:  some 36 bytes for each name, and some 100 for each answer.
 * Threads: find is for any, under the guard.  All others are for who has the
 *          instance's lock alone; keep and bytes for who shares it, too.
 */
#ifndef HOLT_NIF_INDEX_H
#define HOLT_NIF_INDEX_H

#include <stddef.h>
#include <stdint.h>

#include <erl_nif.h>
#include <holt/mem.h>
#include <holt/replica.h>

#include "nif_guard.h"

struct nif_index;

/* The hash of a key, for this index. */
struct nif_print {
  uint32_t place;
  uint64_t print;
};

enum nif_found {
  NIF_FOUND_NOBODY, /* Nobody has the name. */
  NIF_FOUND_LOCAL,  /* *pid has it, or had it: is it alive? */
  NIF_FOUND_REMOTE, /* A process of another node has it. */
  NIF_FOUND_ASK     /* The replica knows. */
};

/* An empty index, whose seed nobody knows, or NULL.  Draining and deleting it
 * are for when nobody reads any more: drain frees a piece, and is true when
 * nothing is left, so that whoever deletes a large one need not free all at
 * once. */
struct nif_index *nif_index_new(struct nif_guard *guard,
                                const uint64_t seed[2]);
bool nif_index_drain(struct nif_index *index);
void nif_index_delete(struct nif_index *index);

/* Processes of which creation are this node's. */
void nif_index_node(struct nif_index *index, uint32_t creation);

/* What the replica is to tell of changes. */
void nif_index_mirror(struct nif_index *index, struct holt_mirror *mirror);

void nif_index_print(const struct nif_index *index, const uint8_t *key,
                     size_t key_size, struct nif_print *print);

/* Who has the name.  *pid is the host's word of a local one.  *answer is what
 * has been kept for it, [{Pid, Value}], or 0: copy it before the guard ends.
 * Who does not want the whole gets it for processes of other nodes only. */
enum nif_found nif_index_find(const struct nif_index *index,
                              const struct nif_print *print, bool whole,
                              uint64_t *pid, ERL_NIF_TERM *answer);

/* Keep an answer for a name, which is as the replica has it now. */
void nif_index_keep(struct nif_index *index, const struct nif_print *print,
                    ERL_NIF_TERM answer);

/* Bytes allocated. */
size_t nif_index_bytes(struct nif_index *index);

#endif /* HOLT_NIF_INDEX_H */

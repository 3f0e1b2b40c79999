/* SPDX-License-Identifier: Apache-2.0 */
/* The naive map: what has been put, and which node knows what of it.
 *
 * What ought to be under a key?  Here the map is written down the obvious way:
 * each put is an element of its own, for ever, and an operation takes away the
 * elements that its node saw under the key, and no others (Bieniusa, Zawirski,
 * Preguica, Shapiro, Baquero, Duarte: An optimized conflict-free replicated
 * set, 2012).  Nothing is ever forgotten.
 *
 *     n0   put 1 ------- put 2 takes {1} ------------------> 2, 3
 *     n1   put 1 has come ---- put 3 takes {1} --- delete takes {3}: nothing
 *
 * A node has had an element, or not; and it is gone for the node, or not.  Both
 * are for ever, so what a node ought to see is what it has had less what is
 * gone.  It gets to know operations as it gets the deltas of those who made
 * them (Almeida, Shoker, Baquero: Delta state replicated data types, 2016):
 * when its context has a version of an actor, it knows all that the actor had
 * done by then, and must know all that the actor knew.
 *
 * During a merge keys change before the context does.  An element may vanish
 * then only if some chain of messages can have brought the operation that took
 * it.  What only dead nodes knew is lost, puts and deletes alike. */
#ifndef HOLT_TEST_MAP_TWIN_H
#define HOLT_TEST_MAP_TWIN_H

#include <stddef.h>
#include <stdint.h>

#define MAP_NODES_MAX 6u

/* The operations of each node that somebody may have heard of: up to this
 * number. */
struct map_heard {
  uint64_t of[MAP_NODES_MAX];
};

struct map_name {
  uint64_t actor;
  uint64_t birth;
};

struct map_put {
  struct map_put *next; /* Under the same key. */
  struct map_name name;
  uint64_t stamp;
  uint64_t number; /* Of the operation.  The value is made of it. */
  unsigned by;     /* The node whose process has put it. */
  size_t value_size;
  uint32_t had;           /* By these nodes, a bit each. */
  uint32_t gone;          /* For these. */
  struct map_heard taken; /* The first operation of each that took it; or 0. */
  struct map_heard deleted; /* The same for deletes of it or its successors. */
  struct map_put **over;    /* What it replaced; owned by its operation. */
  size_t over_count;
  bool pruned; /* Its key had too many concurrent puts. */
};

struct map_op {
  uint64_t version; /* Its actor's, when it was done. */
  unsigned key;
  struct map_put *put; /* NULL: a delete. */
  struct map_put **taken;
  size_t taken_count;
  struct map_name cause; /* The last operation that its node had learned. */
};

/* An actor, and what it has done. */
struct map_life {
  struct map_life *next;
  uint64_t actor;
  struct map_op *ops;
  size_t count;
  size_t capacity;
  size_t joined[MAP_NODES_MAX]; /* So many of them each node knows. */
};

struct map_twin {
  unsigned keys;
  struct map_put **puts; /* By key. */
  struct map_put *past;  /* Those that are gone for all. */
  struct map_life *lives;
  struct map_life *now[MAP_NODES_MAX]; /* Of each node; NULL: it is no more. */
  uint64_t ops;                        /* The number of the last one. */
  struct map_heard heard[MAP_NODES_MAX];
  struct map_name learned[MAP_NODES_MAX];
};

void map_twin_init(struct map_twin *twin, unsigned keys);
void map_twin_deinit(struct map_twin *twin);

/* A node begins, as this actor, and knows nothing; or is no more. */
void map_twin_begin(struct map_twin *twin, unsigned at, uint64_t actor);
void map_twin_end(struct map_twin *twin, unsigned at);

/* The node puts something, whose name, stamp, number and size are given; or,
 * NULL, deletes.  That takes away what the node sees. */
void map_twin_write(struct map_twin *twin, unsigned at, uint64_t version,
                    unsigned key, const struct map_put *put);

/* The node's copy of an actor has come to this version.  Returns how many
 * operations it gets to know by that, and where they are. */
size_t map_twin_join(struct map_twin *twin, unsigned at, struct map_life *life,
                     uint64_t version, const struct map_op **ops);

/* All is at rest: what nobody sees will not be seen again. */
void map_twin_rest(struct map_twin *twin);

/* What one has heard another may have heard, now. */
void map_twin_hear(struct map_twin *twin, unsigned at,
                   const struct map_heard *heard);

static inline bool
map_twin_sees(const struct map_put *put, unsigned at)
{
  return ((put->had & ~put->gone) >> at & 1) != 0;
}

/* Whether news of any of these operations can have reached the node. */
bool map_twin_may_know(const struct map_twin *twin, unsigned at,
                       const struct map_heard *ops);

/* The node shows this put, so all that it replaced is gone there. */
void map_twin_shown(struct map_put *put, unsigned at);

/* The newer of two puts is read; of equal stamps the one with the greater name,
 * so that all choose the same. */
bool map_twin_newer(const struct map_put *left, const struct map_put *right);

#endif /* HOLT_TEST_MAP_TWIN_H */

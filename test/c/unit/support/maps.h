/* SPDX-License-Identifier: Apache-2.0 */
/* Maps that talk to each other, for the tests of them: see pair.h. */
#ifndef HOLT_TEST_MAPS_H
#define HOLT_TEST_MAPS_H

#include <holt/map.h>

#include "heap.h"
#include "map/map_state.h"
#include "support/pair.h"

struct maps {
  struct heap heap;
  struct pair pair;
};

/* So many ends, which have met. */
void maps_init(struct maps *maps, unsigned ends);

/* Ends that have not met, and whose packets hold only a few entries. */
void maps_init_apart(struct maps *maps, unsigned ends);
void maps_deinit(struct maps *maps);

/* At one end; values are texts of at most 57 bytes. */
int maps_put(struct maps *maps, unsigned at, const char *key,
             const char *value);
int maps_delete(struct maps *maps, unsigned at, const char *key);

/* This is what is read there; NULL: nothing. */
bool maps_reads(struct maps *maps, unsigned at, const char *key,
                const char *value);
bool maps_all_read(struct maps *maps, const char *key, const char *value);

/* The text that a view has as its value, until the next call. */
const char *maps_text(const struct holt_view *view);

/* Puts the keys "k<from>" to "k<to - 1>"; deletes them if value is NULL. */
void maps_write_range(struct maps *maps, unsigned at, unsigned from,
                      unsigned to, const char *value);

/* How many of those keys have this value. */
unsigned maps_count_range(struct maps *maps, unsigned at, unsigned from,
                          unsigned to, const char *value);

/* The entries that one end stores, siblings and pinned ones included. */
size_t maps_stored(const struct maps *maps, unsigned at);

/* All ends have the same state, with this many keys and one entry for each. */
bool maps_converged(const struct maps *maps, size_t keys);

/* Counts one end's change notifications by type. */
struct maps_changes {
  unsigned added;
  unsigned updated;
  unsigned removed;
};
void maps_watch(struct maps *maps, unsigned at, struct maps_changes *changes);

/* A filter: end 2 hears no vectors, so that all takes longer there. */
bool maps_lose_vectors(struct pair *pair, unsigned from, unsigned to,
                       const struct holt_effect *effect);

/* The node is gone, at once; and there again, as another actor. */
void maps_kill(struct maps *maps, unsigned at);
void maps_restart(struct maps *maps, unsigned at, uint64_t actor);

#endif /* HOLT_TEST_MAPS_H */

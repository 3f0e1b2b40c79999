/* SPDX-License-Identifier: Apache-2.0 */
/* Maps that talk to each other, for the tests of them: see pair.h. */
#ifndef HOLT_TEST_MAPS_H
#define HOLT_TEST_MAPS_H

#include <holt/map.h>

#include "heap.h"
#include "support/pair.h"

struct maps {
  struct heap heap;
  struct pair pair;
};

/* So many ends, which have met. */
void maps_init(struct maps *maps, unsigned ends);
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

struct holt_map_info maps_info(const struct maps *maps, unsigned at);

/* All rows that one end has, of whichever member. */
size_t maps_rows(const struct maps *maps, unsigned at);

/* A filter: end 2 hears no vectors, so that all takes longer there. */
bool maps_lose_vectors(struct pair *pair, unsigned from, unsigned to,
                       const struct holt_effect *effect);

/* The node is gone, at once; and there again, as another actor. */
void maps_kill(struct maps *maps, unsigned at);
void maps_restart(struct maps *maps, unsigned at, uint64_t actor);

#endif /* HOLT_TEST_MAPS_H */

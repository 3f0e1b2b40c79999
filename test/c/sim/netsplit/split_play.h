/* SPDX-License-Identifier: Apache-2.0 */
/* What the runs of small clusters share with those of netsplits. */
#ifndef HOLT_TEST_SPLIT_PLAY_H
#define HOLT_TEST_SPLIT_PLAY_H

#include "map/map_play.h"
#include "netsplit/split_world.h"

extern const struct map_game split_game;

/* Long enough for a start and a call; for a failover. */
uint64_t split_round_ms(const struct map_world *world);
uint64_t split_failover_ms(const struct map_world *world);

/* Each child is called from one node, and started if need be. */
void split_call_all(struct map_world *world, unsigned at, bool writes);

/* Ends all faults, and checks the cluster at rest. */
void split_rest(struct map_world *world);

/* For struct map_game. */
void split_end(struct map_world *world, void *total);

/* Whether there are three nodes or more, and each has a vote. */
bool split_are_all_voters(struct map_world *world);

#endif /* HOLT_TEST_SPLIT_PLAY_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Pauses of a node, and the host's part in them (holt_waking.erl). */
#include "netsplit/split_world.h"

void
split_freeze(struct map_world *world, unsigned at)
{
  if (map_is_up(world, at)) {
    map_trace(world, "n%u freezes", at);
    world->nodes[at].frozen_ms = MAP_NEVER;
    split_host(world, at)->paused_ms = world->now_ms;
  }
}

void
split_thaw(struct map_world *world, unsigned at)
{
  struct holt_replica *const supervisor = world->nodes[at].replica;
  struct split_host *const host = split_host(world, at);
  const struct holt_time now = map_time(world, at);
  if (map_is_up(world, at)) {
    map_trace(world, "n%u wakes", at);
    world->nodes[at].frozen_ms = world->now_ms;
    holt_children_woke(supervisor, &now, world->now_ms - host->paused_ms);
    host->is_waking = holt_children_hold_writes(supervisor);
    map_touched(world, at);
  }
}

bool
split_is_replaced(struct map_world *world, unsigned at, unsigned id)
{
  const struct split_host *const host = split_host(world, at);
  if (!host->is_waking || host->processes[id].stage < SPLIT_STARTING) {
    return false;
  }
  const enum holt_verdict verdict = split_verdict(world, at, id);
  return host->processes[id].is_duplicate || verdict == HOLT_VERDICT_LOST ||
         verdict == HOLT_VERDICT_UNDECIDED;
}

void
split_watch_waking(struct map_world *world, unsigned at)
{
  bool is_waking = holt_children_hold_writes(world->nodes[at].replica);
  for (unsigned id = 0; id < world->options.keys; id++) {
    is_waking = is_waking || split_is_replaced(world, at, id);
  }
  split_host(world, at)->is_waking = is_waking;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* What goes wrong in random runs, whatever the replicas are used for. */
#include "map/map_play.h"
#include "sim_core.h"

static void
play_cut(struct map_world *world, const struct map_step *step)
{
  (void)map_cut(world, step->at, step->other);
}

static void
play_heal(struct map_world *world, const struct map_step *step)
{
  (void)map_heal(world, step->at, step->other);
}

static void
play_heal_all(struct map_world *world, const struct map_step *step)
{
  (void)step;
  map_heal_all(world);
}

static void
play_partition(struct map_world *world, const struct map_step *step)
{
  (void)map_partition(world, step->number);
}

static void
play_kill(struct map_world *world, const struct map_step *step)
{
  (void)map_kill(world, step->at);
}

static void
play_start(struct map_world *world, const struct map_step *step)
{
  (void)map_start(world, step->at);
  map_heal_all(world);
}

static void
play_leave(struct map_world *world, const struct map_step *step)
{
  (void)map_leave(world, step->at);
}

static void
play_pause(struct map_world *world, const struct map_step *step)
{
  (void)map_pause(world, step->at, step->number % 2000);
}

static void
play_crash(struct map_world *world, const struct map_step *step)
{
  (void)map_crash(world, step->at, step->number % 3 * 300);
}

static void
play_freeze(struct map_world *world, const struct map_step *step)
{
  world->nodes[step->at].frozen_ms = world->now_ms + step->number % 1500;
}

static void
play_clock(struct map_world *world, const struct map_step *step)
{
  struct map_node *const node = &world->nodes[step->at];
  node->wall_base_ms += step->number % 20000;
  node->wall_base_ms -= 10000;
}

static void
play_short(struct map_world *world, const struct map_step *step)
{
  world->nodes[step->at].short_ms = world->now_ms + step->number % 1000;
}

static void
play_trim(struct map_world *world, const struct map_step *step)
{
  struct holt_replica *const replica = world->nodes[step->at].replica;
  if (replica != NULL) {
    struct holt_queue *const log = &holt_map_of(replica)->log;
    holt_queue_drop(log, replica->mem,
                    log->start + step->number % (holt_queue_size(log) + 1));
  }
}

static void
play_evict(struct map_world *world, const struct map_step *step)
{
  map_evict(world, step->at, step->other);
}

static void
play_rest(struct map_world *world, const struct map_step *step)
{
  (void)step;
  map_rest_well(world);
}

const struct map_deed map_troubles[MAP_TROUBLES] = {
  { "cut", 18, 80, play_cut },
  { "heal", 20, 100, play_heal },
  { "heal-all", 6, 100, play_heal_all },
  { "partition", 6, 50, play_partition },
  { "kill", 8, 60, play_kill },
  { "start", 12, 100, play_start },
  { "leave", 6, 40, play_leave },
  { "pause", 4, 30, play_pause },
  { "crash", 7, 50, play_crash },
  { "freeze", 5, 40, play_freeze },
  { "clock", 5, 40, play_clock },
  { "short-of-memory", 4, 25, play_short },
  { "overflow-log", 10, 50, play_trim },
  { "evict", 6, 40, play_evict },
  { "rest", 3, 50, play_rest },
};

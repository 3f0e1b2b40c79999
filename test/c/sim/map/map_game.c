/* SPDX-License-Identifier: Apache-2.0 */
/* Random runs of maps, for main.c. */
#include <inttypes.h>
#include <stdio.h>

#include "map/map_play.h"
#include "sim_runs.h"

static void
play_put(struct map_world *world, const struct map_step *step)
{
  (void)map_put(world, step->at, step->key);
}

static void
play_delete(struct map_world *world, const struct map_step *step)
{
  (void)map_delete(world, step->at, step->key);
}

static void
play_many(struct map_world *world, const struct map_step *step,
          int (*play)(struct map_world *world, unsigned at, unsigned key))
{
  const unsigned keys = world->options.keys;
  const unsigned count = 1 + (unsigned)step->number % keys;
  for (unsigned i = 0; i < count && !world->failed; i++) {
    (void)play(world, step->at, (step->key + i) % keys);
  }
}

static void
play_put_many(struct map_world *world, const struct map_step *step)
{
  play_many(world, step, map_put);
}

static void
play_delete_many(struct map_world *world, const struct map_step *step)
{
  play_many(world, step, map_delete);
}

static const struct map_deed deeds[] = {
  { "put", 60, 0, play_put },
  { "delete", 30, 0, play_delete },
  { "put-many", 3, 0, play_put_many },
  { "delete-many", 2, 0, play_delete_many },
};

static void
draw(struct prng *prng, struct map_options *options, bool big)
{
  options->keys = 1 + (unsigned)prng_below(prng, big ? 5000 : 8);
  /* A user may carry a map's packets over any transport. */
  options->loss_percent = prng_chance(prng, 1, 4) ? 10 : 0;
}

static struct map_world *
begin(uint64_t seed, const struct map_options *options, bool tracing)
{
  static struct map_world world;
  map_world_init(&world, seed, options, tracing);
  return &world;
}

static void
end(struct map_world *world, void *total)
{
  map_world_deinit(world);
  if (total != NULL) {
    world->total.runs = 1;
    map_total_add(total, &world->total, sizeof world->total);
  }
}

const struct map_game map_game = { .use = &map_entries,
                                   .deeds = deeds,
                                   .deed_count = sizeof deeds / sizeof deeds[0],
                                   .draw = draw,
                                   .begin = begin,
                                   .end = end };

/*--------------------------------------------------------------------
 * For main.c */

static bool
play_seed(uint64_t seed, bool tracing, void *total, char *failure)
{
  return map_seed_play(&map_game, seed, tracing, total, failure);
}

static void
shrink_seed(uint64_t seed, unsigned seconds_max)
{
  map_seed_shrink(&map_game, seed, seconds_max);
}

static void
print(const void *of, double seconds)
{
  const struct map_total *const total = of;
  printf("maps: %" PRIu64 " random runs, %.0f per second; %" PRIu64
         " events, %" PRIu64 " puts, %" PRIu64 " deletes, %" PRIu64
         " changes told\n",
         total->runs, (double)total->runs / (seconds > 0 ? seconds : 1),
         total->events, total->puts, total->deletes, total->changes);
  printf("%" PRIu64 " rests, %" PRIu64 " entries pruned, %" PRIu64 " repairs\n",
         total->rests, total->pruned, total->repairs);
}

const struct sim_runs sim_maps = {
  .name = "maps",
  .share = 0.125,
  .runs = 1500,
  .stories = map_stories,
  .finders = { 11015, 1531526928, 3869330341, 3963471126, 236665129, 1827876614,
               2001420843, 3749307777, 2592739332, 2752229381, 1930414413 },
  .play = play_seed,
  .print = print,
  .total_size = sizeof(struct map_total),
  .shrink = shrink_seed
};

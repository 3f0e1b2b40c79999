/* SPDX-License-Identifier: Apache-2.0 */
/* Random runs of children, for main.c.  Two of the troubles are small stories,
 * which begin and end at rest, so that it is known who has to be left alone: a
 * member joins; a minority that has taken everything over comes back. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "children/child_world.h"
#include "map/map_play.h"
#include "sim_runs.h"

/*--------------------------------------------------------------------
 * Users, and what children do by themselves */

static void
play_start(struct map_world *world, const struct map_step *step)
{
  child_start(world, step->at, step->key, step->number % 4 == 0);
}

/* The same child, asked for at two nodes at the same time. */
static void
play_start_both(struct map_world *world, const struct map_step *step)
{
  child_start(world, step->at, step->key, true);
  child_start(world, step->other, step->key, true);
}

static void
play_start_many(struct map_world *world, const struct map_step *step)
{
  for (unsigned id = 0; id < world->options.keys && !world->failed; id++) {
    child_start(world, step->at, id, false);
  }
}

static void
play_end(struct map_world *world, const struct map_step *step)
{
  child_end(world, step->at, step->key);
}

static void
play_break(struct map_world *world, const struct map_step *step)
{
  (void)child_break(world, step->at, step->key);
}

static void
play_finish(struct map_world *world, const struct map_step *step)
{
  (void)child_finish(world, step->at, step->key);
}

/*--------------------------------------------------------------------
 * Hosts */

static void
play_weigh(struct map_world *world, const struct map_step *step)
{
  child_weigh(world, step->at, (uint32_t)(step->number % 4));
}

static void
play_anew(struct map_world *world, const struct map_step *step)
{
  child_anew(world, step->at);
}

/*--------------------------------------------------------------------
 * Members that join, and minorities that come back */

struct seen {
  int at[CHILD_IDS_MAX];
  uint64_t number[CHILD_IDS_MAX]; /* 0: it is not looked at. */
};

static uint64_t
number_at(const struct map_world *world, unsigned at, unsigned id)
{
  const struct child_process *const process =
    &child_world_seen(world)->hosts[at].processes[id];
  return process->stage == CHILD_RUNNING ? process->number : 0;
}

/* What runs on these nodes. */
static void
see(const struct map_world *world, uint64_t side, struct seen *seen)
{
  for (unsigned id = 0; id < world->options.keys; id++) {
    seen->number[id] = 0;
    for (unsigned i = 0; i < world->options.nodes; i++) {
      const uint64_t number = number_at(world, i, id);
      if ((side >> i & 1) != 0 && number != 0) {
        seen->number[id] = number;
        seen->at[id] = (int)i;
      }
    }
  }
}

/* May the child have moved from one node to another because somebody has come?
 * Only where children move for that, and to who is before the one that had it;
 * or if that one has no weight, and had nobody to give it to. */
static bool
may_move(const struct map_world *world, unsigned id, int from, int to)
{
  uint8_t bytes[MAP_KEY_BYTES];
  const struct holt_member *line[MAP_NODES_MAX];
  if (child_world_seen(world)->hosts[from].weight == 0) {
    return true;
  }
  const size_t count = holt_child_line(world->nodes[from].replica, bytes,
                                       map_key(id, bytes), line, MAP_NODES_MAX);
  for (size_t i = 0; i < count && world->options.children.balance; i++) {
    const int at = child_node_of(world, line[i]);
    if (at == to || at == from) {
      return at == to;
    }
  }
  return false;
}

/* Children move, and none runs twice. */
static void
weigh(struct map_world *world, const struct map_step *step)
{
  child_weigh(world, step->other, 1 + (uint32_t)step->number % 4);
  map_rest_well(world);
  child_world_of(world)->watched = true;
  child_weigh(world, step->at, 0);
  map_run(world, step->pause_ms);
  child_weigh(world, step->at, (uint32_t)(step->number / 4 % 4));
  map_rest_well(world);
  child_world_of(world)->watched = false;
  child_world_of(world)->total.weighs++;
}

static void
join(struct map_world *world, const struct map_step *step)
{
  const unsigned at = step->at;
  (void)map_kill(world, at);
  map_rest_well(world);
  struct seen seen;
  see(world, UINT64_MAX, &seen);
  if (world->failed) {
    return;
  }
  child_world_of(world)->watched = true;
  (void)map_start(world, at);
  map_rest_well(world);
  child_world_of(world)->watched = false;
  child_world_of(world)->total.joins++;
  for (unsigned id = 0; id < world->options.keys && !world->failed; id++) {
    const int now = child_where(world, id);
    if (seen.number[id] != 0 &&
        number_at(world, (unsigned)seen.at[id], id) != seen.number[id] &&
        !may_move(world, id, seen.at[id], now)) {
      map_fail(world, "child %u has not stayed at n%d when n%u came", id,
               seen.at[id], at);
    }
  }
}

/* Some are cut off, for so long that they take over what the others run, and
 * the others what they run.  What most have agreed to stays. */
static void
come_back(struct map_world *world, const struct map_step *step)
{
  const unsigned nodes = world->options.nodes;
  map_rest_well(world);
  uint64_t most = 0;
  unsigned up = 0;
  for (unsigned i = 0; i < nodes; i++) {
    up += map_is_up(world, i) ? 1 : 0;
  }
  unsigned count = 0;
  for (unsigned i = 0; i < nodes && 2 * count <= up; i++) {
    const unsigned at = (step->at + i) % nodes;
    most |= map_is_up(world, at) ? UINT64_C(1) << at : 0;
    count += map_is_up(world, at) ? 1 : 0;
  }
  if (world->failed || world->options.children.balance || count == up ||
      !child_has_majority(world)) {
    return;
  }
  struct seen before;
  struct seen seen;
  see(world, most, &before);
  (void)map_partition(world, most);
  map_run(world, child_bound_ms(world) * (2 + step->number % 3) +
                   nodes * world->options.tuning.takeover_ms);
  see(world, most, &seen);
  map_rest_well(world);
  child_world_of(world)->total.splits++;
  for (unsigned id = 0; id < world->options.keys && !world->failed; id++) {
    if (before.number[id] != 0 && before.number[id] != seen.number[id]) {
      map_fail(world, "child %u has not stayed at n%d during a cut", id,
               before.at[id]);
    }
    if (seen.number[id] != 0 &&
        number_at(world, (unsigned)seen.at[id], id) != seen.number[id]) {
      map_fail(world, "child %u has not stayed at n%d after a cut", id,
               seen.at[id]);
    }
  }
}

/* Nobody meddles while it is watched. */
static void
watch(struct map_world *world, const struct map_step *step,
      void (*play)(struct map_world *world, const struct map_step *step))
{
  const unsigned before = world->options.meddle_percent;
  world->options.meddle_percent = 0;
  play(world, step);
  world->options.meddle_percent = before;
}

static void
play_weigh_watched(struct map_world *world, const struct map_step *step)
{
  watch(world, step, weigh);
}

static void
play_join(struct map_world *world, const struct map_step *step)
{
  watch(world, step, join);
}

static void
play_minority(struct map_world *world, const struct map_step *step)
{
  watch(world, step, come_back);
}

static const struct map_deed deeds[] = {
  { "start", 60, 0, play_start },
  { "start-both", 6, 0, play_start_both },
  { "start-many", 3, 0, play_start_many },
  { "end", 20, 0, play_end },
  { "break", 8, 0, play_break },
  { "finish", 12, 0, play_finish },
  { "weigh", 10, 40, play_weigh },
  { "anew", 6, 30, play_anew },
  { "weigh-watched", 2, 30, play_weigh_watched },
  { "join", 2, 30, play_join },
  { "minority", 2, 30, play_minority },
};

/*--------------------------------------------------------------------
 * The game */

static void
draw(struct prng *prng, struct map_options *options, bool big)
{
  struct child_options *const children = &options->children;
  options->keys = 1 + (unsigned)prng_below(prng, big ? CHILD_IDS_MAX : 12);
  /* Who takes over has to be heard, and answered, in that time. */
  options->tuning.takeover_ms =
    4 * options->delay_max_ms + 50 + prng_below(prng, 1000);
  children->begin_max_ms = prng_chance(prng, 1, 3) ? prng_below(prng, 500) : 5;
  children->end_max_ms = prng_chance(prng, 1, 3) ? prng_below(prng, 500) : 5;
  children->fail_percent = prng_chance(prng, 1, 3) ? 20 : 0;
  children->quorum = prng_chance(prng, 1, 4) ? HOLT_QUORUM_MAJORITY : 0;
  children->balance = prng_chance(prng, 1, 4);
}

static struct map_world *
begin(uint64_t seed, const struct map_options *options, bool tracing)
{
  static struct child_world world;
  memset(&world, 0, sizeof world);
  map_world_init(&world.map, seed, options, tracing);
  return &world.map;
}

static void
end(struct map_world *world, void *total)
{
  struct child_world *const child = child_world_of(world);
  map_world_deinit(world);
  child_words_clear(world);
  free(child->words);
  child->words = NULL;
  if (total != NULL) {
    child->total.map = world->total;
    child->total.map.runs = 1;
    map_total_add(total, &child->total, sizeof child->total);
  }
}

const struct map_game child_game = { .use = &child_use,
                                     .deeds = deeds,
                                     .deed_count =
                                       sizeof deeds / sizeof deeds[0],
                                     .draw = draw,
                                     .begin = begin,
                                     .end = end };

/*--------------------------------------------------------------------
 * For main.c */

static bool
play_seed(uint64_t seed, bool tracing, void *total, char *failure)
{
  return map_seed_play(&child_game, seed, tracing, total, failure);
}

static void
shrink_seed(uint64_t seed, unsigned seconds_max)
{
  map_seed_shrink(&child_game, seed, seconds_max);
}

static void
print(const void *of, double seconds)
{
  const struct child_total *const total = of;
  printf("children: %" PRIu64 " random runs, %.0f per second; %" PRIu64
         " events, %" PRIu64 " processes started by users, %" PRIu64
         " by the cluster\n",
         total->map.runs, (double)total->map.runs / (seconds > 0 ? seconds : 1),
         total->map.events, total->asked, total->started);
  printf("%" PRIu64 " stopped, %" PRIu64 " moved, %" PRIu64
         " ended for good, %" PRIu64 " broke; %" PRIu64
         " rests; watched: %" PRIu64 " changes of weights, %" PRIu64
         " members that joined, %" PRIu64 " minorities that came back\n",
         total->stopped, total->moved, total->ended, total->broken,
         total->map.rests, total->weighs, total->joins, total->splits);
}

const struct sim_runs sim_children = {
  .name = "children",
  .share = 0.25,
  .runs = 2000,
  .stories = child_stories,
  .finders = { 984263285, 1848810749, 1815016749, 3348744820, 1150648595,
               2002307090, 3460191120, 927523220, 1919974399, 2141220879, 500,
               2125561, 11088, 1034157, 1609884553 },
  .play = play_seed,
  .print = print,
  .total_size = sizeof(struct child_total),
  .shrink = shrink_seed
};

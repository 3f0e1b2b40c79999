/* SPDX-License-Identifier: Apache-2.0 */
/* Random runs of netsplits, for main.c. */
#include "netsplit/split_play.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "sim_core.h"
#include "sim_runs.h"

#define STEPS 36u

/*--------------------------------------------------------------------
 * Callers and children */

static void
play_write(struct map_world *world, const struct map_step *step)
{
  split_call(world, step->at, step->key, step->number % 2 == 0, true);
}

static void
play_read(struct map_world *world, const struct map_step *step)
{
  split_call(world, step->at, step->key, step->number % 2 == 0, false);
}

static void
play_start_here(struct map_world *world, const struct map_step *step)
{
  split_start(world, step->at, step->key, true);
}

static void
play_terminate(struct map_world *world, const struct map_step *step)
{
  split_terminate(world, step->at, step->key);
}

static void
play_idle_out(struct map_world *world, const struct map_step *step)
{
  split_idle_out(world, step->at, step->key);
}

static void
play_crash(struct map_world *world, const struct map_step *step)
{
  split_crash(world, step->at, step->key);
}

uint64_t
split_round_ms(const struct map_world *world)
{
  return world->options.children.begin_max_ms +
         8 * (world->options.delay_max_ms + HOLT_VECTOR_SOON_MS);
}

void
split_call_all(struct map_world *world, unsigned at, bool writes)
{
  for (unsigned round = 0; round < 2; round++) {
    for (unsigned id = 0; id < world->options.keys; id++) {
      split_call(world, at, id, true, writes);
    }
    map_run(world, split_round_ms(world));
  }
}

static void
play_write_all(struct map_world *world, const struct map_step *step)
{
  split_call_all(world, step->at, true);
}

static void
play_read_all(struct map_world *world, const struct map_step *step)
{
  split_call_all(world, step->at, false);
}

/*--------------------------------------------------------------------
 * Faults */

static bool
are_apart(uint64_t side, unsigned left, unsigned right)
{
  return (side >> left & 1) != (side >> right & 1);
}

uint64_t
split_failover_ms(const struct map_world *world)
{
  const struct holt_tuning *const tuning = &world->options.tuning;
  return tuning->probe_ms + 2 * tuning->takeover_ms +
         2 * tuning->vector_interval_ms + split_round_ms(world);
}

static void
play_split(struct map_world *world, const struct map_step *step)
{
  (void)map_partition(world, step->number);
  map_run(world, step->number / 64 % 2 * split_failover_ms(world));
}

static void
play_isolate(struct map_world *world, const struct map_step *step)
{
  (void)map_partition(world, UINT64_C(1) << step->at);
  map_run(world, step->number % 2 * split_failover_ms(world));
}

/* The links deliver nothing for a while.  Each side may notice that, or not. */
static void
play_silence(struct map_world *world, const struct map_step *step)
{
  const uint64_t side = UINT64_C(1) << step->at | step->number % 2
                                                    << step->other;
  const uint64_t ms = 2 + map_below(world, 4 * split_failover_ms(world));
  const uint64_t notice_ms[2] = { 1 + map_below(world, 2 * ms),
                                  1 + map_below(world, 2 * ms) };
  split_of(world)->total.silences++;
  map_trace(world, "nodes %" PRIx64 " are silent for %" PRIu64 " ms", side, ms);
  for (unsigned i = 0; i < world->options.nodes; i++) {
    for (unsigned j = 0; j < world->options.nodes; j++) {
      if (are_apart(side, i, j) && !split_is_silent(world, j, i)) {
        world->wires[j][i].held_from_ms = 0;
        world->wires[j][i].held_until_ms = world->now_ms + ms;
        split_host(world, i)->notice_ms[j] =
          notice_ms[side >> i & 1] < ms - 1
            ? world->now_ms + notice_ms[side >> i & 1]
            : 0;
        world->nodes[i].work_ms = world->now_ms;
      }
    }
  }
}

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

/* The links return one by one, while callers on one node go on writing. */
static void
play_heal_all(struct map_world *world, const struct map_step *step)
{
  for (unsigned i = 0; i < 12 && !world->failed; i++) {
    if (i < world->options.nodes) {
      (void)map_heal(world, step->at, i);
    } else {
      map_heal_all(world);
    }
    split_call(world, step->at, step->key, step->number % 4 != 0, true);
    map_run(world, map_below(world, 4 * world->options.delay_max_ms + 10));
  }
}

static void
play_flap(struct map_world *world, const struct map_step *step)
{
  for (unsigned i = 0; i < 3 && !world->failed; i++) {
    (void)map_partition(world, UINT64_C(1) << step->at);
    map_run(world, map_below(world, split_failover_ms(world)));
    map_heal_all(world);
    split_call(world, step->other, step->key, true, true);
    map_run(world, map_below(world, split_round_ms(world)));
  }
}

static void
play_kill(struct map_world *world, const struct map_step *step)
{
  (void)map_kill(world, step->at);
}

/* The new node joins the side of another one. */
static void
play_join(struct map_world *world, const struct map_step *step)
{
  if (!map_start(world, step->at)) {
    return;
  }
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (i != step->at && (i == step->other || world->linked[step->other][i])) {
      (void)map_heal(world, step->at, i);
    }
  }
}

static void
play_stall(struct map_world *world, const struct map_step *step)
{
  struct split_side *const side =
    &split_host(world, step->at)->sides[step->number % SPLIT_INSTANCES];
  side->stalled_ms =
    world->now_ms + step->number % world->options.tuning.vector_interval_ms;
}

/* Ends the faults that last by themselves. */
static void
calm(struct map_world *world)
{
  uint64_t until_ms = world->now_ms;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    for (unsigned j = 0; j < world->options.nodes; j++) {
      const uint64_t held_ms = world->wires[i][j].held_until_ms;
      until_ms = held_ms > until_ms ? held_ms : until_ms;
    }
  }
  map_run(world, until_ms - world->now_ms);
}

void
split_rest(struct map_world *world)
{
  calm(world);
  map_rest_well(world);
}

/*--------------------------------------------------------------------
 * A clean netsplit, in which it is known which processes have to stay */

static uint32_t
running_at(struct map_world *world, unsigned at, unsigned id)
{
  const struct split_process *const process =
    &split_host(world, at)->processes[id];
  return process->stage == SPLIT_RUNNING ? process->number : 0;
}

static uint32_t
running_on(struct map_world *world, uint32_t nodes, unsigned id)
{
  uint32_t number = 0;
  for (unsigned at = 0; at < world->options.nodes && number == 0; at++) {
    number = (nodes >> at & 1) != 0 ? running_at(world, at, id) : 0;
  }
  return number;
}

bool
split_are_all_voters(struct map_world *world)
{
  bool are = world->options.nodes >= 3;
  for (unsigned at = 0; at < world->options.nodes && are; at++) {
    struct holt_census votes = { .known = 0 };
    if (map_is_up(world, at)) {
      holt_replica_votes(world->nodes[at].replica, &votes);
    }
    are = votes.known == world->options.nodes && votes.present == votes.known;
  }
  return are;
}

/* The minority starts every child, and only then the majority some. */
static void
split_cleanly(struct map_world *world, const struct map_step *step)
{
  const uint64_t wait_ms =
    split_bound_ms(world) +
    world->options.nodes * world->options.tuning.takeover_ms;
  (void)map_partition(world, UINT64_C(1) << step->at);
  map_run(world, wait_ms);
  split_call_all(world, step->at, false);
  for (unsigned id = 0; id < world->options.keys; id++) {
    if ((step->number >> id & 1) != 0) {
      split_start(world, step->other, id, false);
    }
  }
  map_run(world, wait_ms);
}

static void
play_watched(struct map_world *world, const struct map_step *step)
{
  struct split_world *const split = split_of(world);
  const uint32_t minority = UINT32_C(1) << step->at;
  const unsigned loss_percent = world->options.loss_percent;
  uint32_t staying[SPLIT_IDS_MAX] = { 0 };
  split_rest(world);
  if (world->failed || world->options.children.balance ||
      world->options.split.has_daemon || !split_are_all_voters(world)) {
    return;
  }
  world->options.loss_percent = 0;
  split_cleanly(world, step);
  for (unsigned id = 0; id < world->options.keys; id++) {
    split->winners[id] = running_on(world, ~minority, id);
    staying[id] = split->winners[id] != 0 ? split->winners[id]
                                          : running_on(world, minority, id);
  }
  split->majority = ~minority;
  split_rest(world);
  split->majority = 0;
  split->total.watched++;
  world->options.loss_percent = loss_percent;
  for (unsigned id = 0; id < world->options.keys; id++) {
    if (running_on(world, UINT32_MAX, id) != staying[id]) {
      map_fail(world, "process %u of child %u has not stayed", staying[id], id);
    }
  }
}

/*--------------------------------------------------------------------
 * The game */

static const struct map_deed deeds[] = {
  { "write", 20, 0, play_write },
  { "read", 10, 0, play_read },
  { "write-all", 10, 0, play_write_all },
  { "read-all", 10, 0, play_read_all },
  { "start-here", 6, 0, play_start_here },
  { "terminate", 12, 0, play_terminate },
  { "idle-out", 14, 0, play_idle_out },
  { "crash", 6, 0, play_crash },
  { "split", 10, 60, play_split },
  { "isolate", 16, 80, play_isolate },
  { "silence", 12, 40, play_silence },
  { "cut", 10, 40, play_cut },
  { "flap", 5, 30, play_flap },
  { "heal", 6, 60, play_heal },
  { "heal-all", 16, 100, play_heal_all },
  { "kill", 8, 50, play_kill },
  { "join", 10, 100, play_join },
  { "stall", 8, 50, play_stall },
  { "watched", 4, 15, play_watched },
};

static void
draw(struct prng *prng, struct map_options *options, bool big)
{
  struct holt_tuning *const tuning = &options->tuning;
  (void)big;
  map_options_init(options);
  options->use = &split_use;
  options->nodes = 2 + (unsigned)prng_below(prng, 4);
  options->nodes = prng_chance(prng, 1, 2) ? 3 : options->nodes;
  options->keys = 1 + (unsigned)prng_below(prng, SPLIT_IDS_MAX);
  options->delay_max_ms = prng_chance(prng, 1, 4) ? prng_below(prng, 40) : 3;
  options->fresh_names = prng_chance(prng, 3, 4);
  options->loss_percent = prng_chance(prng, 1, 6) ? 3 : 0;
  tuning->vector_interval_ms = 400 + prng_below(prng, 600);
  tuning->probe_ms = 4 * options->delay_max_ms + 100 + prng_below(prng, 300);
  tuning->vouch_ms = 4 * tuning->probe_ms;
  (void)prng_below(prng, 1000); /* Recorded seeds depend on this draw. */
  tuning->takeover_ms = 4 * options->delay_max_ms + 50 + prng_below(prng, 500);
  options->children.begin_max_ms = prng_chance(prng, 1, 3) ? 300 : 5;
  options->children.end_max_ms = prng_chance(prng, 1, 2) ? 300 : 5;
  options->children.balance = prng_chance(prng, 1, 5);
  options->split.admits = prng_chance(prng, 4, 5);
  options->split.keeps_oldest = prng_chance(prng, 1, 4);
  options->split.saves_on_stop = prng_chance(prng, 1, 2);
  options->split.host_max_ms = prng_chance(prng, 1, 2) ? 100 : 2;
}

static struct map_world *
begin(uint64_t seed, const struct map_options *options, bool tracing)
{
  static struct split_world world;
  memset(&world, 0, sizeof world);
  map_world_init(&world.map, seed, options, tracing);
  map_run(&world.map, 2 * options->tuning.vector_interval_ms);
  return &world.map;
}

void
split_end(struct map_world *world, void *total)
{
  struct split_world *const split = split_of(world);
  map_world_deinit(world);
  if (total != NULL) {
    split->total.map = world->total;
    split->total.map.runs = 1;
    map_total_add(total, &split->total, sizeof split->total);
  }
}

const struct map_game split_game = { .use = &split_use,
                                     .deeds = deeds,
                                     .deed_count =
                                       sizeof deeds / sizeof deeds[0],
                                     .has_own_troubles = true,
                                     .steps = STEPS,
                                     .draw = draw,
                                     .begin = begin,
                                     .calm = calm,
                                     .end = split_end };

/*--------------------------------------------------------------------
 * For main.c */

static bool
play_seed(uint64_t seed, bool tracing, void *total, char *failure)
{
  return map_seed_play(&split_game, seed, tracing, total, failure);
}

static void
shrink_seed(uint64_t seed, unsigned seconds_max)
{
  map_seed_shrink(&split_game, seed, seconds_max);
}

static void
print(const void *of, double seconds)
{
  const struct split_total *const total = of;
  printf("netsplits: %" PRIu64 " random runs, %.0f per second; %" PRIu64
         " processes, %" PRIu64 " terminations, %" PRIu64
         " silent splits, %" PRIu64 " watched ones\n",
         total->map.runs, (double)total->map.runs / (seconds > 0 ? seconds : 1),
         total->started, total->ended, total->silences, total->watched);
  printf("%" PRIu64 " writes, %" PRIu64 " acknowledged by a majority, %" PRIu64
         " of those excused; duplicates: %" PRIu64 " lost, %" PRIu64
         " stale, %" PRIu64 " superseded\n",
         total->writes, total->acknowledged, total->excused, total->losers,
         total->stale, total->superseded);
}

const struct sim_runs sim_netsplits = {
  .name = "netsplits",
  .share = 0.25,
  .runs = 2000,
  .finders = { 2738, 5183, 7359, 8836, 19032, 22768 },
  .play = play_seed,
  .print = print,
  .total_size = sizeof(struct split_total),
  .shrink = shrink_seed
};

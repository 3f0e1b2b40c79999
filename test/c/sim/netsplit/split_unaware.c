/* SPDX-License-Identifier: Apache-2.0 */
/* Random runs in which children start before a netsplit is noticed, for main.c.
 *
 * A run is a series of episodes, each of which begins at rest:
 *
 *     rivals    Both sides start the same children, before or after they notice
 *               the netsplit.  The majority's processes stay, and it shows no
 *               other at any time.
 *     retry     A start request has reached a node that is then cut off, and is
 *               repeated.  The child may be terminated, and started anew, and
 *               the nodes of that side may all be replaced.  In the end the
 *               child runs only if it is wanted. */
#include <inttypes.h>
#include <stdio.h>

#include "netsplit/split_play.h"
#include "sim_core.h"
#include "sim_runs.h"

static constexpr unsigned steps = 3;

static uint32_t
bit(unsigned at)
{
  return UINT32_C(1) << at;
}

static uint32_t
running_on(struct map_world *world, uint32_t nodes, unsigned id)
{
  for (unsigned at = 0; at < world->options.nodes; at++) {
    const struct split_process *const process =
      &split_host(world, at)->processes[id];
    if ((nodes & bit(at)) != 0 && process->stage == SPLIT_RUNNING) {
      return process->number;
    }
  }
  return 0;
}

/* How long a side takes to notice a change, and to fail its children over. */
static uint64_t
steady_ms(const struct map_world *world)
{
  return split_bound_ms(world) +
         world->options.nodes * world->options.tuning.takeover_ms;
}

static void
terminate_all(struct map_world *world, unsigned at)
{
  split_rest(world);
  for (unsigned id = 0; id < world->options.keys; id++) {
    split_terminate(world, at, id);
  }
  split_rest(world);
}

/*--------------------------------------------------------------------
 * Rivals */

/* The links of one node fall silent, and close at the end of that time. */
static void
silence(struct map_world *world, unsigned alone, uint64_t notice_max_ms,
        uint64_t ms)
{
  const uint64_t notice_ms[] = { 1 + map_below(world, notice_max_ms),
                                 1 + map_below(world, notice_max_ms) };
  for (unsigned at = 0; at < world->options.nodes; at++) {
    for (unsigned from = 0; from < world->options.nodes; from++) {
      if ((at == alone) != (from == alone)) {
        world->wires[from][at].held_from_ms = 0;
        world->wires[from][at].held_until_ms = world->now_ms + ms;
        split_host(world, at)->notice_ms[from] =
          world->now_ms + notice_ms[at == alone];
        world->nodes[at].work_ms = world->now_ms;
      }
    }
  }
}

static void
start_all(struct map_world *world, unsigned at, uint64_t pause_max_ms)
{
  map_run(world, 1 + map_below(world, pause_max_ms));
  for (unsigned id = 0; id < world->options.keys; id++) {
    split_start(world, at, id, true);
  }
}

static void
play_rivals(struct map_world *world, const struct map_step *step)
{
  struct split_world *const split = split_of(world);
  const uint64_t notice_max_ms = 4 * split_failover_ms(world);
  const uint64_t apart_ms = notice_max_ms + steady_ms(world);
  const bool is_minority_first = step->number % 2 == 0;
  terminate_all(world, step->at);
  if (world->failed || !split_are_all_voters(world)) {
    return;
  }
  const uint64_t end_ms = world->now_ms + apart_ms;
  silence(world, step->at, notice_max_ms, apart_ms + 2);
  start_all(world, is_minority_first ? step->at : step->other,
            notice_max_ms / 2);
  start_all(world, is_minority_first ? step->other : step->at,
            notice_max_ms / 2);
  map_run(world, end_ms - world->now_ms);
  for (unsigned id = 0; id < world->options.keys; id++) {
    split->winners[id] = running_on(world, ~bit(step->at), id);
  }
  split->majority = ~bit(step->at);
  split_rest(world);
  split->majority = 0;
  split->total.watched++;
  for (unsigned id = 0; id < world->options.keys; id++) {
    if (split->winners[id] != 0 &&
        running_on(world, UINT32_MAX, id) != split->winners[id]) {
      map_fail(world, "the majority's child %u has not stayed", id);
    }
  }
}

/*--------------------------------------------------------------------
 * A retry */

/* Replaces each node of a side in turn, if it has several.
 *
 * That leaves hidden names, beside which a first start is not ranked low.  Only
 * an admission then keeps a minority's copy out of sight in later episodes. */
static void
deploy(struct map_world *world, uint32_t side)
{
  if (__builtin_popcount(side) < 2 || !world->options.split.admits) {
    return;
  }
  for (unsigned at = 0; at < world->options.nodes; at++) {
    if ((side & bit(at)) == 0) {
      continue;
    }
    (void)map_kill(world, at);
    map_run(world, split_round_ms(world));
    (void)map_start(world, at);
    for (unsigned other = 0; other < world->options.nodes; other++) {
      if (other != at && (side & bit(other)) != 0) {
        (void)map_heal(world, at, other);
      }
    }
    map_run(world, steady_ms(world));
  }
}

/* Returns whether the child is wanted after what its user does on one side. */
static bool
use(struct map_world *world, unsigned caller, uint32_t side, unsigned id)
{
  if (map_percent(world, 25)) {
    return true;
  }
  split_terminate(world, caller, id);
  map_run(world, steady_ms(world));
  if (map_percent(world, 30)) {
    split_start(world, caller, id, true);
    map_run(world, steady_ms(world));
  }
  return running_on(world, side, id) != 0;
}

static void
play_retry(struct map_world *world, const struct map_step *step)
{
  const unsigned target = step->at;
  const unsigned caller = step->other;
  const uint32_t all = bit(world->options.nodes) - 1;
  const uint32_t side =
    ((uint32_t)map_below(world, all + 1) | bit(caller)) & ~bit(target);
  const uint32_t token = ++split_of(world)->tokens;
  const bool is_late = map_percent(world, 25);
  terminate_all(world, caller);
  (void)map_partition(world, side);
  if (!is_late) {
    split_start_request(world, target, step->key, token, 0);
  }
  map_run(world, steady_ms(world));
  split_start_request(world, caller, step->key, 0, token);
  map_run(world, steady_ms(world));
  const bool has_retried = running_on(world, side, step->key) != 0;
  const bool is_wanted = has_retried && use(world, caller, side, step->key);
  if (map_percent(world, 60)) {
    deploy(world, side);
  }
  if (map_percent(world, 40)) {
    deploy(world, all & ~side);
  }
  map_heal_all(world);
  if (is_late) {
    map_run(world, map_below(world, split_failover_ms(world)));
    split_start_request(world, target, step->key, token, 0);
  }
  split_rest(world);
  split_of(world)->total.watched += has_retried ? 1 : 0;
  if (has_retried && (running_on(world, all, step->key) != 0) != is_wanted) {
    map_fail(world, "child %u %s", step->key,
             is_wanted ? "is lost with its twin" : "outlives its termination");
  }
}

/*--------------------------------------------------------------------
 * The game */

static const struct map_deed deeds[] = {
  { "rivals", 10, 0, play_rivals },
  { "retry", 10, 0, play_retry },
  { "more-rivals", 10, 100, play_rivals }, /* A script needs a trouble. */
};

static void
draw(struct prng *prng, struct map_options *options, bool big)
{
  split_game.draw(prng, options, big);
  options->nodes = options->nodes < 3 ? 3 : options->nodes;
  options->loss_percent = 0;
  options->children.balance = false;
  options->split.admits = prng_chance(prng, 1, 2);
  options->split.keeps_oldest = prng_chance(prng, 1, 2);
}

static struct map_world *
begin(uint64_t seed, const struct map_options *options, bool tracing)
{
  return split_game.begin(seed, options, tracing);
}

static const struct map_game game = { .use = &split_use,
                                      .deeds = deeds,
                                      .deed_count =
                                        sizeof deeds / sizeof deeds[0],
                                      .has_own_troubles = true,
                                      .steps = steps,
                                      .draw = draw,
                                      .begin = begin,
                                      .end = split_end };

static bool
play_seed(uint64_t seed, bool tracing, void *total, char *failure)
{
  return map_seed_play(&game, seed, tracing, total, failure);
}

static void
shrink_seed(uint64_t seed, unsigned seconds_max)
{
  map_seed_shrink(&game, seed, seconds_max);
}

static void
print(const void *of, double seconds)
{
  const struct split_total *const total = of;
  printf("unaware: %" PRIu64 " random runs in %.0f s; %" PRIu64
         " episodes, %" PRIu64 " processes, %" PRIu64 " revoked starts ended\n",
         total->map.runs, seconds, total->watched, total->started,
         total->revoked);
}

const struct sim_runs sim_unaware = { .name = "unaware",
                                      .share = 0.1,
                                      .runs = 300,
                                      .play = play_seed,
                                      .print = print,
                                      .total_size = sizeof(struct split_total),
                                      .shrink = shrink_seed };

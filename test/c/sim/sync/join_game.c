/* SPDX-License-Identifier: Apache-2.0 */
/* What a join and a leave cost five idle members, with the default tuning.
 *
 * The seed chooses the kind of instance, the delays and the overtaken packets.
 *
 *   - A newcomer is admitted in a few round trips, and waits for no periodic
 *     message.
 *   - The links rest soon after a join or a leave.  Until then they carry at
 *     most the kind's number of messages, on average over COST_SEEDS runs.
 *   - A member that cannot reach a newcomer sees it after about an interval.
 *   - Whatever packets are lost, the links rest only once all members agree. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "children/child_world.h"
#include "map/map_play.h"
#include "replica.h"
#include "sim_runs.h"

#define NODES MAP_NODES_MAX
#define NEWCOMER (NODES - 1)
#define LINKS ((uint64_t)NODES * (NODES - 1))

#define COST_SEEDS 25u
#define STEP_MS UINT64_C(10)
#define ADMITTED_MS 450u /* Less than any timer that repeats a message. */
#define SEEN_MS 1250u
#define RESTED_MS 4500u
/* After losses, an abandoned repair may have to expire. */
#define RECOVERED_MS 40000u
/* Longer than an ended member is remembered, which must not wake a link. */
#define SILENT_MS 12000u

struct kind {
  const char *name;
  uint64_t policy;
  /* Messages per directed link. */
  double join_max;
  double leave_max;
};

static const struct kind kinds[] = {
  { "registry", HOLT_POLICY_UNIQUE_KEEP_NEWEST, 5.2, 3.5 },
  { "groups", HOLT_POLICY_DUPLICATE, 5.2, 3.5 },
  { "map", HOLT_POLICY_MAP, 8.8, 6 },
  { "supervisor", HOLT_POLICY_CHILDREN, 8, 7.3 },
};

#define KINDS (sizeof kinds / sizeof kinds[0])

struct cost {
  uint64_t runs;
  uint64_t joins; /* Messages. */
  uint64_t leaves;
};

struct total {
  struct cost of[KINDS];
};

/*--------------------------------------------------------------------
 * Rules */

static uint64_t
messages(const struct map_world *world)
{
  uint64_t count = 0;
  for (unsigned from = 0; from < NODES; from++) {
    for (unsigned to = 0; to < NODES; to++) {
      count += world->wires[from][to].delivered;
    }
  }
  return count;
}

static void
expect_agreement(struct map_world *world)
{
  const struct holt_replica *const first = world->nodes[0].replica;
  const size_t up = map_is_up(world, NEWCOMER) ? NODES : NODES - 1;
  struct holt_census expected;
  holt_replica_census(first, &expected);
  for (unsigned at = 0; at < up; at++) {
    const struct holt_replica *const replica = world->nodes[at].replica;
    struct holt_census census;
    holt_replica_census(replica, &census);
    if (census.present != up || !holt_replica_in_sync(replica) ||
        replica->voting.digest != first->voting.digest) {
      map_fail(world, "n%u rests, and does not agree with its peers", at);
    }
  }
}

static void
expect_rest(struct map_world *world, uint64_t until_ms)
{
  map_run(world, until_ms - world->now_ms);
  const uint64_t before = messages(world);
  map_run(world, SILENT_MS);
  if (messages(world) != before) {
    map_fail(world, "the links do not rest");
  }
  expect_agreement(world);
}

/* A supervisor settles by such an empty write before it is admitted. */
static void
expect_admission(struct map_world *world, const struct kind *kind,
                 uint64_t until_ms)
{
  struct holt_replica *const newcomer = world->nodes[NEWCOMER].replica;
  const struct holt_time now = map_time(world, NEWCOMER);
  uint64_t seq = 0;
  if (kind->policy == HOLT_POLICY_MAP) {
    if (holt_map_catch_up(newcomer, &now, &seq) != 0) {
      map_fail(world, "the newcomer cannot write");
    }
    map_touched(world, NEWCOMER);
  }
  map_run(world, until_ms - world->now_ms);
  if (seq != 0 && !holt_map_caught_up(newcomer, seq)) {
    map_fail(world, "the newcomer has not caught up");
  }
  for (unsigned at = 0; at < NODES; at++) {
    struct holt_census votes;
    holt_replica_votes(world->nodes[at].replica, &votes);
    if (votes.present != NODES ||
        holt_replica_admitting(world->nodes[at].replica)) {
      map_fail(world, "n%u has not admitted the newcomer", at);
    }
  }
}

/*--------------------------------------------------------------------
 * Changes */

/* The newcomer connects to the members from `first` on, one after the other. */
static void
arrive(struct map_world *world, unsigned first)
{
  (void)map_start(world, NEWCOMER);
  for (unsigned at = first; at < NEWCOMER; at++) {
    map_run(world, map_below(world, STEP_MS));
    (void)map_heal(world, NEWCOMER, at);
  }
}

/* These two return the number of messages until the links rest. */
static uint64_t
join(struct map_world *world, const struct kind *kind)
{
  const uint64_t before = messages(world);
  const uint64_t began_ms = world->now_ms;
  arrive(world, 0);
  map_run(world, map_below(world, 3 * STEP_MS));
  expect_admission(world, kind, began_ms + ADMITTED_MS);
  expect_rest(world, began_ms + RESTED_MS);
  return messages(world) - before;
}

static uint64_t
leave(struct map_world *world)
{
  const uint64_t before = messages(world);
  (void)map_leave(world, NEWCOMER);
  expect_rest(world, world->now_ms + RESTED_MS);
  return messages(world) - before;
}

static void
join_behind_peers(struct map_world *world)
{
  arrive(world, 1);
  map_run(world, SEEN_MS);
  struct holt_census census;
  holt_replica_census(world->nodes[0].replica, &census);
  if (census.present != NODES) {
    map_fail(world, "n0 does not learn of the newcomer");
  }
  map_heal_all(world);
  expect_rest(world, world->now_ms + RESTED_MS);
}

static void
lose_packets(struct map_world *world)
{
  world->options.loss_percent = 10 + (unsigned)map_below(world, 30);
  map_run(world, map_below(world, RESTED_MS));
  world->options.loss_percent = 0;
  expect_rest(world, world->now_ms + RECOVERED_MS);
}

/*--------------------------------------------------------------------
 * For main.c */

static bool
play(uint64_t seed, bool tracing, void *total, char *failure)
{
  const struct kind *const kind = &kinds[seed % KINDS];
  struct cost *const cost = &((struct total *)total)->of[seed % KINDS];
  const struct map_use idle = { .policy = kind->policy };
  struct map_options options;
  map_options_init(&options);
  options.use = kind->policy == HOLT_POLICY_CHILDREN ? child_game.use : &idle;
  options.nodes = NODES;
  options.absent = 1u << NEWCOMER;
  options.fresh_names = true;
  options.packed_percent = 30;
  struct map_world *const world = child_game.begin(seed, &options, tracing);
  expect_rest(world, RECOVERED_MS);
  cost->joins += join(world, kind);
  cost->leaves += leave(world);
  join_behind_peers(world);
  (void)map_leave(world, NEWCOMER);
  lose_packets(world);
  arrive(world, 0);
  lose_packets(world);
  child_game.end(world, NULL);
  cost->runs++;
  memcpy(failure, world->failure, sizeof world->failure);
  return !world->failed;
}

static double
per_link(const struct cost *cost, uint64_t messages)
{
  return (double)messages / (double)(cost->runs * LINKS);
}

static bool
is_cheap(size_t at, char *failure)
{
  struct total total = { 0 };
  for (uint64_t run = 1; run <= COST_SEEDS; run++) {
    if (!play(run * KINDS + at, false, &total, failure)) {
      return false;
    }
  }
  const struct kind *const kind = &kinds[at];
  const double joins = per_link(&total.of[at], total.of[at].joins);
  const double leaves = per_link(&total.of[at], total.of[at].leaves);
  (void)snprintf(failure, SIM_FAILURE_BYTES,
                 "%.1f messages per link for a join (at most %.1f), "
                 "%.1f for a leave (%.1f)",
                 joins, kind->join_max, leaves, kind->leave_max);
  return joins <= kind->join_max && leaves <= kind->leave_max;
}

static void
stories(uint64_t *passed, uint64_t *failed, char *failure)
{
  for (size_t at = 0; at < KINDS; at++) {
    char text[SIM_FAILURE_BYTES];
    const bool good = is_cheap(at, text);
    printf("%-6s%s: %s\n", good ? "ok" : "FAIL", kinds[at].name, text);
    if (good) {
      ++*passed;
    } else {
      ++*failed;
      memcpy(failure, text, sizeof text);
    }
  }
}

static void
print(const void *of, double seconds)
{
  const struct total *const total = of;
  uint64_t runs = 0;
  for (size_t at = 0; at < KINDS; at++) {
    runs += total->of[at].runs;
  }
  printf("joins: %" PRIu64 " random runs in %.0f s\n", runs, seconds);
}

const struct sim_runs sim_joins = { .name = "joins",
                                    .share = 0.125,
                                    .runs = 1000,
                                    .stories = stories,
                                    .play = play,
                                    .print = print,
                                    .total_size = sizeof(struct total) };

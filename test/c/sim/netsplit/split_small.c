/* SPDX-License-Identifier: Apache-2.0 */
/* Random runs of clusters with one to three nodes, for main.c.
 *
 * Such a cluster often has no majority, so split_check.c protects few of its
 * writes.  A run is therefore a series of episodes, each of which begins at
 * rest and knows which processes have to stay:
 *
 *     join, deploy, pause-all, relay   all; and none is ever a duplicate
 *     crash                            those of the survivors
 *     disconnect                       those from before, unless outvoted
 *     freeze                           the successors, with all their writes
 *     turmoil                          none; it leaves a history for the others
 */
#include <inttypes.h>
#include <stdio.h>

#include "netsplit/split_play.h"
#include "sim_core.h"
#include "sim_runs.h"

#define STEPS 6u
#define TURMOIL_STEPS 8u

/* Three members and the new one of a deploy.  The last may be a daemon. */
#define NODES 4u

/* The process of each child, or 0, and the items that it has to keep. */
struct expected {
  uint32_t numbers[SPLIT_IDS_MAX];
  uint64_t items[SPLIT_IDS_MAX];
};

static uint32_t
bit(unsigned at)
{
  return UINT32_C(1) << at;
}

/* The nodes that are up. */
static uint32_t
members(const struct map_world *world)
{
  uint32_t nodes = 0;
  for (unsigned at = 0; at < NODES; at++) {
    if (map_is_up(world, at)) {
      nodes |= bit(at);
    }
  }
  return nodes;
}

/* The first of these nodes from `at` on that is no daemon, or NODES. */
static unsigned
pick(const struct map_world *world, uint32_t nodes, unsigned at)
{
  for (unsigned i = 0; i < NODES; i++) {
    const unsigned next = (at + i) % NODES;
    if ((nodes & bit(next)) != 0 && !split_is_daemon(world, next)) {
      return next;
    }
  }
  return NODES;
}

static unsigned
pick_host(const struct map_world *world, unsigned at)
{
  return pick(world, members(world), at);
}

static unsigned
pick_other(const struct map_world *world, unsigned at)
{
  return pick(world, members(world) & ~bit(at), at);
}

static struct expected
running_on(struct map_world *world, uint32_t nodes)
{
  struct expected running = { .numbers = { 0 } };
  for (unsigned at = 0; at < NODES; at++) {
    for (unsigned id = 0; id < world->options.keys; id++) {
      const struct split_process *const process =
        &split_host(world, at)->processes[id];
      if ((nodes & bit(at)) != 0 && process->stage == SPLIT_RUNNING) {
        running.numbers[id] = process->number;
        running.items[id] = process->items;
      }
    }
  }
  return running;
}

/* Ends an episode. */
static void
expect(struct map_world *world, const struct expected *expected,
       const char *episode)
{
  split_rest(world);
  split_of(world)->faultless = 0;
  split_of(world)->total.watched++;
  const struct expected running = running_on(world, UINT32_MAX);
  for (unsigned id = 0; id < world->options.keys; id++) {
    if (expected->numbers[id] != 0 &&
        expected->numbers[id] != running.numbers[id]) {
      map_fail(world, "%s: process %u of child %u has not stayed", episode,
               expected->numbers[id], id);
    } else if ((expected->items[id] & ~running.items[id]) != 0) {
      map_fail(world, "%s: child %u has lost items", episode, id);
    }
  }
}

/* Calls the children that exist, and starts none. */
static void
write_to_all(struct map_world *world, unsigned at)
{
  for (unsigned id = 0; id < world->options.keys; id++) {
    struct holt_child record;
    if (split_record(world, at, id, &record)) {
      split_call(world, at, id, map_percent(world, 50), true);
    }
  }
}

static void
serve_for_a_while(struct map_world *world, unsigned at)
{
  write_to_all(world, at);
  map_run(world, split_round_ms(world));
}

/*--------------------------------------------------------------------
 * Without a fault */

static void
play_work(struct map_world *world, const struct map_step *step)
{
  const unsigned at = pick_host(world, step->at);
  split_call_all(world, at, true);
  split_idle_out(world, at, step->key);
  split_rest(world);
}

/* A node that is slow to find its peers may start a child first. */
static void
boot(struct map_world *world, unsigned at, const struct map_step *step)
{
  const struct expected running = running_on(world, UINT32_MAX);
  (void)map_start(world, at);
  if (step->number % 3 == 0) {
    map_run(world, 200);
    if (running.numbers[step->key] == 0) {
      split_start(world, at, step->key, true);
    }
    map_run(world, split_round_ms(world));
  }
}

/* Returns false if the cluster is full. */
static bool
join(struct map_world *world, const struct map_step *step)
{
  const uint32_t covered = members(world);
  const unsigned caller = pick_host(world, step->at);
  const unsigned at = pick(world, ~covered, step->other);
  if (at == NODES) {
    return false;
  }
  boot(world, at, step);
  const struct expected before = running_on(world, covered);
  split_of(world)->faultless = covered;
  map_heal_all(world);
  serve_for_a_while(world, caller);
  expect(world, &before, "join");
  return true;
}

static void
play_join(struct map_world *world, const struct map_step *step)
{
  if (__builtin_popcount(members(world)) < (int)NODES - 1) {
    (void)join(world, step);
  }
}

/* The children move, and each keeps what it has saved. */
static void
leave(struct map_world *world, unsigned at)
{
  const unsigned other = pick_other(world, at);
  if (other == NODES) {
    return;
  }
  const struct holt_time now = map_time(world, at);
  split_of(world)->faultless = members(world);
  serve_for_a_while(world, at);
  struct expected before = running_on(world, ~bit(at));
  const struct expected moving = running_on(world, bit(at));
  for (unsigned id = 0; id < world->options.keys; id++) {
    before.items[id] |= moving.items[id] & split_saved(world, at, id);
  }
  (void)holt_children_weigh(world->nodes[at].replica, &now, 0);
  map_touched(world, at);
  serve_for_a_while(world, other);
  split_rest(world);
  (void)map_leave(world, at);
  expect(world, &before, "leave");
}

static void
play_leave(struct map_world *world, const struct map_step *step)
{
  leave(world, pick_host(world, step->at));
}

static void
play_deploy(struct map_world *world, const struct map_step *step)
{
  const unsigned old = pick_host(world, step->at);
  if (join(world, step)) {
    leave(world, old);
  }
}

/* The nodes wake one by one, too soon for any to count another as silent. */
static void
play_pause_all(struct map_world *world, const struct map_step *step)
{
  const uint32_t covered = members(world);
  const struct expected before = running_on(world, covered);
  split_of(world)->faultless = covered;
  write_to_all(world, pick_host(world, step->at));
  for (unsigned at = 0; at < NODES; at++) {
    split_freeze(world, at);
  }
  map_run(world, split_bound_ms(world));
  for (unsigned i = 0; i < NODES; i++) {
    split_thaw(world, (step->other + i) % NODES);
    map_run(world, map_below(world, world->options.tuning.probe_ms / 4));
  }
  expect(world, &before, "pause-all");
}

/* One link is down, and a daemon or a third node reaches both ends. */
static void
play_relay(struct map_world *world, const struct map_step *step)
{
  const unsigned at = pick_host(world, step->at);
  const uint32_t covered = members(world);
  const struct expected before = running_on(world, covered);
  if (__builtin_popcount(members(world)) >= 3) {
    split_of(world)->faultless = covered;
    (void)map_cut(world, at, pick_other(world, at));
    map_run(world, split_failover_ms(world));
    serve_for_a_while(world, at);
    expect(world, &before, "relay");
  }
}

/*--------------------------------------------------------------------
 * With one */

static void
play_crash(struct map_world *world, const struct map_step *step)
{
  const unsigned at = pick_host(world, step->at);
  const struct expected survivors = running_on(world, ~bit(at));
  if (pick_other(world, at) != NODES) {
    (void)map_kill(world, at);
    expect(world, &survivors, "crash");
    if (step->number % 4 != 0) {
      (void)join(world, step);
    }
  }
}

static void
await_failover(struct map_world *world)
{
  map_run(world, 3 * split_failover_ms(world) +
                   NODES * world->options.tuning.takeover_ms);
}

static void
play_disconnect(struct map_world *world, const struct map_step *step)
{
  const unsigned at = pick_host(world, step->at);
  const unsigned other = pick_other(world, at);
  if (other == NODES) {
    return;
  }
  const struct expected own = running_on(world, bit(at));
  const struct expected others = running_on(world, ~bit(at));
  const struct expected all = running_on(world, UINT32_MAX);
  (void)map_partition(world, bit(at));
  await_failover(world);
  if (step->number % 2 == 0) {
    serve_for_a_while(world, at);
    serve_for_a_while(world, other);
  }
  if (holt__has_majority(world->nodes[at].replica)) {
    expect(world, &own, "disconnect");
  } else if (holt__has_majority(world->nodes[other].replica)) {
    expect(world, &others, "disconnect");
  } else {
    expect(world, &all, "disconnect");
  }
}

/* The peers' failure detectors report a node as silent, or as alive again. */
static void
report_link(struct map_world *world, unsigned frozen, enum map_kind kind)
{
  for (unsigned at = 0; at < NODES; at++) {
    struct map_message news = { .kind = kind };
    if (at != frozen && world->linked[at][frozen]) {
      map_take(world, at, frozen, &news);
    }
  }
}

/* A child restarts just before the freeze, and its new claim is not sent. */
static void
restart_unsent(struct map_world *world, unsigned at, unsigned id)
{
  const struct split_process *const process =
    &split_host(world, at)->processes[id];
  split_crash(world, at, id);
  while (process->stage == SPLIT_PREPARING && !world->failed) {
    map_run(world, 1);
  }
  const uint64_t ms = world->options.children.begin_max_ms;
  for (unsigned to = 0; to < NODES; to++) {
    if (to != at) {
      world->wires[at][to].held_until_ms = world->now_ms + ms + 1;
    }
  }
  map_run(world, ms);
}

static void
play_freeze(struct map_world *world, const struct map_step *step)
{
  const unsigned at = pick_host(world, step->at);
  const unsigned other = pick_other(world, at);
  if (other == NODES) {
    return;
  }
  if (step->number % 4 == 0) {
    restart_unsent(world, at, step->key);
  }
  split_freeze(world, at);
  write_to_all(world, other);
  report_link(world, at, MAP_DOWN);
  await_failover(world);
  serve_for_a_while(world, other);
  if (step->number % 3 == 0) {
    (void)map_partition(world, bit(at));
  }
  const struct expected serving = running_on(world, members(world) & ~bit(at));
  split_thaw(world, at);
  write_to_all(world, at);
  map_run(world, map_below(world, split_round_ms(world)));
  report_link(world, at, MAP_UP);
  expect(world, &serving, "freeze");
  for (unsigned id = 0; id < world->options.keys; id++) {
    if ((serving.items[id] & ~split_saved(world, other, id)) != 0 &&
        split_new_item(world) != 0) {
      map_fail(world, "freeze: the map has lost items of child %u", id);
    }
  }
}

static void
play_turmoil(struct map_world *world, const struct map_step *step)
{
  (void)step;
  for (unsigned i = 0; i < TURMOIL_STEPS; i++) {
    struct map_step next = { .at = (unsigned)map_below(world, NODES) };
    next.other = (next.at + 1 + (unsigned)map_below(world, NODES - 1)) % NODES;
    next.key = (unsigned)map_below(world, world->options.keys);
    next.number = map_below(world, 65536);
    split_game.deeds[map_below(world, split_game.deed_count)].play(world,
                                                                   &next);
    if (pick_host(world, 0) == NODES) {
      (void)map_start(world, 0);
    }
    map_run(world, map_below(world, 100));
  }
  split_rest(world);
}

/*--------------------------------------------------------------------
 * The game */

static const struct map_deed deeds[] = {
  { "work", 6, 0, play_work },
  { "join", 8, 0, play_join },
  { "leave", 2, 0, play_leave },
  { "deploy", 8, 0, play_deploy },
  { "pause-all", 4, 0, play_pause_all },
  { "relay", 4, 0, play_relay },
  { "crash", 12, 0, play_crash },
  { "disconnect", 8, 0, play_disconnect },
  { "freeze", 10, 100, play_freeze },
  { "turmoil", 8, 60, play_turmoil },
};

static void
draw(struct prng *prng, struct map_options *options, bool big)
{
  split_game.draw(prng, options, big);
  options->nodes = NODES;
  options->loss_percent = 0;
  options->children.balance = false;
  options->split.admits = true;
  options->split.has_daemon = prng_chance(prng, 1, 5);
  (void)prng_chance(prng, 1, 3); /* The seeds in `finders` count on it. */
  options->split.settings = 1 + (unsigned)prng_below(prng, 3);
  options->absent = bit(3) * !options->split.has_daemon;
  options->absent |=
    bit(2) * (options->split.has_daemon || prng_chance(prng, 3, 4));
  options->absent |= bit(1) * prng_chance(prng, 1, 2);
}

static struct map_world *
begin(uint64_t seed, const struct map_options *options, bool tracing)
{
  struct map_world *const world = split_game.begin(seed, options, tracing);
  const struct map_step step = { .key = options->keys - 1 };
  play_work(world, &step);
  return world;
}

static const struct map_game game = { .use = &split_use,
                                      .deeds = deeds,
                                      .deed_count =
                                        sizeof deeds / sizeof deeds[0],
                                      .has_own_troubles = true,
                                      .steps = STEPS,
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
  printf("small: %" PRIu64 " random runs in %.0f s; %" PRIu64
         " episodes, %" PRIu64 " processes, %" PRIu64 " writes, %" PRIu64
         " refused after a pause\n",
         total->map.runs, seconds, total->watched, total->started,
         total->writes, total->refused);
}

const struct sim_runs sim_small = { .name = "small",
                                    .share = 0.25,
                                    .runs = 2000,
                                    .finders = { 51, 2216, 6143, 6508, 44980,
                                                 69034 },
                                    .play = play_seed,
                                    .print = print,
                                    .total_size = sizeof(struct split_total),
                                    .shrink = shrink_seed };

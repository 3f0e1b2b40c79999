/* SPDX-License-Identifier: Apache-2.0 */
/* Random deploys and netsplits in which every new node has a new name.
 *
 * The oracle knows only which nodes run and which side each is on:
 *
 *   - during one-at-a-time replacements no ready node ever lacks the quorum;
 *   - after them, the side of a netsplit with most live nodes has it, and keeps
 *     it to itself when newcomers join the other side;
 *   - the last node of a graceful scale-down has it;
 *   - after any faults, at most one side has it. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "map/map_world.h"
#include "replica.h"
#include "sim_runs.h"

#define NODES MAP_NODES_MAX
#define NOTICE_MS 300u /* A lost link has been noticed by then. */
#define HALT_MS 150u   /* From a goodbye until the links close. */
#define SETTLE_MS 1500u
#define STABLE_MS 7000u /* Longer, too, than the skew of the wall clocks. */

struct game {
  struct map_world world; /* First, so that a world is its game. */
  unsigned side[NODES];
  bool ready[NODES]; /* The node must have the quorum at every moment. */
  uint64_t founder;
  uint64_t traced[NODES]; /* Digest of the state printed last. */
  struct total *total;
};

struct total {
  uint64_t runs;
  uint64_t replacements;
  uint64_t splits;
  uint64_t quorate_splits; /* Those in which one side had the quorum. */
};

static bool
has_quorum(const struct game *game, unsigned at)
{
  struct holt_census votes;
  holt_replica_votes(game->world.nodes[at].replica, &votes);
  return 2 * votes.present > votes.known;
}

static void
trace_set(const struct holt_voter_set *set)
{
  for (size_t i = 0; i < set->count; i++) {
    fprintf(stderr, " %04" PRIx64 "/%u", set->voters[i].actor >> 48,
            set->voters[i].released);
  }
}

static void
trace_voting(const struct map_world *world, unsigned at,
             const struct holt_voting *voting)
{
  fprintf(stderr, "%9" PRIu64 "  n%u epoch %" PRIu64 " round %" PRIu64 ":",
          world->now_ms, at, voting->term.epoch, voting->term.promised.round);
  trace_set(&voting->current);
  fputs(" ->", stderr);
  trace_set(&voting->next);
  fputc('\n', stderr);
}

static void
look(struct map_world *world, unsigned at)
{
  struct game *const game = (struct game *)world;
  const struct holt_voting *const voting = &world->nodes[at].replica->voting;
  if (world->tracing && game->traced[at] != voting->digest) {
    game->traced[at] = voting->digest;
    trace_voting(world, at, voting);
  }
  if (game->ready[at] && !has_quorum(game, at)) {
    map_fail(world, "n%u loses the quorum", at);
  }
}

static unsigned
below(struct game *game, uint64_t bound)
{
  return (unsigned)map_below(&game->world, bound);
}

static bool
runs(const struct game *game, unsigned at)
{
  return map_is_up(&game->world, at) &&
         game->world.nodes[at].work_ms == MAP_NEVER;
}

static unsigned
count_side(const struct game *game, unsigned side)
{
  unsigned count = 0;
  for (unsigned at = 0; at < NODES; at++) {
    count += runs(game, at) && game->side[at] == side ? 1 : 0;
  }
  return count;
}

/* Returns a random running node, or NODES. */
static unsigned
pick(struct game *game)
{
  const unsigned first = below(game, NODES);
  for (unsigned i = 0; i < NODES; i++) {
    if (runs(game, (first + i) % NODES)) {
      return (first + i) % NODES;
    }
  }
  return NODES;
}

/* Links the nodes of each side, and no others. */
static void
wire(struct game *game)
{
  for (unsigned i = 0; i < NODES; i++) {
    for (unsigned j = 0; j < i; j++) {
      (void)(game->side[i] == game->side[j] ? map_heal : map_cut)(&game->world,
                                                                  i, j);
    }
  }
}

static void
settle(struct game *game, uint64_t duration_ms)
{
  wire(game);
  map_run(&game->world, NOTICE_MS);
  wire(game); /* A link comes back only when its loss has been noticed. */
  map_run(&game->world, duration_ms);
}

/* Starts a node in a slot with no message under way; returns it, or NODES. */
static unsigned
start(struct game *game, unsigned side)
{
  for (unsigned at = 0; at < NODES; at++) {
    bool drained = true;
    for (unsigned to = 0; to < NODES; to++) {
      drained = drained && game->world.wires[at][to].first == NULL;
    }
    if (drained && map_start(&game->world, at)) {
      game->side[at] = side;
      wire(game);
      return at;
    }
  }
  return NODES;
}

static void
halt(struct map_world *world, unsigned at)
{
  (void)map_kill(world, at);
}

static void
stop(struct game *game, unsigned at, bool graceful)
{
  game->ready[at] = false;
  struct map_node *const node = &game->world.nodes[at];
  if (graceful) {
    map_trace(&game->world, "n%u says goodbye", at);
    holt_replica_goodbye(node->replica, HOLT_GOODBYE_ENDED);
    node->work_ms = game->world.now_ms + HALT_MS;
    map_touched(&game->world, at);
  } else {
    halt(&game->world, at);
  }
}

/*--------------------------------------------------------------------
 * Deploys */

/* What holt_cluster:await_ready/2 waits for, given `members` and `quorum`. */
static bool
is_ready(const struct game *game, unsigned at)
{
  const struct holt_replica *const replica = game->world.nodes[at].replica;
  struct holt_census members;
  holt_replica_census(replica, &members);
  return members.present == count_side(game, 0) && has_quorum(game, at) &&
         !holt_replica_admitting(replica);
}

static void
add_ready_node(struct game *game)
{
  unsigned at = NODES;
  for (unsigned ms = 0; ms < STABLE_MS && !game->world.failed; ms++) {
    at = at == NODES ? start(game, 0) : at;
    map_run(&game->world, 1);
    if (at < NODES && is_ready(game, at)) {
      game->ready[at] = true;
      return;
    }
  }
  map_fail(&game->world, "a new node does not get ready");
}

static void
maybe_pause(struct game *game)
{
  const uint64_t pauses = below(game, 2);
  map_run(&game->world, pauses * below(game, NOTICE_MS));
}

static void
replace(struct game *game)
{
  const unsigned size = count_side(game, 0);
  const unsigned old = pick(game);
  const bool new_first = size == 1 || below(game, 2) == 0;
  /* The crash of one node of two cannot be told from a netsplit. */
  const bool graceful = size + new_first <= 2 || below(game, 3) == 0;
  if (new_first) {
    add_ready_node(game);
    maybe_pause(game);
  }
  stop(game, old, graceful);
  maybe_pause(game);
  if (!new_first) {
    add_ready_node(game);
  }
  /* Two departures are one at a time only if the first is known for one.  These
   * hosts report no refusal, so after a kill that takes probe_ms. */
  const bool is_held = !graceful && !map_is_hasty;
  map_run(&game->world,
          NOTICE_MS + (is_held ? game->world.options.tuning.probe_ms : 0));
  game->total->replacements++;
}

static void
expect_sides(struct game *game, unsigned quorate_side)
{
  for (unsigned at = 0; at < NODES; at++) {
    if (runs(game, at) &&
        has_quorum(game, at) != (game->side[at] == quorate_side)) {
      map_fail(&game->world, "n%u of side %u: the quorum belongs to side %u",
               at, game->side[at], quorate_side);
    }
  }
}

static void
split_off_minority(struct game *game)
{
  const unsigned minority = (count_side(game, 0) - 1) / 2;
  while (count_side(game, 1) < minority) {
    const unsigned at = pick(game);
    game->side[at] = 1;
    game->ready[at] = false;
  }
  settle(game, SETTLE_MS);
  expect_sides(game, 0);
  while (minority > 0 && start(game, below(game, 4) > 0) < NODES) {
  }
  settle(game, STABLE_MS);
  expect_sides(game, 0);
  memset(game->side, 0, sizeof game->side);
  settle(game, SETTLE_MS);
  expect_sides(game, 0);
}

static void
play_deploy(struct game *game)
{
  for (unsigned at = 0; at < NODES; at++) {
    game->ready[at] = runs(game, at);
  }
  for (unsigned i = 1 + below(game, 20); i > 0 && !game->world.failed; i--) {
    replace(game);
  }
  map_run(&game->world, SETTLE_MS);
  if (below(game, 2) == 0) {
    split_off_minority(game);
  }
  while (count_side(game, 0) > 1) {
    stop(game, pick(game), true);
  }
  settle(game, SETTLE_MS);
  expect_sides(game, 0);
}

/*--------------------------------------------------------------------
 * Faults */

/* Nodes that have never heard from the cluster form a cluster of their own. */
static void
expect_one_side(struct game *game)
{
  unsigned sides = 0;
  unsigned quorate = 0;
  for (unsigned at = 0; at < NODES; at++) {
    if (runs(game, at) &&
        game->world.nodes[at].replica->voting.term.founder == game->founder) {
      sides |= 1u << game->side[at];
      quorate |= has_quorum(game, at) ? 1u << game->side[at] : 0;
    }
  }
  if ((quorate & (quorate - 1)) != 0) {
    map_fail(&game->world, "two sides have the quorum");
  }
  if ((sides & (sides - 1)) != 0) {
    game->total->splits++;
    game->total->quorate_splits += quorate != 0 ? 1 : 0;
  }
}

static void
fault(struct game *game, bool lethal)
{
  const unsigned at = pick(game);
  if (at == NODES) {
    return;
  }
  const unsigned what = below(game, 10);
  if (what < 3) {
    (void)start(game, game->side[at]);
  } else if (what < 4 && lethal) {
    stop(game, at, below(game, 2) == 0);
  } else if (what < 5) {
    (void)map_cut(&game->world, at, pick(game));
  } else {
    const unsigned sides = 1 + below(game, 3);
    for (unsigned i = 0; i < NODES; i++) {
      game->side[i] = below(game, sides);
    }
    wire(game);
  }
}

static void
play_faults(struct game *game)
{
  const bool lethal = below(game, 3) > 0;
  for (unsigned round = 0; round < 12 && !game->world.failed; round++) {
    for (unsigned i = 1 + below(game, 4); i > 0; i--) {
      fault(game, lethal);
      /* Short enough to interrupt a ballot. */
      map_run(&game->world, below(game, 6 * game->world.options.delay_max_ms));
    }
    settle(game, below(game, 4) == 0 ? STABLE_MS : 2 * SETTLE_MS);
    expect_one_side(game);
  }
  if (!lethal) {
    memset(game->side, 0, sizeof game->side);
    settle(game, STABLE_MS);
    expect_sides(game, 0);
  }
}

/*--------------------------------------------------------------------
 * For main.c */

static bool
play(uint64_t seed, bool tracing, void *total, char *failure)
{
  const struct map_use use = { .policy = seed % 4 < 2
                                           ? HOLT_POLICY_MAP
                                           : HOLT_POLICY_UNIQUE_KEEP_NEWEST,
                               .look = look,
                               .work = halt };
  struct map_options options;
  map_options_init(&options);
  options.use = &use;
  options.nodes = NODES;
  options.fresh_names = true;
  struct game game = { .total = total };
  struct map_world *const world = &game.world;
  map_world_init(world, seed, &options, tracing);
  const bool deploys = seed % 2 == 0;
  world->options.delay_max_ms = 1 + below(&game, deploys ? 20 : 60);
  world->options.busy_percent = below(&game, 2) * 5;
  world->options.packed_percent = below(&game, 2) * 30;
  map_run(world, STABLE_MS);
  game.founder = world->nodes[0].replica->voting.term.founder;
  for (unsigned at = 1 + below(&game, NODES - 1); at < NODES; at++) {
    stop(&game, at, true);
  }
  map_run(world, SETTLE_MS);
  (deploys ? play_deploy : play_faults)(&game);
  map_world_deinit(world);
  game.total->runs++;
  memcpy(failure, world->failure, sizeof world->failure);
  return !world->failed;
}

static void
print(const void *of, double seconds)
{
  const struct total *const total = of;
  printf("quorum: %" PRIu64 " random runs in %.0f s; %" PRIu64
         " replacements, %" PRIu64 " netsplits, %" PRIu64
         " with a quorum on one side\n",
         total->runs, seconds, total->replacements, total->splits,
         total->quorate_splits);
}

const struct sim_runs sim_quorum = { .name = "quorum",
                                     .share = 0.125,
                                     .runs = 1000,
                                     .finders = { 2098842020 },
                                     .play = play,
                                     .print = print,
                                     .total_size = sizeof(struct total) };

/* SPDX-License-Identifier: Apache-2.0 */
/* Supervisors with failure detectors, on connections that never close.
 *
 * The oracle knows which nodes are paused and which wires hold their messages:
 *
 *   - short pauses, delay, bulk traffic that crowds out heartbeats, and nodes
 *     without a detector make no node silent and move no child;
 *   - neither does one silent connection between nodes that others reach;
 *   - the children of a silent minority run elsewhere within FAILOVER_MS;
 *   - with a quorum, no child runs twice unless its node is paused;
 *   - a node that wakes from a pause accuses no other;
 *   - afterwards each child runs once, and the replicas send nothing. */
#include <holt/detector.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "children/child_world.h"
#include "sim_runs.h"

#define NODES MAP_NODES_MAX
#define CHILDREN 12u
#define CLOSE_MS 75000u
#define FAILOVER_MS 15000u
#define SHORT_PAUSE_MS 3000u
#define BULK_MS 100u /* Between two fragments of bulk traffic. */
#define SETTLE_MS 20000u

/* Words of one byte; those of the children are longer. */
enum signal {
  BEAT,
  PING,
  FILLER
};

struct host {
  struct holt_detector detector;
  struct holt_contact contacts[NODES];
  bool silent[NODES]; /* As the replica has been told. */
  uint64_t tick_ms;
  uint64_t bulk_until_ms; /* Its heartbeats are refused until then. */
  bool passive;           /* It has no detector, and only answers pings. */
};

struct total {
  uint64_t runs;
  uint64_t pauses;
  uint64_t bulks;
  uint64_t partials;
  uint64_t failovers;
  uint64_t fenced; /* Failovers during which no child was to run twice. */
  uint64_t failover_ms_max;
};

struct game {
  struct child_world children; /* First, so that a world is its game. */
  struct host hosts[NODES];
  bool may_accuse[NODES][NODES];
  uint64_t fault_until_ms;
  bool exclusive; /* No child may run twice. */
  struct total *total;
};

static struct map_world *
world_of(struct game *game)
{
  return &game->children.map;
}

static unsigned
below(struct game *game, uint64_t bound)
{
  return (unsigned)map_below(world_of(game), bound);
}

/* Counts a child's processes on the nodes of a set. */
static unsigned
copies(const struct game *game, unsigned id, unsigned nodes)
{
  unsigned count = 0;
  for (unsigned at = 0; at < game->children.map.options.nodes; at++) {
    count += (nodes >> at & 1) != 0 &&
             child_is_alive(&game->children.hosts[at].processes[id]);
  }
  return count;
}

static void
look(struct map_world *world, unsigned at)
{
  struct game *const game = (struct game *)world;
  child_look(world, at);
  if (world->now_ms <= game->fault_until_ms) {
    game->children.trouble_ms = world->now_ms;
    for (unsigned other = 0; other < NODES; other++) {
      game->children.together_ms[at][other] = world->now_ms;
      game->children.together_ms[other][at] = world->now_ms;
    }
  }
  for (unsigned id = 0; id < CHILDREN && game->exclusive; id++) {
    if (copies(game, id, UINT32_MAX) > 1) {
      map_fail(world, "child %u runs twice despite the quorum", id);
    }
  }
}

/*--------------------------------------------------------------------
 * The hosts of the detectors */

static void
signal_to(struct game *game, unsigned from, unsigned to, enum signal signal)
{
  const uint8_t byte = (uint8_t)signal;
  (void)map_send(world_of(game), from, to, MAP_WORD, NULL, &byte, 1);
}

static void
report(struct game *game, unsigned at, unsigned other)
{
  struct map_world *const world = world_of(game);
  struct map_node *const node = &world->nodes[at];
  struct host *const host = &game->hosts[at];
  const struct holt_contact *const contact = &host->contacts[other];
  const bool silent = holt_contact_state(contact) == HOLT_CONTACT_SILENT;
  const struct holt_time now = map_time(world, at);
  if (silent == host->silent[other]) {
    return;
  }
  host->silent[other] = silent;
  map_trace(world, "n%u finds n%u %s", at, other, silent ? "silent" : "alive");
  if (silent && !game->may_accuse[at][other]) {
    map_fail(world, "n%u accuses n%u, which it could hear", at, other);
  } else if (silent) {
    holt_replica_peer_silent(
      node->replica, node->peers[other],
      holt_detector_lag_ms(&host->detector, contact, CLOSE_MS), &now);
  } else if (holt_replica_peer_up(node->replica, &world->nodes[other].member,
                                  &now, &node->peers[other]) != 0) {
    map_fail(world, "n%u cannot greet n%u", at, other);
  }
  map_touched(world, at);
}

static void
word(struct map_world *world, unsigned at, unsigned from, const uint8_t *bytes,
     size_t size)
{
  struct game *const game = (struct game *)world;
  struct host *const host = &game->hosts[at];
  if (size != 1) {
    child_use.word(world, at, from, bytes, size);
  } else if (bytes[0] == PING) {
    signal_to(game, at, from, FILLER);
  } else if (bytes[0] == BEAT && !host->passive) {
    holt_detector_heard(&host->detector, &host->contacts[from], HOLT_SILENCE_MS,
                        map_time(world, at).mono_ms);
    report(game, at, from);
  }
}

static void
tick(struct game *game, unsigned at)
{
  struct map_world *const world = world_of(game);
  struct host *const host = &game->hosts[at];
  const bool busy = world->now_ms < host->bulk_until_ms;
  const bool beat =
    holt_detector_tick(&host->detector, map_time(world, at).mono_ms);
  bool any_overdue = false;
  for (unsigned other = 0; other < world->options.nodes; other++) {
    struct holt_contact *const contact = &host->contacts[other];
    if (other != at && beat && !busy) {
      signal_to(game, at, other, BEAT);
    }
    if (other != at && holt_detector_is_overdue(&host->detector, contact)) {
      any_overdue = true;
      if (holt_detector_traffic(&host->detector, contact,
                                world->wires[other][at].delivered)) {
        signal_to(game, at, other, PING);
      }
      report(game, at, other);
    }
  }
  host->tick_ms =
    world->now_ms + holt_detector_sleep(&host->detector, any_overdue);
}

static void
send_bulk(struct game *game, unsigned at)
{
  for (unsigned to = 0; to < world_of(game)->options.nodes; to++) {
    if (to != at) {
      signal_to(game, at, to, FILLER);
    }
  }
}

/* A node that wakes ticks before it reads its input, which is the worst order.
 */
static void
run(struct game *game, uint64_t duration_ms)
{
  struct map_world *const world = world_of(game);
  const uint64_t until_ms = world->now_ms + duration_ms;
  while (world->now_ms < until_ms && !world->failed) {
    uint64_t next_ms = world->now_ms - world->now_ms % BULK_MS + BULK_MS;
    next_ms = next_ms < until_ms ? next_ms : until_ms;
    for (unsigned at = 0; at < world->options.nodes; at++) {
      const struct host *const host = &game->hosts[at];
      const uint64_t frozen_ms = world->nodes[at].frozen_ms;
      const bool awake = world->now_ms + 1 >= frozen_ms;
      if (awake && !host->passive && world->now_ms >= host->tick_ms) {
        tick(game, at);
      }
      if (awake && world->now_ms < host->bulk_until_ms &&
          world->now_ms % BULK_MS == 0) {
        send_bulk(game, at);
      }
      const uint64_t due_ms = awake ? host->tick_ms : frozen_ms - 1;
      next_ms = due_ms > world->now_ms && due_ms < next_ms ? due_ms : next_ms;
    }
    map_run(world, next_ms - world->now_ms);
  }
}

/*--------------------------------------------------------------------
 * Faults */

static void
maybe_bulk(struct game *game, uint64_t duration_ms)
{
  struct map_world *const world = world_of(game);
  if (below(game, 2) == 0) {
    game->hosts[below(game, world->options.nodes)].bulk_until_ms =
      world->now_ms + duration_ms;
    game->total->bulks++;
  }
}

static void
expect_no_starts(struct game *game, uint64_t processes_before)
{
  if (game->children.processes != processes_before) {
    map_fail(world_of(game), "a child has moved without a reason");
  }
}

static void
play_harmless(struct game *game)
{
  struct map_world *const world = world_of(game);
  const uint64_t processes = game->children.processes;
  maybe_bulk(game, below(game, 40000));
  for (unsigned i = 0; i < 5; i++) {
    const uint64_t pause_ms = 1 + below(game, SHORT_PAUSE_MS);
    world->nodes[below(game, world->options.nodes)].frozen_ms =
      world->now_ms + pause_ms;
    game->total->pauses++;
    run(game, pause_ms + 2000 + below(game, 5000));
  }
  expect_no_starts(game, processes);
}

/* If one direction fails first, TCP delivers at most one more heartbeat in the
 * other. */
static void
hold(struct game *game, unsigned left, unsigned right, uint64_t late_ms)
{
  struct map_world *const world = world_of(game);
  world->wires[left][right].held_from_ms = world->now_ms;
  world->wires[right][left].held_from_ms = world->now_ms + late_ms;
  world->wires[left][right].held_until_ms = game->fault_until_ms;
  world->wires[right][left].held_until_ms = game->fault_until_ms;
  game->may_accuse[left][right] = true;
  game->may_accuse[right][left] = true;
}

static void
heal(struct game *game)
{
  struct map_world *const world = world_of(game);
  if (world->now_ms + 1 < game->fault_until_ms) {
    run(game, game->fault_until_ms - world->now_ms - 1);
  }
  game->exclusive = false;
  game->fault_until_ms += HOLT_SILENCE_MS; /* Until all have met again. */
  run(game, SETTLE_MS);
  memset(game->may_accuse, 0, sizeof game->may_accuse);
}

static void
play_partial(struct game *game)
{
  struct map_world *const world = world_of(game);
  const uint64_t processes = game->children.processes;
  const unsigned at = below(game, world->options.nodes);
  game->fault_until_ms = world->now_ms + 10000 + below(game, 20000);
  hold(game, at, (at + 1) % world->options.nodes, 0);
  heal(game);
  expect_no_starts(game, processes);
  game->total->partials++;
}

static bool
all_run_on(const struct game *game, unsigned nodes)
{
  unsigned id = 0;
  while (id < CHILDREN && copies(game, id, nodes) > 0) {
    id++;
  }
  return id == CHILDREN;
}

static void
silence(struct game *game, unsigned minority, bool paused)
{
  struct map_world *const world = world_of(game);
  const uint64_t late_ms = (uint64_t)below(game, 2) * HOLT_SILENCE_MS / 5;
  for (unsigned at = 0; at < minority; at++) {
    world->nodes[at].frozen_ms = paused ? game->fault_until_ms : 0;
    for (unsigned other = minority; other < world->options.nodes; other++) {
      game->may_accuse[other][at] = true;
      if (!paused) {
        hold(game, at, other, late_ms);
      }
    }
  }
}

static void
play_silence(struct game *game)
{
  struct map_world *const world = world_of(game);
  const unsigned minority = 1 + below(game, (world->options.nodes - 1) / 2);
  const bool paused = below(game, 2) == 0;
  maybe_bulk(game, 30000);
  run(game, below(game, 5000));
  const uint64_t began_ms = world->now_ms;
  game->fault_until_ms = began_ms + FAILOVER_MS + 1 + below(game, 20000);
  game->exclusive = !paused && world->options.children.quorum != 0;
  silence(game, minority, paused);
  while (!world->failed && !all_run_on(game, UINT32_MAX << minority)) {
    run(game, BULK_MS);
    if (world->now_ms > began_ms + FAILOVER_MS) {
      map_fail(world, "no failover after %u ms", FAILOVER_MS);
    }
  }
  const uint64_t took_ms = world->now_ms - began_ms;
  struct total *const total = game->total;
  total->failover_ms_max =
    took_ms > total->failover_ms_max ? took_ms : total->failover_ms_max;
  total->failovers++;
  total->fenced += game->exclusive ? 1 : 0;
  heal(game);
}

static uint64_t
messages_sent(const struct map_world *world)
{
  uint64_t sum = 0;
  for (unsigned at = 0; at < world->options.nodes; at++) {
    struct holt_counters counters;
    holt_replica_counters(world->nodes[at].replica, &counters);
    sum += counters.messages_sent;
  }
  return sum;
}

static void
expect_rest(struct game *game)
{
  struct map_world *const world = world_of(game);
  run(game, SETTLE_MS);
  const uint64_t sent = messages_sent(world);
  run(game, SETTLE_MS);
  if (messages_sent(world) != sent) {
    map_fail(world, "idle replicas send %" PRIu64 " messages",
             messages_sent(world) - sent);
  }
  for (unsigned id = 0; id < CHILDREN; id++) {
    if (copies(game, id, UINT32_MAX) != 1) {
      map_fail(world, "child %u runs %u times", id,
               copies(game, id, UINT32_MAX));
    }
  }
}

/*--------------------------------------------------------------------
 * For main.c */

static void
start_hosts(struct game *game, bool with_passive)
{
  struct map_world *const world = world_of(game);
  for (unsigned at = 0; at < world->options.nodes; at++) {
    struct host *const host = &game->hosts[at];
    const uint64_t now_ms = map_time(world, at).mono_ms;
    holt_detector_init(&host->detector, HOLT_SILENCE_MS, now_ms);
    for (unsigned other = 0; other < NODES; other++) {
      holt_detector_watch(&host->detector, &host->contacts[other], now_ms);
    }
    host->tick_ms = world->now_ms + below(game, HOLT_SILENCE_MS / 5);
    host->passive = with_passive && below(game, 2) == 0;
  }
}

static bool
play(uint64_t seed, bool tracing, void *total, char *failure)
{
  struct map_use use = child_use;
  use.look = look;
  use.word = word;
  struct map_options options;
  map_options_init(&options);
  options.use = &use;
  options.nodes = 3 + (unsigned)(seed / 4 % 3);
  options.keys = CHILDREN;
  options.children.begin_max_ms = 20;
  options.children.end_max_ms = 500;
  options.children.quorum = seed % 2 == 0 ? HOLT_QUORUM_MAJORITY : 0;
  struct game game = { .total = total };
  struct map_world *const world = world_of(&game);
  map_world_init(world, seed, &options, tracing);
  world->options.delay_max_ms = 1 + below(&game, 100);
  const bool with_passive = seed % 4 == 3;
  start_hosts(&game, with_passive);
  run(&game, SETTLE_MS);
  for (unsigned id = 0; id < CHILDREN; id++) {
    child_start(world, id % options.nodes, id, true);
  }
  run(&game, SETTLE_MS);
  play_harmless(&game);
  if (!with_passive) {
    (below(&game, 4) == 0 ? play_partial : play_silence)(&game);
  }
  expect_rest(&game);
  map_world_deinit(world);
  child_words_clear(world);
  free(game.children.words);
  game.total->runs++;
  memcpy(failure, world->failure, sizeof world->failure);
  return !world->failed;
}

static void
print(const void *of, double seconds)
{
  const struct total *const total = of;
  printf("silence: %" PRIu64 " random runs in %.0f s; %" PRIu64
         " pauses, %" PRIu64 " bulk transfers, %" PRIu64
         " silent connections, %" PRIu64 " failovers (%" PRIu64
         " fenced), the slowest in %" PRIu64 " ms\n",
         total->runs, seconds, total->pauses, total->bulks, total->partials,
         total->failovers, total->fenced, total->failover_ms_max);
}

const struct sim_runs sim_silence = { .name = "silence",
                                      .share = 0.125,
                                      .runs = 500,
                                      .play = play,
                                      .print = print,
                                      .total_size = sizeof(struct total) };

/* SPDX-License-Identifier: Apache-2.0 */
/* Which writes must survive a netsplit, and which children must not.
 *
 * A write is *acknowledged* once its side is a majority, and every node there
 * has its put and a confirmed record of its process.  It then has to be in the
 * map, and in the child's process, whenever the cluster is at rest.  It is
 * *excused* from that in four cases:
 *
 *   - A loser has saved later, for a caller on its own side or when it stopped,
 *     before its member could have settled.  Timestamps do not order the puts
 *     of one millisecond, so each of those counts as the later one.
 *   - It has reached no survivor, or none that the next owner could reach.
 *   - A first start has missed it by an ordinary delay: the member has noticed
 *     no netsplit, and a majority has confirmed the start in time.
 *   - New nodes have founded a second cluster, which has its own majority. */
#include <inttypes.h>
#include <stdio.h>

#include "netsplit/split_world.h"
#include "sim_core.h"

/* As in standing.c. */
#define LATE_INTERVALS 2u

static uint64_t
bit(unsigned number)
{
  return UINT64_C(1) << number;
}

bool
split_is_silent(const struct map_world *world, unsigned from, unsigned to)
{
  return world->now_ms < world->wires[from][to].held_until_ms;
}

static bool
is_linked(const struct map_world *world, unsigned left, unsigned right)
{
  return world->linked[left][right] && !split_is_silent(world, left, right) &&
         world->nodes[left].linked[right] && world->nodes[right].linked[left];
}

/* The nodes that this one reaches, directly or not. */
static uint32_t
side_of(const struct map_world *world, unsigned at)
{
  uint32_t side = UINT32_C(1) << at;
  uint32_t before = 0;
  while (side != before) {
    before = side;
    for (unsigned i = 0; i < world->options.nodes; i++) {
      for (unsigned j = 0; j < world->options.nodes && (side >> i & 1) != 0;
           j++) {
        side |= is_linked(world, i, j) ? UINT32_C(1) << j : 0;
      }
    }
  }
  return side;
}

uint64_t
split_bound_ms(const struct map_world *world)
{
  const struct holt_tuning *const tuning = &world->options.tuning;
  return 2 * tuning->probe_ms + tuning->vouch_ms +
         4 * world->options.split.host_max_ms +
         world->options.children.begin_max_ms +
         world->options.children.end_max_ms +
         12 * (tuning->vector_interval_ms + 2 * world->options.delay_max_ms);
}

static bool
has_write(struct map_world *world, unsigned at, const struct split_write *write)
{
  return map_is_up(world, at) &&
         holt_replica_reached(split_replica(world, at, SPLIT_MAP), write->actor,
                              write->seq);
}

/* The items of a child's writes. */
static uint64_t
items_of(const struct split_world *split, unsigned id)
{
  uint64_t items = 0;
  for (unsigned i = 0; i < split->write_count; i++) {
    items |= split->writes[i].id == id ? bit(i) : 0;
  }
  return items;
}

static uint64_t
protected_of(const struct split_world *split, unsigned id)
{
  return items_of(split, id) & split->acknowledged & ~split->excused;
}

static void
excuse(struct map_world *world, uint64_t items, const char *why)
{
  struct split_world *const split = split_of(world);
  const uint64_t fresh = items & ~split->excused;
  if (fresh != 0) {
    map_trace(world, "items %" PRIx64 " are excused: %s", fresh, why);
  }
  split->total.excused +=
    (uint64_t)__builtin_popcountll(fresh & split->acknowledged);
  split->excused |= fresh;
}

/* The items whose puts none of these nodes has. */
static uint64_t
out_of_reach(struct map_world *world, uint32_t nodes)
{
  const struct split_world *const split = split_of(world);
  uint64_t items = 0;
  for (unsigned i = 0; i < split->write_count; i++) {
    bool is_held = false;
    for (unsigned at = 0; at < world->options.nodes; at++) {
      is_held = is_held || ((nodes >> at & 1) != 0 &&
                            has_write(world, at, &split->writes[i]));
    }
    items |= is_held ? 0 : bit(i);
  }
  return items;
}

/*--------------------------------------------------------------------
 * Writes */

uint64_t
split_new_item(struct map_world *world)
{
  const unsigned count = split_of(world)->write_count;
  return count < SPLIT_WRITES_MAX ? bit(count) : 0;
}

void
split_written(struct map_world *world, unsigned at, unsigned id)
{
  struct split_world *const split = split_of(world);
  const struct holt_replica *const map = split_replica(world, at, SPLIT_MAP);
  for (unsigned i = 0; i < split->write_count; i++) {
    const struct split_write *const other = &split->writes[i];
    if (other->id == id && other->at != at &&
        other->written_ms == world->now_ms) {
      excuse(world, split_new_item(world), "a rival's put at the same time");
    }
  }
  split->writes[split->write_count++] =
    (struct split_write){ .id = id,
                          .at = at,
                          .owner = world->nodes[at].actor,
                          .number = split->hosts[at].processes[id].number,
                          .actor = map->self->id,
                          .seq = holt_map_written(map),
                          .written_ms = world->now_ms };
  split->total.writes++;
}

static bool
is_acknowledged(struct map_world *world, const struct split_write *write,
                uint32_t side)
{
  bool is = holt_replica_majority_acked(
    split_replica(world, write->at, SPLIT_MAP), write->seq);
  size_t count = 0;
  for (unsigned at = 0; at < world->options.nodes && is; at++) {
    struct holt_child record;
    if ((side >> at & 1) != 0) {
      count++;
      is = has_write(world, at, write) &&
           split_record(world, at, write->id, &record) && record.confirmed &&
           split_number(&record) == write->number;
    }
  }
  struct holt_census votes;
  holt_replica_votes(world->nodes[write->at].replica, &votes);
  return is && 2 * count > votes.known && 2 * votes.present > votes.known;
}

static void
look_at_writes(struct map_world *world, unsigned at)
{
  struct split_world *const split = split_of(world);
  uint32_t side = 0;
  for (unsigned i = 0; i < split->write_count; i++) {
    struct split_write *const write = &split->writes[i];
    const struct split_process *const process =
      &split->hosts[at].processes[write->id];
    if (((split->acknowledged | split->excused) & bit(i)) != 0 ||
        process->number != write->number || process->stage != SPLIT_RUNNING) {
      continue;
    }
    side = side != 0 ? side : side_of(world, at);
    if (is_acknowledged(world, write, side)) {
      map_trace(world, "item %" PRIx64 " is acknowledged", bit(i));
      write->acknowledged_ms = world->now_ms;
      write->holders = side;
      split->acknowledged |= bit(i);
      split->total.acknowledged++;
    }
  }
}

uint64_t
split_known(struct map_world *world, unsigned from, unsigned to)
{
  const struct split_world *const split = split_of(world);
  uint64_t items = 0;
  for (unsigned i = 0; i < split->write_count && world->options.split.admits;
       i++) {
    const struct split_write *const write = &split->writes[i];
    if ((write->holders >> from & 1) != 0 && (write->holders >> to & 1) == 0 &&
        split->hosts[from].lacked_ms[to] >= write->acknowledged_ms) {
      items |= bit(i);
    }
  }
  return items;
}

void
split_check_put(struct map_world *world, unsigned at, unsigned id,
                const struct split_call *call)
{
  const struct split_world *const split = split_of(world);
  const struct split_process *const process = &split->hosts[at].processes[id];
  const uint64_t lost = protected_of(split, id) & ~process->items;
  if (call != NULL && (lost & call->known) != 0) {
    map_fail(world, "the majority's call reaches a stale child %u at n%u", id,
             at);
  } else if (lost != 0 && process->is_ended_by_peer && process->was_outvoted) {
    map_fail(world, "n%u saves child %u, which the majority has ended", at, id);
  } else if (lost != 0 &&
             world->now_ms > split->trouble_ms + split_bound_ms(world)) {
    map_fail(world, "n%u overwrites child %u after the heal", at, id);
  }
  excuse(world, items_of(split, id) & ~process->items, "a loser's later put");
}

/*--------------------------------------------------------------------
 * Terminations */

void
split_ended(struct map_world *world, unsigned at, uint64_t anchor_actor,
            uint64_t anchor_seq, uint64_t seq)
{
  struct split_world *const split = split_of(world);
  split->total.ended++;
  if (split->end_count < SPLIT_ENDS_MAX) {
    split->ends[split->end_count++] =
      (struct split_end){ anchor_actor, anchor_seq, world->nodes[at].actor,
                          seq };
  }
}

void
split_check_restart(struct map_world *world, unsigned at, unsigned id)
{
  const struct split_world *const split = split_of(world);
  struct holt_child record;
  uint64_t actor;
  uint64_t seq;
  if (!split_record(world, at, id, &record)) {
    return;
  }
  holt_child_origin(&record, &actor, &seq);
  for (unsigned i = 0; i < split->end_count; i++) {
    const struct split_end *const end = &split->ends[i];
    if (end->anchor_actor == actor && end->anchor_seq == seq &&
        holt_replica_reached(world->nodes[at].replica, end->actor, end->seq)) {
      map_fail(world, "child %u is back at n%u after its termination", id, at);
    }
  }
}

/*--------------------------------------------------------------------
 * After each step of a host */

static bool
lacks(const struct holt_replica *replica, const struct holt_replica *other)
{
  const struct holt_actor *const actor =
    holt_rows_actor(&replica->rows, other->self->id);
  if (actor != NULL) {
    return !holt_present(actor);
  }
  return replica->met && replica->mono_ms >=
                           replica->met_ms + replica->tuning.vector_interval_ms;
}

static bool
are_two_clusters(const struct holt_replica *left,
                 const struct holt_replica *right)
{
  return left->met && right->met && left->voting.term.epoch > 0 &&
         right->voting.term.epoch > 0 &&
         left->voting.term.founder != right->voting.term.founder;
}

static void
look_at_peers(struct map_world *world, unsigned at)
{
  struct split_world *const split = split_of(world);
  struct split_host *const host = &split->hosts[at];
  bool is_well = world->now_ms >= host->sides[SPLIT_MAP].stalled_ms &&
                 world->now_ms >= host->sides[SPLIT_REGISTRY].stalled_ms;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (i == at || !map_is_up(world, i)) {
      continue;
    }
    is_well = is_well && is_linked(world, at, i);
    if (are_two_clusters(world->nodes[at].replica, world->nodes[i].replica)) {
      excuse(world, split_new_item(world) - 1, "two clusters");
    }
    if (lacks(world->nodes[at].replica, world->nodes[i].replica) &&
        lacks(split_replica(world, at, SPLIT_REGISTRY),
              split_replica(world, i, SPLIT_REGISTRY))) {
      host->lacked_ms[i] = world->now_ms;
    }
  }
  if (!is_well || world->options.loss_percent > 0) {
    split->trouble_ms = world->now_ms;
  }
}

static void
look_at_process(struct map_world *world, unsigned at, unsigned id,
                const struct holt_census *votes)
{
  struct split_world *const split = split_of(world);
  struct split_process *const process = &split->hosts[at].processes[id];
  struct holt_child record;
  if (process->stage < SPLIT_STARTING) {
    return;
  }
  process->was_away = process->was_away || 2 * votes->present <= votes->known;
  process->was_outvoted = 2 * votes->present < votes->known ||
                          (process->was_outvoted && !process->is_confirmed);
  if (process->is_confirmed || process->stage != SPLIT_RUNNING ||
      !split_record(world, at, id, &record) || !record.here ||
      !record.confirmed) {
    return;
  }
  process->is_confirmed = true;
  const uint64_t missed = items_of(split, id) & ~process->items;
  const uint64_t late_ms =
    LATE_INTERVALS * world->options.tuning.vector_interval_ms +
    (uint64_t)HOLT_VECTOR_SOON_MS * world->options.nodes;
  excuse(world, missed & out_of_reach(world, side_of(world, at)),
         "out of reach");
  if (!process->was_away && world->now_ms <= process->claimed_ms + late_ms) {
    excuse(world, missed, "an ordinary delay");
  }
}

/* Whether or not the losers are hidden, their names rank lower. */
static void
look_at_names(struct map_world *world, unsigned at)
{
  const struct split_world *const split = split_of(world);
  for (unsigned id = 0; id < world->options.keys; id++) {
    uint8_t key[MAP_KEY_BYTES];
    struct holt_view name;
    if (split->winners[id] != 0 &&
        (!holt_replica_find(split_replica(world, at, SPLIT_REGISTRY), key,
                            map_key(id, key), &name) ||
         name.id != split->winners[id])) {
      map_fail(world, "n%u does not show the majority's child %u", at, id);
    }
  }
}

void
split_look(struct map_world *world, unsigned at)
{
  struct holt_census votes;
  holt_replica_votes(world->nodes[at].replica, &votes);
  look_at_peers(world, at);
  look_at_writes(world, at);
  for (unsigned id = 0; id < world->options.keys; id++) {
    look_at_process(world, at, id, &votes);
  }
  if ((split_of(world)->majority >> at & 1) != 0) {
    look_at_names(world, at);
  }
}

/*--------------------------------------------------------------------
 * At rest */

static const char *
pending_at(const struct split_world *split, unsigned at)
{
  const struct map_world *const world = &split->map;
  const struct split_host *const host = &split->hosts[at];
  const struct holt_replica *const registry =
    host->sides[SPLIT_REGISTRY].replica;
  struct holt_settlement settlement;
  holt_children_settlement(world->nodes[at].replica, &settlement);
  if (!split_sides_are_idle(split, at) || !host->is_restored ||
      sim_core_puts_off(world->nodes[at].replica)) {
    return "has work left";
  }
  if (settlement.reunited || host->report != 0) {
    return "has not settled";
  }
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (map_is_up(world, i) &&
        (holt_replica_admission(world->nodes[at].replica,
                                world->nodes[i].actor) != 0 ||
         !holt_replica_reached(
           registry, split->hosts[i].sides[SPLIT_REGISTRY].replica->self->id,
           0))) {
      return "has not admitted a member";
    }
  }
  for (unsigned id = 0; id < world->options.keys; id++) {
    struct holt_child record;
    const bool has = split_record(world, at, id, &record);
    const bool owns = has && record.here;
    if (host->processes[id].stage != (owns ? SPLIT_RUNNING : SPLIT_NONE) ||
        (has && !record.present) ||
        (owns && !record.confirmed && world->nodes[at].replica->met &&
         holt__has_majority(world->nodes[at].replica))) {
      return "has a child that is not at rest";
    }
  }
  return NULL;
}

bool
split_waits(const struct map_world *world, char *why, size_t why_size)
{
  for (unsigned at = 0; at < world->options.nodes; at++) {
    const char *const pending =
      map_is_up(world, at) ? pending_at((const struct split_world *)world, at)
                           : NULL;
    if (pending != NULL) {
      (void)snprintf(why, why_size, "n%u %s", at, pending);
      return true;
    }
  }
  return false;
}

static void
check_child(struct map_world *world, unsigned at, unsigned id)
{
  const struct split_world *const split = split_of(world);
  const struct split_process *const process = &split->hosts[at].processes[id];
  const uint64_t items = protected_of(split, id);
  uint8_t key[MAP_KEY_BYTES];
  struct holt_view name;
  struct holt_child record;
  const bool has_name = holt_replica_find(
    split_replica(world, at, SPLIT_REGISTRY), key, map_key(id, key), &name);
  if (has_name != split_record(world, at, id, &record) ||
      (has_name && name.id != split_number(&record))) {
    map_fail(world, "n%u's name and record of child %u differ", at, id);
  }
  if ((items & ~split_saved(world, at, id)) != 0) {
    map_fail(world, "n%u's map has lost items %" PRIx64 " of child %u", at,
             items & ~split_saved(world, at, id), id);
  }
  if (process->stage == SPLIT_RUNNING && (items & ~process->items) != 0) {
    map_fail(world, "n%u runs child %u with a stale state", at, id);
  }
  split_check_restart(world, at, id);
}

void
split_check(struct map_world *world)
{
  excuse(world, out_of_reach(world, UINT32_MAX), "no survivor");
  for (unsigned at = 0; at < world->options.nodes; at++) {
    for (unsigned id = 0; id < world->options.keys && map_is_up(world, at);
         id++) {
      check_child(world, at, id);
    }
  }
}

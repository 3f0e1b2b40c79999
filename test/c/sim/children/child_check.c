/* SPDX-License-Identifier: Apache-2.0 */
/* What must be true of children. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "children/child_world.h"
#include "sim_core.h"

static const struct child_process *
process_at(const struct map_world *world, unsigned at, unsigned id)
{
  return &child_world_seen(world)->hosts[at].processes[id];
}

bool
child_has_majority(const struct map_world *world)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (map_is_up(world, i) && !holt__has_majority(world->nodes[i].replica)) {
      return false;
    }
  }
  return true;
}

/* Somebody who is there may run children. */
static bool
is_anybody(const struct map_world *world)
{
  unsigned i = 0;
  while (
    i < world->options.nodes &&
    !(map_is_up(world, i) && child_world_seen(world)->hosts[i].weight > 0)) {
    i++;
  }
  return i < world->options.nodes &&
         (world->options.children.quorum == 0 || child_has_majority(world));
}

/* Too few are there to agree to a claim. */
static bool
is_alone(const struct map_world *world)
{
  unsigned up = 0;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    up += map_is_up(world, i) ? 1 : 0;
  }
  return up < 2 || !child_has_majority(world);
}

int
child_where(const struct map_world *world, unsigned id)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (child_is_alive(process_at(world, i, id))) {
      return (int)i;
    }
  }
  return CHILD_NOBODY;
}

/*--------------------------------------------------------------------
 * Starts */

/* It runs there, and nobody has said that it is one too many. */
static bool
is_wanted(const struct child_process *process)
{
  return child_is_alive(process) &&
         (process->stage != CHILD_STOPPING || process->then != CHILD_NONE);
}

/* All are there and know each other: who starts a child has waited for the one
 * before, unless users have just asked for it in several places. */
static void
check_alone(struct map_world *world, unsigned at, unsigned id)
{
  const struct child_world *const child = child_world_of(world);
  if (!child->watched &&
      (!child_is_calm(world) ||
       world->now_ms < child->asked_ms[id] + child_bound_ms(world))) {
    return;
  }
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (i != at && is_wanted(process_at(world, i, id))) {
      map_fail(world, "n%u starts child %u while it runs at n%u", at, id, i);
    }
  }
  /* Who gives a child may not have heard of a weight yet. */
  if (child->hosts[at].weight == 0 && is_anybody(world) &&
      child_is_calm(world) &&
      world->now_ms > child->hosts[at].weighed_ms + child_bound_ms(world)) {
    map_fail(world, "n%u starts child %u, and has no weight", at, id);
  }
}

/* Whatever happens elsewhere, who has been with another one for a while does
 * not start what runs there. */
static void
check_together(struct map_world *world, unsigned at, unsigned id)
{
  const struct child_world *const child = child_world_seen(world);
  const uint64_t bound_ms = child_bound_ms(world);
  if (world->now_ms < child->asked_ms[id] + bound_ms) {
    return;
  }
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (i != at && is_wanted(process_at(world, i, id)) &&
        world->now_ms > child->together_ms[at][i] + bound_ms) {
      map_fail(world, "n%u starts child %u, which runs at n%u beside it", at,
               id, i);
    }
  }
}

void
child_check_start(struct map_world *world, unsigned at, unsigned id)
{
  check_together(world, at, id);
  if (child_has_ended(world, at, id)) {
    map_fail(world, "n%u starts child %u, which has ended", at, id);
  }
  check_alone(world, at, id);
}

/* While all is well a record has one process, but for those that are started in
 * place; so there are no more starts than changes of hands.  In a cut there may
 * be: who takes a child over that he has lost before counts from what he sees.
 */
void
child_check_run(struct map_world *world, unsigned at, unsigned id)
{
  struct child_world *const child = child_world_of(world);
  struct child_process *const process = &child->hosts[at].processes[id];
  struct holt_child record;
  if (!child_get(world, at, id, &record) || !record.here ||
      record.owner != world->nodes[at].actor ||
      child_number(&record) != process->number) {
    map_fail(world, "n%u does not read that it runs %u", at, id);
    return;
  }
  if (process->in_place) {
    return;
  }
  /* A start that lost to a concurrent one runs again if that one has ended. */
  if (!process->asked &&
      world->now_ms > child->asked_ms[id] + child_bound_ms(world) &&
      process->started_ms > child->trouble_ms + child_bound_ms(world) &&
      process->life == child->lives[id] && process->epoch >= record.epoch) {
    map_fail(world, "n%u has started child %u twice in epoch %u", at, id,
             record.epoch);
  }
  process->started_ms = world->now_ms;
  process->life = child->lives[id];
  process->epoch = record.epoch;
}

/*--------------------------------------------------------------------
 * Majorities */

/* How many nodes this one can reach, by any way. */
static unsigned
reach(const struct map_world *world, unsigned at)
{
  uint32_t seen = UINT32_C(1) << at;
  uint32_t before = 0;
  unsigned count = 1;
  while (seen != before) {
    before = seen;
    for (unsigned i = 0; i < world->options.nodes; i++) {
      for (unsigned j = 0; j < world->options.nodes; j++) {
        if ((seen >> i & 1) != 0 && (seen >> j & 1) == 0 &&
            world->linked[i][j]) {
          seen |= UINT32_C(1) << j;
          count++;
        }
      }
    }
  }
  return count;
}

/* Who has had no majority for a while runs nothing. */
static void
check_quorum(struct map_world *world, unsigned at)
{
  struct child_host *const host = &child_world_of(world)->hosts[at];
  struct holt_census census;
  holt_replica_votes(world->nodes[at].replica, &census);
  /* An eviction can make a majority of a node that has only just died. */
  const bool evicted = census.known < host->voters;
  host->voters = census.known;
  if (evicted || !child_is_well(world, at) ||
      2 * reach(world, at) > census.known) {
    host->lone_ms = 0;
    return;
  }
  host->lone_ms = host->lone_ms == 0 ? world->now_ms : host->lone_ms;
  if (world->now_ms < host->lone_ms + child_bound_ms(world) +
                        world->options.children.end_max_ms) {
    return;
  }
  for (unsigned id = 0; id < world->options.keys; id++) {
    if (child_is_alive(&host->processes[id])) {
      map_fail(world, "n%u runs child %u without a majority", at, id);
    }
  }
}

void
child_look(struct map_world *world, unsigned at)
{
  child_learn(world, at);
  child_check_tallies(world, at);
  if (world->options.children.quorum == HOLT_QUORUM_MAJORITY) {
    check_quorum(world, at);
  }
}

/*--------------------------------------------------------------------
 * At rest */

/* This child is where the record of this node says; false: not yet. */
static bool
is_settled(const struct map_world *world, unsigned at, unsigned id)
{
  struct holt_child record;
  if (!child_get(world, at, id, &record)) {
    return child_where(world, id) == CHILD_NOBODY;
  }
  for (unsigned i = 0; i < world->options.nodes; i++) {
    const enum child_stage stage = process_at(world, i, id)->stage;
    const bool owns =
      map_is_up(world, i) && world->nodes[i].actor == record.owner;
    if (stage != (owns ? CHILD_RUNNING : CHILD_NONE) && is_anybody(world)) {
      return false;
    }
  }
  return !is_anybody(world) ||
         (record.present && (record.confirmed || is_alone(world)));
}

bool
child_waits(const struct map_world *world, char *why, size_t why_size)
{
  for (unsigned at = 0; at < world->options.nodes; at++) {
    if (map_is_up(world, at) && sim_core_puts_off(world->nodes[at].replica)) {
      (void)snprintf(why, why_size, "n%u has put something off", at);
      return true;
    }
    for (unsigned id = 0; id < world->options.keys && map_is_up(world, at);
         id++) {
      if (!is_settled(world, at, id)) {
        struct holt_child record = {};
        const bool found = child_get(world, at, id, &record);
        (void)snprintf(why, why_size, "n%u has child %u as %s, it runs at n%d",
                       at, id,
                       !found        ? "unknown"
                       : record.here ? "its own"
                                     : "another's",
                       child_where(world, id));
        return true;
      }
    }
  }
  return false;
}

static bool
is_same(const struct holt_child *left, const struct holt_child *right)
{
  return left->owner == right->owner && left->epoch == right->epoch &&
         left->confirmed == right->confirmed &&
         child_number(left) == child_number(right);
}

/* All read the same, and that is so. */
static size_t
check_child(struct map_world *world, unsigned id)
{
  struct holt_child first = { .owner = 0 };
  bool found = false;
  bool any = false;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    struct holt_child record = { .owner = 0 };
    if (!map_is_up(world, i)) {
      continue;
    }
    const bool has = child_get(world, i, id, &record);
    if (any && (has != found || !is_same(&record, &first))) {
      map_fail(world, "n%u reads something else of child %u", i, id);
      return 0;
    }
    if (record.here && is_anybody(world) &&
        child_number(&record) != process_at(world, i, id)->number) {
      map_fail(world, "of child %u another process is known", id);
    }
    found = has;
    first = record;
    any = true;
  }
  return found ? 1 : 0;
}

/* A child has one claim, because its owner clears away any rivals. */
static void
check_counts(struct map_world *world, unsigned at, size_t children)
{
  size_t here = 0;
  for (unsigned id = 0; id < world->options.keys; id++) {
    here += process_at(world, at, id)->stage == CHILD_RUNNING ? 1 : 0;
  }
  const struct holt_entries *const entries =
    holt_entries_of(world->nodes[at].replica);
  size_t rows = 0;
  for (uint32_t origin = 1; origin <= entries->context.count; origin++) {
    rows += holt_origin_at(&entries->context, origin)->count;
  }
  size_t counted = 0;
  size_t counted_here = 0;
  holt_children_count(world->nodes[at].replica, &counted, &counted_here);
  if (counted != children || (counted_here != here && is_anybody(world))) {
    map_fail(world, "n%u counts %zu children, %zu its own; not %zu, %zu", at,
             counted, counted_here, children, here);
  }
  if (rows < children || (rows > children && is_anybody(world)) ||
      map_rows(world, at) != entries->index.count) {
    map_fail(world, "n%u has %zu rows for %zu children", at, rows, children);
  }
}

void
child_check(struct map_world *world)
{
  size_t children = 0;
  for (unsigned id = 0; id < world->options.keys && !world->failed; id++) {
    children += check_child(world, id);
  }
  for (unsigned i = 0; i < world->options.nodes; i++) {
    const struct child_host *const host = &child_world_of(world)->hosts[i];
    for (unsigned id = 0; id < world->options.keys; id++) {
      if (host->weight == 0 && is_anybody(world) &&
          child_is_alive(&host->processes[id])) {
        map_fail(world, "n%u runs child %u, and has no weight", i, id);
      }
    }
  }
  for (unsigned i = 0; i < world->options.nodes && !world->failed; i++) {
    if (map_is_up(world, i)) {
      check_counts(world, i, children);
    }
  }
  if (!world->failed) {
    child_settle(world);
  }
}

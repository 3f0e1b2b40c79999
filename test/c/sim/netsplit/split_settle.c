/* SPDX-License-Identifier: Apache-2.0 */
/* The host's part in settling, as holt/children.h describes it. */
#include "netsplit/split_world.h"

enum holt_verdict
split_verdict(struct map_world *world, unsigned at, unsigned id)
{
  uint8_t key[MAP_KEY_BYTES];
  return holt_child_verdict(world->nodes[at].replica, key, map_key(id, key));
}

static void
dismiss(struct map_world *world, unsigned at, unsigned id, uint64_t *count)
{
  struct split_process *const process = &split_host(world, at)->processes[id];
  if (!process->is_duplicate) {
    map_trace(world, "n%u: process %u is a duplicate", at, process->number);
    process->is_duplicate = true;
    ++*count;
  }
  if (process->stage == SPLIT_RUNNING) {
    split_stop(world, at, id, SPLIT_THEN_LEAVE);
  }
}

void
split_judge(struct map_world *world, unsigned at, unsigned id)
{
  struct split_total *const total = &split_of(world)->total;
  struct split_process *const process = &split_host(world, at)->processes[id];
  const enum holt_verdict verdict = split_verdict(world, at, id);
  process->is_outranked = verdict == HOLT_VERDICT_UNDECIDED;
  if (process->stage < SPLIT_RUNNING) {
    return; /* The start finds out when it reads or writes the record. */
  }
  if (verdict == HOLT_VERDICT_LOST) {
    dismiss(world, at, id, &total->losers);
  } else if (verdict == HOLT_VERDICT_SUPERSEDED) {
    dismiss(world, at, id, &total->superseded);
  } else if (verdict == HOLT_VERDICT_UNRECORDED) {
    process->is_ended_by_peer = process->stage == SPLIT_RUNNING;
    split_stop(world, at, id, SPLIT_THEN_LEAVE);
  }
}

/*--------------------------------------------------------------------
 * The supervisor's check */

static void
withdraw(struct map_world *world, unsigned at, unsigned id)
{
  struct holt_replica *const supervisor = world->nodes[at].replica;
  const struct holt_time now = map_time(world, at);
  uint8_t key[MAP_KEY_BYTES];
  struct holt_child record;
  uint64_t seq;
  dismiss(world, at, id, &split_of(world)->total.stale);
  if (!split_vacate(world, at, id) || !split_record(world, at, id, &record)) {
    return;
  }
  const struct holt_member *const rival =
    holt_child_displaced(supervisor, &record);
  const int to =
    rival == NULL ? -1 : split_node_of(world, rival->node, rival->node_size);
  if (to >= 0) {
    (void)holt_child_give(supervisor, &now, key, map_key(id, key),
                          world->nodes[to].actor, &seq);
  }
}

static bool
has_missed(struct map_world *world, unsigned at, unsigned id, uint64_t mark)
{
  uint8_t key[MAP_KEY_BYTES];
  return holt_map_has_missed(split_replica(world, at, SPLIT_MAP), key,
                             map_key(id, key), mark);
}

static void
check_process(struct map_world *world, unsigned at, unsigned id)
{
  const struct split_process *const process =
    &split_host(world, at)->processes[id];
  const enum holt_verdict verdict = split_verdict(world, at, id);
  const bool is_first = process->stage == SPLIT_STARTING && process->is_first;
  if (process->stage >= SPLIT_STARTING && split_uses_map(id) &&
      (verdict == HOLT_VERDICT_SUSPECT || verdict == HOLT_VERDICT_UNDECIDED ||
       is_first) &&
      (has_missed(world, at, id, process->mark) ||
       has_missed(world, at, SPLIT_SETTING, process->setting_mark))) {
    withdraw(world, at, id);
  }
}

static uint64_t
delay_ms(struct map_world *world)
{
  return world->now_ms + map_below(world, world->options.split.host_max_ms + 1);
}

static uint64_t
check(struct map_world *world, unsigned at)
{
  struct holt_replica *const supervisor = world->nodes[at].replica;
  struct split_host *const host = split_host(world, at);
  struct holt_settlement settlement;
  holt_children_settlement(supervisor, &settlement);
  if (settlement.check == 0) {
    return MAP_NEVER;
  }
  if (host->check != settlement.check) {
    host->check = settlement.check;
    host->check_ms = delay_ms(world);
    host->check_catch_up =
      (struct split_catch_up){ .since_ms = host->check_ms };
  }
  if (world->now_ms < host->check_ms) {
    return host->check_ms;
  }
  if (split_has_caught_up(world, at, &host->check_catch_up)) {
    map_trace(world, "n%u checks its children", at);
    for (unsigned id = 0; id < world->options.keys; id++) {
      check_process(world, at, id);
    }
    holt_children_checked(supervisor, host->check);
    world->nodes[at].poll_ms = world->now_ms;
  }
  return MAP_NEVER;
}

/*--------------------------------------------------------------------
 * The registry's report */

/* Returns false if a verdict has yet to come. */
static bool
remove_losers(struct map_world *world, unsigned at)
{
  bool is_done = true;
  for (unsigned id = 0; id < world->options.keys; id++) {
    const struct split_process *const process =
      &split_host(world, at)->processes[id];
    const enum holt_verdict verdict = split_verdict(world, at, id);
    if (process->stage < SPLIT_STARTING) {
      continue;
    }
    if (verdict == HOLT_VERDICT_LOST) {
      dismiss(world, at, id, &split_of(world)->total.losers);
    }
    if (process->is_duplicate) {
      split_release_name(world, at, id);
    } else if (verdict == HOLT_VERDICT_UNDECIDED) {
      is_done = false;
    }
  }
  return is_done;
}

static uint64_t
report(struct map_world *world, unsigned at)
{
  struct holt_replica *const supervisor = world->nodes[at].replica;
  struct split_host *const host = split_host(world, at);
  struct holt_settlement settlement;
  if (host->report == 0) {
    return MAP_NEVER;
  }
  if (host->report_round == 0) {
    host->report_round = holt_children_settle(supervisor);
    host->report_ms = delay_ms(world);
  }
  if (world->now_ms < host->report_ms) {
    return host->report_ms;
  }
  holt_children_settlement(supervisor, &settlement);
  if (settlement.settled >= host->report_round && remove_losers(world, at)) {
    map_trace(world, "n%u reports that it has settled", at);
    holt_replica_settled(split_replica(world, at, SPLIT_REGISTRY),
                         host->report);
    host->report = 0;
    host->report_round = 0;
    return world->now_ms;
  }
  return MAP_NEVER;
}

uint64_t
split_settle(struct map_world *world, unsigned at)
{
  const uint64_t check_ms = check(world, at);
  const uint64_t report_ms = report(world, at);
  return check_ms < report_ms ? check_ms : report_ms;
}

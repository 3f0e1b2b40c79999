/* SPDX-License-Identifier: Apache-2.0 */
/* All of them, at rest. */
#include <stdio.h>
#include <string.h>

#include "map/map_world.h"
#include "sim_core.h"

/* A checksum of the members that a replica knows, absent ones included. */
static uint64_t
members_of(const struct holt_replica *replica)
{
  const struct holt_actor *walk = NULL;
  struct sim_copy copy;
  uint64_t sum = 0;
  while (sim_core_copy(replica, &walk, &copy)) {
    sum += holt_is_member(copy.actor) ? copy.id : 0;
  }
  return sum;
}

/* All have the same state, and see exactly the nodes that are up. */
static bool
is_at_rest(const struct map_world *world, char *why, size_t why_size)
{
  size_t up = 0;
  uint64_t members = 0;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    up += map_is_up(world, i) ? 1 : 0;
  }
  for (unsigned i = 0; i < world->options.nodes; i++) {
    const struct holt_replica *const replica = world->nodes[i].replica;
    if (replica == NULL) {
      continue;
    }
    members = members != 0 ? members : members_of(replica);
    struct holt_census census;
    holt_replica_census(replica, &census);
    const bool in_sync =
      holt_replica_in_sync(replica) && members_of(replica) == members;
    const bool transfers = sim_core_transfers(replica);
    /* Forgetting a voter can restore a majority, so it has to come first. */
    const bool forgets = world->options.tuning.forget_after_ms < 100000 &&
                         replica->forgets_since_ms != UINT64_MAX &&
                         census.known > up;
    if (census.present != up || forgets || !in_sync || transfers) {
      (void)snprintf(why, why_size, "n%u sees %zu of %zu nodes%s%s", i,
                     census.present, up, in_sync ? "" : ", is not in sync",
                     transfers ? ", has a snapshot open" : "");
      return false;
    }
  }
  const struct map_use *const use = world->options.use;
  return use->waits == NULL || !use->waits(world, why, why_size);
}

/* How long that may take: some rounds, one after the other, each of which needs
 * a vector from everybody, and time for what there is to be sent. */
static uint64_t
rest_bound_ms(const struct map_world *world)
{
  const struct holt_tuning *const tuning = &world->options.tuning;
  const uint64_t forget_ms =
    tuning->forget_after_ms < 100000 ? tuning->forget_after_ms : 0;
  const uint64_t way_ms = 4 * world->options.delay_max_ms + 4;
  uint64_t changes = 0;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    const struct holt_replica *const replica = world->nodes[i].replica;
    changes += replica != NULL ? holt_map_count(replica) : 0;
  }
  return 2 * forget_ms + 2 * tuning->replica_restart_ms + 2 * tuning->probe_ms +
         4 * tuning->vouch_ms + world->options.nodes * tuning->takeover_ms +
         100 * (tuning->vector_interval_ms + way_ms) + changes * way_ms;
}

static uint64_t
versions(const struct map_world *world)
{
  uint64_t sum = 0;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    const struct holt_replica *const replica = world->nodes[i].replica;
    sum += replica != NULL ? sim_core_version(replica) : 0;
  }
  return sum;
}

size_t
map_rows(const struct map_world *world, unsigned at)
{
  return holt_entries_of(world->nodes[at].replica)->slab.block_count;
}

void
map_rest(struct map_world *world)
{
  const uint64_t until_ms = world->now_ms + rest_bound_ms(world);
  char why[100] = "";
  map_trace(world, "rest");
  /* A ballot on the voters shows in no state until its round trips are over. */
  const uint64_t ballot_ms = 10 * world->options.delay_max_ms + 10;
  uint64_t busy_ms = world->now_ms;
  while (!world->failed && world->now_ms <= busy_ms + ballot_ms) {
    map_run(world, 10);
    busy_ms = is_at_rest(world, why, sizeof why) ? busy_ms : world->now_ms;
    if (world->now_ms > until_ms) {
      map_fail(world, "no rest: %s", why);
    }
  }
  const uint64_t before = versions(world);
  (void)snprintf(why, sizeof why, "something is written");
  map_run(world, 5 * world->options.tuning.vector_interval_ms);
  if (!world->failed &&
      (versions(world) != before || !is_at_rest(world, why, sizeof why))) {
    map_fail(world, "the rest ends: %s", why);
  }
  if (!world->failed) {
    world->options.use->check(world);
  }
  world->total.rests++;
}

void
map_rest_well(struct map_world *world)
{
  const struct map_options before = world->options;
  world->options.busy_percent = 0;
  world->options.loss_percent = 0;
  world->options.nomem_permille = 0;
  world->options.meddle_percent = 0;
  world->options.children.fail_percent = 0;
  for (unsigned i = 0; i < before.nodes; i++) {
    world->nodes[i].frozen_ms = 0;
    world->nodes[i].short_ms = 0;
    map_resume(world, i);
  }
  for (unsigned i = 0; i < 100 && !world->failed; i++) {
    map_heal_all(world);
    map_run(world, 10);
  }
  map_rest(world);
  world->options = before;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* All of them, at rest. */
#include <stdio.h>
#include <string.h>

#include "map/map_world.h"
#include "sim_core.h"

/* Kills have done their work, the dead have heirs, nobody is waited for, and
 * all have the same. */
static bool
is_at_rest(const struct map_world *world, char *why, size_t why_size)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    const struct holt_replica *const replica = world->nodes[i].replica;
    if (replica == NULL) {
      continue;
    }
    struct holt_map_info info;
    struct holt_census census;
    holt_map_info(replica, &info);
    holt_replica_census(replica, &census);
    const bool in_sync = holt_replica_in_sync(replica);
    if (info.kills > 0 || info.ended > 0 || census.known > census.present ||
        !in_sync) {
      (void)snprintf(why, why_size,
                     "n%u has %zu kills, %zu ended members, %zu away%s", i,
                     info.kills, info.ended, census.known - census.present,
                     in_sync ? "" : ", and is not in sync");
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
  const struct holt_actor *walk = NULL;
  struct sim_copy copy;
  size_t rows = 0;
  while (sim_core_copy(world->nodes[at].replica, &walk, &copy)) {
    rows += copy.row_count;
  }
  return rows;
}

void
map_rest(struct map_world *world)
{
  const uint64_t until_ms = world->now_ms + rest_bound_ms(world);
  char why[100] = "";
  map_trace(world, "rest");
  while (!world->failed && !is_at_rest(world, why, sizeof why)) {
    map_run(world, 10);
    if (world->now_ms > until_ms) {
      map_fail(world, "no rest: %s", why);
    }
  }
  const uint64_t before = versions(world);
  map_run(world, 5 * world->options.tuning.vector_interval_ms);
  if (!world->failed &&
      (versions(world) != before || !is_at_rest(world, why, sizeof why))) {
    map_fail(world, "at rest something is still written");
  }
  if (!world->failed) {
    world->options.use->check(world);
  }
  world->given_up = world->failed ? world->given_up : 0;
  world->total.rests++;
}

/* Does this node read the same under the key as the first that is up? */
static bool
reads_alike(const struct map_world *world, unsigned first, unsigned at,
            unsigned key)
{
  uint8_t bytes[MAP_KEY_BYTES];
  const size_t size = map_key(key, bytes);
  struct holt_view left;
  struct holt_view right;
  const bool found =
    holt_map_get(world->nodes[first].replica, bytes, size, &left);
  return found == holt_map_get(world->nodes[at].replica, bytes, size, &right) &&
         (!found ||
          (left.stamp == right.stamp && left.value_size == right.value_size &&
           memcmp(left.value, right.value, left.value_size) == 0));
}

static bool
all_read_alike(const struct map_world *world, char *why, size_t why_size)
{
  unsigned first = 0;
  while (first < world->options.nodes && !map_is_up(world, first)) {
    first++;
  }
  for (unsigned i = first; i < world->options.nodes; i++) {
    for (unsigned key = 0; key < world->options.keys; key++) {
      if (map_is_up(world, i) && !reads_alike(world, first, i, key)) {
        (void)snprintf(why, why_size, "n%u and n%u, under %u", first, i, key);
        return false;
      }
    }
  }
  return true;
}

/* Whoever is away, those who are there agree on what it has left. */
static void
rest_without(struct map_world *world)
{
  const uint64_t until_ms = world->now_ms + rest_bound_ms(world);
  char why[100] = "";
  while (!world->failed && !all_read_alike(world, why, sizeof why)) {
    map_run(world, 10);
    if (world->now_ms > until_ms) {
      map_fail(world, "what is read differs for good: %s", why);
    }
  }
}

/* Those who are down are forgotten soon; where there are children, by a
 * majority of the voters only. */
static bool
forgets(const struct map_world *world)
{
  bool majority = true;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (map_is_up(world, i)) {
      struct holt_census votes;
      holt_replica_votes(world->nodes[i].replica, &votes);
      majority = majority && 2 * votes.present > votes.known;
    }
  }
  return world->options.tuning.forget_after_ms <= 10000 &&
         (world->options.use->policy != HOLT_POLICY_CHILDREN || majority);
}

void
map_rest_well(struct map_world *world)
{
  const struct map_options before = world->options;
  world->options.busy_percent = 0;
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
  if (!forgets(world)) {
    map_run(world, 2 * before.tuning.replica_restart_ms);
    rest_without(world);
    map_evict_all(world);
  }
  map_rest(world);
  world->options = before;
}

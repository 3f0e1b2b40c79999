/* SPDX-License-Identifier: Apache-2.0 */
/* What maps are used for: puts and deletes, and whoever watches. */
#include <inttypes.h>
#include <stdlib.h>

#include "map/map_world.h"
#include "sim_core.h"

int
map_put(struct map_world *world, unsigned at, unsigned key)
{
  if (!map_acts(world, at)) {
    return HOLT_ERR_BUSY;
  }
  struct holt_replica *const replica = world->nodes[at].replica;
  struct map_put put = { .number = world->twin.ops + 1, .by = at };
  const uint64_t size_max = world->options.value_bytes_max;
  if (size_max > 0 && map_percent(world, 80)) {
    put.value_size = MAP_VALUE_BYTES_MIN + map_below(world, size_max);
  }
  uint8_t *const value = map_value_new(&put);
  uint8_t bytes[MAP_KEY_BYTES];
  const size_t size = map_key(key, bytes);
  const struct holt_time now = map_time(world, at);
  map_check_key(world, at, key);
  map_memory_arm(world, at);
  world->nodes[at].writing = true;
  const int rv =
    holt_map_put(replica, &now, bytes, size, value, put.value_size);
  world->nodes[at].writing = false;
  free(value);
  if (rv == 0) {
    struct holt_view view;
    if (!holt_map_get(replica, bytes, size, &view) ||
        view.actor != world->nodes[at].actor) {
      map_fail(world, "n%u does not read what it has put under %u", at, key);
      return rv;
    }
    put.name = (struct map_name){ .actor = view.actor, .birth = view.birth };
    put.stamp = view.stamp;
    map_trace(world, "n%u puts %" PRIu64 " under %u", at, put.number, key);
    map_twin_write(&world->twin, at, sim_core_version(replica), key, &put);
    world->total.puts++;
  } else if (rv != HOLT_ERR_NOMEM) {
    map_fail(world, "n%u cannot put: %s", at, holt_error_name(rv));
  }
  map_check_key(world, at, key);
  map_touched(world, at);
  return rv;
}

int
map_delete(struct map_world *world, unsigned at, unsigned key)
{
  if (!map_acts(world, at)) {
    return HOLT_ERR_BUSY;
  }
  struct holt_replica *const replica = world->nodes[at].replica;
  uint8_t bytes[MAP_KEY_BYTES];
  const size_t size = map_key(key, bytes);
  const struct holt_time now = map_time(world, at);
  map_check_key(world, at, key);
  const bool there = map_reads(world, at, key) >= 0;
  map_memory_arm(world, at);
  world->nodes[at].writing = true;
  const int rv = holt_map_delete(replica, &now, bytes, size);
  world->nodes[at].writing = false;
  if (rv == 0) {
    map_trace(world, "n%u deletes %u", at, key);
    map_twin_write(&world->twin, at, sim_core_version(replica), key, NULL);
    world->total.deletes++;
  } else if (rv != HOLT_ERR_NOMEM && !(rv == HOLT_ERR_NOT_FOUND && !there)) {
    map_fail(world, "n%u cannot delete: %s", at, holt_error_name(rv));
  }
  map_check_key(world, at, key);
  map_touched(world, at);
  return rv;
}

/* A process of the node writes while a message is taken; or the one that takes
 * it ends. */
static void
meddle(struct map_world *world, unsigned at)
{
  const unsigned key = (unsigned)map_below(world, world->options.keys);
  const uint64_t what = map_below(world, 20);
  if (what == 0) {
    (void)map_crash(world, at, map_below(world, 200));
  } else if (what < 14) {
    (void)map_put(world, at, key);
  } else {
    (void)map_delete(world, at, key);
  }
}

static void
begin(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  node->told = calloc(world->options.keys, sizeof *node->told);
  if (node->told == NULL) {
    abort();
  }
  holt_replica_watch(node->replica, map_told, node);
  map_twin_begin(&world->twin, at, node->actor);
}

static void
end(struct map_world *world, unsigned at)
{
  free(world->nodes[at].told);
  map_twin_end(&world->twin, at);
}

static void
polled(struct map_world *world, unsigned at, bool wrote, bool idle)
{
  (void)idle;
  if (wrote) {
    map_check_keys(world, at); /* It has let go of something. */
  }
}

const struct map_use map_entries = { .policy = HOLT_POLICY_MAP,
                                     .begin = begin,
                                     .end = end,
                                     .look = map_look,
                                     .polled = polled,
                                     .meddle = meddle,
                                     .check = map_check_all };

/* SPDX-License-Identifier: Apache-2.0 */
/* What must be true: of a node after each of its calls, of all at rest. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "map/map_world.h"
#include "sim_core.h"

/* Of the keys that a node gets to know something of in one call, so many are
 * looked at. */
#define LOOKS_MAX 32u

/*--------------------------------------------------------------------
 * Keys and values */

size_t
map_key(unsigned number, uint8_t bytes[MAP_KEY_BYTES])
{
  /* A binary, as holt/key.h has it. */
  char text[MAP_KEY_BYTES - 5];
  size_t size = 0;
  do {
    text[sizeof text - ++size] = (char)('0' + number % 10);
    number /= 10;
  } while (number > 0);
  const uint8_t head[5] = { 109, 0, 0, 0, (uint8_t)size };
  memcpy(bytes, head, sizeof head);
  memcpy(bytes + sizeof head, text + sizeof text - size, size);
  return sizeof head + size;
}

unsigned
map_key_number(const struct holt_view *view)
{
  unsigned number = 0;
  for (size_t i = 5; i < view->key_size; i++) {
    number = 10 * number + (view->key[i] - (unsigned)'0');
  }
  return number;
}

/* A binary as a term, where there is room for one; or nothing. */
uint8_t *
map_value_new(const struct map_put *put)
{
  const uint8_t size = (uint8_t)(put->value_size - MAP_VALUE_BYTES_MIN);
  const uint8_t head[MAP_VALUE_BYTES_MIN] = { 131, 109, 0, 0, 0, size };
  uint8_t *const value = malloc(put->value_size + 1);
  if (value == NULL) {
    abort();
  }
  for (size_t i = 0; i < put->value_size; i++) {
    value[i] = i < sizeof head ? head[i] : (uint8_t)(put->number + 7 * i);
  }
  return value;
}

static bool
name_equal(const struct map_name *left, const struct map_name *right)
{
  return left->actor == right->actor && left->birth == right->birth;
}

static struct map_name
name_of(const struct holt_view *view)
{
  return (struct map_name){ .actor = view->actor, .birth = view->birth };
}

/*--------------------------------------------------------------------
 * Whoever watches */

static struct map_put *
put_named(const struct map_world *world, unsigned key,
          const struct map_name *name)
{
  struct map_put *put = world->twin.puts[key];
  while (put != NULL && !name_equal(&put->name, name)) {
    put = put->next;
  }
  return put;
}

/* Judges every change that a reader could observe, however briefly. */
static void
check_change(struct map_node *node, unsigned key, const struct map_name *before,
             const struct map_name *now)
{
  struct map_world *const world = node->world;
  const unsigned at = (unsigned)(node - world->nodes);
  const struct map_put *const old = put_named(world, key, before);
  struct map_put *const put = put_named(world, key, now);
  if (now->birth == 0) {
    if (old == NULL || !map_twin_may_know(&world->twin, at, &old->deleted)) {
      map_fail(world, "n%u misses %u, which nobody deleted", at, key);
    }
  } else if (put == NULL || (put->gone >> at & 1) != 0) {
    map_fail(world, "n%u shows a removed entry under %u", at, key);
  } else {
    put->had |= UINT32_C(1) << at;
    map_twin_shown(put, at);
  }
}

void
map_told(void *user, const struct holt_change *change)
{
  static const struct map_name none;
  struct map_node *const node = user;
  const bool has = change->type != HOLT_CHANGE_UNREGISTERED;
  const unsigned key = map_key_number(has ? &change->now : &change->before);
  struct map_name *const told = &node->told[key];
  const struct map_name before = change->had ? name_of(&change->before) : none;
  const struct map_name now = has ? name_of(&change->now) : none;
  const bool fits = change->type == HOLT_CHANGE_REGISTERED ? has && !change->had
                    : change->type == HOLT_CHANGE_UPDATED  ? has && change->had
                                                           : change->had;
  if (change->type > HOLT_CHANGE_UNREGISTERED || !fits ||
      !name_equal(told, &before) || name_equal(&before, &now)) {
    map_fail(node->world, "%s is told nonsense of %u", node->name, key);
  }
  if (!node->writing) {
    check_change(node, key, &before, &now);
  }
  node->told_count += has ? 1 : 0;
  node->told_count -= change->had ? 1 : 0;
  *told = now;
  node->world->total.changes++;
}

/*--------------------------------------------------------------------
 * One key */

/* The concurrent entries that a node has under a key. */
struct seen {
  struct map_name names[HOLT_SIBLINGS_MAX];
  unsigned count;
};

static bool
seen_has(const struct seen *seen, const struct map_name *name)
{
  unsigned i = 0;
  while (i < seen->count && !name_equal(&seen->names[i], name)) {
    i++;
  }
  return i < seen->count;
}

static void
seen_find(const struct holt_replica *replica, unsigned number,
          struct seen *seen)
{
  const struct holt_entries *const entries = holt_entries_of(replica);
  uint8_t bytes[MAP_KEY_BYTES];
  struct holt_siblings siblings;
  holt__map_find(replica, bytes, map_key(number, bytes), &siblings);
  for (seen->count = 0; seen->count < siblings.count; seen->count++) {
    const struct holt_dot dot = holt_entry_dot(
      entries, holt_entry_at(entries, siblings.visible[seen->count]));
    seen->names[seen->count] = (struct map_name){ dot.origin, dot.seq };
  }
}

/* The put that a node reads under a key, or NULL. */
static const struct map_put *
read_put(const struct map_world *world, unsigned at, unsigned key)
{
  uint8_t bytes[MAP_KEY_BYTES];
  struct holt_view view;
  if (!holt_map_get(world->nodes[at].replica, bytes, map_key(key, bytes),
                    &view)) {
    return NULL;
  }
  const struct map_name name = name_of(&view);
  return put_named(world, key, &name);
}

/* The documented bound on concurrent entries: 16 newer ones are there. */
static bool
may_be_pruned(const struct map_world *world, unsigned key,
              const struct map_put *put, const struct seen *seen)
{
  unsigned newer = 0;
  for (unsigned i = 0; i < seen->count; i++) {
    const struct map_put *const other = put_named(world, key, &seen->names[i]);
    newer += other != NULL && map_twin_newer(other, put) ? 1 : 0;
  }
  return newer >= 16;
}

/* Returns whether the node has the put. */
static bool
check_put(struct map_world *world, unsigned at, unsigned key,
          struct map_put *put, const struct seen *seen)
{
  const uint32_t bit = UINT32_C(1) << at;
  const bool has = seen_has(seen, &put->name);
  if (has && (put->gone & bit) != 0) {
    map_fail(world, "n%u sees %" PRIu64 " again, which was gone from %u", at,
             put->number, key);
  } else if (has) {
    put->had |= bit;
    map_twin_shown(put, at);
  } else if (map_twin_sees(put, at)) {
    put->gone |= bit;
    if (!put->pruned && may_be_pruned(world, key, put, seen)) {
      put->pruned = true;
      world->total.pruned++;
    }
    if (!put->pruned &&
        !(holt_map_is_merging(holt_map_of(world->nodes[at].replica)) &&
          map_twin_may_know(&world->twin, at, &put->taken))) {
      map_fail(world, "n%u has lost %" PRIu64 ", put under %u", at, put->number,
               key);
    }
  }
  return has;
}

static bool
is_as_put(const struct holt_view *view, const struct map_put *put)
{
  uint8_t *const value = map_value_new(put);
  const struct map_name name = name_of(view);
  const bool same = name_equal(&name, &put->name) &&
                    view->stamp == put->stamp &&
                    view->value_size == put->value_size &&
                    memcmp(view->value, value, put->value_size) == 0;
  free(value);
  return same;
}

/* What is read is the newest of what is seen, and what has been told. */
static void
check_read(struct map_world *world, unsigned at, unsigned key,
           const struct map_put *newest)
{
  static const struct map_name none;
  const struct map_node *const node = &world->nodes[at];
  uint8_t bytes[MAP_KEY_BYTES];
  struct holt_view view;
  const bool found =
    holt_map_get(node->replica, bytes, map_key(key, bytes), &view);
  if (found != (newest != NULL) || (found && !is_as_put(&view, newest))) {
    map_fail(world, "n%u reads something else than the newest under %u", at,
             key);
  }
  if (!name_equal(&node->told[key], found ? &newest->name : &none)) {
    map_fail(world, "n%u has been told something else of %u", at, key);
  }
}

void
map_check_key(struct map_world *world, unsigned at, unsigned key)
{
  struct seen seen;
  seen_find(world->nodes[at].replica, key, &seen);
  const struct map_put *newest = NULL;
  unsigned count = 0;
  for (struct map_put *put = world->twin.puts[key]; put != NULL;
       put = put->next) {
    const bool is_seen = check_put(world, at, key, put, &seen);
    count += is_seen ? 1 : 0;
    if (is_seen && (newest == NULL || map_twin_newer(put, newest))) {
      newest = put;
    }
  }
  if (count != seen.count) {
    map_fail(world, "n%u sees something under %u that is nowhere", at, key);
  } else if (!world->failed) {
    check_read(world, at, key, newest);
  }
}

int
map_reads(const struct map_world *world, unsigned at, unsigned key)
{
  const struct map_put *const put = read_put(world, at, key);
  return put != NULL ? (int)put->by : -1;
}

/*--------------------------------------------------------------------
 * One node */

bool
map_has_changed(struct map_node *node)
{
  const uint64_t before = node->digest;
  node->digest = holt_map_digest(node->replica) +
                 (holt_map_is_merging(holt_map_of(node->replica)) ? 1 : 0);
  return node->digest != before;
}

/* The node has learned the operations that its context now covers. */
static void
learn(struct map_world *world, unsigned at)
{
  const struct holt_replica *const replica = world->nodes[at].replica;
  unsigned keys[LOOKS_MAX];
  unsigned looks = 0;
  for (struct map_life *life = world->twin.lives; life != NULL;
       life = life->next) {
    const struct map_op *ops = NULL;
    const uint64_t version =
      holt_context_seq(&holt_entries_of(replica)->context, life->actor);
    for (size_t i = map_twin_join(&world->twin, at, life, version, &ops); i > 0;
         i--) {
      const struct map_name *const cause = &ops[i - 1].cause;
      if (cause->birth != 0 &&
          !holt_replica_reached(replica, cause->actor, cause->birth)) {
        map_fail(world, "n%u has a write, but not its cause", at);
      }
      if (looks < LOOKS_MAX) {
        keys[looks++] = ops[i - 1].key;
      }
    }
  }
  while (looks > 0) {
    map_check_key(world, at, keys[--looks]);
  }
}

void
map_look(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  if (!map_has_changed(node)) {
    return;
  }
  if (!holt_map_is_merging(holt_map_of(node->replica))) {
    learn(world, at);
  }
  if (world->failed) {
    return;
  }
  node->look_at = (node->look_at + 1) % world->options.keys;
  map_check_key(world, at, node->look_at);
  if (holt_map_count(node->replica) != node->told_count) {
    map_fail(world, "n%u counts %zu keys, and was told of %zu", at,
             holt_map_count(node->replica), node->told_count);
  }
}

static bool
scan_visit(void *user, const struct holt_view *view)
{
  struct map_node *const node = user;
  const struct map_name name = name_of(view);
  node->scanned++;
  if (!name_equal(&name, &node->told[map_key_number(view)])) {
    map_fail(node->world, "%s scans something else than it reads", node->name);
  }
  return !node->world->failed;
}

void
map_check_keys(struct map_world *world, unsigned at)
{
  for (unsigned key = 0; key < world->options.keys && !world->failed; key++) {
    map_check_key(world, at, key);
  }
}

void
map_check_node(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  map_check_keys(world, at);
  node->scanned = 0;
  uint64_t cursor = 0;
  do {
    cursor = holt_map_scan(node->replica, cursor, scan_visit, node);
  } while (cursor != 0 && !world->failed);
  if (!world->failed && node->scanned != node->told_count) {
    map_fail(world, "n%u scans %zu keys of %zu", at, node->scanned,
             node->told_count);
  }
}

/*--------------------------------------------------------------------
 * All of them, at rest */

/* All have the same entries under this key; returns how many. */
static size_t
check_equal(struct map_world *world, unsigned key)
{
  uint32_t up = 0;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    up |= map_is_up(world, i) ? UINT32_C(1) << i : 0;
  }
  size_t count = 0;
  for (const struct map_put *put = world->twin.puts[key]; put != NULL;
       put = put->next) {
    const uint32_t seen = put->had & ~put->gone & up;
    count += seen != 0 ? 1 : 0;
    if (seen != 0 && seen != up) {
      map_fail(world, "some see %" PRIu64 " under %u, others do not",
               put->number, key);
    }
  }
  if (count > 32) {
    map_fail(world, "%zu entries are left under %u", count, key);
  }
  return count;
}

void
map_check_all(struct map_world *world)
{
  for (unsigned i = 0; i < world->options.nodes && !world->failed; i++) {
    if (map_is_up(world, i)) {
      map_check_node(world, i);
    }
  }
  size_t entries = 0;
  for (unsigned key = 0; key < world->options.keys && !world->failed; key++) {
    entries += check_equal(world, key);
  }
  for (unsigned i = 0; i < world->options.nodes && !world->failed; i++) {
    if (map_is_up(world, i) && map_rows(world, i) != entries) {
      map_fail(world, "n%u has %zu rows for %zu entries", i, map_rows(world, i),
               entries);
    }
  }
  if (!world->failed) {
    map_twin_rest(&world->twin);
  }
}

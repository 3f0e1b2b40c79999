/* SPDX-License-Identifier: Apache-2.0 */
/* What must be true: of a node after each of its calls, of all at rest. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "map/map_world.h"
#include "sim_core.h"

/* Entries under one key: more than the nodes can have put beside each other. */
#define SEEN_MAX 256u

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
  const int size = snprintf(text, sizeof text, "%u", number);
  const uint8_t head[5] = { 109, 0, 0, 0, (uint8_t)size };
  memcpy(bytes, head, sizeof head);
  memcpy(bytes + sizeof head, text, (size_t)size);
  return sizeof head + (size_t)size;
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
  node->told_count += has ? 1 : 0;
  node->told_count -= change->had ? 1 : 0;
  *told = now;
  node->world->total.changes++;
}

/*--------------------------------------------------------------------
 * One key */

/* The entries under a key that a node has, and that are not taken away: each
 * once, though two members may have a row of it while it is taken over. */
struct seen {
  struct holt_map_key key;
  struct map_name names[SEEN_MAX];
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

static bool
seen_add(void *user, const struct holt_row *row,
         const struct holt_map_row *map_row)
{
  struct seen *const seen = user;
  const struct map_name name = { .actor = map_row->root.actor,
                                 .birth = map_row->root.birth };
  (void)row;
  if (map_row->has_value && !holt__map_is_killed(&seen->key, &map_row->root) &&
      !seen_has(seen, &name) && seen->count < SEEN_MAX) {
    seen->names[seen->count++] = name;
  }
  return true;
}

static void
seen_find(const struct holt_replica *replica, unsigned number,
          struct seen *seen)
{
  uint8_t bytes[MAP_KEY_BYTES];
  const uint32_t row =
    holt_rows_first(&replica->rows, bytes, map_key(number, bytes));
  seen->count = 0;
  if (row != 0) {
    seen->key =
      holt__map_key_of(&replica->rows, holt_row_at(&replica->rows, row));
    (void)holt__map_each(&seen->key, seen_add, seen);
  }
}

/* Somebody who is there has this operation for sure: he has done it himself, or
 * has all that its actor had done by then, and not only a part of what followed
 * when that ended. */
static bool
is_firm(const struct map_world *world, const struct map_life *life, size_t op)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    struct sim_copy copy;
    if (map_is_up(world, i) &&
        (world->twin.now[i] == life ||
         (life->joined[i] > op &&
          !(sim_core_copy_of(world->nodes[i].replica, life->actor, &copy) &&
            copy.actor->dirty)))) {
      return true;
    }
  }
  return false;
}

static bool
takes(const struct map_op *op, const struct map_put *put)
{
  size_t i = 0;
  while (i < op->taken_count && op->taken[i] != put) {
    i++;
  }
  return i < op->taken_count;
}

/* Somebody has taken it away, and the node has not come to know that yet: what
 * was said before may still be under way to it. */
static bool
is_under_way(const struct map_world *world, unsigned at,
             const struct map_put *put)
{
  for (const struct map_life *life = world->twin.lives; life != NULL;
       life = life->next) {
    size_t i = life == world->twin.now[at] ? life->count : life->joined[at];
    for (; i < life->count; i++) {
      if (takes(&life->ops[i], put)) {
        return true;
      }
    }
  }
  return false;
}

static bool
is_no_heir(void *user, const struct holt_row *row,
           const struct holt_map_row *map_row)
{
  const struct map_put *const put = user;
  const struct map_name name = { .actor = map_row->root.actor,
                                 .birth = map_row->root.birth };
  (void)row;
  return !map_row->has_value || !map_row->adopted ||
         !name_equal(&put->name, &name);
}

/* It was never gone here: while its member was away another one told it as his
 * own, and has not heard yet that it has been taken away.  Or he has inherited
 * it from one who lives. */
static bool
is_still_told(const struct map_world *world, unsigned at, unsigned key,
              struct map_put *put)
{
  struct holt_map_key rows;
  uint8_t bytes[MAP_KEY_BYTES];
  return ((put->seen >> at & 1) != 0 || world->given_up) &&
         holt__map_key_find(world->nodes[at].replica, bytes,
                            map_key(key, bytes), &rows) &&
         !holt__map_each(&rows, is_no_heir, put);
}

/* Its member, which is there, has done more than has come here: that it has
 * removed what others had taken away, it may be. */
static bool
is_behind(const struct map_world *world, unsigned at, const struct map_put *put)
{
  struct sim_copy copy;
  struct sim_copy own;
  unsigned i = 0;
  while (i < world->options.nodes &&
         !(map_is_up(world, i) && world->nodes[i].actor == put->name.actor)) {
    i++;
  }
  return i < world->options.nodes &&
         sim_core_copy_of(world->nodes[i].replica, put->name.actor, &own) &&
         sim_core_copy_of(world->nodes[at].replica, put->name.actor, &copy) &&
         copy.version < own.version;
}

static bool
is_another(void *user, const struct holt_row *row,
           const struct holt_map_row *map_row)
{
  const struct holt_root *const root = user;
  (void)row;
  return !map_row->has_value || !holt_root_equal(root, &map_row->root);
}

/* One who was given up has a row of it, and nobody has kept a kill for him. */
static bool
is_kept(const struct map_world *world, unsigned key, const struct map_put *put)
{
  struct holt_root root = { .actor = put->name.actor,
                            .birth = put->name.birth };
  struct holt_map_key rows;
  uint8_t bytes[MAP_KEY_BYTES];
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if ((world->given_up >> i & 1) != 0 && map_is_up(world, i) &&
        holt__map_key_find(world->nodes[i].replica, bytes, map_key(key, bytes),
                           &rows) &&
        !holt__map_each(&rows, is_another, &root)) {
      return true;
    }
  }
  return false;
}

/* What was gone may be seen again in two cases.  A member that was given up
 * while it was alive comes back with what it has: what somebody has seen all
 * the while, or until it took that away itself.  And of the last that a dead
 * member did, what it had taken away may be there after all, if only some had
 * heard of that. */
static bool
may_return(const struct map_world *world, unsigned at,
           const struct map_put *put)
{
  if (put->seen == 0 || world->given_up) {
    return put->seen != 0 ||
           (world->given_up &&
            (is_under_way(world, at, put) || is_behind(world, at, put)));
  }
  for (const struct map_life *life = world->twin.lives; life != NULL;
       life = life->next) {
    for (size_t i = 0; i < life->count; i++) {
      if (takes(&life->ops[i], put) && is_firm(world, life, i)) {
        return false;
      }
    }
  }
  return true;
}

/* The put that a node reads under a key, or NULL. */
static const struct map_put *
read_put(const struct map_world *world, unsigned at, unsigned key)
{
  uint8_t bytes[MAP_KEY_BYTES];
  struct holt_view view;
  const struct map_put *put = NULL;
  if (holt_map_get(world->nodes[at].replica, bytes, map_key(key, bytes),
                   &view)) {
    const struct map_name name = name_of(&view);
    put = world->twin.puts[key];
    while (put != NULL && !name_equal(&put->name, &name)) {
      put = put->next;
    }
  }
  return put;
}

/* Since it was looked at last, too. */
static bool
has_had(const struct map_world *world, unsigned at, unsigned key,
        const struct map_put *put)
{
  struct seen seen;
  if (((put->had | put->gone) >> at & 1) != 0) {
    return true;
  }
  seen_find(world->nodes[at].replica, key, &seen);
  return seen_has(&seen, &put->name);
}

static bool
is_taken(const struct map_put *put)
{
  unsigned i = 0;
  while (i < MAP_NODES_MAX && put->taken.of[i] == 0) {
    i++;
  }
  return i < MAP_NODES_MAX;
}

/* What is outranked goes by itself.  Not before all members that its node knows
 * and that have the newer one have had it, too, or who deletes that would take
 * away what he has not seen; and not while somebody reads it, but for one that
 * the rest of its delete has yet to come to. */
static bool
is_outranked(const struct map_world *world, unsigned at, unsigned key,
             const struct map_put *put)
{
  const struct map_put *const newest = read_put(world, at, key);
  if (newest == NULL || !map_twin_newer(newest, put)) {
    return false;
  }
  for (unsigned i = 0; i < world->options.nodes; i++) {
    struct sim_copy copy;
    if (i != at && map_is_up(world, i) &&
        sim_core_copy_of(world->nodes[at].replica, world->nodes[i].actor,
                         &copy) &&
        holt_is_member(copy.actor) &&
        ((has_had(world, i, key, newest) && !has_had(world, i, key, put)) ||
         (read_put(world, i, key) == put && !is_taken(put)))) {
      return false;
    }
  }
  return true;
}

/* The node sees a put, or does not. */
static void
check_put(struct map_world *world, unsigned at, unsigned key,
          struct map_put *put, bool seen)
{
  const uint32_t bit = UINT32_C(1) << at;
  if (seen && (put->gone & bit) != 0 &&
      (is_still_told(world, at, key, put) || is_kept(world, key, put) ||
       may_return(world, at, put))) {
    put->gone &= ~bit;
    world->total.returned++;
  }
  put->seen = seen ? put->seen | bit : put->seen & ~bit;
  if (seen && (put->gone & bit) != 0) {
    map_fail(world, "n%u sees %" PRIu64 " again, which was gone from %u", at,
             put->number, key);
  } else if (seen) {
    put->had |= bit;
  } else if (map_twin_sees(put, at)) {
    put->gone |= bit;
    if (!put->outranked && is_outranked(world, at, key, put)) {
      put->outranked = true;
      world->total.outranked++;
    }
    if (!put->outranked && !map_twin_may_lose(&world->twin, at, put)) {
      map_fail(world, "n%u has lost %" PRIu64 ", put under %u", at, put->number,
               key);
    }
  }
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
    const bool is_seen = seen_has(&seen, &put->name);
    check_put(world, at, key, put, is_seen);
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

uint32_t
map_gives_up(const struct map_world *world, const struct sim_copy *copy)
{
  unsigned i = 0;
  while (i < world->options.nodes &&
         !(map_is_up(world, i) && world->nodes[i].actor == copy->id &&
           world->nodes[i].goodbyes == 0)) {
    i++;
  }
  return i < world->options.nodes && !holt_is_member(copy->actor)
           ? UINT32_C(1) << i
           : 0;
}

/* Rows that were taken over are no operation, and one that is outranked changes
 * nothing that is told: among many keys it could come and go unseen. */
static void
look_at_inherited(struct map_world *world, unsigned at,
                  const struct sim_copy *copy)
{
  const struct holt_rows *const rows = &world->nodes[at].replica->rows;
  struct map_life *life = world->twin.lives;
  while (life != NULL && life->actor != copy->id) {
    life = life->next;
  }
  for (uint32_t ref = copy->actor->rows_tail; life != NULL && ref != 0;) {
    const struct holt_row *const row = holt_row_at(rows, ref);
    if (life->looked[at] == copy->version ||
        holt_row_seq(row) <= life->looked[at]) {
      break;
    }
    struct holt_map_row map_row;
    struct holt_view view;
    holt__map_read(rows, row, &map_row);
    if (map_row.adopted) {
      view.key = holt_row_key(rows, row, &view.key_size);
      map_check_key(world, at, map_key_number(&view));
    }
    ref = row->seq_prev;
  }
  if (life != NULL) {
    life->looked[at] = copy->version;
  }
}

void
map_look(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  const struct holt_actor *walk = NULL;
  struct sim_copy copy;
  unsigned looks = 0;
  while (!world->failed && sim_core_copy(node->replica, &walk, &copy)) {
    world->given_up |= map_gives_up(world, &copy);
    const struct map_op *ops = NULL;
    const size_t count =
      map_twin_join(&world->twin, at, copy.id, copy.version, &ops);
    for (size_t i = 0; i < count && looks < LOOKS_MAX; i++, looks++) {
      map_check_key(world, at, ops[count - 1 - i].key);
    }
    look_at_inherited(world, at, &copy);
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

/* All see the same under this key, one entry at most; how many. */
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
  if (count > 1) {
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

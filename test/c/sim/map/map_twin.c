/* SPDX-License-Identifier: Apache-2.0 */
#include "map/map_twin.h"

#include <stdlib.h>
#include <string.h>

/* Without memory the test ends. */
static void *
grow(void *ptr, size_t size)
{
  void *const moved = realloc(ptr, size);
  if (moved == NULL) {
    abort();
  }
  return moved;
}

void
map_twin_init(struct map_twin *twin, unsigned keys)
{
  *twin = (struct map_twin){ .keys = keys };
  twin->puts = grow(NULL, keys * sizeof *twin->puts);
  for (unsigned i = 0; i < keys; i++) {
    twin->puts[i] = NULL;
  }
}

static void
puts_free(struct map_put *put)
{
  while (put != NULL) {
    struct map_put *const next = put->next;
    free(put);
    put = next;
  }
}

void
map_twin_deinit(struct map_twin *twin)
{
  for (unsigned i = 0; i < twin->keys; i++) {
    puts_free(twin->puts[i]);
  }
  free(twin->puts);
  puts_free(twin->past);
  while (twin->lives != NULL) {
    struct map_life *const life = twin->lives;
    twin->lives = life->next;
    for (size_t i = 0; i < life->count; i++) {
      free(life->ops[i].taken);
    }
    free(life->ops);
    free(life);
  }
}

/*--------------------------------------------------------------------
 * Nodes */

void
map_twin_begin(struct map_twin *twin, unsigned at, uint64_t actor)
{
  const uint32_t others = ~(UINT32_C(1) << at);
  for (unsigned i = 0; i < twin->keys; i++) {
    for (struct map_put *put = twin->puts[i]; put != NULL; put = put->next) {
      put->had &= others;
      put->gone &= others;
    }
  }
  for (struct map_life *life = twin->lives; life != NULL; life = life->next) {
    life->joined[at] = 0;
  }
  struct map_life *const life = grow(NULL, sizeof *life);
  *life = (struct map_life){ .next = twin->lives, .actor = actor };
  twin->lives = life;
  twin->now[at] = life;
  twin->learned[at] = (struct map_name){ .birth = 0 };
  twin->heard[at] = (struct map_heard){ .of = { 0 } };
}

void
map_twin_end(struct map_twin *twin, unsigned at)
{
  twin->now[at] = NULL;
}

void
map_twin_hear(struct map_twin *twin, unsigned at, const struct map_heard *heard)
{
  for (unsigned i = 0; i < MAP_NODES_MAX; i++) {
    if (twin->heard[at].of[i] < heard->of[i]) {
      twin->heard[at].of[i] = heard->of[i];
    }
  }
}

/*--------------------------------------------------------------------
 * Operations */

static struct map_op *
op_new(struct map_life *life)
{
  if (life->count == life->capacity) {
    life->capacity = life->capacity * 2 + 16;
    life->ops = grow(life->ops, life->capacity * sizeof *life->ops);
  }
  return &life->ops[life->count++];
}

static void
mark_deleted(struct map_put *put, unsigned at, uint64_t op)
{
  if (put->deleted.of[at] == 0) {
    put->deleted.of[at] = op;
    for (size_t i = 0; i < put->over_count; i++) {
      mark_deleted(put->over[i], at, op);
    }
  }
}

void
map_twin_shown(struct map_put *put, unsigned at)
{
  for (size_t i = 0; i < put->over_count; i++) {
    if ((put->over[i]->gone >> at & 1) == 0) {
      put->over[i]->gone |= UINT32_C(1) << at;
      map_twin_shown(put->over[i], at);
    }
  }
}

void
map_twin_write(struct map_twin *twin, unsigned at, uint64_t version,
               unsigned key, const struct map_put *put)
{
  const uint32_t bit = UINT32_C(1) << at;
  struct map_op *const op = op_new(twin->now[at]);
  *op = (struct map_op){ .version = version,
                         .key = key,
                         .cause = twin->learned[at] };
  twin->heard[at].of[at] = ++twin->ops;
  for (struct map_put *old = twin->puts[key]; old != NULL; old = old->next) {
    if (map_twin_sees(old, at)) {
      op->taken = grow(op->taken, (op->taken_count + 1) * sizeof *op->taken);
      op->taken[op->taken_count++] = old;
      old->gone |= bit;
      if (put == NULL) {
        mark_deleted(old, at, twin->ops);
      }
      if (old->taken.of[at] == 0) {
        old->taken.of[at] = twin->ops;
      }
    }
  }
  if (put != NULL) {
    op->put = grow(NULL, sizeof *op->put);
    *op->put = *put;
    op->put->had = bit;
    op->put->over = op->taken;
    op->put->over_count = op->taken_count;
    op->put->next = twin->puts[key];
    twin->puts[key] = op->put;
  }
}

size_t
map_twin_join(struct map_twin *twin, unsigned at, struct map_life *life,
              uint64_t version, const struct map_op **ops)
{
  const uint32_t bit = UINT32_C(1) << at;
  if (life == twin->now[at]) {
    return 0;
  }
  const size_t before = life->joined[at];
  size_t next = before;
  for (; next < life->count && life->ops[next].version <= version; next++) {
    const struct map_op *const op = &life->ops[next];
    twin->learned[at] = (struct map_name){ life->actor, op->version };
    for (size_t i = 0; i < op->taken_count; i++) {
      op->taken[i]->gone |= bit;
    }
    if (op->put != NULL) {
      op->put->had |= bit;
    }
  }
  life->joined[at] = next;
  *ops = life->ops + before;
  return next - before;
}

bool
map_twin_may_know(const struct map_twin *twin, unsigned at,
                  const struct map_heard *ops)
{
  for (unsigned i = 0; i < MAP_NODES_MAX; i++) {
    if (ops->of[i] != 0 && ops->of[i] <= twin->heard[at].of[i]) {
      return true;
    }
  }
  return false;
}

bool
map_twin_newer(const struct map_put *left, const struct map_put *right)
{
  if (left->stamp != right->stamp) {
    return left->stamp > right->stamp;
  }
  if (left->name.actor != right->name.actor) {
    return left->name.actor > right->name.actor;
  }
  return left->name.birth > right->name.birth;
}

void
map_twin_rest(struct map_twin *twin)
{
  uint32_t alive = 0;
  for (unsigned i = 0; i < MAP_NODES_MAX; i++) {
    alive |= twin->now[i] == NULL ? 0 : UINT32_C(1) << i;
  }
  for (unsigned i = 0; i < twin->keys; i++) {
    struct map_put **link = &twin->puts[i];
    while (*link != NULL) {
      struct map_put *const put = *link;
      if ((put->had & ~put->gone & alive) == 0) {
        *link = put->next;
        put->next = twin->past;
        twin->past = put;
      } else {
        link = &put->next;
      }
    }
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The frontier: a few dots, the heads, whose causal past is the whole context.
 *
 * A replica that has the heads has everything before them.  Deltas and statuses
 * therefore carry the frontier, whose size follows the number of concurrent
 * writers, and not the context, which grows with every incarnation. */
#include <string.h>

#include "map/map_state.h"

#define DOT_BYTES sizeof(struct holt_dot)

size_t
holt__frontier_size(const struct holt_map *map)
{
  return map->frontier.size / DOT_BYTES;
}

struct holt_dot
holt__frontier_dot(const struct holt_map *map, size_t index)
{
  struct holt_dot dot;
  memcpy(&dot, map->frontier.data + index * DOT_BYTES, DOT_BYTES);
  return dot;
}

static struct holt_origin *
origin_of(const struct holt_map *map, struct holt_dot dot)
{
  const struct holt_context *const context = &map->entries.context;
  return holt_origin_at(context, holt_context_find(context, dot.origin));
}

int
holt__frontier_reserve(struct holt_map *map)
{
  map->frontier.error = 0;
  return holt_buf_reserve(&map->frontier, DOT_BYTES);
}

void
holt__frontier_add(struct holt_map *map, uint32_t origin, uint64_t seq)
{
  struct holt_origin *const at = holt_origin_at(&map->entries.context, origin);
  const struct holt_dot dot = { at->id, seq };
  if (at->head == 0) {
    map->frontier.size += DOT_BYTES;
    holt_assert(map->frontier.size <= map->frontier.capacity);
    at->head = (uint16_t)holt__frontier_size(map);
  }
  memcpy(map->frontier.data + (at->head - 1u) * DOT_BYTES, &dot, DOT_BYTES);
}

void
holt__frontier_clear(struct holt_map *map)
{
  for (size_t i = 0; i < holt__frontier_size(map); i++) {
    origin_of(map, holt__frontier_dot(map, i))->head = 0;
  }
  holt_buf_clear(&map->frontier);
}

void
holt__frontier_cover(struct holt_map *map, struct holt_dot dot)
{
  struct holt_origin *const at = origin_of(map, dot);
  if (at->head == 0 || holt__frontier_dot(map, at->head - 1u).seq > dot.seq) {
    return;
  }
  const struct holt_dot last =
    holt__frontier_dot(map, holt__frontier_size(map) - 1);
  memcpy(map->frontier.data + (at->head - 1u) * DOT_BYTES, &last, DOT_BYTES);
  origin_of(map, last)->head = at->head;
  at->head = 0;
  map->frontier.size -= DOT_BYTES;
}

void
holt__frontier_write(const struct holt_map *map, struct holt_buf *out,
                     uint64_t except)
{
  for (size_t i = 0; i < holt__frontier_size(map); i++) {
    const struct holt_dot dot = holt__frontier_dot(map, i);
    if (dot.origin != except) {
      holt_dot_write(out, dot);
    }
  }
}

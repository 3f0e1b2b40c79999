/* SPDX-License-Identifier: Apache-2.0 */
/* What a member says of itself: its weight, and labels that only hosts read.
 *
 * They are one entry of the map, without a claim, whose value is a binary:
 *
 *     | 131 109 | size: u32 | weight: u32 | labels |
 */
#include <string.h>

#include "base/mutant.h"
#include "base/varint.h"
#include "children/children_state.h"

#define SIZE_AT 2u
#define WEIGHT_AT 6u
#define LABELS_AT 10u

bool
holt__is_weight(const struct holt_map_row *map_row)
{
  return map_row->has_value && map_row->claim.generation == 0;
}

uint32_t
holt__weight_of(const struct holt_actor *actor)
{
  return holt_children_actor(actor)->weighs && !holt_mutant(WEIGHT_IGNORED)
           ? holt_children_actor(actor)->weight
           : 1;
}

static bool
is_good_size(size_t size)
{
  return size >= LABELS_AT && size <= LABELS_AT + HOLT_LABELS_BYTES_MAX;
}

bool
holt__weight_changed(struct holt_replica *replica,
                     const struct holt_rows_change *change)
{
  const struct holt_rows *const rows = &replica->rows;
  const struct holt_row *const row =
    change->now != NULL ? change->now : change->before;
  struct holt_map_row map_row;
  holt__map_read(rows, row, &map_row);
  if (!holt__is_weight(&map_row)) {
    return false;
  }
  struct holt_actor *const actor = holt_row_actor(rows, row);
  holt_children_actor(actor)->weighs =
    change->now != NULL && is_good_size(map_row.value_size);
  if (holt_children_actor(actor)->weighs) {
    size_t size;
    holt_children_actor(actor)->weight =
      (uint32_t)holt_be_read(map_row.value + WEIGHT_AT, 4);
    holt_children_actor(actor)->weight_key =
      holt_be_read(holt_row_key(rows, row, &size) + 1, 8);
  }
  holt_children_of(replica)->ring_at_ms = 0;
  return true;
}

static void
key_of(uint64_t number, uint8_t key[HOLT_WEIGHT_KEY_BYTES])
{
  key[0] = 0;
  holt_be_write(key + 1, 8, number);
}

static struct holt_attributes
attributes_of(const struct holt_replica *replica,
              const struct holt_actor *actor)
{
  struct holt_attributes attributes = { .member = &actor->member,
                                        .actor = actor->id,
                                        .weight = holt__weight_of(actor) };
  uint8_t key[HOLT_WEIGHT_KEY_BYTES];
  struct holt_view view;
  key_of(holt_children_actor(actor)->weight_key, key);
  if (holt_children_actor(actor)->weighs &&
      holt_map_get(replica, key, sizeof key, &view) &&
      is_good_size(view.value_size)) {
    attributes.labels = view.value + LABELS_AT;
    attributes.labels_size = view.value_size - LABELS_AT;
  }
  return attributes;
}

void
holt_children_members(const struct holt_replica *replica,
                      holt_attributes_fn visit, void *user)
{
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (holt__is_there(replica, actor->id)) {
      const struct holt_attributes attributes = attributes_of(replica, actor);
      visit(user, &attributes);
    }
  }
}

static int
put(struct holt_replica *replica, const struct holt_time *now, uint32_t weight,
    const uint8_t *labels, size_t labels_size)
{
  /* It stays when we are renamed, and so does what it was put under. */
  uint64_t *const own = &holt_children_of(replica)->weight_key;
  *own = *own != 0 ? *own : replica->self->id;
  uint8_t key[HOLT_WEIGHT_KEY_BYTES];
  uint8_t value[LABELS_AT + HOLT_LABELS_BYTES_MAX] = { 131, 109 };
  const size_t size = LABELS_AT + labels_size;
  key_of(*own, key);
  holt_be_write(value + SIZE_AT, 4, size - WEIGHT_AT);
  holt_be_write(value + WEIGHT_AT, 4, weight);
  if (labels_size > 0) {
    memcpy(value + LABELS_AT, labels, labels_size);
  }
  const struct holt_map_entry entry = { .key = key,
                                        .key_size = sizeof key,
                                        .value = value,
                                        .value_size = size };
  return holt__map_put(replica, now, &entry);
}

int
holt_children_weigh(struct holt_replica *replica, const struct holt_time *now,
                    uint32_t weight)
{
  const struct holt_attributes own = attributes_of(replica, replica->self);
  return put(replica, now, weight, own.labels, own.labels_size);
}

int
holt_children_label(struct holt_replica *replica, const struct holt_time *now,
                    const uint8_t *labels, size_t labels_size)
{
  if (labels_size > HOLT_LABELS_BYTES_MAX) {
    return HOLT_ERR_TOO_LARGE;
  }
  return put(replica, now, holt__weight_of(replica->self), labels, labels_size);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A member's weight, and labels that only hosts read.
 *
 * They are the member's only row, so they end with it.  Its key is [], and its
 * value is a binary:
 *
 *     | 131 109 | size: u32 | weight: u32 | labels | */
#include <string.h>

#include "base/mutant.h"
#include "base/varint.h"
#include "children/children_state.h"

#define SIZE_AT 2u
#define WEIGHT_AT 6u
#define LABELS_AT 10u

static struct holt_attributes
attributes_of(const struct holt_replica *replica,
              const struct holt_actor *actor)
{
  struct holt_attributes attributes = { .member = &actor->member,
                                        .actor = actor->id,
                                        .weight = 1 };
  if (actor->rows_head != 0) {
    size_t size;
    const uint8_t *const value = holt_row_value(
      &replica->rows, holt_row_at(&replica->rows, actor->rows_head), &size);
    attributes.weight = (uint32_t)holt_be_read(value + WEIGHT_AT, 4);
    attributes.labels = value + LABELS_AT;
    attributes.labels_size = size - LABELS_AT;
  }
  return attributes;
}

uint32_t
holt__weight_of(const struct holt_replica *replica,
                const struct holt_actor *actor)
{
  return holt_mutant(WEIGHT_IGNORED) ? 1 : attributes_of(replica, actor).weight;
}

int
holt__attributes_received(struct holt_replica *replica,
                          struct holt_actor *actor,
                          const struct holt_row_spec *spec,
                          const struct holt_row_place *place,
                          const struct holt_time *now)
{
  if (spec->birth != 1 || spec->value_size < LABELS_AT ||
      spec->value_size > LABELS_AT + HOLT_LABELS_BYTES_MAX) {
    return HOLT_ERR_MALFORMED;
  }
  uint32_t ref;
  holt_children_of(replica)->ring_at_ms = 0;
  return holt__row_store(replica, actor, spec, place, now, &ref);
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
put(struct holt_replica *replica, uint32_t weight, const uint8_t *labels,
    size_t labels_size)
{
  static const uint8_t key[] = { 106 };
  uint8_t value[LABELS_AT + HOLT_LABELS_BYTES_MAX] = { 131, 109 };
  const size_t size = LABELS_AT + labels_size;
  holt_be_write(value + SIZE_AT, 4, size - WEIGHT_AT);
  holt_be_write(value + WEIGHT_AT, 4, weight);
  if (labels_size > 0) {
    memcpy(value + LABELS_AT, labels, labels_size);
  }
  const struct holt_row_spec spec = { .seq = replica->self->version + 1,
                                      .birth = 1,
                                      .key = key,
                                      .key_size = sizeof key,
                                      .value = value,
                                      .value_size = size };
  /* The store wants a process for every row; 0.0 stands in. */
  uint32_t ref = holt_rows_local(&replica->rows, 0, 0);
  int rv = ref != 0 ? 0 : holt_rows_local_add(&replica->rows, 0, 0, 1, &ref);
  rv = rv != 0 ? rv : holt_rows_put(&replica->rows, replica->self, &spec, &ref);
  if (rv == 0) {
    holt__own_put(replica, &spec);
    holt_children_of(replica)->ring_at_ms = 0;
  }
  return rv;
}

int
holt_children_weigh(struct holt_replica *replica, const struct holt_time *now,
                    uint32_t weight)
{
  (void)now;
  const struct holt_attributes own = attributes_of(replica, replica->self);
  return put(replica, weight, own.labels, own.labels_size);
}

int
holt_children_label(struct holt_replica *replica, const struct holt_time *now,
                    const uint8_t *labels, size_t labels_size)
{
  (void)now;
  if (labels_size > HOLT_LABELS_BYTES_MAX) {
    return HOLT_ERR_TOO_LARGE;
  }
  return put(replica, holt__weight_of(replica, replica->self), labels,
             labels_size);
}

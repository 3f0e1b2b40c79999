/* SPDX-License-Identifier: Apache-2.0 */
/* A replica's tallies agree with a scan of its records, at any moment. */
#include "children/child_world.h"

#define CLASSES 3u

/* Children by class, and by whether the owner is absent, present or here. */
struct census {
  const struct holt_replica *replica;
  size_t counts[CLASSES][3];
  bool has_wrong_summary;
};

struct holt_summary
child_summarize(const uint8_t *value, size_t size)
{
  unsigned sum = 0;
  for (size_t i = 0; i < size; i++) {
    sum += value[i];
  }
  return (struct holt_summary){ .class_id = sum % CLASSES, .offset = sum };
}

static unsigned
place_of(bool here, bool present)
{
  return here ? 2 : present ? 1 : 0;
}

static bool
add_record(void *user, const struct holt_view *view)
{
  struct census *const census = user;
  struct holt_child child;
  holt_child_of_view(census->replica, view, &child);
  const struct holt_summary fresh =
    child_summarize(child.value, child.value_size);
  if (holt_child_summary(&child).offset != fresh.offset) {
    census->has_wrong_summary = true;
  }
  census->counts[fresh.class_id][place_of(child.here, child.present)]++;
  return true;
}

static void
subtract_tally(void *user, const struct holt_child_tally *tally)
{
  struct census *const census = user;
  census->counts[tally->class_id][place_of(tally->here, tally->present)] -=
    tally->count;
}

void
child_check_tallies(struct map_world *world, unsigned at)
{
  struct census census = { .replica = world->nodes[at].replica };
  /* After a lack of memory there are none for a while. */
  if (!holt_children_tallies(census.replica, subtract_tally, &census)) {
    return;
  }
  uint64_t cursor = 0;
  do {
    cursor = holt_map_scan(census.replica, cursor, add_record, &census);
  } while (cursor != 0);
  for (unsigned i = 0; i < CLASSES * 3; i++) {
    if (census.counts[i / 3][i % 3] != 0) {
      map_fail(world, "n%u has a wrong tally of class %u", at, i / 3);
    }
  }
  if (census.has_wrong_summary) {
    map_fail(world, "n%u has the summary of another value", at);
  }
}

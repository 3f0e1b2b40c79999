/* SPDX-License-Identifier: Apache-2.0 */
/* Counts of the records, by owner and by the class in their summaries.
 *
 * A record that finds no room for a new tally is counted as `untallied`, and a
 * removal takes from there if it finds no tally.  So a tally is never too high,
 * and all of them are exact whenever `untallied` is 0.  Nothing here fails. */
#include "children/children_state.h"

/* Each change searches the tallies, so their number is bounded. */
#define TALLIES_MIN 8u
#define TALLIES_MAX 512u

void
holt_children_summarize(struct holt_replica *replica, holt_summary_fn summarize)
{
  holt_assert(holt_entries_of(replica)->index.count == 0);
  holt_entries_of(replica)->summarize = summarize;
}

struct holt_summary
holt_child_summary(const struct holt_child *child)
{
  return holt_summary_read(child->value + child->value_size);
}

void
holt__tallies_deinit(struct holt_replica *replica)
{
  const struct holt_tallies *const all = &holt_children_of(replica)->tallies;
  holt_mem_free(replica->mem, all->slots, all->capacity * sizeof *all->slots);
}

static struct holt_tally_slot
slot_of(const struct holt_map_entry *entry)
{
  const uint8_t *const end = entry->bytes + entry->key_size + entry->value_size;
  return (struct holt_tally_slot){ .owner = holt_claim_of(entry).owner,
                                   .class_id = holt_summary_read(end).class_id,
                                   .count = 1 };
}

static struct holt_tally_slot *
find(const struct holt_tallies *all, const struct holt_tally_slot *wanted)
{
  for (size_t i = 0; i < all->count; i++) {
    if (all->slots[i].owner == wanted->owner &&
        all->slots[i].class_id == wanted->class_id) {
      return &all->slots[i];
    }
  }
  return NULL;
}

static bool
make_room(struct holt_mem *mem, struct holt_tallies *all)
{
  if (all->count < all->capacity) {
    return true;
  }
  const size_t capacity = all->capacity == 0 ? TALLIES_MIN : 2 * all->capacity;
  struct holt_tally_slot *const slots =
    capacity > TALLIES_MAX
      ? NULL
      : holt_mem_resize(mem, all->slots, all->capacity * sizeof *slots,
                        capacity * sizeof *slots);
  if (slots != NULL) {
    all->slots = slots;
    all->capacity = capacity;
  }
  return slots != NULL;
}

static void
add(struct holt_mem *mem, struct holt_tallies *all, struct holt_tally_slot one)
{
  struct holt_tally_slot *const slot = find(all, &one);
  if (slot != NULL) {
    slot->count++;
  } else if (make_room(mem, all)) {
    all->slots[all->count++] = one;
  } else {
    all->untallied++;
  }
}

static void
subtract(struct holt_tallies *all, struct holt_tally_slot one)
{
  struct holt_tally_slot *const slot = find(all, &one);
  if (slot == NULL) {
    holt_assert(all->untallied > 0);
    all->untallied--;
  } else if (--slot->count == 0) {
    *slot = all->slots[--all->count];
  }
}

void
holt__tallies_change(struct holt_replica *replica,
                     const struct holt_map_entry *before,
                     const struct holt_map_entry *now)
{
  struct holt_tallies *const all = &holt_children_of(replica)->tallies;
  if (holt_entries_of(replica)->summarize == NULL) {
    return;
  }
  if (before != NULL) {
    subtract(all, slot_of(before));
  }
  if (now != NULL) {
    add(replica->mem, all, slot_of(now));
  }
}

bool
holt_children_tallies(const struct holt_replica *replica,
                      holt_child_tally_fn visit, void *user)
{
  const struct holt_tallies *const all = &holt_children_of(replica)->tallies;
  if (all->untallied > 0) {
    return false;
  }
  for (size_t i = 0; i < all->count; i++) {
    const struct holt_tally_slot *const slot = &all->slots[i];
    const struct holt_child_tally tally = {
      .owner = slot->owner,
      .class_id = slot->class_id,
      .count = slot->count,
      .here = slot->owner == replica->self->id,
      .present = holt__is_there(replica, slot->owner)
    };
    visit(user, &tally);
  }
  return true;
}

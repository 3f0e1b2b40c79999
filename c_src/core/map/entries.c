/* SPDX-License-Identifier: Apache-2.0 */
#include "map/entries.h"

#include <string.h>

static uint32_t *
next_of(void *user, uint32_t ref)
{
  return &holt_entry_at(user, ref)->chain;
}

static uint32_t
hash_of(void *user, uint32_t ref)
{
  return holt_entry_at(user, ref)->hash;
}

void
holt_entries_init(struct holt_entries *entries, struct holt_mem *mem,
                  struct holt_hash_seed seed)
{
  *entries = (struct holt_entries){ .fingerprint = 0 };
  holt_context_init(&entries->context, mem, seed);
  holt_slab_init(&entries->slab, mem);
  holt_index_init(&entries->index, mem, next_of, hash_of, entries);
}

void
holt_entries_deinit(struct holt_entries *entries)
{
  holt_index_deinit(&entries->index);
  holt_slab_deinit(&entries->slab);
  holt_context_deinit(&entries->context);
}

uint32_t
holt_entries_hash(const struct holt_entries *entries, const uint8_t *key,
                  size_t key_size)
{
  return (uint32_t)holt_hash_bytes(&entries->context.seed, key, key_size);
}

void
holt_entries_find(const struct holt_entries *entries, const uint8_t *key,
                  size_t key_size, uint32_t hash,
                  struct holt_siblings *siblings)
{
  siblings->hash = hash;
  siblings->count = 0;
  siblings->staged_count = 0;
  for (uint32_t ref = holt_index_chain(&entries->index, hash); ref != 0;) {
    const struct holt_map_entry *const entry = holt_entry_at(entries, ref);
    if (entry->hash == hash && entry->key_size == key_size &&
        memcmp(entry->bytes, key, key_size) == 0) {
      holt_assert(siblings->count + siblings->staged_count < HOLT_SIBLINGS_MAX);
      if (entry->state == HOLT_STATE_STAGED) {
        siblings->staged[siblings->staged_count++] = ref;
      } else {
        siblings->visible[siblings->count++] = ref;
      }
    }
    ref = entry->chain;
  }
}

static void
append_summary(const struct holt_entries *entries, struct holt_map_entry *claim)
{
  uint8_t *const end = claim->bytes + claim->key_size + claim->value_size;
  const size_t size = claim->value_size - HOLT_CLAIM_HEAD;
  const struct holt_summary summary = entries->summarize(end - size, size);
  memcpy(end, &summary.class_id, sizeof summary.class_id);
  memcpy(end + sizeof summary.class_id, &summary.offset, sizeof summary.offset);
}

uint32_t
holt_entry_new(struct holt_entries *entries, const struct holt_payload *payload,
               uint32_t hash, size_t head)
{
  const size_t value_size = head + payload->value_size;
  const bool has_summary =
    payload->type == HOLT_ENTRY_CLAIM && entries->summarize != NULL;
  const size_t size = sizeof(struct holt_map_entry) + payload->key_size +
                      value_size + (has_summary ? HOLT_SUMMARY_BYTES : 0);
  const uint32_t ref = holt_index_reserve(&entries->index) == 0
                         ? holt_slab_alloc(&entries->slab, size, 0)
                         : 0;
  if (ref == 0) {
    return 0;
  }
  struct holt_map_entry *const entry = holt_entry_at(entries, ref);
  *entry = (struct holt_map_entry){ .stamp = payload->stamp,
                                    .hash = hash,
                                    .key_size = (uint32_t)payload->key_size,
                                    .value_size = (uint32_t)value_size,
                                    .type = (uint8_t)payload->type };
  if (payload->key_size > 0) {
    memcpy(entry->bytes, payload->key, payload->key_size);
  }
  if (payload->value_size > 0) {
    memcpy(entry->bytes + payload->key_size + head, payload->value,
           payload->value_size);
  }
  if (has_summary) {
    append_summary(entries, entry);
  }
  return ref;
}

static void
list_append(struct holt_entries *entries, struct holt_origin *origin,
            uint32_t ref)
{
  struct holt_map_entry *const entry = holt_entry_at(entries, ref);
  entry->next = 0;
  if (origin->first == 0) {
    origin->first = ref;
    entry->prev = ref;
    return;
  }
  struct holt_map_entry *const first = holt_entry_at(entries, origin->first);
  holt_verify(holt_entry_at(entries, first->prev)->seq < entry->seq);
  entry->prev = first->prev;
  holt_entry_at(entries, first->prev)->next = ref;
  first->prev = ref;
}

static void
list_remove(struct holt_entries *entries, uint32_t ref)
{
  const struct holt_map_entry *const entry = holt_entry_at(entries, ref);
  struct holt_origin *const origin =
    holt_origin_at(&entries->context, entry->origin);
  const uint32_t before = origin->first == ref ? 0 : entry->prev;
  for (unsigned i = 0; i < HOLT_CURSORS; i++) {
    entries->cursors[i] =
      entries->cursors[i] == ref ? before : entries->cursors[i];
  }
  holt_entry_at(entries, entry->next != 0 ? entry->next : origin->first)->prev =
    entry->prev;
  *(before == 0 ? &origin->first : &holt_entry_at(entries, before)->next) =
    entry->next;
}

static bool
is_visible(unsigned state)
{
  return state == HOLT_STATE_LIVE || state == HOLT_STATE_DOOMED;
}

void
holt_entry_set_state(struct holt_entries *entries, uint32_t ref,
                     enum holt_entry_state state)
{
  struct holt_map_entry *const entry = holt_entry_at(entries, ref);
  struct holt_origin *const origin =
    holt_origin_at(&entries->context, entry->origin);
  if (entry->state == HOLT_STATE_NEW) {
    list_append(entries, origin, ref);
    holt_index_prefetch_split(&entries->index, next_of);
    holt_index_insert_inline(&entries->index, ref, entry->hash, next_of,
                             hash_of);
  } else if (state == HOLT_STATE_PINNED && entry->state != HOLT_STATE_PINNED) {
    holt_index_remove(&entries->index, ref);
  }
  if (is_visible(state) != is_visible(entry->state)) {
    const uint64_t hash = holt_dot_hash(holt_entry_dot(entries, entry));
    const uint32_t values = entry->type == HOLT_ENTRY_ANCHOR ? 0 : 1;
    entries->fingerprint += is_visible(state) ? hash : 0 - hash;
    origin->count += is_visible(state) ? values : 0 - values;
  }
  entry->state = (uint8_t)state;
}

void
holt_entry_free(struct holt_entries *entries, uint32_t ref)
{
  if (ref != 0 && holt_entry_at(entries, ref)->state != HOLT_STATE_NEW) {
    holt_entry_set_state(entries, ref, HOLT_STATE_PINNED);
    list_remove(entries, ref);
  }
  holt_slab_free(&entries->slab, ref);
}

struct holt_payload
holt_entry_payload(const struct holt_map_entry *entry)
{
  return (struct holt_payload){ .type = (enum holt_entry_type)entry->type,
                                .stamp = entry->stamp,
                                .key = entry->bytes,
                                .key_size = entry->key_size,
                                .value = entry->bytes + entry->key_size,
                                .value_size = entry->value_size };
}

struct holt_dot
holt_entry_anchor(const struct holt_map_entry *entry)
{
  const uint8_t *const value = entry->bytes + entry->key_size;
  return entry->type != HOLT_ENTRY_CLAIM
           ? (struct holt_dot){ 0, 0 }
           : (struct holt_dot){ holt_be_read(value, 8),
                                holt_be_read(value + 8, 6) };
}

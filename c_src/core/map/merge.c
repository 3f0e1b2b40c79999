/* SPDX-License-Identifier: Apache-2.0 */
/* Joins a peer's snapshot with the local state, in slices.
 *
 *     staging    Chunks become a list of items outside the map.  Until the last
 *                one the list can be discarded.
 *     marking    Unseen entries enter the index, invisibly.  Local entries that
 *                the peer has removed are doomed.  Reads are unchanged.
 *     joining    Each marked key takes its additions and removals in one step.
 *     advancing  The context takes the peer's dots.
 *
 * The peer's heads enter the frontier during marking, so a local write that
 * follows a merged entry depends on the whole snapshot.
 *
 * An item is a struct holt_map_entry.  A run covers seq to stamp.  An origin
 * follows its live dots, as the empty run after its last dot. */
#include "base/mutant.h"
#include "map/map_state.h"

static uint64_t
item_end(const struct holt_map_entry *item)
{
  return item->tag == HOLT_CHUNK_ENTRY ? item->seq : item->stamp;
}

static void
append(struct holt_map *map, uint32_t ref)
{
  struct holt_merge *const merge = &map->merge;
  *(merge->first == 0 ? &merge->first
                      : &holt_entry_at(&map->entries, merge->last)->next) = ref;
  merge->last = ref;
}

static void
end_origin(struct holt_map *map)
{
  if (map->merge.origin != 0) {
    append(map, map->merge.origin);
  }
  map->merge.origin = 0;
  map->merge.seq = 0;
}

/*--------------------------------------------------------------------
 * Staging */

static uint32_t
item_new(struct holt_entries *entries, const struct holt_chunk_item *from,
         uint32_t origin, uint64_t first, uint64_t last)
{
  const struct holt_payload *const payload = &from->payload;
  const bool is_entry = from->tag == HOLT_CHUNK_ENTRY;
  const uint32_t hash =
    is_entry ? holt_entries_hash(entries, payload->key, payload->key_size) : 0;
  const uint32_t ref = holt_entry_new(entries, payload, hash, 0);
  if (ref != 0) {
    struct holt_map_entry *const item = holt_entry_at(entries, ref);
    item->tag = (uint8_t)from->tag;
    item->origin = origin;
    item->seq = first;
    item->stamp = is_entry ? payload->stamp : last;
  }
  return ref;
}

static int
stage_origin(struct holt_replica *replica, const struct holt_chunk_item *item)
{
  struct holt_map *const map = holt_map_of(replica);
  const struct holt_dot last = item->last;
  if (last.origin == replica->self->id &&
      last.seq > holt_map_written(replica)) {
    return HOLT_ERR_MALFORMED;
  }
  end_origin(map);
  const uint32_t origin =
    holt_context_intern(&map->entries.context, last.origin);
  if (origin != 0) {
    map->merge.origin =
      item_new(&map->entries, item, origin, last.seq + 1, last.seq);
  }
  return map->merge.origin == 0 ? HOLT_ERR_NOMEM : 0;
}

static int
stage_live(struct holt_map *map, const struct holt_chunk_item *item)
{
  if (map->merge.origin == 0) {
    return HOLT_ERR_MALFORMED;
  }
  const struct holt_map_entry *const of =
    holt_entry_at(&map->entries, map->merge.origin);
  const uint64_t first = map->merge.seq + item->skip + 1;
  const uint64_t last = first + item->count - 1;
  if (last > item_end(of) ||
      (item->tag == HOLT_CHUNK_LIVE &&
       last > holt_context_last(&map->entries.context, of->origin).seq)) {
    return HOLT_ERR_MALFORMED;
  }
  const uint32_t ref = item_new(&map->entries, item, of->origin, first, last);
  if (ref == 0) {
    return HOLT_ERR_NOMEM;
  }
  append(map, ref);
  map->merge.seq = last;
  return 0;
}

static void
end_staging(struct holt_map *map, enum holt_merge_phase phase)
{
  end_origin(map);
  map->merge.phase = phase;
  map->entries.cursors[HOLT_CURSOR_MERGE] = 0;
  map->work = true;
}

int
holt__merge_stage(struct holt_replica *replica, struct holt_message *message,
                  const struct holt_time *now, size_t *budget)
{
  struct holt_map *const map = holt_map_of(replica);
  if (map->merge.phase == HOLT_MERGE_IDLE) {
    map->merge = (struct holt_merge){ .phase = HOLT_MERGE_STAGING };
  }
  holt_assert(map->merge.phase == HOLT_MERGE_STAGING);
  if (message->u.map.offset + message->at != map->merge.offset) {
    return HOLT_ERR_GAP;
  }
  struct holt_reader reader = holt_message_items(message);
  reader.at = message->at > 0 ? message->body + message->at : reader.at;
  int rv = holt_map_accepts(replica, &message->u.map) ? 0 : HOLT_ERR_MALFORMED;
  while (rv == 0 && holt_read_left(&reader) > 0 && *budget > 0) {
    struct holt_chunk_item item;
    holt_chunk_item_read(&reader, &item);
    rv = item.tag <= HOLT_CHUNK_HEAD ? stage_origin(replica, &item)
                                     : stage_live(map, &item);
    holt_clock_observe(&replica->clock, item.payload.stamp, now->mono_ms,
                       now->wall_ms);
    --*budget;
  }
  message->at = (uint64_t)(reader.at - message->body);
  map->merge.offset = message->u.map.offset + message->at;
  if (rv != 0 || holt_read_left(&reader) > 0) {
    return rv != 0 ? rv : HOLT_MORE;
  }
  if (message->u.map.last) {
    end_staging(map, HOLT_MERGE_MARKING);
  }
  return 0;
}

void
holt__merge_discard(struct holt_map *map)
{
  if (map->merge.phase == HOLT_MERGE_STAGING) {
    end_staging(map, holt_mutant(HALF_MERGED) ? HOLT_MERGE_MARKING
                                              : HOLT_MERGE_DISCARDING);
  }
}

/*--------------------------------------------------------------------
 * Marking */

/* Dooms the local entries in the gap before an item.  False: more are left. */
static bool
mark_gap(struct holt_map *map, const struct holt_map_entry *item)
{
  struct holt_entries *const entries = &map->entries;
  for (unsigned i = 0; i < HOLT_UNIT_STEPS; i++) {
    const uint32_t ref =
      holt_entry_after(entries, item->origin, HOLT_CURSOR_MERGE);
    const struct holt_map_entry *const entry =
      ref == 0 ? NULL : holt_entry_at(entries, ref);
    if (entry == NULL || entry->seq > item_end(item)) {
      return true;
    }
    if (entry->seq < item->seq && entry->state == HOLT_STATE_LIVE &&
        !holt_mutant(NOT_DOOMED)) {
      holt_entry_set_state(entries, ref, HOLT_STATE_DOOMED);
      map->merge.changes++;
    }
    entries->cursors[HOLT_CURSOR_MERGE] = ref;
  }
  return false;
}

/* No correct peer repeats an origin or sends this many siblings.  A local write
 * still needs room for a claim and its anchor. */
static bool
fits(const struct holt_entries *entries, const struct holt_map_entry *item)
{
  const uint32_t first = holt_origin_at(&entries->context, item->origin)->first;
  struct holt_siblings siblings;
  holt_entries_find(entries, item->bytes, item->key_size, item->hash,
                    &siblings);
  return siblings.count + siblings.staged_count + 4 < HOLT_SIBLINGS_MAX &&
         (first == 0 ||
          holt_entry_at(entries, holt_entry_at(entries, first)->prev)->seq <
            item->seq);
}

static int
mark(struct holt_replica *replica)
{
  struct holt_map *const map = holt_map_of(replica);
  struct holt_entries *const entries = &map->entries;
  const uint32_t ref = map->merge.first;
  struct holt_map_entry *const item = holt_entry_at(entries, ref);
  if (item->next != 0) {
    holt_index_prefetch_chain(&entries->index,
                              holt_entry_at(entries, item->next)->hash);
  }
  if (!mark_gap(map, item)) {
    return 0;
  }
  const bool unseen =
    item_end(item) > holt_context_last(&entries->context, item->origin).seq;
  if (item->tag == HOLT_CHUNK_HEAD && unseen && !holt_mutant(HEADS_LOST)) {
    if (holt__map_reserve_head(replica, item->origin) != 0) {
      return HOLT_ERR_NOMEM;
    }
    holt__frontier_add(map, item->origin, item_end(item));
  }
  map->merge.first = item->next;
  if (item->tag <= HOLT_CHUNK_HEAD) {
    item->next = map->merge.origins;
    map->merge.origins = ref;
    entries->cursors[HOLT_CURSOR_MERGE] = 0;
  } else if (!unseen) {
    holt_entry_free(entries, ref);
  } else if (fits(entries, item)) {
    holt_entry_set_state(entries, ref, HOLT_STATE_STAGED);
    entries->cursors[HOLT_CURSOR_MERGE] = ref;
    map->merge.changes++;
  } else {
    holt__refuse(replica, NULL, HOLT_ERR_LIMIT);
    holt_entry_free(entries, ref);
  }
  return 0;
}

/*--------------------------------------------------------------------
 * Joining and advancing */

static int
join(struct holt_replica *replica, size_t *budget)
{
  struct holt_map *const map = holt_map_of(replica);
  struct holt_entries *const entries = &map->entries;
  const struct holt_map_entry *const item =
    holt_entry_at(entries, map->merge.origin);
  for (unsigned i = 0; i < HOLT_UNIT_STEPS; i++) {
    const uint32_t ref =
      holt_entry_after(entries, item->origin, HOLT_CURSOR_MERGE);
    const struct holt_map_entry *const entry =
      ref == 0 ? NULL : holt_entry_at(entries, ref);
    if (entry == NULL || entry->seq > item_end(item)) {
      map->merge.origin = item->next;
      entries->cursors[HOLT_CURSOR_MERGE] = 0;
      break;
    }
    if (entry->state == HOLT_STATE_STAGED ||
        entry->state == HOLT_STATE_DOOMED) {
      if (entry->next != 0) {
        holt_index_prefetch_chain(&entries->index,
                                  holt_entry_at(entries, entry->next)->hash);
      }
      /* A watcher copies the value. */
      holt_spend(budget,
                 (entry->key_size + entry->value_size) / HOLT_UNIT_BYTES);
      return holt__map_apply_marks(replica, entry);
    }
    entries->cursors[HOLT_CURSOR_MERGE] = ref;
  }
  return 0;
}

static void
advance(struct holt_map *map, const struct holt_map_entry *item)
{
  holt__map_advance(map, item->origin, item_end(item));
  if (item->tag != HOLT_CHUNK_HEAD) {
    const uint64_t id = holt_origin_at(&map->entries.context, item->origin)->id;
    holt__frontier_cover(map, (struct holt_dot){ id, item_end(item) });
  }
}

static int
step(struct holt_replica *replica, size_t *budget)
{
  struct holt_map *const map = holt_map_of(replica);
  struct holt_merge *const merge = &map->merge;
  if (merge->phase == HOLT_MERGE_MARKING) {
    if (merge->first != 0) {
      return mark(replica);
    }
    merge->phase = HOLT_MERGE_JOINING;
    merge->origin = merge->changes > 0 ? merge->origins : 0;
    merge->first = merge->origins;
  } else if (merge->phase == HOLT_MERGE_JOINING) {
    if (merge->origin != 0) {
      return join(replica, budget);
    }
    merge->phase = HOLT_MERGE_ADVANCING;
  } else if (merge->first != 0) {
    const uint32_t ref = merge->first;
    if (merge->phase == HOLT_MERGE_ADVANCING) {
      advance(map, holt_entry_at(&map->entries, ref));
    }
    merge->first = holt_entry_at(&map->entries, ref)->next;
    holt_entry_free(&map->entries, ref);
  } else {
    merge->phase = HOLT_MERGE_IDLE;
  }
  return 0;
}

int
holt__merge_poll(struct holt_replica *replica, size_t *budget)
{
  int rv = 0;
  while (rv == 0 && *budget > 0 &&
         holt_map_of(replica)->merge.phase > HOLT_MERGE_STAGING) {
    --*budget;
    rv = step(replica, budget);
  }
  return rv;
}

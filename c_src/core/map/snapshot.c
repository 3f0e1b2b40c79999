/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the state of one instant in chunks, while writes go on.
 *
 * Nothing is copied up front.  An origin that advances leaves its old seq with
 * the snapshot, and a removed entry stays pinned until the snapshot has passed
 * it.  A snapshot so holds at most the state that it began with. */
#include "base/mutant.h"
#include "map/map_state.h"

/* Bounds a packet's fixed fields, a run, and an entry's sizes and timestamp. */
#define OVERHEAD_BYTES 64u

static unsigned
slot_of(const struct holt_map *map, const struct holt_snapshot *snapshot)
{
  return (unsigned)(snapshot - map->snapshots);
}

static unsigned
free_slot(const struct holt_map *map)
{
  unsigned slot = 0;
  while (slot < HOLT_SNAPSHOTS_MAX &&
         map->snapshots[slot].state != HOLT_SNAPSHOT_FREE) {
    slot++;
  }
  return slot;
}

bool
holt__snapshot_may_open(const struct holt_map *map)
{
  return free_slot(map) < HOLT_SNAPSHOTS_MAX &&
         (!holt_map_is_merging(map) || holt_mutant(SERVED_MERGING));
}

static void
remember(struct holt_snapshot *snapshot, struct holt_dot last, bool head)
{
  if (holt_context_find(&snapshot->before, last.origin) != 0) {
    return;
  }
  const uint32_t origin = holt_context_intern(&snapshot->before, last.origin);
  if (origin == 0) {
    snapshot->failed = true;
    return;
  }
  holt_context_advance(&snapshot->before, origin, last.seq);
  holt_origin_at(&snapshot->before, origin)->head = head ? 1 : 0;
}

struct holt_snapshot *
holt__snapshot_open(struct holt_replica *replica)
{
  struct holt_map *const map = holt_map_of(replica);
  const unsigned slot = free_slot(map);
  holt_assert(slot < HOLT_SNAPSHOTS_MAX);
  struct holt_snapshot *const snapshot = &map->snapshots[slot];
  *snapshot = (struct holt_snapshot){ .state = HOLT_SNAPSHOT_OPEN,
                                      .origins = map->entries.context.count };
  holt_context_init(&snapshot->before, replica->mem, replica->rows.seed);
  for (size_t i = 0; i < holt__frontier_size(map); i++) {
    remember(snapshot, holt__frontier_dot(map, i), true);
  }
  map->open_snapshots++;
  return snapshot;
}

void
holt__snapshot_close(struct holt_map *map, struct holt_snapshot *snapshot)
{
  holt_context_deinit(&snapshot->before);
  snapshot->state =
    snapshot->pinned > 0 ? HOLT_SNAPSHOT_CLOSED : HOLT_SNAPSHOT_FREE;
  map->open_snapshots--;
  map->work = true;
}

/* An origin as it was when the snapshot opened. */
static struct holt_chunk_item
origin_item(const struct holt_map *map, const struct holt_snapshot *snapshot,
            uint32_t origin)
{
  struct holt_chunk_item item = { .tag = HOLT_CHUNK_ORIGIN,
                                  .last = holt_context_last(
                                    &map->entries.context, origin) };
  const uint32_t before =
    holt_context_find(&snapshot->before, item.last.origin);
  if (before != 0) {
    item.last = holt_context_last(&snapshot->before, before);
    if (holt_origin_at(&snapshot->before, before)->head != 0) {
      item.tag = HOLT_CHUNK_HEAD;
    }
  }
  return item;
}

/*--------------------------------------------------------------------
 * Changes while snapshots are open */

static bool
has_yet_to_read(const struct holt_snapshot *snapshot, uint32_t origin)
{
  return snapshot->state == HOLT_SNAPSHOT_OPEN && origin > snapshot->origin &&
         origin <= snapshot->origins;
}

void
holt__map_advance(struct holt_map *map, uint32_t origin, uint64_t seq)
{
  const struct holt_dot last = holt_context_last(&map->entries.context, origin);
  for (unsigned i = 0; i < HOLT_SNAPSHOTS_MAX && map->open_snapshots > 0; i++) {
    if (seq > last.seq && has_yet_to_read(&map->snapshots[i], origin) &&
        !holt_mutant(FUZZY_CONTEXT)) {
      remember(&map->snapshots[i], last, false);
    }
  }
  holt_context_advance(&map->entries.context, origin, seq);
}

static bool
needs(const struct holt_map *map, const struct holt_snapshot *snapshot,
      const struct holt_map_entry *entry)
{
  if (snapshot->state == HOLT_SNAPSHOT_OPEN &&
      entry->origin == snapshot->origin) {
    return entry->seq > snapshot->read && entry->seq <= snapshot->last;
  }
  return has_yet_to_read(snapshot, entry->origin) &&
         entry->seq <= origin_item(map, snapshot, entry->origin).last.seq;
}

void
holt__map_remove(struct holt_map *map, uint32_t ref)
{
  struct holt_map_entry *const entry = holt_entry_at(&map->entries, ref);
  for (unsigned i = 0; i < HOLT_SNAPSHOTS_MAX && map->open_snapshots > 0; i++) {
    if (needs(map, &map->snapshots[i], entry) && !holt_mutant(UNPINNED)) {
      entry->pins |= (uint8_t)(1u << i);
      map->snapshots[i].pinned++;
    }
  }
  if (entry->pins != 0) {
    holt_entry_set_state(&map->entries, ref, HOLT_STATE_PINNED);
  } else {
    holt_entry_free(&map->entries, ref);
  }
}

/*--------------------------------------------------------------------
 * Reading */

static uint32_t
peek(const struct holt_map *map, const struct holt_snapshot *snapshot)
{
  return snapshot->origin == 0
           ? 0
           : holt_entry_after(&map->entries, snapshot->origin,
                              slot_of(map, snapshot));
}

static void
pass(struct holt_map *map, struct holt_snapshot *snapshot, uint32_t ref)
{
  struct holt_map_entry *const entry = holt_entry_at(&map->entries, ref);
  const unsigned slot = slot_of(map, snapshot);
  map->entries.cursors[slot] = ref;
  if ((entry->pins & 1u << slot) != 0) {
    entry->pins ^= (uint8_t)(1u << slot);
    snapshot->pinned--;
    if (entry->pins == 0) {
      holt_entry_free(&map->entries, ref);
    }
  }
}

static void
next_origin(struct holt_map *map, struct holt_snapshot *snapshot)
{
  holt_assert(snapshot->origin < snapshot->origins);
  snapshot->origin++;
  map->entries.cursors[slot_of(map, snapshot)] = 0;
}

void
holt__snapshots_poll(struct holt_map *map, size_t *budget)
{
  for (unsigned i = 0; i < HOLT_SNAPSHOTS_MAX; i++) {
    struct holt_snapshot *const snapshot = &map->snapshots[i];
    for (; snapshot->state == HOLT_SNAPSHOT_CLOSED && *budget > 0; --*budget) {
      const uint32_t ref = peek(map, snapshot);
      if (snapshot->pinned == 0) {
        snapshot->state = HOLT_SNAPSHOT_FREE;
      } else if (ref != 0) {
        pass(map, snapshot, ref);
      } else {
        next_origin(map, snapshot);
      }
    }
  }
}

struct writer {
  struct holt_buf *out;
  struct holt_chunk_item run; /* Not yet written. */
  size_t start;
  size_t bytes_max;
};

static void
flush_run(struct writer *writer)
{
  if (writer->run.count > 0) {
    holt_chunk_item_write(writer->out, &writer->run);
    writer->run.count = 0;
  }
}

/* An item that is larger than a chunk travels alone. */
static bool
has_room(const struct writer *writer, size_t size)
{
  return writer->out->size == writer->start ||
         writer->out->size + size + OVERHEAD_BYTES <= writer->bytes_max;
}

static void
write_origin(struct holt_map *map, struct holt_snapshot *snapshot,
             const struct holt_context *known, struct writer *writer)
{
  next_origin(map, snapshot);
  const struct holt_chunk_item item =
    origin_item(map, snapshot, snapshot->origin);
  snapshot->last = item.last.seq;
  snapshot->known =
    known == NULL ? 0 : holt_context_seq(known, item.last.origin);
  snapshot->read = 0;
  flush_run(writer);
  if (item.last.seq > 0) {
    holt_chunk_item_write(writer->out, &item);
  }
}

/* Returns false if the chunk is full. */
static bool
write_entry(struct holt_snapshot *snapshot, const struct holt_map_entry *entry,
            struct writer *writer)
{
  const uint64_t skip = entry->seq - snapshot->read - 1;
  if (entry->seq <= snapshot->known) {
    if (skip > 0 || writer->run.count == 0) {
      flush_run(writer);
      writer->run.skip = skip;
    }
    writer->run.count++;
  } else if (has_room(writer, (size_t)entry->key_size + entry->value_size)) {
    const struct holt_chunk_item item = { .tag = HOLT_CHUNK_ENTRY,
                                          .skip = skip,
                                          .payload =
                                            holt_entry_payload(entry) };
    flush_run(writer);
    holt_chunk_item_write(writer->out, &item);
  } else {
    return false;
  }
  snapshot->read = entry->seq;
  return true;
}

/* Returns true at the end of the snapshot. */
static bool
write_items(struct holt_map *map, struct holt_snapshot *snapshot,
            const struct holt_context *known, struct writer *writer)
{
  const unsigned pin = 1u << slot_of(map, snapshot);
  for (size_t i = 0; i < HOLT_SLICE_STEPS && has_room(writer, 0); i++) {
    const uint32_t ref = peek(map, snapshot);
    const struct holt_map_entry *const entry =
      ref == 0 ? NULL : holt_entry_at(&map->entries, ref);
    if (entry == NULL || entry->seq > snapshot->last) {
      if (snapshot->origin == snapshot->origins) {
        return true;
      }
      write_origin(map, snapshot, known, writer);
      continue;
    }
    const bool live =
      entry->state != HOLT_STATE_PINNED || (entry->pins & pin) != 0;
    if (live && !write_entry(snapshot, entry, writer)) {
      break;
    }
    pass(map, snapshot, ref);
  }
  return false;
}

int
holt__snapshot_read(struct holt_replica *replica,
                    struct holt_snapshot *snapshot,
                    const struct holt_context *known, uint64_t token,
                    struct holt_buf *out)
{
  if (snapshot->failed) {
    return HOLT_ERR_NOMEM;
  }
  const struct holt_map_packet packet = { .token = token,
                                          .offset = snapshot->offset };
  holt_buf_clear(out);
  holt_map_packet_write(out, HOLT_PACKET_MAP_CHUNK, &packet);
  struct writer writer = { .out = out,
                           .run = { .tag = HOLT_CHUNK_LIVE },
                           .start = out->size,
                           .bytes_max = replica->tuning.message_bytes_max };
  const bool last = write_items(holt_map_of(replica), snapshot, known, &writer);
  flush_run(&writer);
  out->data[1] = last ? 1 : 0; /* packet.last */
  snapshot->offset += out->size;
  snapshot->failed = out->error != 0;
  return snapshot->failed ? HOLT_ERR_NOMEM : last ? 0 : HOLT_MORE;
}

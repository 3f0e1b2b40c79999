/* SPDX-License-Identifier: Apache-2.0 */
/* Snapshots for a host that stores them.  They are the chunks that a peer with
 * an empty context would get. */
#include "map/map_state.h"

int
holt_map_save_begin(struct holt_replica *replica)
{
  struct holt_map *const map = holt_map_of(replica);
  if (!holt_is_map(replica)) {
    return HOLT_ERR_POLICY;
  }
  if (map->saving != NULL || !holt__snapshot_may_open(map)) {
    return HOLT_ERR_BUSY;
  }
  map->saving = holt__snapshot_open(replica);
  return 0;
}

int
holt_map_save_next(struct holt_replica *replica, const uint8_t **bytes,
                   size_t *size)
{
  struct holt_map *const map = holt_map_of(replica);
  if (map->saving == NULL) {
    return HOLT_ERR_STALE;
  }
  const int rv =
    holt__snapshot_read(replica, map->saving, NULL, 0, &map->saved);
  *bytes = map->saved.data;
  *size = map->saved.size;
  return rv;
}

void
holt_map_save_end(struct holt_replica *replica)
{
  struct holt_map *const map = holt_map_of(replica);
  if (map->saving != NULL) {
    holt__snapshot_close(map, map->saving);
    holt_buf_deinit(&map->saved);
    map->saving = NULL;
  }
}

int
holt_map_load(struct holt_replica *replica, const struct holt_time *now,
              const uint8_t *bytes, size_t size)
{
  struct holt_map *const map = holt_map_of(replica);
  if (!holt_is_map(replica)) {
    return HOLT_ERR_POLICY;
  }
  if (replica->peers != NULL || map->merge.phase > HOLT_MERGE_STAGING) {
    return HOLT_ERR_BUSY;
  }
  struct holt_message message = { .kind = HOLT_PACKET_MAP_CHUNK,
                                  .body = bytes,
                                  .body_size = size };
  struct holt_reader reader;
  size_t budget = SIZE_MAX;
  int rv = HOLT_ERR_MALFORMED;
  replica->mono_ms = now->mono_ms;
  holt_reader_init(&reader, bytes, size);
  if (holt_read_u8(&reader) == HOLT_PACKET_MAP_CHUNK) {
    holt__map_packet_open(&message, &reader);
    rv = reader.error != 0 ? reader.error
                           : holt__merge_stage(replica, &message, now, &budget);
  }
  if (rv != 0) {
    holt__merge_discard(map);
  }
  /* If this runs out of memory, polls complete the merge. */
  (void)holt__merge_poll(replica, &budget);
  return rv != 0 || message.u.map.last ? rv : HOLT_MORE;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "support/saved.h"

#include <string.h>

#include <CUnit/CUnit.h>

static struct holt_time
time_of(const struct holt_replica *replica)
{
  return (struct holt_time){ .mono_ms = replica->mono_ms, .wall_ms = 1000000 };
}

void
saved_add(struct saved *saved, const uint8_t *chunk, size_t size)
{
  const size_t offset = saved->offsets[saved->count];
  CU_ASSERT_FATAL(saved->count < SAVED_CHUNKS &&
                  offset + size <= sizeof saved->bytes);
  memcpy(saved->bytes + offset, chunk, size);
  /* NOLINTNEXTLINE(clang-analyzer-security.ArrayBound): checked above. */
  saved->offsets[++saved->count] = offset + size;
}

void
saved_take(struct saved *saved, struct holt_replica *replica)
{
  int rv = HOLT_MORE;
  *saved = (struct saved){ .count = 0 };
  CU_ASSERT_FATAL(holt_map_save_begin(replica) == 0);
  while (rv == HOLT_MORE) {
    const uint8_t *chunk;
    size_t size;
    rv = holt_map_save_next(replica, &chunk, &size);
    saved_add(saved, chunk, size);
  }
  CU_ASSERT_EQUAL(rv, 0);
  holt_map_save_end(replica);
}

int
saved_load_chunk(const struct saved *saved, size_t index,
                 struct holt_replica *replica)
{
  const struct holt_time now = time_of(replica);
  return holt_map_load(replica, &now, saved->bytes + saved->offsets[index],
                       saved->offsets[index + 1] - saved->offsets[index]);
}

int
saved_load(const struct saved *saved, struct holt_replica *replica)
{
  int rv = HOLT_MORE;
  for (size_t i = 0; i < saved->count && rv == HOLT_MORE; i++) {
    rv = saved_load_chunk(saved, i, replica);
  }
  return rv;
}

void
saved_stage(const struct saved *saved, struct holt_replica *replica)
{
  const struct holt_time now = time_of(replica);
  for (size_t i = 0; i < saved->count; i++) {
    struct holt_message message = { .kind = HOLT_PACKET_MAP_CHUNK,
                                    .body = saved->bytes + saved->offsets[i],
                                    .body_size = saved->offsets[i + 1] -
                                                 saved->offsets[i] };
    struct holt_reader reader;
    size_t budget = SIZE_MAX;
    holt_reader_init(&reader, message.body + 1, message.body_size - 1);
    holt__map_packet_open(&message, &reader);
    CU_ASSERT_FATAL(reader.error == 0);
    CU_ASSERT_EQUAL(holt__merge_stage(replica, &message, &now, &budget), 0);
  }
}

void
saved_copy(struct holt_replica *from, struct holt_replica *to)
{
  struct saved saved;
  saved_take(&saved, from);
  CU_ASSERT_EQUAL(saved_load(&saved, to), 0);
}

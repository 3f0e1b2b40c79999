/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "heap.h"
#include "hex.h"
#include "wire/packet.h"

/* The key <<"k">>, the timestamp 9 and the value 5. */
#define PAYLOAD 6, 109, 0, 0, 0, 1, 'k', 0, 0, 0, 0, 0, 0, 0, 9, 3, 131, 97, 5
#define U64(low) 0, 0, 0, 0, 0, 0, 0, low

static const uint8_t deltas[] = { 14, 0,      7, 49, 9,      U64(1), 2,
                                  9,  U64(3), 4, 9,  U64(5), 6,      PAYLOAD };
static const uint8_t status[] = { 15, 1, 2,      3, 4,  5,       U64(6), U64(7),
                                  1,  1, U64(8), 9, 10, U64(11), 12 };
static const uint8_t pull[] = { 16, 0, 0, 1, U64(2), 3 };
static const uint8_t chunk[] = { 17, 1, 2, 3,  4, U64(4), 20,
                                 8,  5, 6, 13, 7, PAYLOAD };

static int
open_packet(struct holt_message *message, const uint8_t *bytes, size_t size)
{
  struct holt_reader reader;
  *message = (struct holt_message){ .kind = (enum holt_packet_kind)bytes[0],
                                    .body = bytes,
                                    .body_size = size };
  holt_reader_init(&reader, bytes + 1, size - 1);
  holt__map_packet_open(message, &reader);
  return reader.error;
}

static void
deltas_have_a_fixed_encoding(void)
{
  struct holt_message message;
  struct holt_map_delta delta;
  uint8_t again[sizeof deltas - 3];
  CU_ASSERT_FATAL(open_packet(&message, deltas, sizeof deltas) == 0);
  struct holt_reader reader = holt_message_items(&message);
  holt_map_delta_read(&reader, &delta);
  CU_ASSERT(message.u.map.offset == 7 && delta.dot.origin == 1 &&
            delta.dot.seq == 2);
  CU_ASSERT(delta.depends.bytes[8] == 4 && delta.removes.bytes[8] == 6);
  CU_ASSERT(delta.payload.stamp == 9 && delta.payload.value_size == 3);
  CU_ASSERT_FATAL(holt_map_delta_size(&delta) == sizeof again);
  holt_map_delta_write(again, &delta);
  CU_ASSERT_EQUAL(memcmp(again, deltas + 3, sizeof again), 0);
}

static void
statuses_have_a_fixed_encoding(void)
{
  struct holt_message message;
  struct holt_receipt receipt;
  CU_ASSERT_FATAL(open_packet(&message, status, sizeof status) == 0);
  const struct holt_map_packet *const map = &message.u.map;
  CU_ASSERT(map->last && map->offset == 2 && map->consumed == 3 &&
            map->applied == 4);
  CU_ASSERT(map->written == 5 && map->digest == 6 && map->fingerprint == 7);
  struct holt_reader reader = holt_message_items(&message);
  holt_receipt_read(&reader, &receipt);
  CU_ASSERT(receipt.relayed && receipt.actor == 8 && receipt.applied == 9 &&
            receipt.written == 10);
  CU_ASSERT_EQUAL(holt_dot_read(&reader).seq, 12);
}

static void
chunks_have_a_fixed_encoding(void)
{
  struct holt_message message;
  struct holt_chunk_item item;
  CU_ASSERT_FATAL(open_packet(&message, chunk, sizeof chunk) == 0);
  CU_ASSERT(message.u.map.last && message.u.map.offset == 2 &&
            message.u.map.token == 3);
  struct holt_reader reader = holt_message_items(&message);
  holt_chunk_item_read(&reader, &item);
  CU_ASSERT(item.tag == HOLT_CHUNK_HEAD && item.last.origin == 4 &&
            item.last.seq == 20);
  holt_chunk_item_read(&reader, &item);
  CU_ASSERT(item.tag == HOLT_CHUNK_LIVE && item.skip == 5 && item.count == 6);
  holt_chunk_item_read(&reader, &item);
  CU_ASSERT(item.tag == HOLT_CHUNK_ENTRY && item.skip == 7 &&
            item.payload.stamp == 9);
}

/* Opens a copy with one byte changed, in a block that ASan can guard. */
static int
open_changed(const uint8_t *bytes, size_t size, size_t at, uint8_t value)
{
  struct holt_message message;
  struct hex copy = hex_copy(bytes, size);
  copy.bytes[at] = value;
  const int rv = open_packet(&message, copy.bytes, size);
  hex_delete(&copy);
  return rv;
}

static unsigned
valid_prefixes(const uint8_t *bytes, size_t size)
{
  unsigned count = 0;
  for (; size > 0; size--) {
    count += open_changed(bytes, size, 0, bytes[0]) == 0 ? 1 : 0;
  }
  return count;
}

static void
packets_end_only_between_items(void)
{
  CU_ASSERT_EQUAL(valid_prefixes(deltas, sizeof deltas), 2);
  CU_ASSERT_EQUAL(valid_prefixes(status, sizeof status), 2);
  CU_ASSERT_EQUAL(valid_prefixes(pull, sizeof pull), 2);
  CU_ASSERT_EQUAL(valid_prefixes(chunk, sizeof chunk), 4);
}

static void
invalid_fields_are_refused(void)
{
  static const uint8_t changes[][2] = {
    { 1, 2 },    /* Not a boolean. */
    { 3, 48 },   /* The wrong size. */
    { 4, 25 },   /* An unknown flag. */
    { 4, 13 },   /* An anchored value. */
    { 4, 10 },   /* An anchor alone. */
    { 4, 11 },   /* A claim without its head. */
    { 12, 0 },   /* No origin. */
    { 13, 0 },   /* No seq. */
    { 22, 0 },   /* A dependency without an origin. */
    { 33, 0 },   /* A removal without a seq. */
    { 39, 2 },   /* A truncated key. */
    { 41, 128 }, /* A timestamp out of range. */
    { 50, 0 },   /* A value that is not a term. */
  };
  for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) {
    CU_ASSERT_EQUAL(
      open_changed(deltas, sizeof deltas, changes[i][0], changes[i][1]),
      HOLT_ERR_MALFORMED);
  }
}

static int
open_delta(struct heap *heap, const struct holt_map_delta *delta)
{
  struct holt_message message;
  const size_t size = 3 + holt_map_delta_size(delta);
  uint8_t *const bytes = holt_mem_alloc(&heap->mem, size);
  memcpy(bytes, deltas, 3);
  holt_map_delta_write(bytes + 3, delta);
  const int rv = open_packet(&message, bytes, size);
  holt_mem_free(&heap->mem, bytes, size);
  return rv;
}

static void
dots_are_limited(void)
{
  struct heap heap;
  struct holt_buf dots;
  heap_init(&heap);
  holt_buf_init(&dots, &heap.mem, 0);
  for (unsigned i = 0; i <= HOLT_DOTS_MAX; i++) {
    holt_dot_write(&dots, (struct holt_dot){ i + 1, 1 });
  }
  for (size_t over = 0; over < 2; over++) {
    const struct holt_map_delta depends = {
      .dot.seq = 1,
      .depends = { dots.data, 9 * (HOLT_DOTS_MAX + over) }
    };
    const struct holt_map_delta removes = {
      .dot.seq = 1,
      .removes = { dots.data, 9 * (HOLT_SIBLINGS_MAX + over) }
    };
    CU_ASSERT_EQUAL(open_delta(&heap, &depends),
                    over == 0 ? 0 : HOLT_ERR_LIMIT);
    CU_ASSERT_EQUAL(open_delta(&heap, &removes),
                    over == 0 ? 0 : HOLT_ERR_LIMIT);
  }
  heap_deinit(&heap);
}

static void
value_limit_excludes_the_claim(void)
{
  static const uint8_t payload[] = { PAYLOAD };
  struct heap heap;
  heap_init(&heap);
  uint8_t *const value =
    holt_mem_alloc(&heap.mem, HOLT_CLAIM_HEAD + HOLT_VALUE_BYTES_LIMIT + 1);
  memset(value, 131, HOLT_CLAIM_HEAD + 1);
  value[HOLT_CLAIM_HEAD + 1] = 109;
  for (size_t over = 0; over < 2; over++) {
    const size_t size = HOLT_VALUE_BYTES_LIMIT + over;
    const struct holt_map_delta delta = {
      .dot.seq = 1,
      .payload = { .type = HOLT_ENTRY_CLAIM,
                   .key = payload + 1,
                   .key_size = payload[0],
                   .value = value,
                   .value_size = HOLT_CLAIM_HEAD + size }
    };
    holt_be_write(value + HOLT_CLAIM_HEAD + 2, 4, size - 6);
    CU_ASSERT_EQUAL(open_delta(&heap, &delta),
                    over == 0 ? 0 : HOLT_ERR_TOO_LARGE);
  }
  heap_deinit(&heap);
}

void test_map_packet_suite(void);

void
test_map_packet_suite(void)
{
  CU_pSuite suite = CU_add_suite("map_packet", NULL, NULL);
  CU_ADD_TEST(suite, deltas_have_a_fixed_encoding);
  CU_ADD_TEST(suite, statuses_have_a_fixed_encoding);
  CU_ADD_TEST(suite, chunks_have_a_fixed_encoding);
  CU_ADD_TEST(suite, packets_end_only_between_items);
  CU_ADD_TEST(suite, invalid_fields_are_refused);
  CU_ADD_TEST(suite, dots_are_limited);
  CU_ADD_TEST(suite, value_limit_excludes_the_claim);
}

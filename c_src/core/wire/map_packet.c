/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/map_packet.h"

#include <string.h>

#include "wire/packet.h"

/* The first byte of a delta or an item: the entry's type, then these flags or
 * the item's tag. */
#define TYPE_BITS 0x03u
#define DELTA_ANCHORED 0x04u
#define DELTA_RELAYED 0x08u
#define DELTA_BITS 0x0fu
#define TAG_SHIFT 2u

static void
require(struct holt_reader *reader, bool condition)
{
  if (!condition) {
    holt_read_fail(reader, HOLT_ERR_MALFORMED);
  }
}

static uint64_t
read_seq(struct holt_reader *reader)
{
  const uint64_t seq = holt_read_varint(reader);
  require(reader, seq <= HOLT_SEQ_MAX);
  return seq;
}

static bool
read_bool(struct holt_reader *reader)
{
  const uint8_t byte = holt_read_u8(reader);
  require(reader, byte <= 1);
  return byte == 1;
}

static const uint8_t *
read_sized(struct holt_reader *reader, size_t *size)
{
  const uint64_t count = holt_read_varint(reader);
  require(reader, count <= holt_read_left(reader));
  *size = reader->error == 0 ? (size_t)count : 0;
  return holt_read_bytes(reader, *size);
}

static size_t
sized(size_t size)
{
  return holt_varint_size(size) + size;
}

static uint8_t *
write_sized(uint8_t *at, const uint8_t *bytes, size_t size)
{
  at = holt_varint_put(at, size);
  if (size > 0) {
    memcpy(at, bytes, size);
  }
  return at + size;
}

void
holt_dot_write(struct holt_buf *out, struct holt_dot dot)
{
  (void)holt_buf_put_u64be(out, dot.origin);
  (void)holt_buf_put_varint(out, dot.seq);
}

struct holt_dot
holt_dot_read(struct holt_reader *reader)
{
  struct holt_dot dot;
  dot.origin = holt_read_u64be(reader);
  dot.seq = read_seq(reader);
  require(reader, dot.origin != 0 && dot.seq != 0);
  return dot;
}

/*--------------------------------------------------------------------
 * Entries */

static size_t
payload_size(const struct holt_payload *payload)
{
  return sized(payload->key_size) + (payload->type == HOLT_ENTRY_NONE
                                       ? 0
                                       : 8 + sized(payload->value_size));
}

static void
payload_write(uint8_t *at, const struct holt_payload *payload)
{
  at = write_sized(at, payload->key, payload->key_size);
  if (payload->type != HOLT_ENTRY_NONE) {
    holt_be_write(at, 8, payload->stamp);
    (void)write_sized(at + 8, payload->value, payload->value_size);
  }
}

static void
payload_read(struct holt_reader *reader, unsigned first,
             struct holt_payload *payload)
{
  *payload =
    (struct holt_payload){ .type = (enum holt_entry_type)(first & TYPE_BITS) };
  payload->key = read_sized(reader, &payload->key_size);
  if (payload->type != HOLT_ENTRY_NONE) {
    payload->stamp = holt_read_u64be(reader);
    payload->value = read_sized(reader, &payload->value_size);
  }
}

static void
payload_check(struct holt_reader *reader, const struct holt_payload *payload)
{
  const size_t head = payload->type == HOLT_ENTRY_CLAIM ? HOLT_CLAIM_HEAD : 0;
  require(reader,
          payload->stamp <= HOLT_STAMP_MAX && payload->value_size >= head &&
            (payload->type != HOLT_ENTRY_ANCHOR || payload->value_size == 0));
  if (reader->error != 0 ||
      (payload->type == HOLT_ENTRY_NONE && payload->key_size == 0)) {
    return;
  }
  require(reader, head == 0 || holt_be_read(payload->value + 8, 6) != 0);
  const struct holt_row_spec row = { .key = payload->key,
                                     .key_size = payload->key_size,
                                     .value = head == 0 ? payload->value
                                                        : payload->value + head,
                                     .value_size = payload->value_size - head };
  holt_read_fail(reader, holt__row_check(&row));
}

/*--------------------------------------------------------------------
 * Deltas */

static size_t
delta_body_size(const struct holt_map_delta *delta)
{
  return 1 + (delta->dot.origin != 0 ? 8u : 0u) +
         holt_varint_size(delta->dot.seq) + sized(delta->depends.size) +
         sized(delta->removes.size) + payload_size(&delta->payload);
}

size_t
holt_map_delta_size(const struct holt_map_delta *delta)
{
  return sized(delta_body_size(delta));
}

void
holt_map_delta_write(uint8_t *at, const struct holt_map_delta *delta)
{
  const bool relayed = delta->dot.origin != 0;
  at = holt_varint_put(at, delta_body_size(delta));
  *at++ =
    (uint8_t)(delta->payload.type | (delta->anchored ? DELTA_ANCHORED : 0) |
              (relayed ? DELTA_RELAYED : 0));
  if (relayed) {
    holt_be_write(at, 8, delta->dot.origin);
    at += 8;
  }
  at = holt_varint_put(at, delta->dot.seq);
  at = write_sized(at, delta->depends.bytes, delta->depends.size);
  at = write_sized(at, delta->removes.bytes, delta->removes.size);
  payload_write(at, &delta->payload);
}

void
holt_map_delta_read(struct holt_reader *reader, struct holt_map_delta *delta)
{
  const uint64_t size = holt_read_varint(reader);
  const size_t left = holt_read_left(reader);
  const unsigned first = holt_read_u8(reader);
  delta->anchored = (first & DELTA_ANCHORED) != 0;
  delta->dot.origin =
    (first & DELTA_RELAYED) != 0 ? holt_read_u64be(reader) : 0;
  delta->dot.seq = read_seq(reader);
  delta->depends.bytes = read_sized(reader, &delta->depends.size);
  delta->removes.bytes = read_sized(reader, &delta->removes.size);
  payload_read(reader, first, &delta->payload);
  const enum holt_entry_type type = delta->payload.type;
  require(reader,
          first <= DELTA_BITS &&
            ((first & DELTA_RELAYED) != 0) == (delta->dot.origin != 0) &&
            size == left - holt_read_left(reader) &&
            delta->dot.seq > (delta->anchored ? 1u : 0u) &&
            type != HOLT_ENTRY_ANCHOR &&
            (!delta->anchored || type == HOLT_ENTRY_CLAIM));
}

/*--------------------------------------------------------------------
 * Snapshot items and receipts */

void
holt_chunk_item_write(struct holt_buf *out, const struct holt_chunk_item *item)
{
  (void)holt_buf_put_u8(out,
                        (uint8_t)(item->tag << TAG_SHIFT | item->payload.type));
  if (item->tag <= HOLT_CHUNK_HEAD) {
    holt_dot_write(out, item->last);
    return;
  }
  (void)holt_buf_put_varint(out, item->skip);
  const size_t size = payload_size(&item->payload);
  if (item->tag == HOLT_CHUNK_LIVE) {
    (void)holt_buf_put_varint(out, item->count);
  } else if (holt_buf_reserve(out, size) == 0) {
    payload_write(out->data + out->size, &item->payload);
    out->size += size;
  }
}

void
holt_chunk_item_read(struct holt_reader *reader, struct holt_chunk_item *item)
{
  const unsigned first = holt_read_u8(reader);
  const unsigned tag = first >> TAG_SHIFT;
  require(reader, tag <= HOLT_CHUNK_ENTRY &&
                    (tag == HOLT_CHUNK_ENTRY) == ((first & TYPE_BITS) != 0));
  /* NOLINTBEGIN(*.EnumCastOutOfRange): a bad tag has failed the reader. */
  *item =
    (struct holt_chunk_item){ .tag = (enum holt_chunk_tag)tag, .count = 1 };
  /* NOLINTEND(*.EnumCastOutOfRange) */
  if (tag <= HOLT_CHUNK_HEAD) {
    item->last = holt_dot_read(reader);
    return;
  }
  item->skip = read_seq(reader);
  if (tag == HOLT_CHUNK_LIVE) {
    item->count = read_seq(reader);
    require(reader, item->count > 0);
  } else {
    payload_read(reader, first, &item->payload);
  }
}

void
holt_receipt_write(struct holt_buf *out, const struct holt_receipt *receipt)
{
  (void)holt_buf_put_u8(out, receipt->relayed ? 1 : 0);
  (void)holt_buf_put_u64be(out, receipt->actor);
  (void)holt_buf_put_varint(out, receipt->applied);
  (void)holt_buf_put_varint(out, receipt->written);
}

void
holt_receipt_read(struct holt_reader *reader, struct holt_receipt *receipt)
{
  receipt->relayed = read_bool(reader);
  receipt->actor = holt_read_u64be(reader);
  receipt->applied = read_seq(reader);
  receipt->written = read_seq(reader);
}

/*--------------------------------------------------------------------
 * Packets */

void
holt_map_packet_write(struct holt_buf *out, unsigned kind,
                      const struct holt_map_packet *packet)
{
  (void)holt_buf_put_u8(out, (uint8_t)kind);
  (void)holt_buf_put_u8(out, packet->last ? 1 : 0);
  (void)holt_buf_put_varint(out, packet->offset);
  if (kind == HOLT_PACKET_MAP_STATUS) {
    (void)holt_buf_put_varint(out, packet->consumed);
    (void)holt_buf_put_varint(out, packet->applied);
    (void)holt_buf_put_varint(out, packet->written);
    (void)holt_buf_put_u64be(out, packet->digest);
    (void)holt_buf_put_u64be(out, packet->fingerprint);
    (void)holt_buf_put_varint(out, packet->receipts);
  } else if (kind != HOLT_PACKET_MAP_DELTAS) {
    (void)holt_buf_put_varint(out, packet->token);
  }
}

static void
packet_read(struct holt_reader *reader, enum holt_packet_kind kind,
            struct holt_map_packet *packet)
{
  packet->last = read_bool(reader);
  packet->offset = holt_read_varint(reader);
  require(reader, packet->offset <= INT64_MAX);
  if (kind == HOLT_PACKET_MAP_STATUS) {
    packet->consumed = holt_read_varint(reader);
    packet->applied = read_seq(reader);
    packet->written = read_seq(reader);
    packet->digest = holt_read_u64be(reader);
    packet->fingerprint = holt_read_u64be(reader);
    const uint64_t receipts = holt_read_varint(reader);
    require(reader, receipts <= HOLT_ACTORS_MAX + HOLT_PEERS_MAX);
    packet->receipts = reader->error == 0 ? (size_t)receipts : 0;
  } else if (kind != HOLT_PACKET_MAP_DELTAS) {
    packet->token = holt_read_varint(reader);
  }
}

/* The rest of the reader holds at most max dots. */
static int
dots_check(struct holt_reader *reader, size_t max)
{
  for (size_t count = 0; holt_read_left(reader) > 0; count++) {
    holt_read_fail(reader, count < max ? 0 : HOLT_ERR_LIMIT);
    (void)holt_dot_read(reader);
  }
  return reader->error;
}

static struct holt_payload
item_check(struct holt_reader *reader, enum holt_packet_kind kind)
{
  if (kind == HOLT_PACKET_MAP_CHUNK) {
    struct holt_chunk_item item;
    holt_chunk_item_read(reader, &item);
    return item.payload;
  }
  struct holt_map_delta delta;
  struct holt_reader dots;
  holt_map_delta_read(reader, &delta);
  holt_reader_init(&dots, delta.depends.bytes, delta.depends.size);
  holt_read_fail(reader, dots_check(&dots, HOLT_DOTS_MAX));
  holt_reader_init(&dots, delta.removes.bytes, delta.removes.size);
  holt_read_fail(reader, dots_check(&dots, HOLT_SIBLINGS_MAX));
  return delta.payload;
}

void
holt__map_packet_open(struct holt_message *message, struct holt_reader *reader)
{
  struct holt_map_packet *const packet = &message->u.map;
  *packet = (struct holt_map_packet){ .types = 0 };
  packet_read(reader, message->kind, packet);
  message->items_offset = (size_t)(reader->at - message->body);
  for (size_t i = 0; i < packet->receipts; i++) {
    struct holt_receipt receipt;
    holt_receipt_read(reader, &receipt);
  }
  if (message->kind == HOLT_PACKET_MAP_STATUS ||
      message->kind == HOLT_PACKET_MAP_PULL) {
    (void)dots_check(reader, HOLT_DOTS_MAX);
  }
  while (holt_read_left(reader) > 0) {
    /* Only its last item takes a packet beyond the limit. */
    if ((size_t)(reader->at - message->body) > HOLT_MESSAGE_BYTES_LIMIT) {
      holt_read_fail(reader, HOLT_ERR_TOO_LARGE);
    }
    const struct holt_payload payload = item_check(reader, message->kind);
    payload_check(reader, &payload);
    packet->types |= 1u << payload.type;
  }
}

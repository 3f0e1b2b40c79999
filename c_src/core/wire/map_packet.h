/* SPDX-License-Identifier: Apache-2.0 */
/* The packets of maps and supervisors.  docs/internals/wire.md has the tables.
 *
 *     deltas   a range of the sender's log of writes
 *     status   acknowledgements, and the sender's frontier
 *     pull     requests a snapshot, or acknowledges its chunks
 *     chunk    a piece of a snapshot
 *
 * holt_message_open() validates a whole packet, so reading it cannot fail. */
#ifndef HOLT_CORE_MAP_PACKET_H
#define HOLT_CORE_MAP_PACKET_H

#include "base/buf.h"
#include "base/dot.h"
#include "base/varint.h"

/* Bounds the dots of a frontier or a pull, and the entries of one key. */
#define HOLT_DOTS_MAX 4096u
#define HOLT_SIBLINGS_MAX 128u

#define HOLT_DOT_BYTES_MAX 15u

enum holt_entry_type {
  HOLT_ENTRY_NONE,
  HOLT_ENTRY_VALUE,  /* Of a map. */
  HOLT_ENTRY_ANCHOR, /* One start of a child; it has no value. */
  HOLT_ENTRY_CLAIM   /* Its value begins with an anchor's dot and a claim. */
};

#define HOLT_ANCHOR_BYTES 14u
#define HOLT_CLAIM_BYTES 24u
#define HOLT_CLAIM_HEAD (HOLT_ANCHOR_BYTES + HOLT_CLAIM_BYTES)

/* An entry without its dot.  The bytes are borrowed. */
struct holt_payload {
  enum holt_entry_type type;
  uint64_t stamp;
  const uint8_t *key;
  const uint8_t *value;
  size_t key_size;
  size_t value_size;
};

/* Encoded dots, for holt_dot_read(). */
struct holt_dots {
  const uint8_t *bytes;
  size_t size;
};

/* One write.  Without an entry it only removes; without a key it only records
 * its dependencies. */
struct holt_map_delta {
  struct holt_dot dot; /* Origin 0: the sender. */
  bool anchored;       /* It also adds an anchor, at dot.seq - 1. */
  struct holt_dots depends;
  struct holt_dots removes;
  struct holt_payload payload;
};

/* The items of a snapshot: each origin, then its live dots in order. */
enum holt_chunk_tag {
  HOLT_CHUNK_ORIGIN,
  HOLT_CHUNK_HEAD, /* An origin whose last dot is in the frontier. */
  HOLT_CHUNK_LIVE, /* A run of dots that the receiver has seen. */
  HOLT_CHUNK_ENTRY
};

struct holt_chunk_item {
  enum holt_chunk_tag tag;
  struct holt_dot last; /* ORIGIN, HEAD */
  uint64_t skip;        /* LIVE, ENTRY: so many dots before it are not live. */
  uint64_t count;
  struct holt_payload payload;
};

/* An acknowledgement that travels through a relay. */
struct holt_receipt {
  bool relayed; /* False: actor is the writer.  True: it is the reader. */
  uint64_t actor;
  uint64_t applied; /* The reader has the writer's dots up to here, */
  uint64_t written; /* and had then written this many itself. */
};

/* The fixed fields of all four packets. */
struct holt_map_packet {
  uint64_t token;  /* pull, chunk: names the transfer. */
  uint64_t offset; /* Bytes of the log or snapshot sent; pull: received. */
  bool last;       /* Nothing more is to be sent; pull: resend from offset. */
  unsigned types;  /* Decoded: a bit for each holt_entry_type inside. */

  /* status */
  uint64_t consumed;    /* Bytes of the receiver's log. */
  uint64_t applied;     /* Dots of the receiver. */
  uint64_t written;     /* Dots of the sender. */
  uint64_t digest;      /* Of the sender's causal context, */
  uint64_t fingerprint; /* and of its live dots. */
  size_t receipts;      /* They precede the frontier. */
};

void holt_dot_write(struct holt_buf *out, struct holt_dot dot);
struct holt_dot holt_dot_read(struct holt_reader *reader);

/* kind is an enum holt_packet_kind.  The packet's items follow. */
void holt_map_packet_write(struct holt_buf *out, unsigned kind,
                           const struct holt_map_packet *packet);

/* Writes a delta, preceded by its size, into holt_map_delta_size() bytes. */
size_t holt_map_delta_size(const struct holt_map_delta *delta);
void holt_map_delta_write(uint8_t *at, const struct holt_map_delta *delta);
void holt_map_delta_read(struct holt_reader *reader,
                         struct holt_map_delta *delta);

void holt_chunk_item_write(struct holt_buf *out,
                           const struct holt_chunk_item *item);
void holt_chunk_item_read(struct holt_reader *reader,
                          struct holt_chunk_item *item);

void holt_receipt_write(struct holt_buf *out,
                        const struct holt_receipt *receipt);
void holt_receipt_read(struct holt_reader *reader,
                       struct holt_receipt *receipt);

#endif /* HOLT_CORE_MAP_PACKET_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* A saved snapshot of a map, kept in memory. */
#ifndef HOLT_TEST_SAVED_H
#define HOLT_TEST_SAVED_H

#include "support/maps.h"

#define SAVED_CHUNKS 128u

/* Zeroed, it is empty. */
struct saved {
  size_t count;
  size_t offsets[SAVED_CHUNKS + 1];
  uint8_t bytes[16384];
};

void saved_add(struct saved *saved, const uint8_t *chunk, size_t size);

/* Saves a replica's whole state. */
void saved_take(struct saved *saved, struct holt_replica *replica);

/* Loads one chunk, or all.  Both return as holt_map_load() does. */
int saved_load_chunk(const struct saved *saved, size_t index,
                     struct holt_replica *replica);
int saved_load(const struct saved *saved, struct holt_replica *replica);

/* Stages all chunks, and leaves the merge to the caller. */
void saved_stage(const struct saved *saved, struct holt_replica *replica);

/* Joins one replica's state into another, which has no peers. */
void saved_copy(struct holt_replica *from, struct holt_replica *to);

#endif /* HOLT_TEST_SAVED_H */

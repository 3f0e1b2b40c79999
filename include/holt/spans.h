/* SPDX-License-Identifier: Apache-2.0 */
/* Spans: where the large parts of a stored value end.
 *
 * The external format does not say how many bytes a list or a map takes, so a
 * query that wants a later field has to walk over all of it.  It notes where
 * that walk has ended, in a few slots beside the value, and later queries jump
 * there.
 *
 * The slots are local, and are empty after each write.  The value's bytes stay
 * as they were written, so peers and snapshots see nothing of this.  The core
 * only provides the slots, and its host uses them.
 *
 * Memory:  none below 1 KiB, then 8 bytes per 512, up to 128.
 * Threads: any reader of the value.  A slot is one word and is true by itself,
 *          so a race can only lose a span or note it twice.
 */
#ifndef HOLT_SPANS_H
#define HOLT_SPANS_H

#include <stddef.h>
#include <stdint.h>

/* The offsets of a part's start and end.  0: empty. */
struct holt_span {
  _Atomic(uint64_t) offsets;
};

/* The number of slots for a value of this size. */
static inline size_t
holt_spans_count(size_t value_size)
{
  constexpr size_t bytes_min = 1024;
  constexpr size_t slot_bytes = 512;
  constexpr size_t slots_max = 16;
  if (value_size < bytes_min) {
    return 0;
  }
  const size_t count = value_size / slot_bytes;
  return count < slots_max ? count : slots_max;
}

#endif /* HOLT_SPANS_H */

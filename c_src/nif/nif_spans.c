/* SPDX-License-Identifier: Apache-2.0 */
/* Slots fill from the first, and none becomes empty again. */
#include "nif_spans.h"

#include <stdatomic.h>

static uint64_t
offsets_of(const struct holt_span *span)
{
  return atomic_load_explicit(&span->offsets, memory_order_relaxed);
}

static uint32_t
start_of(uint64_t offsets)
{
  return (uint32_t)(offsets >> 32);
}

static uint32_t
end_of(uint64_t offsets)
{
  return (uint32_t)offsets;
}

uint32_t
nif_spans_find(const struct holt_span *spans, size_t count, uint32_t start)
{
  for (size_t i = 0; i < count; i++) {
    const uint64_t offsets = offsets_of(&spans[i]);
    if (offsets == 0 || start_of(offsets) == start) {
      return end_of(offsets);
    }
  }
  return 0;
}

void
nif_spans_note(struct holt_span *spans, size_t count, uint32_t start,
               uint32_t end)
{
  struct holt_span *shortest = nullptr;
  uint32_t length = end - start;
  for (size_t i = 0; i < count; i++) {
    const uint64_t offsets = offsets_of(&spans[i]);
    if (end_of(offsets) - start_of(offsets) < length) {
      length = end_of(offsets) - start_of(offsets);
      shortest = &spans[i];
    }
  }
  if (shortest != nullptr) {
    atomic_store_explicit(&shortest->offsets, (uint64_t)start << 32 | end,
                          memory_order_relaxed);
  }
}

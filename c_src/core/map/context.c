/* SPDX-License-Identifier: Apache-2.0 */
#include "map/context.h"

#define POINTER_BYTES sizeof(struct holt_context_segment *)

static uint32_t *
chain_at(const struct holt_context *context, uint32_t origin)
{
  return &context->segments[(origin - 1) / HOLT_CONTEXT_SEGMENT]
            ->chains[(origin - 1) % HOLT_CONTEXT_SEGMENT];
}

static uint32_t *
next_of(void *user, uint32_t origin)
{
  return chain_at(user, origin);
}

static uint32_t
hash_of(void *user, uint32_t origin)
{
  const struct holt_context *const context = user;
  return (uint32_t)holt_hash_u64(&context->seed,
                                 holt_origin_at(context, origin)->id);
}

void
holt_context_init(struct holt_context *context, struct holt_mem *mem,
                  struct holt_hash_seed seed)
{
  *context = (struct holt_context){ .seed = seed };
  holt_index_init(&context->index, mem, next_of, hash_of, context);
  context->index.dense = 1;
}

void
holt_context_deinit(struct holt_context *context)
{
  struct holt_mem *const mem = context->index.mem;
  for (uint32_t i = 0; i < context->count; i += HOLT_CONTEXT_SEGMENT) {
    holt_mem_free(mem, context->segments[i / HOLT_CONTEXT_SEGMENT],
                  sizeof(struct holt_context_segment));
  }
  holt_mem_free(mem, context->segments, context->capacity * POINTER_BYTES);
  holt_index_deinit(&context->index);
  holt_context_init(context, mem, context->seed);
}

uint32_t
holt_context_find(const struct holt_context *context, uint64_t id)
{
  uint32_t origin = holt_index_chain(
    &context->index, (uint32_t)holt_hash_u64(&context->seed, id));
  while (origin != 0 && holt_origin_at(context, origin)->id != id) {
    origin = *chain_at(context, origin);
  }
  return origin;
}

static bool
add_segment(struct holt_context *context)
{
  struct holt_mem *const mem = context->index.mem;
  const uint32_t used = context->count / HOLT_CONTEXT_SEGMENT;
  if (used == context->capacity) {
    const uint32_t capacity = 2 * used + 1;
    void *const segments = holt_mem_resize(
      mem, context->segments, used * POINTER_BYTES, capacity * POINTER_BYTES);
    if (segments == NULL) {
      return false;
    }
    context->segments = segments;
    context->capacity = capacity;
  }
  context->segments[used] =
    holt_mem_alloc(mem, sizeof(struct holt_context_segment));
  return context->segments[used] != NULL;
}

uint32_t
holt_context_intern(struct holt_context *context, uint64_t id)
{
  const uint32_t known = holt_context_find(context, id);
  if (known != 0) {
    return known;
  }
  if (context->count == INT32_MAX || holt_index_reserve(&context->index) != 0 ||
      (context->count % HOLT_CONTEXT_SEGMENT == 0 && !add_segment(context))) {
    return 0;
  }
  const uint32_t origin = ++context->count;
  *holt_origin_at(context, origin) = (struct holt_origin){ .id = id };
  holt_index_insert(&context->index, origin, hash_of(context, origin));
  return origin;
}

void
holt_context_advance(struct holt_context *context, uint32_t origin,
                     uint64_t seq)
{
  const struct holt_dot last = holt_context_last(context, origin);
  if (seq > last.seq) {
    context->digest += holt_dot_hash((struct holt_dot){ last.origin, seq }) -
                       holt_dot_hash(last);
    holt_origin_at(context, origin)->seq_low = (uint32_t)seq;
    holt_origin_at(context, origin)->seq_high = (uint16_t)(seq >> 32);
  }
}

uint64_t
holt_context_seq(const struct holt_context *context, uint64_t id)
{
  const uint32_t origin = holt_context_find(context, id);
  return origin == 0 ? 0 : holt_context_last(context, origin).seq;
}

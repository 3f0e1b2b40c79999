/* SPDX-License-Identifier: Apache-2.0 */
#include "dist/outbox.h"

#include <assert.h>
#include <string.h>

/* The size of a block that follows shared bytes, since more may come. */
#define SMALL_BLOCK_BYTES 256u

struct outbox_block {
  struct outbox_block *next;
  size_t capacity; /* Of bytes. */
  size_t size;     /* Put. */
  size_t written;  /* At most size. */
  uint8_t *taken;  /* Owned: where the bytes are instead; or NULL. */
  /* Held: where the bytes are instead, which fill the block; or NULL. */
  struct outbox_shared *shared;
  uint8_t bytes[];
};

static uint8_t *
block_bytes(struct outbox_block *block)
{
  if (block->shared != NULL) {
    return block->shared->bytes;
  }
  return block->taken != NULL ? block->taken : block->bytes;
}

void
outbox_init(struct outbox *outbox, struct holt_mem *mem)
{
  *outbox = (struct outbox){ .mem = mem };
}

static void
block_free(struct outbox *outbox, struct outbox_block *block)
{
  if (block->shared != NULL) {
    outbox_shared_release(block->shared);
    holt_mem_free(outbox->mem, block, sizeof *block);
  } else if (block->taken != NULL) {
    holt_mem_free(outbox->mem, block->taken, block->capacity);
    holt_mem_free(outbox->mem, block, sizeof *block);
  } else {
    holt_mem_free(outbox->mem, block, sizeof *block + block->capacity);
  }
}

void
outbox_deinit(struct outbox *outbox)
{
  while (outbox->head != NULL) {
    struct outbox_block *block = outbox->head;
    outbox->head = block->next;
    block_free(outbox, block);
  }
  outbox_init(outbox, outbox->mem);
}

static void
block_link(struct outbox *outbox, struct outbox_block *block)
{
  if (outbox->tail == NULL) {
    outbox->head = block;
  } else {
    outbox->tail->next = block;
  }
  outbox->tail = block;
}

/* Makes room for size bytes in the last block.  A new one has at least
 * capacity_min. */
static int
reserve(struct outbox *outbox, size_t size, size_t capacity_min)
{
  const struct outbox_block *const tail = outbox->tail;
  if (tail != NULL && tail->capacity - tail->size >= size) {
    return 0;
  }
  const size_t capacity = size < capacity_min ? capacity_min : size;
  if (capacity > SIZE_MAX - sizeof(struct outbox_block)) {
    return HOLT_ERR_NOMEM;
  }
  struct outbox_block *block =
    holt_mem_alloc(outbox->mem, sizeof *block + capacity);
  if (block == NULL) {
    return HOLT_ERR_NOMEM;
  }
  *block = (struct outbox_block){ .capacity = capacity };
  block_link(outbox, block);
  return 0;
}

static void
append(struct outbox_block *block, struct term_slice part)
{
  if (part.size > 0) {
    memcpy(block_bytes(block) + block->size, part.bytes, part.size);
    block->size += part.size;
  }
}

int
outbox_put(struct outbox *outbox, struct term_slice head,
           const struct term_slice *parts, size_t count)
{
  size_t size = head.size;
  for (size_t i = 0; i < count; i++) {
    assert(parts[i].size <= SIZE_MAX - size);
    size += parts[i].size;
  }
  if (size == 0) {
    return 0;
  }
  const bool follows_shared =
    outbox->tail != NULL && outbox->tail->shared != NULL;
  const int rv = reserve(
    outbox, size, follows_shared ? SMALL_BLOCK_BYTES : OUTBOX_BLOCK_BYTES);
  if (rv != 0) {
    return rv;
  }
  append(outbox->tail, head);
  for (size_t i = 0; i < count; i++) {
    append(outbox->tail, parts[i]);
  }
  outbox->size += size;
  return 0;
}

int
outbox_take(struct outbox *outbox, struct term_slice head,
            struct term_writer *writer)
{
  assert(writer->error == 0 && writer->mem == outbox->mem);

  if (writer->size <= OUTBOX_BLOCK_BYTES) {
    const struct term_slice part = term_writer_slice(writer);
    return outbox_put(outbox, head, &part, 1);
  }
  struct outbox_block *const block = holt_mem_alloc(outbox->mem, sizeof *block);
  if (block == NULL) {
    return HOLT_ERR_NOMEM;
  }
  const int rv = outbox_put(outbox, head, NULL, 0);
  if (rv != 0) {
    holt_mem_free(outbox->mem, block, sizeof *block);
    return rv;
  }
  *block = (struct outbox_block){ .capacity = writer->capacity,
                                  .size = writer->size,
                                  .taken = writer->data };
  outbox->size += writer->size;
  block_link(outbox, block);
  term_writer_init(writer, writer->mem, writer->size_max);
  return 0;
}

struct outbox_shared *
outbox_shared_new(struct holt_mem *mem, struct term_slice bytes)
{
  assert(bytes.size > 0);

  struct outbox_shared *const shared =
    holt_mem_alloc(mem, sizeof *shared + bytes.size);
  if (shared != NULL) {
    *shared =
      (struct outbox_shared){ .mem = mem, .holders = 1, .size = bytes.size };
    memcpy(shared->bytes, bytes.bytes, bytes.size);
  }
  return shared;
}

void
outbox_shared_release(struct outbox_shared *shared)
{
  if (shared != NULL && --shared->holders == 0) {
    holt_mem_free(shared->mem, shared, sizeof *shared + shared->size);
  }
}

int
outbox_share(struct outbox *outbox, const struct term_slice *heads,
             size_t count, struct outbox_shared *shared)
{
  size_t size = 0;
  for (size_t i = 0; i < count; i++) {
    size += heads[i].size;
  }
  struct outbox_block *const block = holt_mem_alloc(outbox->mem, sizeof *block);
  if (block == NULL) {
    return HOLT_ERR_NOMEM;
  }
  if (reserve(outbox, size, 0) != 0) {
    holt_mem_free(outbox->mem, block, sizeof *block);
    return HOLT_ERR_NOMEM;
  }
  for (size_t i = 0; i < count; i++) {
    append(outbox->tail, heads[i]);
  }
  *block = (struct outbox_block){ .capacity = shared->size,
                                  .size = shared->size,
                                  .shared = shared };
  shared->holders++;
  block_link(outbox, block);
  outbox->size += size + shared->size;
  return 0;
}

size_t
outbox_peek(const struct outbox *outbox, struct term_slice *pieces,
            size_t count)
{
  size_t found = 0;
  for (struct outbox_block *block = outbox->head;
       block != NULL && found < count; block = block->next) {
    pieces[found++] = term_slice(block_bytes(block) + block->written,
                                 block->size - block->written);
  }
  return found;
}

/* A block ends with a frame, unless that frame goes on in shared bytes. */
size_t
outbox_peek_to_boundary(const struct outbox *outbox,
                        struct term_slice pieces[2])
{
  const struct outbox_block *const next =
    outbox->head != NULL ? outbox->head->next : NULL;
  return outbox_peek(outbox, pieces,
                     next != NULL && next->shared != NULL ? 2 : 1);
}

void
outbox_written(struct outbox *outbox, size_t size)
{
  assert(size <= outbox->size);

  outbox->size -= size;
  while (outbox->head != NULL) {
    struct outbox_block *block = outbox->head;
    const size_t waiting = block->size - block->written;
    if (size < waiting) {
      block->written += size;
      return;
    }
    size -= waiting;
    outbox->head = block->next;
    if (outbox->head == NULL) {
      outbox->tail = NULL;
    }
    block_free(outbox, block);
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "dist/outbox.h"

#include <stdio.h>
#include <string.h>

#include <CUnit/CUnit.h>

#include "heap.h"
#include "prng.h"

static int
put_text(struct outbox *outbox, const char *text)
{
  return outbox_put(outbox, term_slice(text, strlen(text)), NULL, 0);
}

static void
parts_become_one_piece(void)
{
  struct heap heap;
  heap_init(&heap);
  struct outbox outbox;
  outbox_init(&outbox, &heap.mem);
  CU_ASSERT_EQUAL(outbox_peek(&outbox, NULL, 0), 0);
  const struct term_slice parts[] = {
    { (const uint8_t *)"cd", 2 },
    { NULL, 0 },
    { (const uint8_t *)"e", 1 },
  };
  CU_ASSERT_EQUAL(outbox_put(&outbox, term_slice("ab", 2), parts, 3), 0);
  CU_ASSERT_EQUAL(put_text(&outbox, "fg"), 0);
  CU_ASSERT_EQUAL(put_text(&outbox, ""), 0);
  CU_ASSERT_EQUAL(outbox.size, 7);
  struct term_slice pieces[2];
  CU_ASSERT_EQUAL(outbox_peek(&outbox, pieces, 2), 1);
  CU_ASSERT(term_slice_is(pieces[0], "abcdefg"));
  outbox_written(&outbox, 3);
  CU_ASSERT_EQUAL(outbox_peek(&outbox, pieces, 2), 1);
  CU_ASSERT(term_slice_is(pieces[0], "defg"));
  outbox_written(&outbox, 4);
  CU_ASSERT_EQUAL(outbox.size, 0);
  CU_ASSERT_EQUAL(heap.mem.bytes, 0);
  outbox_deinit(&outbox);
  CU_ASSERT(heap_is_clean(&heap));
  heap_deinit(&heap);
}

/* What is being written stays in its place, whatever is put behind it. */
static void
blocks_do_not_move(void)
{
  struct heap heap;
  heap_init(&heap);
  struct outbox outbox;
  outbox_init(&outbox, &heap.mem);
  put_text(&outbox, "first");
  struct term_slice before;
  struct term_slice after;
  outbox_peek(&outbox, &before, 1);
  for (unsigned i = 0; i < 10000; i++) {
    put_text(&outbox, "and many more");
  }
  outbox_peek(&outbox, &after, 1);
  CU_ASSERT_PTR_EQUAL(before.bytes, after.bytes);
  outbox_deinit(&outbox);
  CU_ASSERT(heap_is_clean(&heap));
  heap_deinit(&heap);
}

/* A frame whose end is in a writer: large ones are not copied. */
static int
take(struct outbox *outbox, const uint8_t *frame, size_t size)
{
  const size_t head = size < 10 ? size : 10;
  struct term_writer writer;
  term_writer_init(&writer, outbox->mem, 0);
  term_put_raw(&writer, frame + head, size - head);
  int rv = writer.error;
  if (rv == 0) {
    rv = outbox_take(outbox, term_slice(frame, head), &writer);
  }
  CU_ASSERT(rv != 0 || size < 20000 || writer.capacity == 0);
  term_writer_deinit(&writer);
  return rv;
}

/* A stream of random frames, written in random steps, comes out as it went
 * in. */
static void
order_is_kept(void)
{
  const uint64_t seed = prng_seed();
  struct prng prng;
  prng_init(&prng, seed);
  struct heap heap;
  heap_init(&heap);
  struct outbox outbox;
  outbox_init(&outbox, &heap.mem);
  static uint8_t frame[40000];
  uint8_t in = 0;
  uint8_t out = 0;
  bool same = true;
  size_t size = 0;
  for (unsigned i = 0; i < 2000; i++) {
    const size_t put = prng_chance(&prng, 1, 20)
                         ? prng_below(&prng, sizeof frame)
                         : prng_below(&prng, 100);
    for (size_t at = 0; at < put; at++) {
      frame[at] = in++;
    }
    const int rv = prng_chance(&prng, 1, 2)
                     ? take(&outbox, frame, put)
                     : outbox_put(&outbox, term_slice(frame, put), NULL, 0);
    CU_ASSERT_EQUAL(rv, 0);
    size += put;
    struct term_slice pieces[3];
    const size_t count = outbox_peek(&outbox, pieces, 3);
    size_t waiting = 0;
    for (size_t piece = 0; piece < count; piece++) {
      waiting += pieces[piece].size;
    }
    const size_t write = prng_below(&prng, waiting + 1);
    size_t left = write;
    for (size_t piece = 0; piece < count; piece++) {
      for (size_t at = 0; at < pieces[piece].size && left > 0; at++, left--) {
        same = same && pieces[piece].bytes[at] == out++;
      }
    }
    outbox_written(&outbox, write);
    size -= write;
    same = same && size == outbox.size;
  }
  CU_ASSERT(same);
  if (!same) {
    fprintf(stderr, "SEED=%llu\n", (unsigned long long)seed);
  }
  outbox_deinit(&outbox);
  CU_ASSERT(heap_is_clean(&heap));
  heap_deinit(&heap);
}

static int
put_many(struct holt_mem *mem, void *arg)
{
  (void)arg;
  struct outbox outbox;
  outbox_init(&outbox, mem);
  int rv = 0;
  static const uint8_t large[20000];
  for (unsigned i = 0; i < 5000 && rv == 0; i++) {
    const size_t before = outbox.size;
    rv = i % 500 == 0 ? take(&outbox, large, sizeof large)
                      : put_text(&outbox, "twelve bytes");
    if (rv != 0) {
      CU_ASSERT_EQUAL(outbox.size, before);
    }
  }
  outbox_deinit(&outbox);
  return rv;
}

static void
put_is_all_or_nothing(void)
{
  CU_ASSERT(heap_fail_each(put_many, NULL, NULL));
}

static void
a_boundary_follows_shared_bytes(void)
{
  struct heap heap;
  heap_init(&heap);
  struct outbox outbox;
  outbox_init(&outbox, &heap.mem);
  struct term_slice pieces[2];
  CU_ASSERT_EQUAL(outbox_peek_to_boundary(&outbox, pieces), 0);
  const struct term_slice head = term_slice("head", 4);
  struct outbox_shared *const shared =
    outbox_shared_new(&heap.mem, term_slice("body", 4));
  CU_ASSERT_EQUAL(put_text(&outbox, "first"), 0);
  CU_ASSERT_EQUAL(outbox_share(&outbox, &head, 1, shared), 0);
  CU_ASSERT_EQUAL(outbox_share(&outbox, &head, 1, shared), 0);
  outbox_shared_release(shared);
  outbox_written(&outbox, 2);
  CU_ASSERT_EQUAL_FATAL(outbox_peek_to_boundary(&outbox, pieces), 2);
  CU_ASSERT(term_slice_is(pieces[0], "rsthead"));
  CU_ASSERT(term_slice_is(pieces[1], "body"));
  outbox_written(&outbox, 8);
  CU_ASSERT_EQUAL_FATAL(outbox_peek_to_boundary(&outbox, pieces), 1);
  CU_ASSERT(term_slice_is(pieces[0], "ody"));
  outbox_deinit(&outbox);
  CU_ASSERT(heap_is_clean(&heap));
  heap_deinit(&heap);
}

void test_outbox_suite(void);

void
test_outbox_suite(void)
{
  CU_pSuite suite = CU_add_suite("outbox", NULL, NULL);
  CU_ADD_TEST(suite, parts_become_one_piece);
  CU_ADD_TEST(suite, blocks_do_not_move);
  CU_ADD_TEST(suite, order_is_kept);
  CU_ADD_TEST(suite, put_is_all_or_nothing);
  CU_ADD_TEST(suite, a_boundary_follows_shared_bytes);
}

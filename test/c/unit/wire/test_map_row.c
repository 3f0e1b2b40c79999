/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "heap.h"
#include "wire/map_row.h"

/* flags, root: actor, birth */
#define ROOT 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 9
#define CLAIM(generation, epoch)                                               \
  0, 0, 0, generation, 0xc0, 0, 0, epoch, 0, 0, 0, 0, 0, 0, 0, 7
#define NO_BIRTH 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0

/* What a peer may say, and where its value begins; the rest is refused. */
static void
envelopes_are_checked(void)
{
  static const struct {
    uint8_t bytes[48];
    size_t size;
    size_t head; /* 0: refused. */
  } cases[] = {
    { { 1 }, 1, 1 },
    { { 1, 131, 97, 5 }, 4, 1 },
    { { 3, ROOT, 131, 106 }, 17, 15 },
    { { 4, 0, 1, ROOT }, 17, 17 },
    { { 5, 0, 1, ROOT, 131, 106 }, 19, 17 },
    { { 7, ROOT, 0, 1, ROOT }, 31, 31 },
    { { 9, CLAIM(1, 1), 131, 106 }, 19, 17 },
    { { 15, ROOT, 0, 1, ROOT, CLAIM(1, 1) }, 47, 47 },
    { { 0 }, 1, 0 },                /* Nothing. */
    { { 16 }, 1, 0 },               /* Who knows. */
    { { 8, CLAIM(1, 1) }, 17, 0 },  /* A claim on nothing. */
    { { 9, CLAIM(1, 1) }, 16, 0 },  /* Cut off. */
    { { 9, CLAIM(0, 1) }, 17, 0 },  /* Before the first generation, */
    { { 9, CLAIM(1, 0) }, 17, 0 },  /* or epoch. */
    { { 2, ROOT }, 15, 0 },         /* A root of nothing. */
    { { 3, ROOT }, 14, 0 },         /* Cut off. */
    { { 3, NO_BIRTH }, 15, 0 },     /* Nobody's. */
    { { 4, 0, 0 }, 3, 0 },          /* Kills nothing. */
    { { 4, 0 }, 2, 0 },             /* Cut off. */
    { { 4, 0, 2, ROOT }, 17, 0 },   /* One too few. */
    { { 4, 0, 1, ROOT, 1 }, 18, 0 } /* And more, but no value. */
  };
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    size_t head = 0;
    const int rv = holt_envelope_check(cases[i].bytes, cases[i].size, &head);
    CU_ASSERT_EQUAL(rv, cases[i].head == 0 ? HOLT_ERR_MALFORMED : 0);
    CU_ASSERT(rv != 0 || head == cases[i].head);
  }
}

/* Of each actor the latest is killed, and no more than there may be. */
static void
kills_are_gathered(void)
{
  struct heap heap;
  heap_init(&heap);
  struct holt_buf out;
  holt_buf_init(&out, &heap.mem, 0);
  const struct holt_root own = { .actor = 3, .birth = 4 };
  holt__envelope_begin(&out, &own);
  for (uint64_t i = 0; i < 3 * 100; i++) {
    const struct holt_root root = { .actor = i % 3 + 1, .birth = i / 3 + 1 };
    holt__envelope_kill(&out, &root);
    holt__envelope_kill(&out, &root);
  }
  CU_ASSERT_EQUAL(holt__envelope_kill_count(&out), 3);
  CU_ASSERT_EQUAL(holt__envelope_end(&out, (const uint8_t *)"\x83j", 2), 0);
  size_t head;
  CU_ASSERT_EQUAL(holt_envelope_check(out.data, out.size, &head), 0);
  CU_ASSERT_EQUAL(head, out.size - 2);

  holt__envelope_begin(&out, NULL);
  for (uint64_t i = 1; i <= HOLT_KILLS_MAX; i++) {
    const struct holt_root root = { .actor = i, .birth = i };
    holt__envelope_kill(&out, &root);
  }
  CU_ASSERT_EQUAL(out.error, 0);
  const struct holt_root more = { .actor = HOLT_KILLS_MAX + 1, .birth = 1 };
  holt__envelope_kill(&out, &more);
  CU_ASSERT_EQUAL(holt__envelope_end(&out, NULL, 0), HOLT_ERR_LIMIT);
  holt_buf_deinit(&out);
  CU_ASSERT(heap_is_clean(&heap));
  heap_deinit(&heap);
}

void test_map_row_suite(void);

void
test_map_row_suite(void)
{
  CU_pSuite suite = CU_add_suite("map_row", NULL, NULL);
  CU_ADD_TEST(suite, envelopes_are_checked);
  CU_ADD_TEST(suite, kills_are_gathered);
}

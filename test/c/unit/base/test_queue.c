/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "base/queue.h"
#include "heap.h"

static void
records_keep_their_offsets(void)
{
  struct heap heap;
  struct holt_queue queue = { .start = 0 };
  uint64_t offsets[300];
  heap_init(&heap);
  for (size_t i = 0; i < 300; i++) {
    offsets[i] = queue.end;
    memset(holt_queue_push(&queue, &heap.mem, 1 + i * i), (uint8_t)i,
           1 + i * i);
    holt_queue_drop(&queue, &heap.mem, offsets[i / 2]);
    for (size_t j = i / 2; j <= i; j++) {
      const struct holt_reader reader = holt_queue_read(&queue, offsets[j]);
      CU_ASSERT_FATAL(holt_read_left(&reader) > j * j);
      CU_ASSERT(reader.at[0] == (uint8_t)j && reader.at[j * j] == (uint8_t)j);
    }
  }
  holt_queue_drop(&queue, &heap.mem, 0);
  CU_ASSERT_EQUAL(queue.start, offsets[149]);
  holt_queue_drop(&queue, &heap.mem, queue.end);
  CU_ASSERT(heap_is_clean(&heap));
  heap_deinit(&heap);
}

static void
failed_push_changes_nothing(void)
{
  struct heap heap;
  struct holt_queue queue = { .start = 0 };
  heap_init(&heap);
  heap.fail_at = 2;
  *holt_queue_push(&queue, &heap.mem, 1) = 7;
  CU_ASSERT(holt_queue_push(&queue, &heap.mem, 100000) == NULL);
  CU_ASSERT_EQUAL(holt_queue_size(&queue), 1);
  CU_ASSERT_EQUAL(*holt_queue_read(&queue, 0).at, 7);
  holt_queue_drop(&queue, &heap.mem, 1);
  CU_ASSERT(heap_is_clean(&heap));
  heap_deinit(&heap);
}

void test_queue_suite(void);

void
test_queue_suite(void)
{
  CU_pSuite suite = CU_add_suite("queue", NULL, NULL);
  CU_ADD_TEST(suite, records_keep_their_offsets);
  CU_ADD_TEST(suite, failed_push_changes_nothing);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <holt/spans.h>

#include <CUnit/CUnit.h>

static void
only_large_values_have_slots(void)
{
  CU_ASSERT_EQUAL(holt_spans_count(0), 0);
  CU_ASSERT_EQUAL(holt_spans_count(1023), 0);
  CU_ASSERT_EQUAL(holt_spans_count(1024), 2);
  CU_ASSERT_EQUAL(holt_spans_count(16777216), 16);
}

static void
part_is_found_by_its_start(void)
{
  struct holt_span spans[3] = {};
  CU_ASSERT_EQUAL(holt_spans_find(spans, 3, 0), 0);
  holt_spans_note(spans, 3, 10, 500);
  holt_spans_note(spans, 3, 0, 16777216);
  CU_ASSERT_EQUAL(holt_spans_find(spans, 3, 10), 500);
  CU_ASSERT_EQUAL(holt_spans_find(spans, 3, 0), 16777216);
  CU_ASSERT_EQUAL(holt_spans_find(spans, 3, 11), 0);
}

static void
longest_parts_stay(void)
{
  struct holt_span spans[2] = {};
  holt_spans_note(spans, 2, 1000, 1300);
  holt_spans_note(spans, 2, 2000, 2100);
  holt_spans_note(spans, 2, 3000, 3100);
  CU_ASSERT_EQUAL(holt_spans_find(spans, 2, 3000), 0);
  holt_spans_note(spans, 2, 4000, 4200);
  CU_ASSERT_EQUAL(holt_spans_find(spans, 2, 1000), 1300);
  CU_ASSERT_EQUAL(holt_spans_find(spans, 2, 2000), 0);
  CU_ASSERT_EQUAL(holt_spans_find(spans, 2, 4000), 4200);
}

static void
value_without_slots_notes_nothing(void)
{
  holt_spans_note(nullptr, 0, 1, 100);
  CU_ASSERT_EQUAL(holt_spans_find(nullptr, 0, 1), 0);
}

void test_spans_suite(void);

void
test_spans_suite(void)
{
  CU_pSuite suite = CU_add_suite("spans", nullptr, nullptr);
  CU_ADD_TEST(suite, only_large_values_have_slots);
  CU_ADD_TEST(suite, part_is_found_by_its_start);
  CU_ADD_TEST(suite, longest_parts_stay);
  CU_ADD_TEST(suite, value_without_slots_notes_nothing);
}

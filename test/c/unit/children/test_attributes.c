/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "support/hosts.h"

static void
find_first(void *user, const struct holt_attributes *attributes)
{
  if (attributes->actor == 10) {
    *(struct holt_attributes *)user = *attributes;
  }
}

/* Each of the two stays when the other one changes. */
static void
weight_and_labels_are_told(void)
{
  static const uint8_t labels[HOLT_LABELS_BYTES_MAX + 1] = "large";
  struct hosts f;
  struct holt_attributes told = { .actor = 0 };
  hosts_init(&f, 2, 2);
  struct holt_replica *const first = f.pair.replica[0];
  const struct holt_time now = pair_time(&f.pair, 0);
  holt_children_members(f.pair.replica[1], find_first, &told);
  CU_ASSERT(told.weight == 1 && told.labels_size == 0);
  CU_ASSERT_EQUAL(holt_children_weigh(first, &now, 70000), 0);
  CU_ASSERT_EQUAL(holt_children_label(first, &now, labels, sizeof labels),
                  HOLT_ERR_TOO_LARGE);
  CU_ASSERT_EQUAL(holt_children_label(first, &now, labels, sizeof labels - 1),
                  0);
  hosts_run(&f);
  holt_children_members(f.pair.replica[1], find_first, &told);
  CU_ASSERT_EQUAL(told.weight, 70000);
  CU_ASSERT_EQUAL(holt_children_weigh(first, &now, 2), 0);
  hosts_wait(&f, 10000);
  holt_children_members(f.pair.replica[1], find_first, &told);
  CU_ASSERT_EQUAL(told.weight, 2);
  CU_ASSERT_EQUAL_FATAL(told.labels_size, sizeof labels - 1);
  CU_ASSERT_EQUAL(memcmp(told.labels, labels, told.labels_size), 0);
  hosts_deinit(&f);
}

void test_attributes_suite(void);

void
test_attributes_suite(void)
{
  CU_pSuite suite = CU_add_suite("attributes", NULL, NULL);
  CU_ADD_TEST(suite, weight_and_labels_are_told);
}

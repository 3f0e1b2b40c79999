/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/sides.h"

static void
newcomers_replace_absent_voters(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  sides_set(&f, "xaaay", 100);
  CU_ASSERT(sides_votes(&f, 3, 3, 3));
  sides_set(&f, "xyaaa", 100);
  CU_ASSERT(sides_votes(&f, 4, 3, 3));
  sides_set(&f, "bbaaa", 100);
  CU_ASSERT(sides_quorate(&f, "nnyyy"));
  maps_deinit(&f);
}

static void
even_set_shrinks_at_once(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 4);
  sides_set(&f, "aaaxy", 100);
  CU_ASSERT(sides_votes(&f, 0, 3, 3));
  CU_ASSERT(sides_votes(&f, 3, 1, 4));
  maps_deinit(&f);
}

static void
odd_set_shrinks_when_stable_but_not_below_three(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 5);
  sides_set(&f, "aaabb", 4000);
  CU_ASSERT(sides_votes(&f, 0, 3, 5));
  pair_wait(&f.pair, 2000);
  CU_ASSERT(sides_votes(&f, 0, 3, 3));
  sides_set(&f, "aaxbb", 10000);
  CU_ASSERT(sides_votes(&f, 0, 2, 3));
  sides_set(&f, "aabbb", 100);
  CU_ASSERT(sides_quorate(&f, "yynnn"));
  sides_set(&f, "aaaaa", 100);
  CU_ASSERT(sides_votes(&f, 4, 5, 5));
  maps_deinit(&f);
}

static void
halves_keep_the_set(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 4);
  sides_set(&f, "aabbx", 10000);
  CU_ASSERT(sides_votes(&f, 0, 2, 4));
  CU_ASSERT(sides_votes(&f, 2, 2, 4));
  maps_deinit(&f);
}

void test_seating_suite(void);

void
test_seating_suite(void)
{
  CU_pSuite suite = CU_add_suite("seating", NULL, NULL);
  CU_ADD_TEST(suite, newcomers_replace_absent_voters);
  CU_ADD_TEST(suite, even_set_shrinks_at_once);
  CU_ADD_TEST(suite, odd_set_shrinks_when_stable_but_not_below_three);
  CU_ADD_TEST(suite, halves_keep_the_set);
}

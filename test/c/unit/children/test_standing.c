/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/hosts.h"

/* What has been taken over is confirmed, as soon as most members agree. */
static void
claims_are_confirmed(void)
{
  struct hosts f;
  struct holt_child child;
  hosts_init(&f, 3, 3);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_wait(&f, 100);
  hosts_kill(&f, 0);
  hosts_wait(&f, 100);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 1, 7, &child));
  CU_ASSERT_EQUAL(child.epoch, 2);
  CU_ASSERT(child.owner == 11 || child.owner == 12);
  CU_ASSERT(child.confirmed);
  hosts_wait(&f, 5000);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 1, 7, &child));
  CU_ASSERT(child.confirmed);
  CU_ASSERT_EQUAL(child.epoch, 2);
  hosts_deinit(&f);
}

/* Who is alone takes over what runs at the others, and so do they; when they
 * meet again the most keep what they had, and what they have taken over. */
static void
few_evict_nobody(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  for (unsigned child = 0; child < 90; child++) {
    CU_ASSERT_EQUAL(hosts_start(&f, child % 3, child), 0);
  }
  hosts_wait(&f, 3000);
  pair_disconnect(&f.pair, 0, 1);
  pair_disconnect(&f.pair, 0, 2);
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(hosts_count(&f, 0, 90), 90);
  CU_ASSERT_EQUAL(hosts_count(&f, 1, 90) + hosts_count(&f, 2, 90), 90);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
  unsigned starts = 0;
  for (unsigned child = 0; child < 90; child++) {
    starts += f.starts[child];
  }
  hosts_wait(&f, 10000);
  CU_ASSERT(hosts_all_once(&f, 90));
  CU_ASSERT_EQUAL(hosts_count(&f, 0, 90), 0);
  for (unsigned child = 0; child < 90; child++) {
    starts -= f.starts[child];
  }
  CU_ASSERT_EQUAL(starts, 0);
  hosts_deinit(&f);
}

/* Half of the members are not most of them. */
static void
halves_confirm_nothing(void)
{
  struct hosts f;
  struct holt_child child;
  hosts_init(&f, 4, 4);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_wait(&f, 3000);
  for (unsigned at = 0; at < 4; at++) {
    pair_disconnect(&f.pair, at / 2, 2 + at % 2);
  }
  hosts_wait(&f, 20000);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 2, 7, &child));
  CU_ASSERT(child.owner == 12 || child.owner == 13);
  CU_ASSERT(!child.confirmed);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1);
  hosts_deinit(&f);
}

/* One who has met nobody yet evicts nobody with what he starts; what he alone
 * has is confirmed when he has met the others. */
static void
early_starts_give_way(void)
{
  struct hosts f;
  struct holt_child child;
  hosts_init(&f, 3, 2);
  CU_ASSERT_EQUAL(hosts_start(&f, 2, 7), 0);
  CU_ASSERT_EQUAL(hosts_start(&f, 2, 8), 0);
  hosts_wait(&f, 3000);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_wait(&f, 3000);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 2, 8, &child));
  CU_ASSERT(!child.confirmed);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1);
  CU_ASSERT_EQUAL(hosts_where(&f, 8), 4);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 0, 8, &child));
  CU_ASSERT(child.confirmed);
  hosts_deinit(&f);
}

/* Two start a child at once, and one gives way.  The other gives it to a third
 * one, whose claim is not confirmed yet: the first does not stand up again. */
static void
who_gave_way_does_not_insist(void)
{
  struct hosts f;
  uint8_t id[64];
  uint64_t seq;
  hosts_init(&f, 3, 3);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  f.pair.now.wall_ms += 5;
  CU_ASSERT_EQUAL(hosts_start(&f, 1, 7), 0);
  hosts_run(&f);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1);
  const size_t size = hosts_id(7, id);
  const struct holt_time now = pair_time(&f.pair, 0);
  f.runs[0][7] = false;
  CU_ASSERT_EQUAL(holt_child_give(f.pair.replica[0], &now, id, size, 12, &seq),
                  0);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 4);
  CU_ASSERT_EQUAL(f.starts[7], 3);
  hosts_deinit(&f);
}

/* Who has forgotten most of the members would be most of those he knows. */
static void
few_forget_nobody(void)
{
  struct hosts f;
  struct holt_census census;
  hosts_init(&f, 3, 3);
  for (unsigned at = 0; at < 3; at++) {
    f.pair.replica[at]->tuning.forget_after_ms = 5000;
  }
  pair_disconnect(&f.pair, 0, 1);
  pair_disconnect(&f.pair, 0, 2);
  hosts_wait(&f, 20000);
  holt_replica_census(f.pair.replica[0], &census);
  CU_ASSERT_EQUAL(census.known, 3);
  holt_replica_census(f.pair.replica[1], &census);
  CU_ASSERT_EQUAL(census.known, 2);
  hosts_deinit(&f);
}

void test_standing_suite(void);

void
test_standing_suite(void)
{
  CU_pSuite suite = CU_add_suite("standing", NULL, NULL);
  CU_ADD_TEST(suite, claims_are_confirmed);
  CU_ADD_TEST(suite, few_evict_nobody);
  CU_ADD_TEST(suite, halves_confirm_nothing);
  CU_ADD_TEST(suite, early_starts_give_way);
  CU_ADD_TEST(suite, who_gave_way_does_not_insist);
  CU_ADD_TEST(suite, few_forget_nobody);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/sides.h"

static bool
loses_voters(struct pair *pair, unsigned from, unsigned to,
             const struct holt_effect *effect)
{
  (void)pair;
  (void)from;
  (void)to;
  return effect->bytes[0] == HOLT_PACKET_VOTERS;
}

static void
scale_down_keeps_the_majority(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 5);
  for (unsigned at = 1; at < 5; at++) {
    holt_replica_goodbye(f.pair.replica[at], HOLT_GOODBYE_ENDED);
  }
  pair_wait(&f.pair, 10);
  CU_ASSERT(sides_votes(&f, 0, 1, 1));
  maps_deinit(&f);
}

static void
leaver_takes_an_absent_vote_along(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  sides_set(&f, "aaxyz", 100);
  holt_replica_goodbye(f.pair.replica[1], HOLT_GOODBYE_ENDED);
  pair_wait(&f.pair, 10);
  CU_ASSERT(sides_votes(&f, 0, 1, 1));
  CU_ASSERT(sides_votes(&f, 2, 1, 3));
  maps_deinit(&f);
}

static void
returning_voter_counts_once_it_has_reported(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  sides_set(&f, "xaaay", 100);
  sides_set(&f, "xyaaa", 100);
  f.pair.filter = loses_voters;
  sides_set(&f, "bbaaa", 100);
  CU_ASSERT(sides_quorate(&f, "nnyyy"));
  f.pair.filter = NULL;
  pair_wait(&f.pair, 2000);
  CU_ASSERT(sides_quorate(&f, "nnyyy"));
  CU_ASSERT(!holt_replica_admitting(f.pair.replica[0]));
  maps_deinit(&f);
}

static void
newcomers_do_not_acknowledge_for_voters(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  sides_set(&f, "aabbb", 100);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "x", 1), 0);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 2, "y", 1), 0);
  CU_ASSERT(!holt_replica_majority_acked(f.pair.replica[0], 1));
  pair_wait(&f.pair, 100);
  CU_ASSERT(holt_replica_majority_acked(f.pair.replica[0], 1));
  CU_ASSERT(!holt_replica_majority_acked(f.pair.replica[2], 1));
  maps_deinit(&f);
}

static void
forgetting_gives_no_majority(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  sides_forget_after(&f, 8000);
  sides_set(&f, "aabbb", 20000);
  CU_ASSERT_PTR_NULL(pair_copy(&f.pair, 2, 0));
  CU_ASSERT(sides_quorate(&f, "yynnn"));
  maps_deinit(&f);
}

static void
supervisor_without_quorum_recovers(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_CHILDREN, 3);
  sides_forget_after(&f, 8000);
  sides_set(&f, "xybbb", 7000);
  CU_ASSERT(sides_quorate(&f, "nnnnn"));
  pair_wait(&f.pair, 2000);
  CU_ASSERT(sides_quorate(&f, "nnyyy"));
  maps_deinit(&f);
}

static void
supervisor_with_quorum_waits(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_CHILDREN, 3);
  sides_forget_after(&f, 8000);
  for (unsigned at = 0; at < 5; at++) {
    holt_children_quorum(f.pair.replica[at], HOLT_QUORUM_MAJORITY);
  }
  sides_set(&f, "aabbb", 20000);
  CU_ASSERT(sides_quorate(&f, "yynnn"));
  maps_deinit(&f);
}

static void
eviction_on_one_node_restores_the_majority(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  sides_set(&f, "xybbb", 100);
  for (unsigned dead = 0; dead < 2; dead++) {
    struct holt_member member;
    pair_member(dead, &member);
    CU_ASSERT_EQUAL(holt_replica_evict(f.pair.replica[4], &member), 0);
  }
  pair_wait(&f.pair, 100);
  CU_ASSERT(sides_votes(&f, 2, 3, 3));
  maps_deinit(&f);
}

static void
forked_histories_merge(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 5);
  sides_set(&f, "aaabb", 100);
  holt_replica_release_absent(f.pair.replica[4]);
  pair_wait(&f.pair, 10000);
  CU_ASSERT(sides_votes(&f, 0, 3, 3));
  CU_ASSERT(sides_votes(&f, 3, 2, 2));
  sides_set(&f, "aaaaa", 3000);
  CU_ASSERT(sides_votes(&f, 0, 5, 5));
  CU_ASSERT(sides_votes(&f, 3, 5, 5));
  maps_deinit(&f);
}

static void
joiners_inherit_the_absence_age(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_CHILDREN, 3);
  sides_forget_after(&f, 20000);
  CU_ASSERT_EQUAL(holt_children_weigh(f.pair.replica[0], &f.pair.now, 1), 0);
  pair_wait(&f.pair, 100);
  sides_set(&f, "xaayz", 10000);
  /* A joiner is in the minority until it has met a second voter. */
  for (unsigned at = 3; at < 5; at++) {
    holt_children_quorum(f.pair.replica[at], HOLT_QUORUM_MAJORITY);
    CU_ASSERT_EQUAL(pair_connect(&f.pair, 1, at), 0);
  }
  pair_run(&f.pair);
  sides_set(&f, "xaaaa", 3000);
  holt_replica_goodbye(f.pair.replica[1], HOLT_GOODBYE_ENDED);
  holt_replica_goodbye(f.pair.replica[2], HOLT_GOODBYE_ENDED);
  pair_wait(&f.pair, 6000);
  const struct holt_actor *dead = pair_copy(&f.pair, 4, 0);
  CU_ASSERT(dead != NULL && holt_is_member(dead));
  pair_wait(&f.pair, 2000);
  dead = pair_copy(&f.pair, 4, 0);
  CU_ASSERT(dead == NULL || !holt_is_member(dead));
  maps_deinit(&f);
}

static void
joiners_learn_of_dead_members_without_rows(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_MAP, 3);
  sides_set(&f, "xaayz", 1000);
  sides_set(&f, "xaaaa", 3000);
  CU_ASSERT(holt_replica_in_sync(f.pair.replica[1]));
  CU_ASSERT(holt_replica_in_sync(f.pair.replica[4]));
  maps_deinit(&f);
}

static void
only_a_majority_of_the_expected_founds(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_CHILDREN, 1);
  for (unsigned at = 0; at < 5; at++) {
    holt_replica_expect_voters(f.pair.replica[at], 5);
  }
  sides_set(&f, "aabbb", 20000);
  CU_ASSERT(sides_quorate(&f, "nnyyy"));
  CU_ASSERT(sides_votes(&f, 0, 2, 5));
  sides_set(&f, "aaaaa", 3000);
  CU_ASSERT(sides_votes(&f, 0, 5, 5));
  CU_ASSERT(sides_votes(&f, 4, 5, 5));
  maps_deinit(&f);
}

void test_voters_suite(void);

void
test_voters_suite(void)
{
  CU_pSuite suite = CU_add_suite("voters", NULL, NULL);
  CU_ADD_TEST(suite, scale_down_keeps_the_majority);
  CU_ADD_TEST(suite, leaver_takes_an_absent_vote_along);
  CU_ADD_TEST(suite, returning_voter_counts_once_it_has_reported);
  CU_ADD_TEST(suite, newcomers_do_not_acknowledge_for_voters);
  CU_ADD_TEST(suite, forgetting_gives_no_majority);
  CU_ADD_TEST(suite, supervisor_without_quorum_recovers);
  CU_ADD_TEST(suite, supervisor_with_quorum_waits);
  CU_ADD_TEST(suite, eviction_on_one_node_restores_the_majority);
  CU_ADD_TEST(suite, forked_histories_merge);
  CU_ADD_TEST(suite, only_a_majority_of_the_expected_founds);
  CU_ADD_TEST(suite, joiners_inherit_the_absence_age);
  CU_ADD_TEST(suite, joiners_learn_of_dead_members_without_rows);
}

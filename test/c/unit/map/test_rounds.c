/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/maps.h"

/* While somebody is away who may have the victim, the kill stays; and what was
 * taken away stays so. */
static void
kills_wait_for_the_absent(void)
{
  struct maps f;
  maps_init(&f, 3);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "1"), 0);
  pair_run(&f.pair);
  pair_disconnect(&f.pair, 0, 2);
  pair_disconnect(&f.pair, 1, 2);
  pair_wait(&f.pair, 5000);
  CU_ASSERT(maps_reads(&f, 2, "k", "1"));
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "k"), 0);
  pair_wait(&f.pair, 20000);
  CU_ASSERT_EQUAL(maps_info(&f, 1).kills, 1);
  CU_ASSERT(maps_reads(&f, 2, "k", "1"));
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 1, 2), 0);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
  pair_wait(&f.pair, 10000);
  CU_ASSERT(maps_all_read(&f, "k", NULL));
  CU_ASSERT_EQUAL(maps_info(&f, 1).kills, 0);
  maps_deinit(&f);
}

/* Or who has not freed the rows of the dead yet, one of which had inherited the
 * victim from another. */
static void
kills_wait_for_the_dead(void)
{
  struct maps f;
  maps_init(&f, 3);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "1"), 0);
  pair_run(&f.pair);
  holt_replica_goodbye(f.pair.replica[1], HOLT_GOODBYE_ENDED);
  pair_run(&f.pair);
  maps_kill(&f, 1);
  pair_wait(&f.pair, 20000);
  CU_ASSERT_EQUAL(maps_info(&f, 0).adopted, 1);
  f.pair.filter = maps_lose_vectors;
  maps_kill(&f, 0);
  maps_restart(&f, 0, 50);
  pair_wait(&f.pair, 15000);
  CU_ASSERT_EQUAL(maps_info(&f, 0).ended, 1);
  CU_ASSERT_EQUAL(maps_info(&f, 2).ended, 1);
  CU_ASSERT_EQUAL(maps_rows(&f, 0), 1);
  CU_ASSERT_EQUAL(maps_rows(&f, 2), 2);
  CU_ASSERT_EQUAL(maps_delete(&f, 0, "k"), 0);
  for (unsigned i = 0; i < 2000; i++) {
    pair_wait(&f.pair, 10);
    CU_ASSERT(maps_all_read(&f, "k", NULL));
    f.pair.filter = i < 1000 ? maps_lose_vectors : NULL;
  }
  CU_ASSERT_EQUAL(maps_info(&f, 0).kills, 0);
  CU_ASSERT_EQUAL(maps_rows(&f, 2), 0);
  maps_deinit(&f);
}

/* A round had begun when the last word of a member came, which then ended: the
 * round is about more than it was, and ends where nobody else is left. */
static void
rounds_go_on_alone(void)
{
  struct maps f;
  maps_init(&f, 3);
  maps_kill(&f, 2);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "1"), 0);
  pair_wait(&f.pair, 2000);
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "k"), 0);
  pair_wait(&f.pair, 2000);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "l", "2"), 0);
  pair_run(&f.pair);
  maps_kill(&f, 0);
  pair_wait(&f.pair, 2000);
  for (unsigned at = 0; at < 3; at += 2) {
    struct holt_member member;
    pair_member(at, &member);
    CU_ASSERT_EQUAL(holt_replica_evict(f.pair.replica[1], &member), 0);
  }
  pair_wait(&f.pair, 10000);
  CU_ASSERT_EQUAL(maps_info(&f, 1).kills, 0);
  CU_ASSERT_EQUAL(maps_info(&f, 1).ended, 0);
  CU_ASSERT(maps_reads(&f, 1, "l", "2"));
  maps_deinit(&f);
}

/* Of several that were put apart the newest is left, and nobody writes the key
 * for that. */
static void
newest_alone_is_left(void)
{
  struct maps f;
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_MAP, 3, 0);
  for (unsigned at = 0; at < 3; at++) {
    f.pair.now.wall_ms += 5;
    CU_ASSERT_EQUAL(maps_put(&f, at, "k", at == 2 ? "newest" : "older"), 0);
  }
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_all_read(&f, "k", "newest"));
  CU_ASSERT_EQUAL(maps_rows(&f, 0), 3);
  pair_wait(&f.pair, 10000);
  CU_ASSERT(maps_all_read(&f, "k", "newest"));
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT_EQUAL(maps_rows(&f, at), 1);
    CU_ASSERT_EQUAL(maps_info(&f, at).kills, 0);
  }
  maps_deinit(&f);
}

/* Nothing that this end has done gets to others, or nothing of end 0 to it. */
static bool
loses_changes(struct pair *pair, unsigned from, unsigned to,
              const struct holt_effect *effect)
{
  const unsigned *const silent = pair->user;
  return from == *silent && (from == 2 || to == 2) &&
         effect->bytes[0] == HOLT_PACKET_DELTA;
}

/* Who has seen the newest alone deletes that alone, however late the others
 * hear of it: then the older one is there again. */
static void
older_one_waits_for_deletes(void)
{
  struct maps f;
  maps_init(&f, 3);
  unsigned silent = 0;
  f.pair.filter = loses_changes;
  f.pair.user = &silent;
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "older"), 0);
  f.pair.now.wall_ms += 5;
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "newest"), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_all_read(&f, "k", "newest"));
  CU_ASSERT_EQUAL(maps_delete(&f, 2, "k"), 0);
  CU_ASSERT(maps_reads(&f, 2, "k", NULL));
  silent = 2;
  pair_wait(&f.pair, 20000);
  CU_ASSERT(maps_reads(&f, 0, "k", "newest"));
  CU_ASSERT(maps_reads(&f, 2, "k", "older"));
  f.pair.filter = NULL;
  pair_wait(&f.pair, 20000);
  CU_ASSERT(maps_all_read(&f, "k", "older"));
  CU_ASSERT_EQUAL(maps_rows(&f, 0), 1);
  maps_deinit(&f);
}

#define STARTS 1500u

/* A program puts something at each start, before its node has met the other
 * one, and that is always possible. */
static void
put_at_each_start_leaves_one(void)
{
  struct maps f;
  maps_init(&f, 2);
  for (unsigned i = 0; i < STARTS; i++) {
    maps_kill(&f, 1);
    CU_ASSERT_EQUAL_FATAL(pair_replica_new(&f.pair, 1, 100 + i), 0);
    f.pair.now.wall_ms += 5;
    CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "1"), 0);
    CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
    pair_wait(&f.pair, 3000);
  }
  pair_wait(&f.pair, 30000);
  CU_ASSERT_EQUAL(maps_rows(&f, 0), 1);
  CU_ASSERT_EQUAL(maps_rows(&f, 1), 1);
  CU_ASSERT_EQUAL(maps_info(&f, 0).kills, 0);
  maps_deinit(&f);
}

void test_rounds_suite(void);

void
test_rounds_suite(void)
{
  CU_pSuite suite = CU_add_suite("rounds", NULL, NULL);
  CU_ADD_TEST(suite, kills_wait_for_the_absent);
  CU_ADD_TEST(suite, kills_wait_for_the_dead);
  CU_ADD_TEST(suite, rounds_go_on_alone);
  CU_ADD_TEST(suite, newest_alone_is_left);
  CU_ADD_TEST(suite, older_one_waits_for_deletes);
  CU_ADD_TEST(suite, put_at_each_start_leaves_one);
}

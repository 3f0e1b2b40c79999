/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "support/maps.h"

static void
evict(struct maps *f, unsigned at, unsigned other)
{
  struct holt_member member;
  pair_member(other, &member);
  CU_ASSERT_EQUAL(holt_replica_evict(f->pair.replica[at], &member), 0);
}

static void
entries_outlive_their_writer(void)
{
  struct maps f;
  maps_init(&f, 3);
  maps_write_range(&f, 2, 0, 3, "1");
  pair_run(&f.pair);
  maps_kill(&f, 2);
  pair_wait(&f.pair, 5000);
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "k1"), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 2));
  maps_restart(&f, 2, 50);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "k2", "2"), 0);
  pair_wait(&f.pair, 5000);
  CU_ASSERT(maps_all_read(&f, "k0", "1"));
  CU_ASSERT(maps_all_read(&f, "k2", "2"));
  CU_ASSERT(maps_converged(&f, 2));
  maps_deinit(&f);
}

/* A crash, an eviction and a shutdown, until one member is left. */
static void
departures_write_nothing(void)
{
  struct maps f;
  struct maps_changes changes;
  maps_init(&f, 3);
  maps_write_range(&f, 1, 0, 50, "1");
  maps_write_range(&f, 2, 50, 100, "1");
  pair_run(&f.pair);
  const uint64_t digest = holt_map_digest(f.pair.replica[0]);
  maps_watch(&f, 0, &changes);
  memset(f.pair.sent, 0, sizeof f.pair.sent);
  maps_kill(&f, 2);
  pair_wait(&f.pair, 5000);
  evict(&f, 0, 2);
  pair_wait(&f.pair, 5000);
  holt_replica_goodbye(f.pair.replica[1], HOLT_GOODBYE_ENDED);
  pair_run(&f.pair);
  maps_kill(&f, 1);
  pair_wait(&f.pair, 20000);
  CU_ASSERT_EQUAL(holt_map_digest(f.pair.replica[0]), digest);
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_DELTAS], 0);
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_CHUNK], 0);
  CU_ASSERT_EQUAL(changes.added + changes.updated + changes.removed, 0);
  maps_write_range(&f, 0, 1, 100, NULL);
  CU_ASSERT(maps_converged(&f, 1));
  maps_deinit(&f);
}

static bool
loses_goodbye_to_second(struct pair *pair, unsigned from, unsigned to,
                        const struct holt_effect *effect)
{
  (void)pair;
  (void)effect;
  return to == 1 && from != 1;
}

/* End 1 has yet to hear that end 2 has left, and lists it as connected. */
static void
late_vector_undoes_no_goodbye(void)
{
  struct maps f;
  maps_init(&f, 3);
  f.pair.filter = loses_goodbye_to_second;
  holt_replica_goodbye(f.pair.replica[2], HOLT_GOODBYE_ENDED);
  pair_run(&f.pair);
  const unsigned vectors = f.pair.sent[HOLT_PACKET_VECTOR];
  pair_wait(&f.pair, 2 * f.pair.tuning.vector_interval_ms);
  CU_ASSERT(f.pair.sent[HOLT_PACKET_VECTOR] > vectors);
  CU_ASSERT(holt_connected(pair_copy(&f.pair, 1, 2)));
  const struct holt_actor *const left = pair_copy(&f.pair, 0, 2);
  CU_ASSERT(left == NULL || !holt_is_member(left));
  maps_deinit(&f);
}

/* Of end 0's changes only two packets arrive, at end 1. */
static bool
loses_the_rest(struct pair *pair, unsigned from, unsigned to,
               const struct holt_effect *effect)
{
  unsigned *const arrived = pair->user;
  return from == 0 && pair_has_changes(effect) && (to != 1 || ++*arrived > 2);
}

static void
survivors_agree_on_half_a_burst(void)
{
  struct maps f;
  unsigned arrived = 0;
  maps_init(&f, 3);
  f.pair.replica[0]->tuning.message_bytes_max = 200;
  CU_ASSERT_EQUAL(maps_put(&f, 0, "old", "1"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "gone", "1"), 0);
  pair_run(&f.pair);
  f.pair.filter = loses_the_rest;
  f.pair.user = &arrived;
  CU_ASSERT_EQUAL(maps_delete(&f, 0, "gone"), 0);
  maps_write_range(&f, 0, 0, 60, "1");
  pair_run(&f.pair);
  const size_t count = holt_map_count(f.pair.replica[1]);
  CU_ASSERT(count > 2 && count < 60);
  pair_disconnect(&f.pair, 0, 1);
  pair_disconnect(&f.pair, 0, 2);
  f.pair.filter = NULL;
  pair_wait(&f.pair, 5000);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[1]), count);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[2]), count);
  CU_ASSERT(maps_all_read(&f, "old", "1") && maps_all_read(&f, "gone", NULL));
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  pair_wait(&f.pair, 5000);
  CU_ASSERT(maps_converged(&f, 61));
  maps_deinit(&f);
}

/* Both sides delete during a netsplit.  The majority evicts the minority, and
 * is then replaced. */
static void
evicted_member_restores_nothing(void)
{
  struct maps f;
  struct maps_changes changes;
  maps_init(&f, 3);
  maps_write_range(&f, 2, 0, 30, "1");
  pair_run(&f.pair);
  pair_disconnect(&f.pair, 0, 2);
  pair_disconnect(&f.pair, 1, 2);
  maps_write_range(&f, 0, 0, 10, NULL);
  maps_write_range(&f, 2, 10, 20, NULL);
  pair_wait(&f.pair, 2000);
  evict(&f, 0, 2);
  evict(&f, 1, 2);
  for (unsigned at = 0; at < 2; at++) {
    maps_kill(&f, at);
    CU_ASSERT_FATAL(pair_replica_new(&f.pair, at, 50 + at) == 0);
    CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
    pair_wait(&f.pair, 10000);
  }
  maps_watch(&f, 0, &changes);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  pair_wait(&f.pair, 5000);
  CU_ASSERT(changes.added == 0 && changes.removed == 10);
  CU_ASSERT_EQUAL(maps_count_range(&f, 2, 20, 30, "1"), 10);
  CU_ASSERT(maps_converged(&f, 10));
  maps_deinit(&f);
}

static void
joiner_sees_nothing_deleted(void)
{
  struct maps f;
  struct maps_changes changes;
  maps_init(&f, 3);
  maps_write_range(&f, 2, 0, 100, "1");
  pair_run(&f.pair);
  maps_kill(&f, 2);
  maps_kill(&f, 0);
  maps_write_range(&f, 1, 1, 100, NULL);
  CU_ASSERT_FATAL(pair_replica_new(&f.pair, 0, 50) == 0);
  maps_watch(&f, 0, &changes);
  f.pair.filter = pair_loses_deltas;
  CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
  pair_wait(&f.pair, 3000);
  f.pair.filter = NULL;
  pair_wait(&f.pair, 10000);
  CU_ASSERT(changes.added == 1 && changes.removed == 0);
  CU_ASSERT(maps_converged(&f, 1));
  maps_deinit(&f);
}

/* A delete that has seen only the newer of two concurrent puts. */
static void
older_sibling_survives_a_delete(void)
{
  struct maps f;
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_MAP, 3, 2);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "k", "older"), 0);
  f.pair.now.wall_ms += 5;
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "newer"), 0);
  pair_run(&f.pair);
  pair_disconnect(&f.pair, 0, 1);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 1, 2), 0);
  pair_wait(&f.pair, 20000);
  CU_ASSERT(maps_all_read(&f, "k", "newer"));
  CU_ASSERT_EQUAL(maps_delete(&f, 0, "k"), 0);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  pair_wait(&f.pair, 5000);
  CU_ASSERT(maps_all_read(&f, "k", "older"));
  CU_ASSERT(maps_converged(&f, 1));
  maps_deinit(&f);
}

static void
busy_links_lose_nothing(void)
{
  for (unsigned every = 2; every < 8; every++) {
    struct maps f;
    pair_begin(&f.pair, &f.heap, HOLT_POLICY_MAP, 2, 0);
    f.pair.replica[0]->tuning.message_bytes_max = 200;
    f.pair.busy_every = every;
    maps_write_range(&f, 0, 0, 50, "1");
    CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
    pair_wait(&f.pair, 3000);
    maps_write_range(&f, 0, 50, 100, "1");
    pair_wait(&f.pair, 3000);
    CU_ASSERT(maps_converged(&f, 100));
    CU_ASSERT_EQUAL(holt_map_of(f.pair.replica[1])->pull.token, 1);
    maps_deinit(&f);
  }
}

void test_channel_suite(void);

void
test_channel_suite(void)
{
  CU_pSuite suite = CU_add_suite("channel", NULL, NULL);
  CU_ADD_TEST(suite, entries_outlive_their_writer);
  CU_ADD_TEST(suite, departures_write_nothing);
  CU_ADD_TEST(suite, late_vector_undoes_no_goodbye);
  CU_ADD_TEST(suite, survivors_agree_on_half_a_burst);
  CU_ADD_TEST(suite, evicted_member_restores_nothing);
  CU_ADD_TEST(suite, joiner_sees_nothing_deleted);
  CU_ADD_TEST(suite, older_sibling_survives_a_delete);
  CU_ADD_TEST(suite, busy_links_lose_nothing);
}

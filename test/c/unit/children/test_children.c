/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "support/hosts.h"

/* It is known everywhere, runs at one end, and nothing is known of it once all
 * have heard that it has ended. */
static void
child_lives_and_ends(void)
{
  struct hosts f;
  struct holt_child child;
  hosts_init(&f, 3, 3);
  CU_ASSERT_FALSE(hosts_get(&f, 0, 7, &child));
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 0, 7, &child));
  CU_ASSERT(child.here && child.present && !child.confirmed);
  CU_ASSERT_EQUAL(child.epoch, 1);
  hosts_wait(&f, 100);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 0, 7, &child));
  CU_ASSERT(child.confirmed);
  CU_ASSERT_EQUAL(child.epoch, 1);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 1, 7, &child));
  CU_ASSERT(!child.here && child.present);
  CU_ASSERT_EQUAL(child.owner, 10);
  CU_ASSERT_EQUAL(child.value_size, 3);
  CU_ASSERT_EQUAL(hosts_start(&f, 1, 7), HOLT_ERR_EXISTS);
  CU_ASSERT_EQUAL(hosts_end(&f, 1, 7), HOLT_ERR_EXISTS);
  CU_ASSERT_EQUAL(hosts_end(&f, 0, 7), 0);
  CU_ASSERT_EQUAL(hosts_end(&f, 0, 7), HOLT_ERR_NOT_FOUND);
  hosts_run(&f);
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT_FALSE(hosts_get(&f, at, 7, &child));
    CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[at]), 0);
  }
  CU_ASSERT_EQUAL(f.starts[7], 1);
  hosts_deinit(&f);
}

/* A renewed child survives an end that its member had not seen, but not a later
 * one. */
static void
renewed_child_survives_an_unseen_end(void)
{
  struct hosts f;
  uint8_t id[64];
  uint64_t seq;
  const size_t size = hosts_id(7, id);
  hosts_init(&f, 2, 2);
  struct holt_replica *const *const at = f.pair.replica;
  CU_ASSERT_EQUAL(holt_child_renew(at[0], id, size, &seq), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_run(&f);
  CU_ASSERT_EQUAL(holt_child_renew(at[1], id, size, &seq), HOLT_ERR_EXISTS);
  pair_disconnect(&f.pair, 0, 1);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_end(&f, 1, 7), 0);
  CU_ASSERT_EQUAL(holt_child_renew(at[0], id, size, &seq), 0);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  hosts_wait(&f, 20000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1);
  CU_ASSERT_EQUAL(hosts_end(&f, 0, 7), 0);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(holt_map_count(at[1]), 0);
  hosts_deinit(&f);
}

/* A child that is terminated and started again beats a concurrent takeover of
 * its first start. */
static void
child_begins_anew(void)
{
  struct hosts f;
  struct holt_child child;
  hosts_init(&f, 3, 3);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_run(&f);
  pair_disconnect(&f.pair, 0, 2);
  pair_disconnect(&f.pair, 1, 2);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1 | 4);
  CU_ASSERT_EQUAL(hosts_end(&f, 0, 7), 0);
  hosts_run(&f);
  CU_ASSERT_EQUAL(hosts_start(&f, 1, 7), 0);
  hosts_run(&f);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  hosts_wait(&f, 20000);
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT_TRUE_FATAL(hosts_get(&f, at, 7, &child));
    CU_ASSERT_EQUAL(child.owner, 11);
  }
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 2);
  hosts_deinit(&f);
}

/* One that is started again takes a while, and has been ended meanwhile: it
 * does not come back, known or forgotten, unless a user wants it. */
static void
what_has_ended_does_not_go_on(void)
{
  struct hosts f;
  struct holt_child child;
  hosts_init(&f, 2, 2);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_run(&f);
  CU_ASSERT_EQUAL(hosts_say(&f, 0, 7, false), 0);
  CU_ASSERT_EQUAL(hosts_end(&f, 0, 7), 0);
  CU_ASSERT_EQUAL(hosts_say(&f, 0, 7, false), HOLT_ERR_NOT_FOUND);
  hosts_run(&f);
  CU_ASSERT_EQUAL(hosts_say(&f, 1, 7, false), HOLT_ERR_NOT_FOUND);
  hosts_wait(&f, 10000);
  CU_ASSERT_FALSE(hosts_get(&f, 0, 7, &child));
  CU_ASSERT_EQUAL(hosts_say(&f, 0, 7, false), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(hosts_say(&f, 0, 7, true), 0);
  hosts_deinit(&f);
}

/* Two start the same child before they have heard of each other: the first one
 * goes on, and the other is told to stop. */
static void
first_of_two_stays(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  CU_ASSERT_EQUAL(hosts_start(&f, 2, 7), 0);
  f.pair.now.wall_ms += 5;
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_run(&f);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 4);
  CU_ASSERT_EQUAL(hosts_start(&f, 2, 7), 0); /* Its new value is no start. */
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 4);
  CU_ASSERT_EQUAL(f.starts[7], 2);
  hosts_deinit(&f);
}

/* Of one that is not there anybody may say that it has ended. */
static void
orphans_may_be_ended(void)
{
  struct hosts f;
  struct holt_child child;
  hosts_init(&f, 2, 2);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_run(&f);
  f.idle[1] = true;
  pair_disconnect(&f.pair, 0, 1);
  hosts_wait(&f, 1000);
  CU_ASSERT_EQUAL(hosts_end(&f, 1, 7), 0);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 0);
  CU_ASSERT_FALSE(hosts_get(&f, 0, 7, &child));
  hosts_deinit(&f);
}

/* Whoever has it may say who is to have it. */
static void
child_is_given(void)
{
  struct hosts f;
  struct holt_child child;
  uint8_t id[64];
  uint64_t seq;
  hosts_init(&f, 3, 3);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_run(&f);
  const size_t size = hosts_id(7, id);
  const struct holt_time now = pair_time(&f.pair, 0);
  CU_ASSERT_EQUAL(holt_child_give(f.pair.replica[1], &now, id, size, 12, &seq),
                  HOLT_ERR_EXISTS);
  f.runs[0][7] = false;
  CU_ASSERT_EQUAL(holt_child_give(f.pair.replica[0], &now, id, size, 12, &seq),
                  0);
  hosts_run(&f);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 4);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 0, 7, &child));
  CU_ASSERT_EQUAL(child.owner, 12);
  CU_ASSERT_EQUAL(child.epoch, 2);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 4);
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 0, 7, &child));
  CU_ASSERT(child.confirmed);
  hosts_deinit(&f);
}

/* The node has another name now: its children are still its own. */
static void
renamed_member_keeps_its_children(void)
{
  struct hosts f;
  struct holt_member member;
  size_t known;
  size_t here;
  hosts_init(&f, 1, 0);
  for (unsigned child = 0; child < 10; child++) {
    CU_ASSERT_EQUAL(hosts_start(&f, 0, child), 0);
  }
  hosts_run(&f);
  pair_member(3, &member);
  const struct holt_time now = pair_time(&f.pair, 0);
  CU_ASSERT_EQUAL(holt_replica_rename(f.pair.replica[0], 99, &member, 2, &now),
                  0);
  hosts_wait(&f, 3000);
  holt_children_count(f.pair.replica[0], &known, &here);
  CU_ASSERT_EQUAL(known, 10);
  CU_ASSERT_EQUAL(here, 10);
  for (unsigned child = 0; child < 10; child++) {
    CU_ASSERT_EQUAL(hosts_where(&f, child), 1);
    CU_ASSERT_EQUAL(f.starts[child], 1);
  }
  hosts_deinit(&f);
}

static int
scenario_without_memory(struct holt_mem *mem, void *arg)
{
  struct hosts f;
  (void)arg;
  memset(&f, 0, sizeof f);
  int rv = pair_init_ends(&f.pair, mem, HOLT_POLICY_CHILDREN, 2);
  if (rv != 0) {
    return rv;
  }
  rv = pair_link(&f.pair);
  if (rv != 0) {
    pair_deinit(&f.pair);
    return rv;
  }
  hosts_wait(&f, 3000);
  const struct holt_time now = pair_time(&f.pair, 1);
  const int weighed = holt_children_weigh(f.pair.replica[1], &now, 3);
  const int first = hosts_start(&f, 0, 1);
  const int second = hosts_start(&f, 1, 2);
  hosts_wait(&f, 3000);
  const int end = second != 0 ? second : hosts_end(&f, 1, 2);
  hosts_wait(&f, 10000);
  CU_ASSERT(end != 0 || hosts_where(&f, 2) == 0);
  hosts_kill(&f, 0);
  hosts_wait(&f, 10000);
  CU_ASSERT(first != 0 || hosts_where(&f, 1) == 2);
  rv = weighed != 0 ? weighed : first != 0 ? first : end;
  pair_deinit(&f.pair);
  return rv;
}

static void
no_child_is_lost_without_memory(void)
{
  uint64_t requests;
  CU_ASSERT(heap_fail_each(scenario_without_memory, NULL, &requests));
  CU_ASSERT(requests > 20);
}

void test_children_suite(void);

void
test_children_suite(void)
{
  CU_pSuite suite = CU_add_suite("children", NULL, NULL);
  CU_ADD_TEST(suite, child_lives_and_ends);
  CU_ADD_TEST(suite, renewed_child_survives_an_unseen_end);
  CU_ADD_TEST(suite, child_begins_anew);
  CU_ADD_TEST(suite, what_has_ended_does_not_go_on);
  CU_ADD_TEST(suite, first_of_two_stays);
  CU_ADD_TEST(suite, orphans_may_be_ended);
  CU_ADD_TEST(suite, child_is_given);
  CU_ADD_TEST(suite, renamed_member_keeps_its_children);
  CU_ADD_TEST(suite, no_child_is_lost_without_memory);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include <holt/map.h>

#include "support/hosts.h"

/* All that ran at one that is gone runs at once at the others, each child at
 * one of them. */
static void
survivors_share_the_children(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  for (unsigned child = 0; child < 100; child++) {
    CU_ASSERT_EQUAL(hosts_start(&f, 0, child), 0);
  }
  hosts_wait(&f, 3000);
  CU_ASSERT_EQUAL(hosts_count(&f, 0, 100), 100);
  hosts_kill(&f, 0);
  hosts_wait(&f, 50);
  CU_ASSERT(hosts_all_once(&f, 100));
  CU_ASSERT(hosts_count(&f, 1, 100) > 25);
  CU_ASSERT(hosts_count(&f, 2, 100) > 25);
  hosts_wait(&f, 10000);
  CU_ASSERT(hosts_all_once(&f, 100));
  CU_ASSERT_EQUAL(f.doubles, 0);
  hosts_deinit(&f);
}

/* The other member cannot reach the newcomer, and gets its claims with a write
 * of this one. */
static void
join_at_one_member(unsigned member)
{
  struct hosts f;
  hosts_init(&f, 3, 2);
  for (unsigned at = 0; at < 3; at++) {
    f.pair.replica[at]->tuning.takeover_ms = 100;
    f.pair.replica[at]->tuning.vector_interval_ms = 5000;
  }
  hosts_wait(&f, 3000);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, member, 2), 0);
  for (unsigned child = 0; child < 20; child++) {
    CU_ASSERT_EQUAL(hosts_start(&f, 2, child), 0);
  }
  hosts_wait(&f, 10);
  CU_ASSERT_EQUAL(holt_map_fence(f.pair.replica[member]), 0);
  const uint64_t written = holt_map_written(f.pair.replica[1 - member]);
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(holt_map_written(f.pair.replica[1 - member]), written);
  CU_ASSERT_EQUAL(hosts_count(&f, 2, 20), 20);
  hosts_deinit(&f);
}

static void
child_of_an_unseen_newcomer_is_not_taken_over(void)
{
  join_at_one_member(0);
  join_at_one_member(1);
}

/* Of two in line the second takes over what the first has not, once he has
 * waited for him, and not before. */
static void
next_in_line_waits(void)
{
  struct hosts f;
  const struct holt_member *line[3];
  uint8_t id[64];
  hosts_init(&f, 3, 3);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_wait(&f, 1000);
  hosts_kill(&f, 0);
  f.idle[1] = true;
  f.idle[2] = true;
  hosts_wait(&f, 100);
  const size_t size = hosts_id(7, id);
  CU_ASSERT_EQUAL_FATAL(holt_child_line(f.pair.replica[1], id, size, line, 3),
                        2);
  const unsigned second = line[1]->node[0] == 'b' ? 1 : 2;
  f.idle[second] = false;
  hosts_wait(&f, 500);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 0);
  hosts_wait(&f, 1000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1u << second);
  f.idle[3 - second] = false;
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1u << second);
  hosts_deinit(&f);
}

static bool
loses_vectors(struct pair *pair, unsigned from, unsigned to,
              const struct holt_effect *effect)
{
  (void)pair;
  (void)from;
  (void)to;
  return effect->bytes[0] == HOLT_PACKET_VECTOR;
}

/* Nobody tells what he knows of who is gone, so the first in line begins late;
 * and the second one waits for him from then on. */
static void
all_wait_for_the_first(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  for (unsigned child = 0; child < 50; child++) {
    CU_ASSERT_EQUAL(hosts_start(&f, 0, child), 0);
  }
  hosts_wait(&f, 1000);
  f.pair.filter = loses_vectors;
  hosts_kill(&f, 0);
  hosts_wait(&f, 500);
  for (unsigned child = 0; child < 50; child++) {
    struct holt_child known;
    CU_ASSERT(hosts_get(&f, 1, child, &known) && !known.present);
  }
  hosts_wait(&f, 10000);
  CU_ASSERT(hosts_all_once(&f, 50));
  CU_ASSERT_EQUAL(f.doubles, 0);
  hosts_deinit(&f);
}

/* What end 0 does comes to end 1 only. */
static bool
loses_for_last(struct pair *pair, unsigned from, unsigned to,
               const struct holt_effect *effect)
{
  (void)pair;
  return from == 0 && to == 2 && pair_has_changes(effect);
}

/* One who has not heard that a child had ended asks the others what they know
 * of who is gone, and does not start it again. */
static void
ended_does_not_come_back(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  for (unsigned child = 0; child < 50; child++) {
    CU_ASSERT_EQUAL(hosts_start(&f, 0, child), 0);
  }
  hosts_wait(&f, 1000);
  f.pair.filter = loses_for_last;
  for (unsigned child = 0; child < 50; child++) {
    CU_ASSERT_EQUAL(hosts_end(&f, 0, child), 0);
  }
  hosts_run(&f);
  hosts_kill(&f, 0);
  hosts_wait(&f, 10000);
  for (unsigned child = 0; child < 50; child++) {
    CU_ASSERT_EQUAL(f.starts[child], 1);
    CU_ASSERT_EQUAL(hosts_where(&f, child), 0);
  }
  hosts_deinit(&f);
}

/* One whom others still reach keeps what he has; who says that he pauses does
 * not. */
static void
only_the_absent_leave_children(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  for (unsigned child = 0; child < 20; child++) {
    CU_ASSERT_EQUAL(hosts_start(&f, 0, child), 0);
  }
  hosts_wait(&f, 1000);
  pair_disconnect(&f.pair, 0, 1);
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(hosts_count(&f, 0, 20), 20);
  CU_ASSERT_EQUAL(hosts_count(&f, 1, 20) + hosts_count(&f, 2, 20), 0);
  holt_replica_goodbye(f.pair.replica[0], HOLT_GOODBYE_PAUSED);
  hosts_wait(&f, 1000);
  CU_ASSERT_EQUAL(hosts_count(&f, 1, 20) + hosts_count(&f, 2, 20), 20);
  hosts_deinit(&f);
}

/* The line of a child is the same everywhere, and has those only who have some
 * weight; one with more is more often the first. */
static void
weights_make_the_line(void)
{
  struct hosts f;
  const struct holt_member *line[2][3];
  unsigned first[3] = { 0 };
  hosts_init(&f, 3, 3);
  const struct holt_time now = pair_time(&f.pair, 0);
  CU_ASSERT_EQUAL(holt_children_weigh(f.pair.replica[0], &now, 4), 0);
  CU_ASSERT_EQUAL(holt_children_weigh(f.pair.replica[1], &now, 0), 0);
  hosts_wait(&f, 100);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[2]), 0);
  for (unsigned child = 0; child < 100; child++) {
    uint8_t id[64];
    const size_t size = hosts_id(child, id);
    for (unsigned i = 0; i < 2; i++) {
      CU_ASSERT_EQUAL_FATAL(
        holt_child_line(f.pair.replica[2 * i], id, size, line[i], 3), 2);
    }
    CU_ASSERT_EQUAL(line[0][0]->node[0], line[1][0]->node[0]);
    first[line[0][0]->node[0] - 'a']++;
  }
  CU_ASSERT_EQUAL(first[1], 0);
  CU_ASSERT(first[0] > 65 && first[2] > 5);
  hosts_deinit(&f);
}

void test_vacancy_suite(void);

void
test_vacancy_suite(void)
{
  CU_pSuite suite = CU_add_suite("vacancy", NULL, NULL);
  CU_ADD_TEST(suite, survivors_share_the_children);
  CU_ADD_TEST(suite, child_of_an_unseen_newcomer_is_not_taken_over);
  CU_ADD_TEST(suite, next_in_line_waits);
  CU_ADD_TEST(suite, all_wait_for_the_first);
  CU_ADD_TEST(suite, ended_does_not_come_back);
  CU_ADD_TEST(suite, only_the_absent_leave_children);
  CU_ADD_TEST(suite, weights_make_the_line);
}

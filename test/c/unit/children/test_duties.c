/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "support/hosts.h"

#define CHILDREN 60u

/* So many children, shared among all ends. */
static void
begin(struct hosts *f, unsigned ends, unsigned met)
{
  hosts_init(f, ends, met);
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT_EQUAL(hosts_start(f, child % met, child), 0);
  }
  hosts_wait(f, 3000);
  CU_ASSERT(hosts_all_once(f, CHILDREN));
}

static void
weigh(struct hosts *f, unsigned at, uint32_t weight)
{
  const struct holt_time now = pair_time(&f->pair, at);
  CU_ASSERT_EQUAL(holt_children_weigh(f->pair.replica[at], &now, weight), 0);
}

/* A host that has begun anew, and runs nothing, is told of all that is to run
 * there, and of nothing else. */
static void
review_says_all_again(void)
{
  struct hosts f;
  begin(&f, 3, 3);
  memset(f.runs[1], 0, sizeof f.runs[1]);
  memset(f.tasks[1], 0, sizeof f.tasks[1]);
  holt_children_review(f.pair.replica[1]);
  hosts_run(&f);
  CU_ASSERT_EQUAL(hosts_count(&f, 1, CHILDREN), CHILDREN / 3);
  CU_ASSERT_EQUAL(f.tasks[1][HOLT_TASK_RUN], CHILDREN / 3);
  CU_ASSERT_EQUAL(f.tasks[1][HOLT_TASK_STOP], 0);
  CU_ASSERT(hosts_all_once(&f, CHILDREN));
  hosts_deinit(&f);
}

/* Without most of the members nothing runs; with them all does. */
static void
minority_runs_nothing(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  for (unsigned at = 0; at < 3; at++) {
    holt_children_quorum(f.pair.replica[at], HOLT_QUORUM_MAJORITY);
  }
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT_EQUAL(hosts_start(&f, child % 3, child), 0);
  }
  hosts_wait(&f, 3000);
  pair_disconnect(&f.pair, 0, 1);
  pair_disconnect(&f.pair, 0, 2);
  hosts_wait(&f, 5000);
  CU_ASSERT_FALSE(holt_children_has_quorum(f.pair.replica[0]));
  CU_ASSERT_EQUAL(hosts_count(&f, 0, CHILDREN), 0);
  CU_ASSERT(hosts_all_once(&f, CHILDREN));
  pair_disconnect(&f.pair, 1, 2);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_count(&f, 1, CHILDREN), 0);
  CU_ASSERT_EQUAL(hosts_count(&f, 2, CHILDREN), 0);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  hosts_wait(&f, 10000);
  CU_ASSERT(hosts_all_once(&f, CHILDREN));
  CU_ASSERT_EQUAL(hosts_count(&f, 2, CHILDREN), 0);
  hosts_deinit(&f);
}

/* Who has no weight gives all that he has to the others, which do not begin
 * before he has stopped, and gets nothing. */
static void
weightless_member_is_emptied(void)
{
  struct hosts f;
  begin(&f, 3, 3);
  weigh(&f, 0, 0);
  hosts_run(&f);
  CU_ASSERT_EQUAL(hosts_count(&f, 0, CHILDREN), 0);
  CU_ASSERT_EQUAL(f.tasks[0][HOLT_TASK_MOVE], CHILDREN / 3);
  CU_ASSERT(hosts_all_once(&f, CHILDREN));
  CU_ASSERT_EQUAL(f.doubles, 0);
  hosts_kill(&f, 1);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_count(&f, 2, CHILDREN), CHILDREN);
  /* Nobody else is there, so they wait for somebody. */
  hosts_kill(&f, 2);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_count(&f, 0, CHILDREN), 0);
  weigh(&f, 0, 1);
  hosts_wait(&f, 5000);
  CU_ASSERT_EQUAL(hosts_count(&f, 0, CHILDREN), CHILDREN);
  hosts_deinit(&f);
}

/* The host has chosen the place, and a confirmation is no reason to move. */
static void
first_starts_stay_where_they_are(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  for (unsigned at = 0; at < 3; at++) {
    holt_children_balance(f.pair.replica[at], true);
  }
  hosts_wait(&f, 3000);
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT_EQUAL(hosts_start(&f, 0, child), 0);
  }
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(hosts_count(&f, 0, CHILDREN), CHILDREN);
  hosts_deinit(&f);
}

/* Who comes gets his share where children move for that, and nothing else
 * moves; where they do not, nothing does. */
static void
members_that_come_get_a_share(void)
{
  struct hosts f;
  begin(&f, 3, 2);
  pair_connect(&f.pair, 0, 2);
  pair_connect(&f.pair, 1, 2);
  hosts_wait(&f, 3000);
  CU_ASSERT_EQUAL(hosts_count(&f, 2, CHILDREN), 0);
  for (unsigned at = 0; at < 3; at++) {
    holt_children_balance(f.pair.replica[at], true);
  }
  hosts_wait(&f, 3000);
  CU_ASSERT(hosts_all_once(&f, CHILDREN));
  CU_ASSERT_EQUAL(f.doubles, 0);
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT(hosts_count(&f, at, CHILDREN) > CHILDREN / 6);
  }
  unsigned starts = 0;
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT(f.starts[child] <= 2);
    starts += f.starts[child];
  }
  hosts_wait(&f, 3000);
  for (unsigned child = 0; child < CHILDREN; child++) {
    starts -= f.starts[child];
  }
  CU_ASSERT_EQUAL(starts, 0);
  hosts_deinit(&f);
}

/* A call looks at so many records, and says that there are more. */
static void
budget_is_kept(void)
{
  struct hosts f;
  struct holt_task task;
  begin(&f, 1, 1);
  const struct holt_time now = pair_time(&f.pair, 0);
  holt_children_review(f.pair.replica[0]);
  unsigned calls = 0;
  unsigned runs = 0;
  do {
    holt_children_next(f.pair.replica[0], &now, 1, &task);
    runs += task.type == HOLT_TASK_RUN ? 1 : 0;
    calls++;
  } while (task.type != HOLT_TASK_NONE || task.more);
  CU_ASSERT_EQUAL(runs, CHILDREN);
  CU_ASSERT(calls > CHILDREN);
  CU_ASSERT_EQUAL(task.timeout_ms, UINT64_MAX);
  hosts_deinit(&f);
}

/* It ran here, and nothing is known of it any more when the host asks. */
static void
stop_of_what_is_forgotten(void)
{
  struct hosts f;
  struct holt_child child;
  hosts_init(&f, 2, 2);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_run(&f);
  pair_disconnect(&f.pair, 0, 1);
  hosts_wait(&f, 3000);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 3);
  CU_ASSERT_EQUAL(hosts_end(&f, 1, 7), 0);
  f.idle[0] = true;
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  hosts_wait(&f, 20000);
  CU_ASSERT_FALSE(hosts_get(&f, 0, 7, &child));
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1);
  f.idle[0] = false;
  hosts_run(&f);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 0);
  hosts_deinit(&f);
}

/* End 2 hears from who has given a child before it hears from who runs it. */
static void
moved_is_never_missing(void)
{
  struct hosts f;
  struct holt_child known;
  uint8_t id[64];
  uint64_t seq;
  hosts_init(&f, 3, 3);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  CU_ASSERT_EQUAL(hosts_start(&f, 1, 8), 0);
  hosts_wait(&f, 3000);
  CU_ASSERT_FATAL(hosts_get(&f, 0, 8, &known));
  f.pair.filter = pair_loses_second_to_third;
  f.runs[0][7] = false;
  CU_ASSERT_EQUAL(holt_child_give(f.pair.replica[0], &f.pair.now, id,
                                  hosts_id(7, id), known.owner, &seq),
                  0);
  hosts_wait(&f, 100);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1u << 1);
  CU_ASSERT(hosts_get(&f, 2, 7, &known) && known.present);
  hosts_deinit(&f);
}

void test_duties_suite(void);

void
test_duties_suite(void)
{
  CU_pSuite suite = CU_add_suite("duties", NULL, NULL);
  CU_ADD_TEST(suite, review_says_all_again);
  CU_ADD_TEST(suite, minority_runs_nothing);
  CU_ADD_TEST(suite, weightless_member_is_emptied);
  CU_ADD_TEST(suite, first_starts_stay_where_they_are);
  CU_ADD_TEST(suite, members_that_come_get_a_share);
  CU_ADD_TEST(suite, budget_is_kept);
  CU_ADD_TEST(suite, stop_of_what_is_forgotten);
  CU_ADD_TEST(suite, moved_is_never_missing);
}

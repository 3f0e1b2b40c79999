/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/hosts.h"
#include "support/maps.h"

#define CHILDREN 50u

static void
start_all(struct hosts *hosts, unsigned at)
{
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT_EQUAL(hosts_start(hosts, at, child), 0);
  }
  hosts_wait(hosts, 3000);
}

/* The survivors claim a dead member's children, but the claims reach no peer.
 * They hold every child for held_ms, and then start it anyway. */
static void
expect_held(struct hosts *f, uint64_t held_ms)
{
  start_all(f, 0);
  f->pair.filter = pair_loses_deltas;
  hosts_kill(f, 0);
  hosts_wait(f, 500);
  unsigned taken = 0;
  for (unsigned child = 0; child < CHILDREN; child++) {
    struct holt_child known;
    CU_ASSERT_EQUAL(hosts_where(f, child), 0);
    taken += hosts_get(f, 1, child, &known) && known.here ? 1 : 0;
    taken += hosts_get(f, 2, child, &known) && known.here ? 1 : 0;
  }
  CU_ASSERT_EQUAL(taken, CHILDREN);
  hosts_wait(f, held_ms - 700);
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT_EQUAL(hosts_where(f, child), 0);
  }
  hosts_wait(f, 400);
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT_NOT_EQUAL(hosts_where(f, child), 0);
  }
  f->pair.filter = NULL;
  hosts_wait(f, 3000);
  CU_ASSERT(hosts_all_once(f, CHILDREN));
}

/* End 2 takes no children, so it has no writes to report. */
static void
taken_over_waits_for_the_others(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  CU_ASSERT_EQUAL(holt_children_weigh(f.pair.replica[2], &f.pair.now, 0), 0);
  expect_held(&f, 2000);
  hosts_deinit(&f);
}

/* Each end reports claims that do not arrive.  They may be rivals, so they get
 * four more vector intervals. */
static void
takeover_waits_longer_for_reported_writes(void)
{
  struct hosts f;
  hosts_init(&f, 3, 3);
  expect_held(&f, 6000);
  hosts_deinit(&f);
}

/* What end 2 does is not heard at end 3. */
static bool
loses_for_last(struct pair *pair, unsigned from, unsigned to,
               const struct holt_effect *effect)
{
  (void)pair;
  return from == 2 && to == 3 && pair_has_changes(effect);
}

/* Ends 0 and 1 take over from ends 2 and 3, who are there.  Whoever of these is
 * met first is given nothing that still runs at the other. */
static void
taken_in_error_is_not_passed_on(void)
{
  struct hosts f;
  hosts_init(&f, 4, 4);
  for (unsigned at = 0; at < 4; at++) {
    holt_children_balance(f.pair.replica[at], true);
  }
  start_all(&f, 2);
  for (unsigned at = 0; at < 4; at++) {
    pair_disconnect(&f.pair, at % 2, 2 + at / 2);
  }
  hosts_wait(&f, 10000);
  unsigned twice = 0;
  for (unsigned child = 0; child < CHILDREN; child++) {
    twice += f.runs[2][child] && f.runs[1][child] ? 1 : 0;
  }
  CU_ASSERT(twice > 0);
  f.pair.filter = loses_for_last;
  f.tasks[1][HOLT_TASK_MOVE] = 0;
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 1, 3), 0);
  for (unsigned i = 0; i < 50; i++) {
    hosts_wait(&f, 10);
    for (unsigned child = 0; child < CHILDREN; child++) {
      CU_ASSERT(!(f.runs[3][child] && f.runs[2][child]));
    }
  }
  CU_ASSERT_EQUAL(f.tasks[1][HOLT_TASK_MOVE], 0);
  hosts_deinit(&f);
}

/* End 1 ends the children of the dead end 0, and dies.  Only end 3 has heard
 * it; end 2 is level with what is known of their owner. */
static void
end_between_two_deaths(bool late)
{
  struct hosts f;
  hosts_init(&f, 4, 4);
  start_all(&f, 0);
  f.idle[1] = f.idle[2] = f.idle[3] = true;
  hosts_kill(&f, 0);
  hosts_wait(&f, 100);
  f.pair.filter = pair_loses_second_to_third;
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT_EQUAL(hosts_end(&f, 1, child), 0);
  }
  hosts_run(&f);
  f.idle[2] = f.idle[3] = false;
  hosts_kill(&f, 1);
  if (late) {
    f.pair.filter = maps_lose_vectors;
    hosts_wait(&f, 500);
    f.pair.filter = NULL;
  }
  hosts_run(&f);
  hosts_wait(&f, 5000);
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT_EQUAL(f.starts[child], 1);
  }
  hosts_deinit(&f);
}

/* It also holds if end 2 learns late what end 3 has. */
static void
end_between_two_deaths_holds(void)
{
  end_between_two_deaths(false);
  end_between_two_deaths(true);
}

static bool
loses_for_second(struct pair *pair, unsigned from, unsigned to,
                 const struct holt_effect *effect)
{
  (void)pair;
  (void)from;
  return to == 1 && pair_has_changes(effect);
}

/* End 3 has applied end 2's claims, but still has a link to end 1, which end 2
 * has lost.  A termination can yet arrive that way, so end 2 starts nothing. */
static void
takeover_waits_for_a_member_that_a_peer_still_reaches(void)
{
  struct hosts f;
  hosts_init(&f, 4, 4);
  start_all(&f, 0);
  f.idle[1] = f.idle[2] = f.idle[3] = true;
  hosts_kill(&f, 0);
  hosts_wait(&f, 100);
  pair_disconnect(&f.pair, 1, 2);
  f.pair.filter = loses_for_second;
  f.idle[2] = false;
  hosts_wait(&f, 200);
  unsigned taken = 0;
  for (unsigned child = 0; child < CHILDREN; child++) {
    struct holt_child known;
    taken += hosts_get(&f, 3, child, &known) && known.present ? 1 : 0;
    CU_ASSERT_EQUAL(hosts_end(&f, 1, child), 0);
  }
  CU_ASSERT(taken > 0);
  f.pair.filter = NULL;
  f.idle[1] = f.idle[3] = false;
  hosts_wait(&f, 5000);
  for (unsigned child = 0; child < CHILDREN; child++) {
    CU_ASSERT_EQUAL(f.starts[child], 1);
  }
  hosts_deinit(&f);
}

void test_hearing_suite(void);

void
test_hearing_suite(void)
{
  CU_pSuite suite = CU_add_suite("hearing", NULL, NULL);
  CU_ADD_TEST(suite, taken_over_waits_for_the_others);
  CU_ADD_TEST(suite, takeover_waits_longer_for_reported_writes);
  CU_ADD_TEST(suite, taken_in_error_is_not_passed_on);
  CU_ADD_TEST(suite, end_between_two_deaths_holds);
  CU_ADD_TEST(suite, takeover_waits_for_a_member_that_a_peer_still_reaches);
}

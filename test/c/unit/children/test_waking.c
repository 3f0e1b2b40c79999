/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/hosts.h"

#define CHILD 7u
#define PAUSE_MS 20000u

static void
link_first(struct hosts *f, bool up)
{
  for (unsigned at = 1; at < f->pair.ends; at++) {
    if (up) {
      CU_ASSERT_EQUAL(pair_connect(&f->pair, 0, at), 0);
    } else {
      pair_disconnect(&f->pair, 0, at);
    }
  }
}

static void
wake(struct hosts *f)
{
  const struct holt_time now = pair_time(&f->pair, 0);
  holt_children_woke(f->pair.replica[0], &now, PAUSE_MS);
  f->idle[0] = false;
}

static void
begin(struct hosts *f)
{
  hosts_init(f, 2, 2);
  hosts_wait(f, 3000);
  CU_ASSERT_EQUAL(hosts_start(f, 0, CHILD), 0);
  hosts_wait(f, 3000);
}

/* End 1 takes the child over without a majority, and end 0 then wakes. */
static void
pause_first(struct hosts *f)
{
  f->idle[0] = true;
  link_first(f, false);
  hosts_wait(f, PAUSE_MS);
  CU_ASSERT_EQUAL(hosts_where(f, CHILD), 3);
  wake(f);
}

/* After the ends have met, only this one runs the child, without a restart. */
static void
meet(struct hosts *f, unsigned winner)
{
  struct holt_child child;
  const unsigned starts = f->starts[CHILD];
  link_first(f, true);
  hosts_wait(f, 10000);
  CU_ASSERT_EQUAL(hosts_where(f, CHILD), 1u << winner);
  CU_ASSERT_EQUAL(f->starts[CHILD], starts);
  for (unsigned at = 0; at < 2; at++) {
    CU_ASSERT(hosts_get(f, at, CHILD, &child) && child.confirmed &&
              child.here == (at == winner));
  }
  hosts_deinit(f);
}

static void
woken_member_gives_way_whatever_the_clocks_say(void)
{
  struct hosts f;
  begin(&f);
  f.pair.skew_ms[1] = INT64_C(3) * PAUSE_MS;
  pause_first(&f);
  meet(&f, 1);
}

static void
woken_member_gives_way_after_a_late_reconnection(void)
{
  struct hosts f;
  begin(&f);
  pause_first(&f);
  hosts_wait(&f, 30000);
  meet(&f, 1);
}

static void
restart_on_waking_does_not_win(void)
{
  struct hosts f;
  begin(&f);
  pause_first(&f);
  CU_ASSERT_EQUAL(hosts_say(&f, 0, CHILD, false), 0);
  meet(&f, 1);
}

/* The claim is confirmed again, and the pause has no effect on a netsplit. */
static void
pause_without_a_takeover_changes_nothing(void)
{
  struct hosts f;
  begin(&f);
  wake(&f);
  CU_ASSERT_EQUAL(hosts_say(&f, 0, CHILD, false), 0);
  hosts_wait(&f, 10000);
  link_first(&f, false);
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(hosts_where(&f, CHILD), 3);
  meet(&f, 0);
}

void test_waking_suite(void);

void
test_waking_suite(void)
{
  CU_pSuite suite = CU_add_suite("waking", NULL, NULL);
  CU_ADD_TEST(suite, woken_member_gives_way_whatever_the_clocks_say);
  CU_ADD_TEST(suite, woken_member_gives_way_after_a_late_reconnection);
  CU_ADD_TEST(suite, restart_on_waking_does_not_win);
  CU_ADD_TEST(suite, pause_without_a_takeover_changes_nothing);
}

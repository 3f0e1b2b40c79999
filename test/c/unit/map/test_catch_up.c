/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/maps.h"

/* Ten vector intervals. */
#define LIMIT_MS UINT64_C(10000)

/* End 0 is the one that catches up. */
static uint64_t
catch_up(struct maps *f)
{
  uint64_t seq = 0;
  CU_ASSERT_EQUAL(holt_map_catch_up(f->pair.replica[0], &f->pair.now, &seq), 0);
  return seq;
}

static bool
caught_up(const struct maps *f, uint64_t seq)
{
  return holt_map_caught_up(f->pair.replica[0], seq);
}

/* Polls the ends in turn, and stops as soon as end 0 has caught up. */
static bool
step_until_caught_up(struct maps *f, uint64_t seq, uint64_t limit_ms)
{
  const uint64_t end_ms = f->pair.now.mono_ms + limit_ms;
  unsigned idle = 0;
  for (unsigned turn = 0; !caught_up(f, seq) && f->pair.now.mono_ms <= end_ms;
       turn++) {
    idle = pair_step(&f->pair, turn % PAIR_ENDS) ? 0 : idle + 1;
    if (idle == PAIR_ENDS) {
      f->pair.now.mono_ms += 10;
      f->pair.now.wall_ms += 10;
      idle = 0;
    }
  }
  return caught_up(f, seq);
}

static void
cut_off(struct maps *f)
{
  for (unsigned at = 1; at < f->pair.ends; at++) {
    pair_disconnect(&f->pair, 0, at);
  }
  pair_wait(&f->pair, 5000);
}

/* These keep a member present, but its answers do not reach end 0. */
static bool
loses_statuses(struct pair *pair, unsigned from, unsigned to,
               const struct holt_effect *effect)
{
  (void)pair;
  (void)from;
  return to == 0 && effect->bytes[0] == HOLT_PACKET_MAP_STATUS;
}

static bool
loses_statuses_of_third(struct pair *pair, unsigned from, unsigned to,
                        const struct holt_effect *effect)
{
  return from == 2 && loses_statuses(pair, from, to, effect);
}

static bool
loses_vouches(struct pair *pair, unsigned from, unsigned to,
              const struct holt_effect *effect)
{
  (void)pair;
  (void)from;
  (void)to;
  return effect->bytes[0] == HOLT_PACKET_VOUCH;
}

/*--------------------------------------------------------------------
 * Catching up */

static void
single_member_is_caught_up_at_once(void)
{
  struct maps f;
  maps_init(&f, 1);
  CU_ASSERT(caught_up(&f, catch_up(&f)));
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[0]), 0);
  maps_deinit(&f);
}

static void
each_catch_up_needs_new_answers_and_changes_no_key(void)
{
  struct maps f;
  struct maps_changes changes;
  maps_init(&f, 3);
  maps_watch(&f, 1, &changes);
  pair_wait(&f.pair, 60000); /* The links rest. */
  for (unsigned i = 0; i < 2; i++) {
    const uint64_t seq = catch_up(&f);
    CU_ASSERT_FALSE(caught_up(&f, seq));
    CU_ASSERT(step_until_caught_up(&f, seq, 100));
  }
  CU_ASSERT(maps_converged(&f, 0));
  CU_ASSERT_EQUAL(changes.added + changes.updated + changes.removed, 0);
  maps_deinit(&f);
}

static void
check_heal(bool reaches_all, unsigned busy_every)
{
  struct maps f;
  maps_init_apart(&f, 3);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  pair_wait(&f.pair, 3000);
  cut_off(&f);
  maps_write_range(&f, 1, 0, 40, "one");
  maps_write_range(&f, 2, 40, 80, "two");
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  if (reaches_all) {
    CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
  }
  f.pair.busy_every = busy_every;
  CU_ASSERT(step_until_caught_up(&f, catch_up(&f), LIMIT_MS / 2));
  CU_ASSERT_EQUAL(maps_count_range(&f, 0, 0, 40, "one"), 40);
  CU_ASSERT_EQUAL(maps_count_range(&f, 0, 40, 80, "two"), 40);
  maps_deinit(&f);
}

static void
replica_that_has_caught_up_has_the_missed_writes(void)
{
  check_heal(true, 0);
}

static void
member_behind_a_voucher_answers_through_it(void)
{
  check_heal(false, 0);
}

static void
busy_link_only_delays_a_catch_up(void)
{
  check_heal(true, 3);
}

static void
member_that_only_a_peer_reaches_is_awaited(void)
{
  struct maps f;
  maps_init(&f, 3);
  pair_wait(&f.pair, 3000);
  cut_off(&f);
  f.pair.filter = loses_vouches;
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  const uint64_t seq = catch_up(&f);
  CU_ASSERT_FALSE(step_until_caught_up(&f, seq, 3000));
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
  CU_ASSERT(step_until_caught_up(&f, seq, 100));
  maps_deinit(&f);
}

static void
majority_is_enough_after_the_limit(void)
{
  struct maps f;
  maps_init(&f, 3);
  pair_wait(&f.pair, 3000);
  f.pair.filter = loses_statuses_of_third;
  const uint64_t limit_ms = f.pair.now.mono_ms + LIMIT_MS;
  const uint64_t seq = catch_up(&f);
  CU_ASSERT_FALSE(step_until_caught_up(&f, seq, LIMIT_MS - 100));
  CU_ASSERT_EQUAL(holt__map_due_ms(f.pair.replica[0]), limit_ms);
  CU_ASSERT(step_until_caught_up(&f, seq, 200));
  CU_ASSERT_EQUAL(holt__catch_up_due_ms(f.pair.replica[0]), UINT64_MAX);
  maps_deinit(&f);
}

static void
limit_does_not_replace_a_majority(void)
{
  struct maps f;
  maps_init(&f, 3);
  pair_wait(&f.pair, 3000);
  f.pair.filter = loses_statuses;
  const uint64_t seq = catch_up(&f);
  CU_ASSERT_FALSE(step_until_caught_up(&f, seq, 2 * LIMIT_MS));
  f.pair.filter = NULL;
  CU_ASSERT(step_until_caught_up(&f, seq, 3000));
  maps_deinit(&f);
}

/* End 0 greets an end that does not answer.  Ends 0 to 2 have been members. */
static void
check_greeting(unsigned at, bool has_majority, uint64_t wait_ms)
{
  struct maps f;
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_MAP, 4, 3);
  pair_wait(&f.pair, 3000);
  if (!has_majority) {
    cut_off(&f);
  }
  maps_kill(&f, at);
  pair_wait(&f.pair, 3000);
  struct holt_member member;
  pair_member(at, &member);
  CU_ASSERT_EQUAL(holt_replica_peer_up(f.pair.replica[0], &member, &f.pair.now,
                                       &f.pair.peer[0][at]),
                  0);
  const uint64_t seq = catch_up(&f);
  if (wait_ms > 0) {
    CU_ASSERT_EQUAL(holt__catch_up_due_ms(f.pair.replica[0]),
                    f.pair.now.mono_ms + wait_ms);
    CU_ASSERT_FALSE(step_until_caught_up(&f, seq, wait_ms - 100));
  }
  CU_ASSERT(step_until_caught_up(&f, seq, 200));
  maps_deinit(&f);
}

static void
only_a_minority_waits_for_a_greeting(void)
{
  check_greeting(2, false, LIMIT_MS);
  check_greeting(3, false, LIMIT_MS / 10);
  check_greeting(2, true, 0);
}

static void
catch_up_survives_each_failed_allocation(void)
{
  bool failed = true;
  for (uint64_t nth = 1; failed; nth++) {
    struct maps f;
    maps_init(&f, 2);
    f.heap.fail_at = f.heap.requests + nth;
    uint64_t seq;
    const int rv = holt_map_catch_up(f.pair.replica[0], &f.pair.now, &seq);
    CU_ASSERT(rv == HOLT_ERR_NOMEM || (rv == 0 && nth > 1));
    seq = rv == 0 ? seq : catch_up(&f);
    CU_ASSERT_FALSE(caught_up(&f, seq));
    CU_ASSERT(step_until_caught_up(&f, seq, LIMIT_MS));
    failed = f.heap.failed;
    maps_deinit(&f);
  }
}

/*--------------------------------------------------------------------
 * Marks; a NULL text means the whole map */

static uint64_t
mark_of(const struct maps *f, const char *text)
{
  uint8_t key[64];
  const size_t size = text == NULL ? 0 : pair_key(text, key);
  return holt_map_mark(f->pair.replica[0], text == NULL ? NULL : key, size);
}

static bool
has_missed(const struct maps *f, const char *text, uint64_t mark)
{
  uint8_t key[64];
  const size_t size = text == NULL ? 0 : pair_key(text, key);
  return holt_map_has_missed(f->pair.replica[0], text == NULL ? NULL : key,
                             size, mark);
}

/* End 1 changes a key that end 0 has read.  NULL is no value. */
static void
check_peer_change(const char *before, const char *after, bool in_netsplit)
{
  struct maps f;
  maps_init(&f, 2);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "other", "same"), 0);
  CU_ASSERT_EQUAL(before == NULL ? 0 : maps_put(&f, 0, "k", before), 0);
  pair_wait(&f.pair, 100);
  const uint64_t key = mark_of(&f, "k");
  const uint64_t other = mark_of(&f, "other");
  const uint64_t whole = mark_of(&f, NULL);
  if (in_netsplit) {
    cut_off(&f);
  }
  CU_ASSERT_EQUAL(
    after == NULL ? maps_delete(&f, 1, "k") : maps_put(&f, 1, "k", after), 0);
  CU_ASSERT_FALSE(has_missed(&f, "k", key) || has_missed(&f, NULL, whole));
  if (in_netsplit) {
    CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  }
  CU_ASSERT(step_until_caught_up(&f, catch_up(&f), 3000));
  CU_ASSERT(has_missed(&f, "k", key));
  CU_ASSERT(has_missed(&f, NULL, whole));
  CU_ASSERT_FALSE(has_missed(&f, "other", other));
  maps_deinit(&f);
}

static void
change_by_a_peer_is_a_missed_write(void)
{
  for (unsigned i = 0; i < 2; i++) {
    check_peer_change(NULL, "new", i == 1);
    check_peer_change("old", "new", i == 1);
    check_peer_change("old", NULL, i == 1);
  }
}

static void
own_write_and_a_heal_alone_are_no_missed_write(void)
{
  struct maps f;
  maps_init(&f, 2);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "old"), 0);
  pair_wait(&f.pair, 100);
  const uint64_t key = mark_of(&f, "k");
  const uint64_t whole = mark_of(&f, NULL);
  cut_off(&f);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "new"), 0);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  CU_ASSERT(step_until_caught_up(&f, catch_up(&f), 3000));
  CU_ASSERT_FALSE(has_missed(&f, "k", key) || has_missed(&f, NULL, whole));
  maps_deinit(&f);
}

static void
write_of_an_equal_value_is_no_missed_write(void)
{
  struct maps f;
  maps_init(&f, 2);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "same"), 0);
  pair_wait(&f.pair, 100);
  const uint64_t key = mark_of(&f, "k");
  const uint64_t whole = mark_of(&f, NULL);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "same"), 0);
  CU_ASSERT(step_until_caught_up(&f, catch_up(&f), 3000));
  CU_ASSERT_FALSE(has_missed(&f, "k", key) || has_missed(&f, NULL, whole));
  maps_deinit(&f);
}

void test_catch_up_suite(void);

void
test_catch_up_suite(void)
{
  CU_pSuite suite = CU_add_suite("catch_up", NULL, NULL);
  CU_ADD_TEST(suite, single_member_is_caught_up_at_once);
  CU_ADD_TEST(suite, each_catch_up_needs_new_answers_and_changes_no_key);
  CU_ADD_TEST(suite, replica_that_has_caught_up_has_the_missed_writes);
  CU_ADD_TEST(suite, member_behind_a_voucher_answers_through_it);
  CU_ADD_TEST(suite, busy_link_only_delays_a_catch_up);
  CU_ADD_TEST(suite, member_that_only_a_peer_reaches_is_awaited);
  CU_ADD_TEST(suite, majority_is_enough_after_the_limit);
  CU_ADD_TEST(suite, limit_does_not_replace_a_majority);
  CU_ADD_TEST(suite, only_a_minority_waits_for_a_greeting);
  CU_ADD_TEST(suite, catch_up_survives_each_failed_allocation);
  CU_ADD_TEST(suite, change_by_a_peer_is_a_missed_write);
  CU_ADD_TEST(suite, write_of_an_equal_value_is_no_missed_write);
  CU_ADD_TEST(suite, own_write_and_a_heal_alone_are_no_missed_write);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "heap.h"
#include "support/pair.h"

#define LIMIT_MS 30000u

struct fixture {
  struct heap heap;
  struct pair pair;
};

/* End 0 requires admission, and has met end 1.  End 2 is unknown to both. */
static void
begin(struct fixture *f)
{
  pair_begin(&f->pair, &f->heap, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3, 2);
  holt_replica_require_admission(f->pair.replica[0], LIMIT_MS);
  CU_ASSERT_EQUAL(pair_register(&f->pair, 1, "x", 1), 0);
  pair_wait(&f->pair, 10);
}

static uint64_t
ticket_of(const struct fixture *f, unsigned at)
{
  return holt_replica_admission(f->pair.replica[0],
                                f->pair.replica[at]->self->id);
}

static void
admit(struct fixture *f, unsigned at, uint64_t ticket)
{
  const struct holt_actor *const actor = f->pair.replica[at]->self;
  const struct holt_time now = pair_time(&f->pair, 0);
  holt_replica_admit(f->pair.replica[0], &now, actor->id, ticket,
                     actor->version);
}

static void
meet(struct fixture *f, unsigned at)
{
  CU_ASSERT_EQUAL(pair_connect(&f->pair, 0, at), 0);
  pair_wait(&f->pair, 5000);
}

static void
split_and_heal(struct fixture *f)
{
  pair_disconnect(&f->pair, 0, 1);
  pair_wait(&f->pair, 3000);
  meet(f, 1);
  CU_ASSERT_EQUAL(pair_holder(&f->pair, 0, "x"), 0);
}

static void
returning_member_is_shown_at_the_admitted_version(void)
{
  struct fixture f;
  begin(&f);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 1, "loser", 2), 0);
  split_and_heal(&f);
  CU_ASSERT_EQUAL(pair_unregister(&f.pair, 1, "loser"), 0);
  admit(&f, 1, ticket_of(&f, 1));
  CU_ASSERT_EQUAL(pair_holder(&f.pair, 0, "loser"), 0);
  pair_wait(&f.pair, 100);
  CU_ASSERT_EQUAL(pair_holder(&f.pair, 0, "x"), 11);
  CU_ASSERT_EQUAL(ticket_of(&f, 1), 0);
  pair_end(&f.pair, &f.heap);
}

static void
earlier_ticket_admits_nothing_and_the_limit_does(void)
{
  struct fixture f;
  begin(&f);
  split_and_heal(&f);
  const uint64_t earlier = ticket_of(&f, 1);
  split_and_heal(&f);
  admit(&f, 1, earlier);
  pair_wait(&f.pair, LIMIT_MS / 2);
  CU_ASSERT_EQUAL(pair_holder(&f.pair, 0, "x"), 0);
  pair_wait(&f.pair, LIMIT_MS / 2);
  CU_ASSERT_EQUAL(pair_holder(&f.pair, 0, "x"), 11);
  pair_end(&f.pair, &f.heap);
}

static bool
newcomer_waits(uint64_t after_ms, bool has_names)
{
  struct fixture f;
  begin(&f);
  pair_wait(&f.pair, after_ms);
  if (has_names) {
    CU_ASSERT_EQUAL(pair_register(&f.pair, 2, "y", 1), 0);
  }
  meet(&f, 2);
  const bool waits = ticket_of(&f, 2) != 0;
  CU_ASSERT_EQUAL(pair_holder(&f.pair, 0, "y"), has_names && !waits ? 12 : 0);
  pair_end(&f.pair, &f.heap);
  return waits;
}

static void
newcomer_waits_if_it_brings_names_to_a_settled_replica(void)
{
  CU_ASSERT(newcomer_waits(10000, true));
  CU_ASSERT_FALSE(newcomer_waits(10000, false));
  CU_ASSERT_FALSE(newcomer_waits(10, true));
}

void test_admission_suite(void);

void
test_admission_suite(void)
{
  CU_pSuite suite = CU_add_suite("admission", NULL, NULL);
  CU_ADD_TEST(suite, returning_member_is_shown_at_the_admitted_version);
  CU_ADD_TEST(suite, earlier_ticket_admits_nothing_and_the_limit_does);
  CU_ADD_TEST(suite, newcomer_waits_if_it_brings_names_to_a_settled_replica);
}

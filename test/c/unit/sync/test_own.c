/* SPDX-License-Identifier: Apache-2.0 */
#include <holt/replica.h>

#include <stdio.h>

#include <CUnit/CUnit.h>

#include "heap.h"
#include "support/pair.h"

struct fixture {
  struct heap heap;
  struct pair pair;
};

/* A name of a dead process is free at once; the rows go in slices. */
static void
dead_names_are_taken_over(void)
{
  struct fixture f;
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 2, 0);
  struct holt_replica *const r = f.pair.replica[0];
  for (unsigned i = 0; i < 300; i++) {
    char text[8];
    (void)snprintf(text, sizeof text, "%u", i);
    CU_ASSERT_EQUAL(pair_register(&f.pair, 0, text, 1), 0);
  }
  holt_replica_owner_dead(r, 1, 0);
  CU_ASSERT_EQUAL(pair_holder(&f.pair, 0, "7"), 0);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "7", 2), 0);
  CU_ASSERT_EQUAL(pair_holder(&f.pair, 0, "7"), 10);
  CU_ASSERT(holt_replica_wake(r));
  CU_ASSERT(!holt_replica_wake(r));
  struct holt_effect effect;
  unsigned polls = 0;
  do {
    holt_replica_poll(r, &f.pair.now, &effect);
    polls++;
  } while (effect.timeout_ms == 0 && polls < 100);
  CU_ASSERT(polls >= 3);
  CU_ASSERT_EQUAL(holt_replica_count(r), 1);
  CU_ASSERT_EQUAL(holt_replica_owner_add(r, 1, 0, 5), 0);
  CU_ASSERT(holt_replica_owner_forget(r, 1, 0));
  CU_ASSERT(!holt_replica_owner_forget(r, 2, 0));
  CU_ASSERT_EQUAL(pair_holder(&f.pair, 0, "7"), 10);
  pair_end(&f.pair, &f.heap);
}

void test_own_suite(void);

void
test_own_suite(void)
{
  CU_pSuite suite = CU_add_suite("own", NULL, NULL);
  CU_ADD_TEST(suite, dead_names_are_taken_over);
}

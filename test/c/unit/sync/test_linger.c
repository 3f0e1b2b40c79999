/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>
#include <stdio.h>

#include "heap.h"
#include "support/pair.h"

#define LINGER_MS 50u

struct fixture {
  struct heap heap;
  struct pair pair;
};

/* The first name leaves at once, and the second one lingers. */
static void
fixture_init(struct fixture *f)
{
  pair_begin(&f->pair, &f->heap, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3, 3);
  holt_replica_linger(f->pair.replica[0], LINGER_MS);
  CU_ASSERT_EQUAL(pair_register(&f->pair, 0, "first", 1), 0);
  pair_run(&f->pair);
  CU_ASSERT_EQUAL(pair_process(&f->pair, 1, "first"), 1);
  CU_ASSERT_EQUAL(pair_register(&f->pair, 0, "second", 2), 0);
  pair_run(&f->pair);
  CU_ASSERT_NOT_EQUAL(pair_process(&f->pair, 1, "second"), 2);
}

static void
changes_leave_together_after_the_wait(void)
{
  struct fixture f;
  fixture_init(&f);
  const unsigned before = f.pair.sent[HOLT_PACKET_DELTA];
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "third", 3), 0);
  pair_wait(&f.pair, LINGER_MS);
  CU_ASSERT_EQUAL(pair_process(&f.pair, 1, "second"), 2);
  CU_ASSERT_EQUAL(pair_process(&f.pair, 2, "third"), 3);
  CU_ASSERT(f.pair.sent[HOLT_PACKET_DELTA] - before <= 2);
  pair_end(&f.pair, &f.heap);
}

static void
flush_reaches_only_its_node(void)
{
  struct fixture f;
  fixture_init(&f);
  holt_replica_flush(f.pair.replica[0], (const uint8_t *)"b@x", 3);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(pair_process(&f.pair, 1, "second"), 2);
  CU_ASSERT_NOT_EQUAL(pair_process(&f.pair, 2, "second"), 2);
  holt_replica_flush(f.pair.replica[0], NULL, 0);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(pair_process(&f.pair, 2, "second"), 2);
  pair_end(&f.pair, &f.heap);
}

static void
many_changes_do_not_wait(void)
{
  struct fixture f;
  fixture_init(&f);
  for (unsigned i = 0; i < HOLT_HOLD_CHANGES; i++) {
    char name[16];
    (void)snprintf(name, sizeof name, "name%u", i);
    CU_ASSERT_EQUAL(pair_register(&f.pair, 0, name, 3), 0);
  }
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(pair_process(&f.pair, 1, "second"), 2);
  pair_end(&f.pair, &f.heap);
}

void test_linger_suite(void);

void
test_linger_suite(void)
{
  CU_pSuite suite = CU_add_suite("linger", NULL, NULL);
  CU_ADD_TEST(suite, changes_leave_together_after_the_wait);
  CU_ADD_TEST(suite, flush_reaches_only_its_node);
  CU_ADD_TEST(suite, many_changes_do_not_wait);
}

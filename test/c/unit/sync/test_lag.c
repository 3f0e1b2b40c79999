/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "heap.h"
#include "support/pair.h"

struct fixture {
  struct heap heap;
  struct pair pair;
};

static void
fixture_init(struct fixture *f)
{
  pair_begin(&f->pair, &f->heap, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 2, 2);
}

static void
fixture_deinit(struct fixture *f)
{
  pair_end(&f->pair, &f->heap);
}

/* Of b, as a sees it. */
static uint64_t
lag_ms(const struct fixture *f)
{
  return holt__lag_ms(pair_peer(&f->pair, 0, 1), f->pair.now.mono_ms);
}

static uint64_t
lag_bytes(const struct fixture *f)
{
  return holt__lag_bytes(f->pair.replica[0], pair_peer(&f->pair, 0, 1));
}

/* Who has everything does not lag, however long nothing has happened. */
static void
nothing_waits_while_all_is_acknowledged(void)
{
  struct fixture f;
  fixture_init(&f);
  CU_ASSERT_EQUAL(lag_ms(&f), 0);
  CU_ASSERT_EQUAL(pair_register_many(&f.pair, 0, 0, 10), 0);
  pair_run(&f.pair);
  pair_wait(&f.pair, 5000);
  CU_ASSERT_EQUAL(lag_ms(&f), 0);
  CU_ASSERT_EQUAL(lag_bytes(&f), 0);
  fixture_deinit(&f);
}

/* Of a peer that has stopped the oldest change counts, not the newest, and not
 * the pause before it. */
static void
oldest_change_counts(void)
{
  struct fixture f;
  fixture_init(&f);
  pair_wait(&f.pair, 5000);
  f.pair.cut = true;
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "first", 1), 0);
  pair_wait(&f.pair, 1000);
  const uint64_t bytes = lag_bytes(&f);
  CU_ASSERT(lag_ms(&f) >= 990 && lag_ms(&f) <= 1000);
  CU_ASSERT(bytes > 0);
  CU_ASSERT_EQUAL(pair_register_many(&f.pair, 0, 0, 10), 0);
  pair_wait(&f.pair, 1000);
  CU_ASSERT(lag_ms(&f) >= 1990 && lag_ms(&f) <= 2000);
  CU_ASSERT(lag_bytes(&f) >= 10 * bytes);
  f.pair.cut = false;
  pair_wait(&f.pair, 5000);
  CU_ASSERT_EQUAL(lag_ms(&f), 0);
  CU_ASSERT_EQUAL(lag_bytes(&f), 0);
  fixture_deinit(&f);
}

/* Who acknowledges all the time, but is never done, lags by what it is behind,
 * and not since the last time when it had everything. */
static void
steady_traffic_is_no_growing_lag(void)
{
  struct fixture f;
  fixture_init(&f);
  struct holt_replica *const a = f.pair.replica[0];
  struct holt_peer *const b = pair_peer(&f.pair, 0, 1);
  for (unsigned i = 0; i < 1000; i++) {
    f.pair.now.mono_ms += 10;
    CU_ASSERT_EQUAL(pair_register_many(&f.pair, 0, i, i + 1), 0);
    b->acked = i > 5 ? a->self->version - 5 : b->acked;
    holt__lag_look(a, b, f.pair.now.mono_ms);
    CU_ASSERT(i < 10 || (lag_ms(&f) >= 40 && lag_ms(&f) <= 100));
    CU_ASSERT(i < 10 || lag_bytes(&f) < a->bytes_put / 2 || i < 30);
  }
  fixture_deinit(&f);
}

void test_lag_suite(void);

void
test_lag_suite(void)
{
  CU_pSuite suite = CU_add_suite("lag", NULL, NULL);
  CU_ADD_TEST(suite, nothing_waits_while_all_is_acknowledged);
  CU_ADD_TEST(suite, oldest_change_counts);
  CU_ADD_TEST(suite, steady_traffic_is_no_growing_lag);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "heap.h"
#include "support/pair.h"

#define SETTLE_MS 6000u

struct fixture {
  struct heap heap;
  struct pair pair;
};

static void
watch(struct fixture *f, unsigned at)
{
  holt_replica_peer_watched(f->pair.replica[at], f->pair.peer[at][1 - at]);
}

static void
fixture_init(struct fixture *f)
{
  pair_begin(&f->pair, &f->heap, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 2, 2);
  watch(f, 0);
}

/* Whether the link carries nothing, once it has had time to settle. */
static bool
rests(struct fixture *f)
{
  pair_wait(&f->pair, SETTLE_MS);
  const unsigned before = f->pair.hellos + f->pair.sent[HOLT_PACKET_VECTOR];
  pair_wait(&f->pair, SETTLE_MS);
  return f->pair.hellos + f->pair.sent[HOLT_PACKET_VECTOR] == before;
}

static void
both_hosts_must_watch(void)
{
  struct fixture f;
  fixture_init(&f);
  CU_ASSERT_FALSE(rests(&f));
  watch(&f, 1);
  CU_ASSERT(rests(&f));
  pair_end(&f.pair, &f.heap);
}

static void
change_is_repeated_until_it_arrives(void)
{
  struct fixture f;
  fixture_init(&f);
  watch(&f, 1);
  CU_ASSERT(rests(&f));
  f.pair.cut = true;
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "name", 1), 0);
  CU_ASSERT_FALSE(rests(&f));
  f.pair.cut = false;
  pair_wait(&f.pair, 2 * f.pair.tuning.vector_interval_ms);
  CU_ASSERT_EQUAL(pair_process(&f.pair, 1, "name"), 1);
  pair_end(&f.pair, &f.heap);
}

static void
clock_step_is_reported(void)
{
  struct fixture f;
  fixture_init(&f);
  watch(&f, 1);
  CU_ASSERT(rests(&f));
  f.pair.skew_ms[0] += 60000;
  CU_ASSERT(rests(&f));
  CU_ASSERT_EQUAL(pair_peer(&f.pair, 1, 0)->clock_ms, 60000);
  pair_end(&f.pair, &f.heap);
}

/* One end acknowledges the delta, and each vector of the writer until that is
 * settled.  The other end has written nothing, and gets no ack. */
static void
most_vectors_need_no_ack(void)
{
  struct fixture f;
  fixture_init(&f);
  watch(&f, 1);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "name", 1), 0);
  CU_ASSERT(rests(&f));
  CU_ASSERT(f.pair.sent[HOLT_PACKET_ACK] < f.pair.sent[HOLT_PACKET_VECTOR]);
  pair_end(&f.pair, &f.heap);
}

void test_rest_suite(void);

void
test_rest_suite(void)
{
  CU_pSuite suite = CU_add_suite("rest", NULL, NULL);
  CU_ADD_TEST(suite, both_hosts_must_watch);
  CU_ADD_TEST(suite, change_is_repeated_until_it_arrives);
  CU_ADD_TEST(suite, clock_step_is_reported);
  CU_ADD_TEST(suite, most_vectors_need_no_ack);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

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

struct held {
  uint8_t bytes[256];
  size_t size;
};

static bool
copies_vector_of_second(struct pair *pair, unsigned from, unsigned to,
                        const struct holt_effect *effect)
{
  struct held *const held = pair->user;
  (void)to;
  if (from == 1 && effect->bytes[0] == HOLT_PACKET_VECTOR) {
    CU_ASSERT_FATAL(effect->size <= sizeof held->bytes);
    memcpy(held->bytes, effect->bytes, effect->size);
    held->size = effect->size;
  }
  return false;
}

/* The clock step wakes end 0, and end 1 answers with a final vector. */
static void
overtaken_final_vector_is_corrected(void)
{
  struct fixture f;
  struct held held;
  fixture_init(&f);
  watch(&f, 1);
  CU_ASSERT(rests(&f));
  f.pair.user = &held;
  f.pair.filter = copies_vector_of_second;
  f.pair.skew_ms[0] += 1000;
  CU_ASSERT(rests(&f));
  f.pair.filter = NULL;
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "name", 1), 0);
  CU_ASSERT(rests(&f));
  CU_ASSERT_EQUAL(pair_apply_from(&f.pair, 1, 0, held.bytes, held.size), 0);
  CU_ASSERT_FALSE(holt_replica_in_sync(f.pair.replica[0]));
  CU_ASSERT(rests(&f));
  CU_ASSERT(holt_replica_in_sync(f.pair.replica[0]));
  pair_end(&f.pair, &f.heap);
}

static bool
loses_all_of_first(struct pair *pair, unsigned from, unsigned to,
                   const struct holt_effect *effect)
{
  (void)pair;
  (void)to;
  (void)effect;
  return from == 0;
}

/* Nothing but the vector's flag differs, and an answer of the peer that does
 * not have it must not end the repeats. */
static void
end_of_a_member_is_repeated_until_it_arrives(void)
{
  struct fixture f;
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_MAP, 3, 3);
  watch(&f, 0);
  watch(&f, 1);
  pair_disconnect(&f.pair, 0, 2);
  pair_disconnect(&f.pair, 1, 2);
  pair_wait(&f.pair, 30000);
  CU_ASSERT(rests(&f));
  f.pair.filter = loses_all_of_first;
  holt__actor_end(f.pair.replica[0], pair_copy(&f.pair, 0, 2));
  pair_wait(&f.pair, 1100);
  pair_peer(&f.pair, 1, 0)->vector_at_ms = 0;
  pair_wait(&f.pair, 100);
  f.pair.filter = NULL;
  pair_wait(&f.pair, 1000);
  CU_ASSERT(pair_copy(&f.pair, 1, 2)->ended);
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
  CU_ADD_TEST(suite, overtaken_final_vector_is_corrected);
  CU_ADD_TEST(suite, end_of_a_member_is_repeated_until_it_arrives);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <holt/replica.h>

#include <CUnit/CUnit.h>

#include "heap.h"
#include "support/pair.h"

struct fixture {
  struct heap heap;
  struct pair pair;
};

/* What each refusal of register says. */
static void
register_says_what_is_wrong(void)
{
  struct fixture f;
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 2, 0);
  struct holt_replica *const r = f.pair.replica[0];
  uint8_t key[64];
  struct holt_registration x = { .key = key,
                                 .key_size = pair_key("x", key),
                                 .id = 1 };
  CU_ASSERT_EQUAL(holt_replica_register(r, &f.pair.now, &x, NULL),
                  HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(holt_replica_owner_add(r, 1, 0, 5), 0);
  CU_ASSERT_EQUAL(holt_replica_owner_add(r, 1, 0, 5), HOLT_ERR_EXISTS);
  x.value = key;
  x.value_size = f.pair.tuning.value_bytes_max + 1;
  CU_ASSERT_EQUAL(holt_replica_register(r, &f.pair.now, &x, NULL),
                  HOLT_ERR_TOO_LARGE);
  x.value_size = 0;
  x.flags = HOLT_REGISTER_REPLACES;
  x.replaces_actor = 10;
  x.replaces_birth = 1;
  CU_ASSERT_EQUAL(holt_replica_register(r, &f.pair.now, &x, NULL),
                  HOLT_ERR_NOT_FOUND);
  x.flags = 0;
  uint64_t birth = 0;
  CU_ASSERT_EQUAL(holt_replica_register(r, &f.pair.now, &x, &birth), 0);
  CU_ASSERT_EQUAL(birth, 1);
  CU_ASSERT_EQUAL(holt_replica_register(r, &f.pair.now, &x, NULL),
                  HOLT_ERR_EXISTS);
  x.flags = HOLT_REGISTER_REPLACES;
  x.replaces_birth = 2;
  CU_ASSERT_EQUAL(holt_replica_register(r, &f.pair.now, &x, NULL),
                  HOLT_ERR_EXISTS);
  x.flags = 0;
  holt_replica_owner_dead(r, 1, 0);
  holt_replica_owner_dead(r, 1, 0);
  holt_replica_owner_dead(r, 99, 0);
  CU_ASSERT_EQUAL(holt_replica_owner_add(r, 1, 0, 5), HOLT_ERR_DEAD);
  CU_ASSERT_EQUAL(holt_replica_register(r, &f.pair.now, &x, NULL),
                  HOLT_ERR_DEAD);
  CU_ASSERT_EQUAL(r->self->version, 1);
  pair_end(&f.pair, &f.heap);
}

/* What each refusal of update and unregister says; a birth stays, a seq does
 * not. */
static void
update_and_unregister_say_what_is_wrong(void)
{
  struct fixture f;
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 2, 0);
  struct holt_replica *const r = f.pair.replica[0];
  uint8_t bytes[8] = { 0 };
  uint64_t seq = 1;
  CU_ASSERT_EQUAL(holt_replica_unregister(r, 1, &seq), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(holt_replica_update(r, 1, &seq, NULL, 0), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "x", 1), 0);
  seq = 2;
  CU_ASSERT_EQUAL(holt_replica_update(r, 1, &seq, NULL, 0), HOLT_ERR_STALE);
  seq = 1;
  CU_ASSERT_EQUAL(
    holt_replica_update(r, 1, &seq, bytes, f.pair.tuning.value_bytes_max + 1),
    HOLT_ERR_TOO_LARGE);
  CU_ASSERT_EQUAL(holt_replica_update(r, 1, &seq, NULL, 0), 0);
  CU_ASSERT_EQUAL(seq, 2);
  struct holt_view view;
  CU_ASSERT(pair_find(&f.pair, 0, "x", &view));
  CU_ASSERT_EQUAL(view.seq, 2);
  CU_ASSERT_EQUAL(view.birth, 1);
  CU_ASSERT(view.local);
  CU_ASSERT_EQUAL(view.host, 1001);
  CU_ASSERT_EQUAL(holt_replica_unregister(r, 2, &seq), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(holt_replica_unregister(r, 1, &seq), 0);
  CU_ASSERT_EQUAL(seq, 3);
  CU_ASSERT(!pair_find(&f.pair, 0, "x", &view));

  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "y", 2), 0);
  holt_replica_owner_dead(r, 2, 0);
  seq = 4;
  CU_ASSERT_EQUAL(holt_replica_update(r, 4, &seq, NULL, 0), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(holt_replica_unregister(r, 4, &seq), HOLT_ERR_NOT_FOUND);
  pair_end(&f.pair, &f.heap);
}

void test_names_suite(void);

void
test_names_suite(void)
{
  CU_pSuite suite = CU_add_suite("names", NULL, NULL);
  CU_ADD_TEST(suite, register_says_what_is_wrong);
  CU_ADD_TEST(suite, update_and_unregister_say_what_is_wrong);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "support/maps.h"

/* All keys have the same hash. */
static uint32_t
add(struct holt_entries *entries, const char *key, uint64_t seq,
    enum holt_entry_state state)
{
  const struct holt_payload payload = { .type = HOLT_ENTRY_VALUE,
                                        .key = (const uint8_t *)key,
                                        .key_size = strlen(key) };
  const uint32_t ref = holt_entry_new(entries, &payload, 7, 0);
  holt_entry_at(entries, ref)->origin =
    holt_context_intern(&entries->context, 99);
  holt_entry_at(entries, ref)->seq = seq;
  holt_entry_set_state(entries, ref, state);
  return ref;
}

static void
state_decides_visibility(void)
{
  struct maps f;
  maps_init(&f, 1);
  struct holt_entries *const entries = holt_entries_of(f.pair.replica[0]);
  (void)add(entries, "b", 1, HOLT_STATE_LIVE);
  (void)add(entries, "ab", 2, HOLT_STATE_LIVE);
  const uint64_t without = entries->fingerprint;
  const uint32_t ref = add(entries, "a", 3, HOLT_STATE_STAGED);
  for (unsigned state = HOLT_STATE_STAGED; state <= HOLT_STATE_PINNED;
       state++) {
    const bool visible = state == HOLT_STATE_LIVE || state == HOLT_STATE_DOOMED;
    struct holt_siblings siblings;
    holt_entry_set_state(entries, ref, (enum holt_entry_state)state);
    holt_entries_find(entries, (const uint8_t *)"a", 1, 7, &siblings);
    CU_ASSERT_EQUAL(siblings.count, visible ? 1 : 0);
    CU_ASSERT_EQUAL(siblings.staged_count, state == HOLT_STATE_STAGED ? 1 : 0);
    CU_ASSERT_EQUAL(entries->fingerprint != without, visible);
    CU_ASSERT_EQUAL(holt_origin_at(&entries->context, 1)->count,
                    visible ? 3 : 2);
  }
  maps_deinit(&f);
}

static void
cursor_survives_the_removal_of_its_entry(void)
{
  for (unsigned at = 0; at < 3; at++) {
    struct maps f;
    uint32_t refs[4];
    maps_init(&f, 1);
    struct holt_entries *const entries = holt_entries_of(f.pair.replica[0]);
    for (unsigned i = 0; i < 3; i++) {
      refs[i] = add(entries, "a", i + 1, HOLT_STATE_LIVE);
    }
    entries->cursors[0] = refs[at];
    holt_entry_free(entries, refs[at]);
    refs[3] = add(entries, "a", 4, HOLT_STATE_LIVE);
    CU_ASSERT_EQUAL(holt_entry_after(entries, 1, 0), refs[at + 1]);
    CU_ASSERT_EQUAL(maps_stored(&f, 0), 3);
    maps_deinit(&f);
  }
}

/* A merge allocates all of its entries before it indexes the first. */
static void
index_grows_during_a_merge(void)
{
  struct maps f;
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_MAP, 2, 0);
  maps_write_range(&f, 0, 0, 20000, "");
  CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 20000));
  size_t buckets = 0;
  for (uint64_t cursor = 0; cursor < HOLT_INDEX_SCAN_END; buckets++) {
    uint32_t ref;
    cursor =
      holt_index_scan(&holt_entries_of(f.pair.replica[1])->index, cursor, &ref);
  }
  CU_ASSERT(buckets >= 10000);
  maps_deinit(&f);
}

void test_entries_suite(void);

void
test_entries_suite(void)
{
  CU_pSuite suite = CU_add_suite("entries", NULL, NULL);
  CU_ADD_TEST(suite, state_decides_visibility);
  CU_ADD_TEST(suite, cursor_survives_the_removal_of_its_entry);
  CU_ADD_TEST(suite, index_grows_during_a_merge);
}

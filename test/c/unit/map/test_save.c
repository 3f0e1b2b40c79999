/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/saved.h"

static void
begin(struct maps *f, struct saved *saved)
{
  maps_init_apart(f, 2);
  maps_write_range(f, 0, 0, 30, "old");
  saved_take(saved, f->pair.replica[0]);
  CU_ASSERT_FATAL(saved->count > 3);
}

static void
load_restores_the_state(void)
{
  struct maps f;
  struct saved saved;
  begin(&f, &saved);
  for (unsigned i = 0; i < 2; i++) {
    CU_ASSERT_EQUAL(saved_load(&saved, f.pair.replica[1]), 0);
    CU_ASSERT_EQUAL(maps_count_range(&f, 1, 0, 30, "old"), 30);
    CU_ASSERT(maps_converged(&f, 30));
  }
  maps_deinit(&f);
}

static void
old_snapshot_restores_nothing_deleted(void)
{
  struct maps f;
  struct saved saved;
  struct maps_changes changes;
  begin(&f, &saved);
  maps_write_range(&f, 0, 0, 10, NULL);
  maps_write_range(&f, 0, 10, 20, "new");
  maps_watch(&f, 0, &changes);
  CU_ASSERT_EQUAL(saved_load(&saved, f.pair.replica[0]), 0);
  CU_ASSERT_EQUAL(saved_load(&saved, f.pair.replica[1]), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "own", "1"), 0);
  CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
  pair_run(&f.pair);
  CU_ASSERT(changes.added == 1 && changes.updated == 0 && changes.removed == 0);
  CU_ASSERT(maps_converged(&f, 21));
  maps_deinit(&f);
}

static void
bad_chunk_discards_the_load(void)
{
  struct maps f;
  struct saved saved;
  begin(&f, &saved);
  CU_ASSERT_EQUAL(saved_load_chunk(&saved, 0, f.pair.replica[1]), HOLT_MORE);
  CU_ASSERT_EQUAL(saved_load_chunk(&saved, 2, f.pair.replica[1]), HOLT_ERR_GAP);
  saved.offsets[saved.count]--;
  CU_ASSERT_EQUAL(saved_load(&saved, f.pair.replica[1]), HOLT_ERR_MALFORMED);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[1]), 0);
  saved.offsets[saved.count]++;
  CU_ASSERT_EQUAL(saved_load(&saved, f.pair.replica[1]), 0);
  CU_ASSERT(maps_converged(&f, 30));
  maps_deinit(&f);
}

static void
unfinished_load_does_not_block_replication(void)
{
  struct maps f;
  struct saved saved;
  begin(&f, &saved);
  CU_ASSERT_EQUAL(saved_load_chunk(&saved, 0, f.pair.replica[1]), HOLT_MORE);
  CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
  CU_ASSERT_EQUAL(saved_load_chunk(&saved, 1, f.pair.replica[1]),
                  HOLT_ERR_BUSY);
  pair_wait(&f.pair, 5000);
  CU_ASSERT(maps_converged(&f, 30));
  maps_deinit(&f);
}

static void
calls_out_of_order_are_refused(void)
{
  struct maps f;
  const uint8_t *bytes;
  size_t size;
  maps_init(&f, 1);
  CU_ASSERT_EQUAL(holt_map_save_next(f.pair.replica[0], &bytes, &size),
                  HOLT_ERR_STALE);
  CU_ASSERT_EQUAL(holt_map_save_begin(f.pair.replica[0]), 0);
  CU_ASSERT_EQUAL(holt_map_save_begin(f.pair.replica[0]), HOLT_ERR_BUSY);
  maps_deinit(&f);
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_DUPLICATE, 1, 1);
  CU_ASSERT_EQUAL(holt_map_save_begin(f.pair.replica[0]), HOLT_ERR_POLICY);
  CU_ASSERT_EQUAL(holt_map_load(f.pair.replica[0], &f.pair.now, NULL, 0),
                  HOLT_ERR_POLICY);
  maps_deinit(&f);
}

void test_save_suite(void);

void
test_save_suite(void)
{
  CU_pSuite suite = CU_add_suite("save", NULL, NULL);
  CU_ADD_TEST(suite, load_restores_the_state);
  CU_ADD_TEST(suite, old_snapshot_restores_nothing_deleted);
  CU_ADD_TEST(suite, bad_chunk_discards_the_load);
  CU_ADD_TEST(suite, unfinished_load_does_not_block_replication);
  CU_ADD_TEST(suite, calls_out_of_order_are_refused);
}

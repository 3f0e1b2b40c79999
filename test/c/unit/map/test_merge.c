/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/saved.h"

/* End 0 has k0 to k9.  It stages a snapshot in which end 1 has overwritten k0
 * to k4, deleted k5 to k7, and added k10 and k11. */
static void
begin(struct maps *f)
{
  struct saved saved;
  maps_init_apart(f, 2);
  maps_write_range(f, 1, 10, 12, "new");
  maps_write_range(f, 0, 0, 10, "old");
  saved_copy(f->pair.replica[0], f->pair.replica[1]);
  maps_write_range(f, 1, 0, 5, "new");
  maps_write_range(f, 1, 5, 8, NULL);
  saved_take(&saved, f->pair.replica[1]);
  saved_stage(&saved, f->pair.replica[0]);
}

/* Returns whether the merge is still running. */
static bool
merge(struct maps *f, size_t budget)
{
  CU_ASSERT_EQUAL(holt__merge_poll(f->pair.replica[0], &budget), 0);
  return holt_map_is_merging(holt_map_of(f->pair.replica[0]));
}

static void
each_key_changes_in_one_step(void)
{
  struct maps f;
  struct maps_changes changes;
  begin(&f);
  maps_watch(&f, 0, &changes);
  for (unsigned before = 0; merge(&f, 1);) {
    const unsigned now = changes.added + changes.updated + changes.removed;
    CU_ASSERT(now <= before + 1);
    before = now;
    CU_ASSERT_EQUAL(maps_count_range(&f, 0, 0, 5, NULL), 0);
    CU_ASSERT_EQUAL(holt_map_save_begin(f.pair.replica[0]), HOLT_ERR_BUSY);
  }
  CU_ASSERT(changes.added == 2 && changes.updated == 5 && changes.removed == 3);
  CU_ASSERT(maps_converged(&f, 9));
  maps_deinit(&f);
}

static void
local_writes_at_every_step(void)
{
  bool running = true;
  for (size_t steps = 0; running; steps++) {
    struct maps f;
    begin(&f);
    running = merge(&f, steps);
    const bool seen = maps_reads(&f, 0, "k2", "new");
    CU_ASSERT_EQUAL(maps_delete(&f, 0, "k2"), 0);
    CU_ASSERT_EQUAL(maps_delete(&f, 0, "k8"), 0);
    CU_ASSERT_EQUAL(maps_put(&f, 0, "k6", "own"), 0);
    CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
    pair_run(&f.pair);
    CU_ASSERT(maps_all_read(&f, "k2", seen ? NULL : "new"));
    CU_ASSERT(maps_all_read(&f, "k6", "own"));
    CU_ASSERT(maps_converged(&f, seen ? 8 : 9));
    maps_deinit(&f);
  }
}

/* maps_deinit() checks for leaks. */
static void
shutdown_at_every_step(void)
{
  bool running = true;
  for (size_t steps = 0; running; steps++) {
    struct maps f;
    begin(&f);
    running = merge(&f, steps);
    while (!holt_replica_drain(f.pair.replica[0], 1)) {
    }
    CU_ASSERT_EQUAL(maps_stored(&f, 0), 0);
    maps_deinit(&f);
  }
}

static void
inconsistent_snapshots_are_refused(void)
{
  uint8_t key[64];
  const struct holt_payload value = { .type = HOLT_ENTRY_VALUE,
                                      .key = key,
                                      .key_size = pair_key("x", key) };
  struct holt_payload anchor = value;
  anchor.type = HOLT_ENTRY_ANCHOR;
  const struct holt_chunk_item origin = { .tag = HOLT_CHUNK_HEAD,
                                          .last = { 99, 2 } };
  const struct holt_chunk_item cases[][2] = {
    /* An entry without an origin, and one beyond its origin's last dot. */
    { { .tag = HOLT_CHUNK_ENTRY, .payload = value }, origin },
    { origin, { .tag = HOLT_CHUNK_ENTRY, .skip = 2, .payload = value } },
    /* Dots that the receiver has not seen, or has not written. */
    { origin, { .tag = HOLT_CHUNK_LIVE, .count = 1 } },
    { origin, { .tag = HOLT_CHUNK_HEAD, .last = { 10, 2 } } },
    /* An entry of a supervisor. */
    { origin, { .tag = HOLT_CHUNK_ENTRY, .payload = anchor } }
  };
  struct maps f;
  maps_init(&f, 1);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "1"), 0);
  const uint64_t digest = holt_map_digest(f.pair.replica[0]);
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    struct holt_buf out;
    holt_buf_init(&out, &f.heap.mem, 0);
    holt_map_packet_write(&out, HOLT_PACKET_MAP_CHUNK,
                          &(struct holt_map_packet){ .last = true });
    holt_chunk_item_write(&out, &cases[i][0]);
    holt_chunk_item_write(&out, &cases[i][1]);
    CU_ASSERT_EQUAL(
      holt_map_load(f.pair.replica[0], &f.pair.now, out.data, out.size),
      HOLT_ERR_MALFORMED);
    CU_ASSERT_EQUAL(holt_map_digest(f.pair.replica[0]), digest);
    holt_buf_deinit(&out);
  }
  maps_deinit(&f);
}

void test_merge_suite(void);

void
test_merge_suite(void)
{
  CU_pSuite suite = CU_add_suite("merge", NULL, NULL);
  CU_ADD_TEST(suite, each_key_changes_in_one_step);
  CU_ADD_TEST(suite, local_writes_at_every_step);
  CU_ADD_TEST(suite, shutdown_at_every_step);
  CU_ADD_TEST(suite, inconsistent_snapshots_are_refused);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "prng.h"
#include "support/saved.h"

#define KEYS 40u

struct reading {
  struct holt_snapshot *snapshot;
  uint64_t digest;
  struct saved saved;
};

/* Ends 0 and 1 stream to each other.  End 2 reaches end 0 only by snapshot. */
static void
random_write(struct maps *f, struct prng *prng)
{
  const unsigned at = (unsigned)prng_below(prng, 3);
  const unsigned key = (unsigned)prng_below(prng, KEYS);
  const bool deletes =
    maps_count_range(f, at, key, key + 1, "1") == 1 && prng_chance(prng, 1, 3);
  maps_write_range(f, at, key, key + 1, deletes ? NULL : "1");
  if (prng_chance(prng, 1, 10)) {
    struct saved saved;
    saved_take(&saved, f->pair.replica[2]);
    saved_stage(&saved, f->pair.replica[0]);
  }
  pair_run(&f->pair);
}

/* Reads one chunk.  After the last, checks the snapshot in a new end 3. */
static bool
read_chunk(struct maps *f, struct reading *reading)
{
  struct holt_buf out;
  holt_buf_init(&out, &f->heap.mem, 0);
  const int rv =
    holt__snapshot_read(f->pair.replica[0], reading->snapshot, NULL, 0, &out);
  CU_ASSERT(rv >= 0 && out.size <= 200);
  saved_add(&reading->saved, out.data, out.size);
  holt_buf_deinit(&out);
  if (rv == 0) {
    holt_replica_delete(f->pair.replica[3]);
    CU_ASSERT_FATAL(pair_replica_new(&f->pair, 3, 13) == 0);
    CU_ASSERT_EQUAL(saved_load(&reading->saved, f->pair.replica[3]), 0);
    CU_ASSERT_EQUAL(holt_map_digest(f->pair.replica[3]), reading->digest);
  }
  return rv == 0;
}

static void
overlapping_snapshots_ignore_later_writes(void)
{
  struct maps f;
  struct reading readings[4] = { { .snapshot = NULL } };
  struct prng prng;
  unsigned checked = 0;
  prng_init(&prng, 1);
  maps_init_apart(&f, 4);
  CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
  for (unsigned i = 0; i < 2000; i++) {
    struct reading *const reading = &readings[prng_below(&prng, 4)];
    random_write(&f, &prng);
    if (reading->snapshot == NULL) {
      *reading =
        (struct reading){ .snapshot = holt__snapshot_open(f.pair.replica[0]),
                          .digest = holt_map_digest(f.pair.replica[0]) };
      continue;
    }
    const bool done = read_chunk(&f, reading);
    checked += done ? 1 : 0;
    if (done || prng_chance(&prng, 1, 30)) {
      holt__snapshot_close(holt_map_of(f.pair.replica[0]), reading->snapshot);
      reading->snapshot = NULL;
    }
  }
  CU_ASSERT(checked > 50);
  for (unsigned i = 0; i < 4; i++) {
    if (readings[i].snapshot != NULL) {
      holt__snapshot_close(holt_map_of(f.pair.replica[0]),
                           readings[i].snapshot);
    }
  }
  maps_write_range(&f, 0, 0, KEYS, "2");
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(maps_stored(&f, 0), KEYS);
  maps_deinit(&f);
}

static void
snapshot_pins_only_its_own_state(void)
{
  struct maps f;
  maps_init(&f, 1);
  maps_write_range(&f, 0, 0, 300, "1");
  CU_ASSERT_EQUAL(holt_map_save_begin(f.pair.replica[0]), 0);
  for (unsigned i = 0; i < 5; i++) {
    maps_write_range(&f, 0, 0, 300, "2");
  }
  CU_ASSERT_EQUAL(maps_stored(&f, 0), 600);
  holt_map_save_end(f.pair.replica[0]);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(maps_stored(&f, 0), 300);
  maps_deinit(&f);
}

void test_snapshot_suite(void);

void
test_snapshot_suite(void)
{
  CU_pSuite suite = CU_add_suite("snapshot", NULL, NULL);
  CU_ADD_TEST(suite, overlapping_snapshots_ignore_later_writes);
  CU_ADD_TEST(suite, snapshot_pins_only_its_own_state);
}

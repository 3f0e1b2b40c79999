/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/maps.h"

static void
acknowledged_deltas_are_freed(void)
{
  struct maps f;
  maps_init(&f, 3);
  maps_write_range(&f, 0, 0, 100, "1");
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 100));
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_DELTAS], 2);
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_CHUNK], 0);
  CU_ASSERT(holt_map_of(f.pair.replica[0])->log.first == NULL);
  maps_deinit(&f);
}

static bool
isolates_last(struct pair *pair, unsigned from, unsigned to,
              const struct holt_effect *effect)
{
  (void)pair;
  (void)effect;
  return from == 2 || to == 2;
}

/* End 2 stalls, and end 1 keeps up.  Afterwards both get deltas again. */
static void
overflow_falls_back_to_a_snapshot(void)
{
  struct maps f;
  maps_init(&f, 3);
  const struct holt_queue *const log = &holt_map_of(f.pair.replica[0])->log;
  f.pair.filter = isolates_last;
  while (log->end < UINT64_C(4) * HOLT_LOG_BYTES_MAX) {
    maps_write_range(&f, 0, 0, 100, "1");
    pair_run(&f.pair);
    CU_ASSERT(holt_queue_size(log) < HOLT_LOG_BYTES_MAX + 100);
  }
  maps_write_range(&f, 0, 0, 50, NULL);
  f.pair.filter = NULL;
  pair_wait(&f.pair, 2000);
  CU_ASSERT(maps_converged(&f, 50));
  CU_ASSERT_EQUAL(maps_put(&f, 0, "later", "1"), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 51));
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_CHUNK], 1);
  maps_deinit(&f);
}

static void
burst_beyond_the_log_needs_no_timer(void)
{
  struct maps f;
  maps_init(&f, 2);
  while (holt_map_of(f.pair.replica[0])->log.start == 0) {
    maps_write_range(&f, 0, 0, 100, "1");
  }
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 100));
  maps_deinit(&f);
}

static void
value_larger_than_a_packet_travels_alone(void)
{
  static const uint8_t value[6 + 0x18000] = { 131, 109, 0, 1, 0x80, 0 };
  struct maps f;
  struct holt_view view;
  uint8_t key[64];
  const size_t size = pair_key("large", key);
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_MAP, 3, 2);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "small", "1"), 0);
  CU_ASSERT_EQUAL(holt_map_put(f.pair.replica[0], &f.pair.now, key, size, value,
                               sizeof value),
                  0);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
  pair_run(&f.pair);
  for (unsigned at = 1; at < 3; at++) {
    CU_ASSERT(holt_map_get(f.pair.replica[at], key, size, &view) &&
              view.value_size == sizeof value);
  }
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_DELTAS], 2);
  CU_ASSERT(maps_converged(&f, 2));
  maps_deinit(&f);
}

void test_outbox_suite(void);

void
test_outbox_suite(void)
{
  CU_pSuite suite = CU_add_suite("outbox", NULL, NULL);
  CU_ADD_TEST(suite, acknowledged_deltas_are_freed);
  CU_ADD_TEST(suite, overflow_falls_back_to_a_snapshot);
  CU_ADD_TEST(suite, burst_beyond_the_log_needs_no_timer);
  CU_ADD_TEST(suite, value_larger_than_a_packet_travels_alone);
}

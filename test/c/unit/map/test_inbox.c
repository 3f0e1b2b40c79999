/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "support/maps.h"

/* End 2 gets a delete before the put that it removes. */
static void
delta_waits_for_its_dependencies(void)
{
  struct maps f;
  struct maps_changes changes;
  uint8_t late[128];
  maps_init(&f, 3);
  maps_watch(&f, 2, &changes);
  f.pair.filter = pair_loses_second_to_third;
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "1"), 0);
  CU_ASSERT(pair_step(&f.pair, 1));
  const size_t size = f.pair.size;
  CU_ASSERT_FATAL(f.pair.bytes[0] == HOLT_PACKET_MAP_DELTAS &&
                  size <= sizeof late);
  memcpy(late, f.pair.bytes, size);
  CU_ASSERT_EQUAL(maps_delete(&f, 0, "k"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "effect", "1"), 0);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[2]), 0);
  for (unsigned copies = 0; copies < 2; copies++) {
    CU_ASSERT_EQUAL(pair_apply_from(&f.pair, 1, 2, late, size), 0);
    pair_run(&f.pair);
    CU_ASSERT(maps_converged(&f, 1));
  }
  CU_ASSERT(changes.added == 2 && changes.removed == 1);
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_CHUNK], 0);
  maps_deinit(&f);
}

static void
dependency_on_a_dead_writer_is_pulled(void)
{
  struct maps f;
  maps_init(&f, 3);
  f.pair.filter = pair_loses_second_to_third;
  CU_ASSERT_EQUAL(maps_put(&f, 1, "cause", "1"), 0);
  pair_run(&f.pair);
  maps_kill(&f, 1);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "effect", "1"), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 2));
  maps_deinit(&f);
}

static void
deltas_are_relayed_around_a_broken_link(void)
{
  struct maps f;
  maps_init(&f, 3);
  pair_disconnect(&f.pair, 0, 2);
  pair_wait(&f.pair, 3000);
  maps_write_range(&f, 0, 0, 20, "1");
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 20));
  maps_write_range(&f, 2, 0, 10, NULL);
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 10));
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_CHUNK], 0);
  maps_deinit(&f);
}

/* Gives end 0 a put that end 1 never applied, as the next of its empty log. */
static int
send_put(struct maps *f, uint64_t origin, uint64_t seq)
{
  uint8_t key[64];
  uint8_t packet[128] = { HOLT_PACKET_MAP_DELTAS, 0 };
  struct holt_queue *const log = &holt_map_of(f->pair.replica[1])->log;
  uint8_t *const at = holt_varint_put(packet + 2, log->end);
  const struct holt_map_delta delta = { .dot = { origin, seq },
                                        .payload = { .type = HOLT_ENTRY_VALUE,
                                                     .key = key,
                                                     .key_size =
                                                       pair_key("k", key) } };
  const size_t size = holt_map_delta_size(&delta);
  holt_map_delta_write(at, &delta);
  log->end += size;
  log->start = log->end;
  holt_map_peer(pair_peer(&f->pair, 1, 0))->sent = log->end;
  return pair_apply_from(&f->pair, 1, 0, packet, (size_t)(at - packet) + size);
}

static void
delta_in_the_receivers_name_is_refused(void)
{
  struct maps f;
  maps_init(&f, 2);
  CU_ASSERT_EQUAL(send_put(&f, 10, 1), 0);
  CU_ASSERT_EQUAL(pair_counters(&f.pair, 0).refused[-HOLT_ERR_MALFORMED], 1);
  CU_ASSERT(maps_converged(&f, 0));
  maps_deinit(&f);
}

static void
undeliverable_deltas_are_bounded_and_dropped(void)
{
  struct maps f;
  int rv = 0;
  maps_init(&f, 2);
  for (unsigned i = 0; i < HOLT_LOG_BYTES_MAX / 16 && rv == 0; i++) {
    rv = send_put(&f, 99, 2);
  }
  CU_ASSERT_EQUAL(rv, HOLT_ERR_LIMIT);
  pair_wait(&f.pair, 3000);
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_CHUNK], 1);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "real", "1"), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 1));
  maps_deinit(&f);
}

void test_inbox_suite(void);

void
test_inbox_suite(void)
{
  CU_pSuite suite = CU_add_suite("inbox", NULL, NULL);
  CU_ADD_TEST(suite, delta_waits_for_its_dependencies);
  CU_ADD_TEST(suite, dependency_on_a_dead_writer_is_pulled);
  CU_ADD_TEST(suite, deltas_are_relayed_around_a_broken_link);
  CU_ADD_TEST(suite, delta_in_the_receivers_name_is_refused);
  CU_ADD_TEST(suite, undeliverable_deltas_are_bounded_and_dropped);
}

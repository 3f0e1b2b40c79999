/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/mesh.h"

static void
known_entries_are_not_sent(void)
{
  struct maps f;
  maps_init(&f, 2);
  maps_write_range(&f, 0, 0, 500, "1");
  pair_run(&f.pair);
  pair_unlink(&f.pair);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k7", "2"), 0);
  CU_ASSERT_EQUAL(maps_delete(&f, 0, "k300"), 0);
  CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 499));
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_CHUNK], 1);
  CU_ASSERT(f.pair.bytes_sent[HOLT_PACKET_MAP_CHUNK] < 100);
  maps_deinit(&f);
}

static bool
loses_later_pulls(struct pair *pair, unsigned from, unsigned to,
                  const struct holt_effect *effect)
{
  (void)from;
  (void)to;
  return effect->bytes[0] == HOLT_PACKET_MAP_PULL &&
         pair->sent[HOLT_PACKET_MAP_PULL] > 1;
}

static void
unacknowledged_push_stops_and_expires(void)
{
  struct maps f;
  maps_init_apart(&f, 2);
  f.pair.replica[0]->tuning.window_bytes = 1000;
  maps_write_range(&f, 0, 0, 200, "1");
  f.pair.filter = loses_later_pulls;
  CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
  pair_run(&f.pair);
  const size_t sent = f.pair.bytes_sent[HOLT_PACKET_MAP_CHUNK];
  CU_ASSERT(sent > 800 && sent < 1200);
  maps_write_range(&f, 0, 0, 200, NULL);
  CU_ASSERT(maps_stored(&f, 0) > 100);
  pair_wait(&f.pair, (HOLT_SERVE_INTERVALS + 1) * UINT64_C(1000));
  CU_ASSERT_EQUAL(maps_stored(&f, 0), 0);
  maps_deinit(&f);
}

static void
joiners_wait_for_a_free_snapshot(void)
{
  struct mesh mesh;
  mesh_init(&mesh, HOLT_POLICY_MAP);
  struct holt_replica *const sender = mesh_start(&mesh, 0, 0);
  sender->tuning.message_bytes_max = 200;
  sender->tuning.window_bytes = 200;
  for (unsigned i = 1; i <= 50; i++) {
    const char text[] = { (char)i, 0 };
    uint8_t key[64];
    CU_ASSERT_EQUAL(
      holt_map_put(sender, &mesh.now, key, pair_key(text, key), NULL, 0), 0);
  }
  for (unsigned at = 1; at <= HOLT_SNAPSHOTS_MAX + 3; at++) {
    (void)mesh_start(&mesh, at, at);
    mesh_connect(&mesh, 0, at);
  }
  CU_ASSERT(mesh_settle(&mesh, 0, 100) && mesh_converged(&mesh, 50));
  mesh_deinit(&mesh);
}

void test_push_suite(void);

void
test_push_suite(void)
{
  CU_pSuite suite = CU_add_suite("push", NULL, NULL);
  CU_ADD_TEST(suite, known_entries_are_not_sent);
  CU_ADD_TEST(suite, unacknowledged_push_stops_and_expires);
  CU_ADD_TEST(suite, joiners_wait_for_a_free_snapshot);
}

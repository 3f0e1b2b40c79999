/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/mesh.h"
#include "support/saved.h"

static size_t
heads(const struct holt_replica *replica)
{
  return holt__frontier_size(holt_map_of(replica));
}

static void
heads_are_the_concurrent_writes(void)
{
  struct maps f;
  maps_init(&f, 4);
  for (unsigned at = 0; at < 3; at++) {
    maps_write_range(&f, at, 0, 2, "1");
  }
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(heads(f.pair.replica[3]), 3);
  maps_kill(&f, 3);
  maps_restart(&f, 3, 50);
  pair_wait(&f.pair, 1000);
  CU_ASSERT_EQUAL(heads(f.pair.replica[3]), 3);
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "k0"), 0);
  pair_run(&f.pair);
  for (unsigned at = 0; at < 4; at++) {
    CU_ASSERT_EQUAL(heads(f.pair.replica[at]), 1);
    const struct holt_dot head =
      holt__frontier_dot(holt_map_of(f.pair.replica[at]), 0);
    CU_ASSERT(head.origin == 11 && head.seq == 3);
  }
  maps_deinit(&f);
}

static void
reader_collapses_the_heads_of_departed_writers(void)
{
  struct maps f;
  maps_init_apart(&f, 2);
  for (unsigned i = 0; i < 200; i++) {
    maps_write_range(&f, 1, i, i + 1, "1");
    saved_copy(f.pair.replica[1], f.pair.replica[0]);
    CU_ASSERT(heads(f.pair.replica[0]) <= 40);
    maps_kill(&f, 1);
    CU_ASSERT_FATAL(pair_replica_new(&f.pair, 1, 100 + i) == 0);
  }
  CU_ASSERT_EQUAL(pair_link(&f.pair), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_converged(&f, 200));
  maps_deinit(&f);
}

/* Collapsing is a write, and so a new head for all the other members. */
static void
collapsing_ends_in_a_large_star(void)
{
  struct mesh mesh;
  mesh_init(&mesh, HOLT_POLICY_MAP);
  (void)mesh_start(&mesh, 0, 0);
  for (unsigned at = 1; at < MESH_NODES; at++) {
    (void)mesh_start(&mesh, at, at);
    mesh_connect(&mesh, 0, at);
  }
  for (unsigned i = 0; i < 3; i++) {
    CU_ASSERT(mesh_settle(&mesh, 1000, 200));
  }
  for (unsigned at = 1; at < MESH_NODES; at++) {
    const char text[] = { (char)('0' + at), 0 };
    uint8_t key[64];
    CU_ASSERT_EQUAL(holt_map_put(mesh.nodes[at].replica, &mesh.now, key,
                                 pair_key(text, key), NULL, 0),
                    0);
  }
  for (unsigned i = 0; i < 2; i++) {
    CU_ASSERT(mesh_settle(&mesh, 1000, 100));
  }
  CU_ASSERT(mesh_converged(&mesh, MESH_NODES - 1));
  mesh_deinit(&mesh);
}

void test_frontier_suite(void);

void
test_frontier_suite(void)
{
  CU_pSuite suite = CU_add_suite("frontier", NULL, NULL);
  CU_ADD_TEST(suite, heads_are_the_concurrent_writes);
  CU_ADD_TEST(suite, reader_collapses_the_heads_of_departed_writers);
  CU_ADD_TEST(suite, collapsing_ends_in_a_large_star);
}

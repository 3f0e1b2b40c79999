/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/hosts.h"
#include "support/mesh.h"
#include "support/saved.h"

#define CROWD (2 * HOLT_SIBLINGS_KEPT)

static void
start_child(struct mesh *mesh, unsigned at)
{
  uint8_t id[64];
  uint64_t seq;
  mesh->now.wall_ms++;
  CU_ASSERT_EQUAL(holt_child_run(mesh->nodes[at].replica, &mesh->now, id,
                                 hosts_id(7, id), NULL, 0, true, &seq),
                  0);
}

static void
siblings_are_bounded_and_the_newest_is_read(void)
{
  struct maps f;
  maps_init_apart(&f, 2);
  for (unsigned i = 1; i <= 100; i++) {
    const char value[] = { (char)i, 0 };
    f.pair.now.wall_ms++;
    CU_ASSERT_EQUAL(maps_put(&f, 1, "k", value), 0);
    saved_copy(f.pair.replica[1], f.pair.replica[0]);
    CU_ASSERT(maps_reads(&f, 0, "k", value));
    const unsigned stored = (unsigned)maps_stored(&f, 0);
    CU_ASSERT(i <= CROWD ? stored == i : stored <= CROWD);
    maps_kill(&f, 1);
    CU_ASSERT_FATAL(pair_replica_new(&f.pair, 1, 100 + i) == 0);
  }
  CU_ASSERT_EQUAL(maps_delete(&f, 0, "k"), 0);
  CU_ASSERT_EQUAL(maps_stored(&f, 0), 0);
  maps_deinit(&f);
}

/* Nodes 0 and 1 learn of too many concurrent starts, in different orders. */
static void
merged_starts_keep_the_child(void)
{
  const unsigned starts = HOLT_SIBLINGS_KEPT + 1;
  struct mesh mesh;
  mesh_init(&mesh, HOLT_POLICY_CHILDREN);
  struct holt_replica *const left = mesh_start(&mesh, 0, 0);
  struct holt_replica *const right = mesh_start(&mesh, 1, 1);
  for (unsigned at = 2; at < 2 + starts; at++) {
    (void)mesh_start(&mesh, at, at);
    start_child(&mesh, at);
  }
  for (unsigned i = 0; i < starts; i++) {
    saved_copy(mesh.nodes[2 + i].replica, left);
    saved_copy(mesh.nodes[1 + starts - i].replica, right);
  }
  CU_ASSERT(holt_map_written(left) > 0 && holt_map_written(right) > 0);
  saved_copy(left, right);
  CU_ASSERT_EQUAL(holt_map_count(right), 1);
  mesh_deinit(&mesh);
}

/* If all members answered a crowded key with a claim, it would stay crowded. */
static void
large_cluster_settles_after_concurrent_starts(void)
{
  struct mesh mesh;
  struct holt_child child;
  uint8_t id[64];
  mesh_init(&mesh, HOLT_POLICY_CHILDREN);
  for (unsigned at = 0; at < 40; at++) {
    (void)mesh_start(&mesh, at, at);
    for (unsigned other = 0; other < at; other++) {
      mesh_connect(&mesh, at, other);
    }
  }
  CU_ASSERT(mesh_settle(&mesh, 0, 50));
  for (unsigned at = 0; at < 40; at++) {
    start_child(&mesh, at);
  }
  CU_ASSERT(mesh_settle(&mesh, 0, 50));
  CU_ASSERT(mesh_converged(&mesh, 1));
  CU_ASSERT(
    holt_child_get(mesh.nodes[0].replica, id, hosts_id(7, id), &child) &&
    child.here);
  mesh_deinit(&mesh);
}

/* The new start is unconfirmed, so the terminated claim has the higher rank. */
static void
terminated_claim_is_not_reasserted(void)
{
  struct hosts f;
  struct holt_child child;
  hosts_init(&f, 3, 2);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, 7), 0);
  hosts_run(&f);
  saved_copy(f.pair.replica[0], f.pair.replica[2]);
  CU_ASSERT_EQUAL(hosts_end(&f, 2, 7), 0);
  CU_ASSERT_EQUAL(hosts_start(&f, 2, 7), 0);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  hosts_wait(&f, 5000);
  CU_ASSERT(hosts_get(&f, 1, 7, &child) && child.owner == 12);
  CU_ASSERT_EQUAL(hosts_where(&f, 7), 1u << 2);
  hosts_deinit(&f);
}

static void
delete_works_without_memory(void)
{
  struct maps f;
  maps_init(&f, 2);
  maps_write_range(&f, 0, 0, 10, "1");
  pair_run(&f.pair);
  f.heap.fail_at = 1;
  f.heap.fail_after = true;
  maps_write_range(&f, 0, 0, 10, NULL);
  f.heap.fail_at = 0;
  pair_run(&f.pair);
  CU_ASSERT(f.heap.failed && maps_converged(&f, 0));
  maps_deinit(&f);
}

void test_update_suite(void);

void
test_update_suite(void)
{
  CU_pSuite suite = CU_add_suite("update", NULL, NULL);
  CU_ADD_TEST(suite, siblings_are_bounded_and_the_newest_is_read);
  CU_ADD_TEST(suite, merged_starts_keep_the_child);
  CU_ADD_TEST(suite, large_cluster_settles_after_concurrent_starts);
  CU_ADD_TEST(suite, terminated_claim_is_not_reasserted);
  CU_ADD_TEST(suite, delete_works_without_memory);
}

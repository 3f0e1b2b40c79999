/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include <CUnit/CUnit.h>

#include "support/mesh.h"

static int
fill_in_two_orders(struct holt_mem *mem, void *arg)
{
  (void)arg;
  struct holt_context contexts[2];
  for (unsigned side = 0; side < 2; side++) {
    struct holt_context *const context = &contexts[side];
    holt_context_init(context, mem, (struct holt_hash_seed){ side, 2 });
    for (uint64_t i = 1; i <= 200; i++) {
      const uint64_t id = side == 0 ? i : 201 - i;
      if (holt_context_intern(context, id) == 0) {
        CU_ASSERT_EQUAL(holt_context_find(context, id), 0);
      }
      const uint32_t origin = holt_context_intern(context, id);
      CU_ASSERT_EQUAL(origin, i);
      holt_context_advance(context, origin, i);
      holt_context_advance(context, origin, HOLT_SEQ_MAX - id);
      holt_context_advance(context, origin, i);
    }
    for (uint64_t id = 1; id <= 200; id++) {
      CU_ASSERT_EQUAL(holt_context_seq(context, id), HOLT_SEQ_MAX - id);
    }
    CU_ASSERT_EQUAL(holt_context_seq(context, 201), 0);
  }
  CU_ASSERT_EQUAL(contexts[0].digest, contexts[1].digest);
  holt_context_advance(&contexts[0], 1, HOLT_SEQ_MAX);
  CU_ASSERT(contexts[0].digest != contexts[1].digest);
  holt_context_deinit(&contexts[0]);
  holt_context_deinit(&contexts[1]);
  return 0;
}

static void
union_ignores_order_and_failed_allocations(void)
{
  CU_ASSERT(heap_fail_each(fill_in_two_orders, NULL, NULL));
}

static int
put(struct mesh *mesh, unsigned at)
{
  uint8_t key[64];
  return holt_map_put(mesh->nodes[at].replica, &mesh->now, key,
                      pair_key("k", key), NULL, 0);
}

/* A new incarnation puts the key, hands it to node 0, and departs.  It pulls
 * nothing, which keeps the test linear. */
static void
visit(struct mesh *mesh, unsigned name, bool graceful)
{
  struct holt_replica *const visitor = mesh_start(mesh, 1, name);
  mesh->nodes[1].never_pulls = true;
  CU_ASSERT_FATAL(put(mesh, 1) == 0);
  mesh_connect(mesh, 0, 1);
  CU_ASSERT_FATAL(mesh_settle(mesh, 0, 20));
  CU_ASSERT_FATAL(
    holt_replica_reached(mesh->nodes[0].replica, visitor->self->id, 1));
  if (graceful) {
    holt_replica_goodbye(visitor, HOLT_GOODBYE_ENDED);
    CU_ASSERT_FATAL(mesh_settle(mesh, 0, 20));
  }
  mesh_kill(mesh, 1);
}

static void
check_usable(struct mesh *mesh)
{
  uint8_t key[64];
  CU_ASSERT_EQUAL(put(mesh, 0), 0);
  struct holt_replica *const joiner = mesh_start(mesh, 1, UINT32_MAX);
  mesh_connect(mesh, 0, 1);
  CU_ASSERT(mesh_settle(mesh, 0, 2000) && mesh_converged(mesh, 1));
  CU_ASSERT_EQUAL(put(mesh, 1), 0);
  CU_ASSERT(mesh_settle(mesh, 0, 20) && mesh_converged(mesh, 1));
  CU_ASSERT_EQUAL(holt_map_delete(joiner, &mesh->now, key, pair_key("k", key)),
                  0);
  CU_ASSERT(mesh_settle(mesh, 0, 20) && mesh_converged(mesh, 0));
  mesh_kill(mesh, 1);
}

/* One visit every six hours.  Half have a new name, and two thirds crash. */
static void
departed_incarnation_costs_32_bytes(void)
{
  const unsigned visits = 100000;
  struct mesh mesh;
  mesh_init(&mesh, HOLT_POLICY_MAP);
  (void)mesh_start(&mesh, 0, 0);
  const size_t empty = mesh.nodes[0].heap.mem.bytes;
  for (unsigned i = 0; i < visits; i++) {
    visit(&mesh, i % 2 == 0 ? 1 : 2 + i, i % 3 == 0);
    CU_ASSERT_FATAL(mesh_settle(&mesh, UINT64_C(6) * 3600 * 1000, 20));
  }
  const size_t kept = mesh.nodes[0].heap.mem.bytes - empty;
  printf("(%.1f bytes) ", (double)kept / visits);
  CU_ASSERT(kept <= (size_t)32 * visits);
  check_usable(&mesh);
  mesh_deinit(&mesh);
}

/* None is absent for long enough to be forgotten. */
static void
crash_loop_under_new_names_is_bounded(void)
{
  struct mesh mesh;
  mesh_init(&mesh, HOLT_POLICY_MAP);
  const struct holt_replica *const survivor = mesh_start(&mesh, 0, 0);
  for (unsigned i = 1; i <= HOLT_DEPARTED_MAX + 100; i++) {
    visit(&mesh, i, false);
    CU_ASSERT_FATAL(mesh_settle(&mesh, 1000, 20));
  }
  CU_ASSERT(survivor->rows.actor_count <= HOLT_DEPARTED_MAX + 2);
  check_usable(&mesh);
  mesh_deinit(&mesh);
}

void test_context_suite(void);

void
test_context_suite(void)
{
  CU_pSuite suite = CU_add_suite("context", NULL, NULL);
  CU_ADD_TEST(suite, union_ignores_order_and_failed_allocations);
  CU_ADD_TEST(suite, departed_incarnation_costs_32_bytes);
  CU_ADD_TEST(suite, crash_loop_under_new_names_is_bounded);
}

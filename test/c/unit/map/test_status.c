/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/maps.h"

/* How many of its two peers have yet to acknowledge this end's writes. */
static size_t
unacked(const struct holt_replica *replica)
{
  struct holt_acks acks;
  holt_replica_acks(replica, holt_map_written(replica), &acks);
  CU_ASSERT_EQUAL(acks.members, 2);
  return acks.members - acks.acked;
}

/* The second write reaches end 2 late, in a snapshot. */
static void
check_acks(struct maps *f)
{
  const struct holt_replica *const writer = f->pair.replica[0];
  CU_ASSERT_EQUAL(maps_put(f, 0, "k", "1"), 0);
  CU_ASSERT_EQUAL(unacked(writer), 2);
  pair_run(&f->pair);
  CU_ASSERT_EQUAL(unacked(writer), 0);
  f->pair.filter = pair_loses_second_to_third;
  CU_ASSERT_EQUAL(maps_put(f, 1, "k", "2"), 0);
  pair_run(&f->pair);
  CU_ASSERT_EQUAL(maps_put(f, 0, "k", "3"), 0);
  pair_run(&f->pair);
  CU_ASSERT(maps_reads(f, 2, "k", "1"));
  CU_ASSERT_EQUAL(unacked(writer), 1);
  CU_ASSERT(!holt_replica_in_sync(writer));
  f->pair.filter = NULL;
  pair_wait(&f->pair, 5000);
  CU_ASSERT(maps_all_read(f, "k", "3"));
  CU_ASSERT_EQUAL(unacked(writer), 0);
  CU_ASSERT(holt_replica_in_sync(writer));
}

static void
only_applied_writes_are_acknowledged(void)
{
  struct maps f;
  maps_init(&f, 3);
  check_acks(&f);
  maps_deinit(&f);
}

static void
acknowledgements_are_relayed(void)
{
  struct maps f;
  maps_init(&f, 3);
  pair_disconnect(&f.pair, 0, 2);
  pair_wait(&f.pair, 3000);
  check_acks(&f);
  maps_deinit(&f);
}

static void
status_reveals_a_lost_last_delta(void)
{
  struct maps f;
  maps_init(&f, 2);
  f.pair.filter = pair_loses_deltas;
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "1"), 0);
  pair_run(&f.pair);
  f.pair.filter = NULL;
  pair_wait(&f.pair, 1100);
  CU_ASSERT(maps_converged(&f, 1));
  maps_deinit(&f);
}

static int
send_status(struct maps *f, const struct holt_map_packet *status)
{
  struct holt_buf out;
  holt_buf_init(&out, &f->heap.mem, 0);
  holt_map_packet_write(&out, HOLT_PACKET_MAP_STATUS, status);
  holt_dot_write(&out, (struct holt_dot){ 99, 1 });
  const int rv = pair_apply_from(&f->pair, 1, 0, out.data, out.size);
  holt_buf_deinit(&out);
  return rv;
}

static void
dots_that_nobody_wrote_are_refused(void)
{
  struct maps f;
  maps_init(&f, 2);
  CU_ASSERT_EQUAL(send_status(&f, &(struct holt_map_packet){ .applied = 1 }),
                  HOLT_ERR_MALFORMED);
  CU_ASSERT_EQUAL(send_status(&f, &(struct holt_map_packet){ .digest = 1 }), 0);
  pair_wait(&f.pair, 5000);
  CU_ASSERT_EQUAL(f.pair.sent[HOLT_PACKET_MAP_CHUNK], 1);
  CU_ASSERT_EQUAL(pair_counters(&f.pair, 0).refused[-HOLT_ERR_MALFORMED], 2);
  maps_deinit(&f);
}

void test_status_suite(void);

void
test_status_suite(void)
{
  CU_pSuite suite = CU_add_suite("status", NULL, NULL);
  CU_ADD_TEST(suite, only_applied_writes_are_acknowledged);
  CU_ADD_TEST(suite, acknowledgements_are_relayed);
  CU_ADD_TEST(suite, status_reveals_a_lost_last_delta);
  CU_ADD_TEST(suite, dots_that_nobody_wrote_are_refused);
}

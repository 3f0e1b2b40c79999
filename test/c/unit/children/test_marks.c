/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "children/children_state.h"
#include "support/hosts.h"

static constexpr unsigned child = 7;

static int
revoke(struct hosts *hosts, unsigned at, uint64_t token)
{
  const struct holt_time now = pair_time(&hosts->pair, at);
  uint8_t id[64];
  uint64_t seq;
  return holt_child_revoke(hosts->pair.replica[at], &now, id,
                           hosts_id(child, id), token, &seq);
}

static int
end_revoked(struct hosts *hosts, unsigned at, uint64_t token)
{
  const struct holt_time now = pair_time(&hosts->pair, at);
  uint8_t id[64];
  uint64_t seq;
  return holt_child_end_revoked(hosts->pair.replica[at], &now, id,
                                hosts_id(child, id), token, &seq);
}

static struct holt_dot
origin_at(const struct hosts *hosts, unsigned at)
{
  struct holt_child record;
  struct holt_dot origin = {};
  if (hosts_get(hosts, at, child, &record)) {
    holt_child_origin(&record, &origin.origin, &origin.seq);
  }
  return origin;
}

static int
was_dropped(const struct hosts *hosts, unsigned at, struct holt_dot origin)
{
  return holt_child_was_dropped(hosts->pair.replica[at], origin.origin,
                                origin.seq);
}

static void
revoked_start_ends_only_with_the_other_starts(void)
{
  struct hosts hosts;
  hosts_init(&hosts, 2, 2);
  hosts_wait(&hosts, 3000);
  pair_disconnect(&hosts.pair, 0, 1);
  CU_ASSERT_EQUAL(hosts_start(&hosts, 0, child), 0);
  hosts_wait(&hosts, 10000);
  CU_ASSERT_EQUAL(hosts_start(&hosts, 1, child), 0);
  CU_ASSERT_EQUAL(revoke(&hosts, 1, 42), 0);
  CU_ASSERT_EQUAL(pair_connect(&hosts.pair, 0, 1), 0);
  hosts_wait(&hosts, 10000);
  CU_ASSERT_EQUAL(hosts_where(&hosts, child), 1);
  CU_ASSERT_EQUAL(end_revoked(&hosts, 0, 42), HOLT_ERR_NOT_FOUND);
  hosts_deinit(&hosts);
}

static void
revoked_start_is_dropped_by_its_owner(void)
{
  struct hosts hosts;
  hosts_init(&hosts, 2, 2);
  CU_ASSERT_EQUAL(hosts_start(&hosts, 0, child), 0);
  hosts_wait(&hosts, 3000);
  const struct holt_dot origin = origin_at(&hosts, 1);
  const unsigned runs = hosts.tasks[0][HOLT_TASK_RUN];
  CU_ASSERT_EQUAL(revoke(&hosts, 1, 42), 0);
  hosts_wait(&hosts, 100);
  CU_ASSERT_EQUAL(hosts.tasks[0][HOLT_TASK_RUN], runs + 1);
  CU_ASSERT_EQUAL(holt_map_count(hosts.pair.replica[0]), 1);
  CU_ASSERT_EQUAL(end_revoked(&hosts, 0, 43), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(end_revoked(&hosts, 1, 42), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(was_dropped(&hosts, 1, origin), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(end_revoked(&hosts, 0, 42), 0);
  hosts_wait(&hosts, 100);
  CU_ASSERT_EQUAL(holt_map_count(hosts.pair.replica[1]), 0);
  CU_ASSERT_EQUAL(was_dropped(&hosts, 1, origin), 0);
  hosts_deinit(&hosts);
}

static void
drop_spares_a_later_renewal(void)
{
  struct hosts hosts;
  hosts_init(&hosts, 2, 2);
  struct holt_replica *const replica = hosts.pair.replica[0];
  const struct holt_time now = pair_time(&hosts.pair, 0);
  uint8_t id[64];
  const size_t size = hosts_id(child, id);
  uint64_t seq;
  CU_ASSERT_EQUAL(hosts_start(&hosts, 0, child), 0);
  const struct holt_dot origin = origin_at(&hosts, 0);
  CU_ASSERT_EQUAL(holt_child_note_drop(replica, &now, id, size), 0);
  CU_ASSERT_EQUAL(holt_child_renew(replica, id, size, &seq), 0);
  CU_ASSERT_EQUAL(holt_child_drop(replica, &now, id, size, &seq),
                  HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(holt_child_note_drop(replica, &now, id, size), 0);
  CU_ASSERT_EQUAL(holt_child_drop(replica, &now, id, size, &seq), 0);
  hosts_wait(&hosts, 100);
  CU_ASSERT_EQUAL(holt_map_count(hosts.pair.replica[1]), 0);
  CU_ASSERT_EQUAL(was_dropped(&hosts, 1, origin), 0);
  hosts_deinit(&hosts);
}

static void
old_marks_make_room_for_new_ones(void)
{
  constexpr uint64_t last = HOLT_MARKS_KEPT + 500;
  struct hosts hosts;
  hosts_init(&hosts, 2, 1);
  for (uint64_t token = 1; token <= last; token++) {
    CU_ASSERT_EQUAL(revoke(&hosts, 0, token), 0);
  }
  CU_ASSERT_EQUAL(pair_connect(&hosts.pair, 0, 1), 0);
  hosts_wait(&hosts, 3000);
  const struct holt_marks *const marks =
    &holt_children_of(hosts.pair.replica[1])->marks;
  CU_ASSERT_EQUAL(marks->counts[HOLT_MARK_REVOKED], HOLT_MARKS_KEPT);
  for (uint64_t token = last - 1000; token <= last; token++) {
    CU_ASSERT_EQUAL(hosts_start(&hosts, 1, child), 0);
    CU_ASSERT_EQUAL(end_revoked(&hosts, 1, token), 0);
  }
  hosts_deinit(&hosts);
}

static void
id_at_the_limit_is_refused(void)
{
  static uint8_t id[HOLT_KEY_BYTES_LIMIT] = { 109 };
  struct hosts hosts;
  uint64_t seq;
  holt_be_write(id + 1, 4, sizeof id - 5);
  hosts_init(&hosts, 2, 2);
  const struct holt_time now = pair_time(&hosts.pair, 0);
  CU_ASSERT_EQUAL(
    holt_child_revoke(hosts.pair.replica[0], &now, id, sizeof id, 1, &seq),
    HOLT_ERR_TOO_LARGE);
  hosts_deinit(&hosts);
}

void test_marks_suite(void);

void
test_marks_suite(void)
{
  CU_pSuite suite = CU_add_suite("marks", nullptr, nullptr);
  CU_ADD_TEST(suite, revoked_start_ends_only_with_the_other_starts);
  CU_ADD_TEST(suite, revoked_start_is_dropped_by_its_owner);
  CU_ADD_TEST(suite, drop_spares_a_later_renewal);
  CU_ADD_TEST(suite, old_marks_make_room_for_new_ones);
  CU_ADD_TEST(suite, id_at_the_limit_is_refused);
}

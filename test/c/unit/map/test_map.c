/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include <CUnit/CUnit.h>

#include "support/maps.h"

/*--------------------------------------------------------------------
 * Entries */

static void
entries_come_and_go(void)
{
  struct maps f;
  maps_init(&f, 3);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "1"), 0);
  CU_ASSERT(maps_reads(&f, 0, "k", "1"));
  CU_ASSERT(maps_reads(&f, 1, "k", NULL));
  pair_run(&f.pair);
  CU_ASSERT(maps_all_read(&f, "k", "1"));
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "2"), 0);
  CU_ASSERT(maps_reads(&f, 1, "k", "2"));
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "3"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "empty", ""), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_all_read(&f, "k", "3"));
  CU_ASSERT(maps_all_read(&f, "empty", ""));
  pair_wait(&f.pair, 5000);
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[at]), 2);
    CU_ASSERT_EQUAL(maps_stored(&f, at), 2);
  }
  CU_ASSERT_EQUAL(maps_delete(&f, 2, "k"), 0);
  CU_ASSERT(maps_reads(&f, 2, "k", NULL));
  CU_ASSERT_EQUAL(maps_delete(&f, 2, "k"), HOLT_ERR_NOT_FOUND);
  CU_ASSERT_EQUAL(maps_delete(&f, 2, "never"), HOLT_ERR_NOT_FOUND);
  pair_run(&f.pair);
  CU_ASSERT(maps_all_read(&f, "k", NULL));
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[0]), 1);
  pair_wait(&f.pair, 10000);
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT_EQUAL(maps_stored(&f, at), 1);
  }
  maps_deinit(&f);
}

/* Of two puts that have not seen each other the newer is read, and a delete
 * takes away what it has seen only. */
static void
puts_win_over_deletes(void)
{
  struct maps f;
  maps_init(&f, 3);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "1"), 0);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "k"), 0);
  f.pair.now.mono_ms += 5;
  f.pair.now.wall_ms += 5;
  CU_ASSERT_EQUAL(maps_put(&f, 2, "k", "2"), 0);
  CU_ASSERT_EQUAL(maps_delete(&f, 0, "k"), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_all_read(&f, "k", "2"));

  f.pair.now.wall_ms += 5;
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "older"), 0);
  f.pair.now.wall_ms += 5;
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "newer"), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_all_read(&f, "k", "newer"));
  CU_ASSERT_EQUAL(maps_delete(&f, 2, "k"), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_all_read(&f, "k", NULL));
  pair_wait(&f.pair, 10000);
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT_EQUAL(maps_stored(&f, at), 0);
    CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[at]), 0);
  }
  maps_deinit(&f);
}

/* End 2 hears from who had a key before it hears from who has put over that. */
static void
replaced_is_never_missing(void)
{
  struct maps f;
  maps_init(&f, 3);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "1"), 0);
  pair_run(&f.pair);
  f.pair.filter = pair_loses_second_to_third;
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "2"), 0);
  pair_run(&f.pair);
  CU_ASSERT(maps_reads(&f, 0, "k", "2"));
  CU_ASSERT(maps_reads(&f, 2, "k", "1"));
  struct maps_changes changes;
  maps_watch(&f, 2, &changes);
  pair_wait(&f.pair, 5000);
  f.pair.filter = NULL;
  pair_wait(&f.pair, 10000);
  CU_ASSERT(maps_all_read(&f, "k", "2"));
  CU_ASSERT(changes.updated == 1 && changes.removed == 0);
  CU_ASSERT_EQUAL(maps_stored(&f, 2), 1);
  maps_deinit(&f);
}

/*--------------------------------------------------------------------
 * Watching */

struct watched {
  unsigned types[5];
  char last[64];
};

static void
on_change(void *user, const struct holt_change *change)
{
  struct watched *const watched = user;
  watched->types[change->type]++;
  const struct holt_view *const view =
    change->type == HOLT_CHANGE_UNREGISTERED ? &change->before : &change->now;
  CU_ASSERT(view->key_size > 0);
  snprintf(watched->last, sizeof watched->last, "%s", maps_text(view));
}

static void
changes_are_those_of_what_is_read(void)
{
  struct maps f;
  maps_init(&f, 2);
  struct watched watched = { .types = { 0 } };
  holt_replica_watch(f.pair.replica[0], on_change, &watched);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "1"), 0);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_REGISTERED], 1);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "2"), 0);
  pair_wait(&f.pair, 10000);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_UPDATED], 1);
  CU_ASSERT_STRING_EQUAL(watched.last, "2");
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "k"), 0);
  pair_wait(&f.pair, 10000);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_REGISTERED], 1);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_UPDATED], 1);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_UNREGISTERED], 1);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_MEMBER_UP], 0);
  maps_deinit(&f);
}

/* Each write is one change for the peers, also when several travel together. */
static void
puts_are_seen_in_one_step(void)
{
  struct maps f;
  maps_init(&f, 3);
  struct watched watched = { .types = { 0 } };
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "1"), 0);
  pair_run(&f.pair);
  holt_replica_watch(f.pair.replica[2], on_change, &watched);
  pair_disconnect(&f.pair, 0, 2);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "2"), 0);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_UPDATED], 1);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "3"), 0);
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "k"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "4"), 0);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_UPDATED], 2);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_REGISTERED], 1);
  CU_ASSERT_EQUAL(watched.types[HOLT_CHANGE_UNREGISTERED], 1);
  CU_ASSERT_STRING_EQUAL(watched.last, "4");
  maps_deinit(&f);
}

/*--------------------------------------------------------------------
 * Memory */

static int
scenario_without_memory(struct holt_mem *mem, void *arg)
{
  (void)arg;
  struct maps f;
  int rv = pair_init_ends(&f.pair, mem, HOLT_POLICY_MAP, 2);
  if (rv != 0) {
    return rv;
  }
  rv = pair_link(&f.pair);
  if (rv != 0) {
    pair_deinit(&f.pair);
    return rv;
  }
  pair_wait(&f.pair, 100);
  const int first = maps_put(&f, 0, "k", "1");
  pair_wait(&f.pair, 3000);
  const int second = maps_put(&f, 1, "k", "2");
  CU_ASSERT(second != 0 || maps_reads(&f, 1, "k", "2"));
  pair_wait(&f.pair, 3000);
  /* It may have got lost on the way so far; then the delete has not seen it. */
  const char *const seen = maps_reads(&f, 0, "k", "2") ? NULL : "2";
  const int third = maps_delete(&f, 0, "k");
  CU_ASSERT(third != 0 || maps_reads(&f, 0, "k", NULL));
  pair_wait(&f.pair, 10000);
  CU_ASSERT(first != 0 || second != 0 || third != 0 ||
            (maps_reads(&f, 0, "k", seen) && maps_reads(&f, 1, "k", seen)));
  rv = first != 0 ? first : second != 0 ? second : third;
  pair_deinit(&f.pair);
  return rv == HOLT_ERR_NOT_FOUND ? HOLT_ERR_NOMEM : rv;
}

static void
nothing_is_lost_without_memory(void)
{
  uint64_t requests;
  CU_ASSERT(heap_fail_each(scenario_without_memory, NULL, &requests));
  CU_ASSERT(requests > 20);
}

void test_map_suite(void);

void
test_map_suite(void)
{
  CU_pSuite suite = CU_add_suite("map", NULL, NULL);
  CU_ADD_TEST(suite, entries_come_and_go);
  CU_ADD_TEST(suite, puts_win_over_deletes);
  CU_ADD_TEST(suite, replaced_is_never_missing);
  CU_ADD_TEST(suite, changes_are_those_of_what_is_read);
  CU_ADD_TEST(suite, puts_are_seen_in_one_step);
  CU_ADD_TEST(suite, nothing_is_lost_without_memory);
}

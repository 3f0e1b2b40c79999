/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "heap.h"
#include "support/pair.h"

struct fixture {
  struct heap heap;
  struct pair pair;
};

static void
fixture_init(struct fixture *f, unsigned ends)
{
  pair_begin(&f->pair, &f->heap, HOLT_POLICY_GROUP, ends, 0);
  CU_ASSERT_EQUAL_FATAL(pair_connect_all(&f->pair), 0);
  pair_run(&f->pair);
}

/* What a visit has seen, and when it has seen enough. */
struct seen {
  size_t count;
  size_t max;
  size_t of[PAIR_ENDS];
};

static bool
see(void *user, const struct holt_view *view)
{
  struct seen *const seen = user;
  seen->of[view->actor - 10]++;
  return ++seen->count < seen->max;
}

static size_t
members(const struct pair *pair, unsigned at, const char *text, bool own,
        struct seen *seen, size_t max)
{
  uint8_t key[64];
  const size_t size = pair_key(text, key);
  *seen = (struct seen){ .max = max };
  return holt_replica_members(pair->replica[at], key, size, own,
                              max > 0 ? see : NULL, seen);
}

/* Each member's rows are listed apart, own ones alone, and no more than wanted;
 * who is out of sight is left out as a whole. */
static void
members_are_listed_by_whose_they_are(void)
{
  struct fixture f;
  fixture_init(&f, 3);
  for (uint32_t i = 0; i < 60; i++) {
    CU_ASSERT_EQUAL(pair_register(&f.pair, i % 3, "room", 1 + i), 0);
  }
  CU_ASSERT_EQUAL(pair_register(&f.pair, 1, "hall", 7), 0);
  pair_run(&f.pair);
  struct seen seen;
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT_EQUAL(members(&f.pair, at, "room", false, &seen, 100), 60);
    CU_ASSERT_EQUAL(seen.count, 60);
    CU_ASSERT_EQUAL(members(&f.pair, at, "room", true, &seen, 100), 20);
    CU_ASSERT_EQUAL(seen.count, 20);
    CU_ASSERT_EQUAL(seen.of[at], 20);
    CU_ASSERT_EQUAL(members(&f.pair, at, "room", false, &seen, 25), 60);
    CU_ASSERT_EQUAL(seen.count, 25);
    CU_ASSERT_EQUAL(members(&f.pair, at, "room", false, &seen, 0), 60);
    /* A row that is alone under its key. */
    CU_ASSERT_EQUAL(members(&f.pair, at, "hall", false, &seen, 100), 1);
    CU_ASSERT_EQUAL(seen.of[1], 1);
    CU_ASSERT_EQUAL(members(&f.pair, at, "hall", true, &seen, 100),
                    at == 1 ? 1 : 0);
    CU_ASSERT_EQUAL(members(&f.pair, at, "cellar", false, &seen, 100), 0);
  }
  holt_replica_owner_dead(f.pair.replica[0], 1, 0);
  CU_ASSERT_EQUAL(members(&f.pair, 0, "room", true, &seen, 100), 20);
  CU_ASSERT_EQUAL(seen.count, 19);
  pair_disconnect(&f.pair, 0, 1);
  pair_disconnect(&f.pair, 1, 2);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(members(&f.pair, 0, "room", false, &seen, 100), 39);
  CU_ASSERT_EQUAL(seen.of[1], 0);
  CU_ASSERT_EQUAL(members(&f.pair, 0, "hall", false, &seen, 100), 0);
  pair_end(&f.pair, &f.heap);
}

/* Which members have how many. */
struct spread {
  size_t members;
  size_t own;
  size_t at[PAIR_ENDS];
};

static void
see_member(void *user, const struct holt_member *member, bool own, size_t count)
{
  struct spread *const spread = user;
  spread->members++;
  spread->own += own ? count : 0;
  spread->at[member->node[0] - 'a'] += count;
}

static void
spread_of(const struct pair *pair, unsigned at, const char *text,
          struct spread *spread)
{
  uint8_t key[64];
  const size_t size = pair_key(text, key);
  *spread = (struct spread){ .members = 0 };
  holt_replica_spread(pair->replica[at], key, size, see_member, spread);
}

static void
group_is_spread_over_members(void)
{
  struct fixture f;
  fixture_init(&f, 3);
  for (uint32_t i = 0; i < 9; i++) {
    CU_ASSERT_EQUAL(pair_register(&f.pair, i < 6 ? 0 : 2, "room", 1 + i), 0);
  }
  CU_ASSERT_EQUAL(pair_register(&f.pair, 1, "hall", 1), 0);
  pair_run(&f.pair);
  struct spread spread;
  spread_of(&f.pair, 0, "room", &spread);
  CU_ASSERT(spread.members == 2 && spread.own == 6);
  CU_ASSERT(spread.at[0] == 6 && spread.at[2] == 3);
  spread_of(&f.pair, 1, "room", &spread);
  CU_ASSERT(spread.members == 2 && spread.own == 0);
  spread_of(&f.pair, 1, "hall", &spread);
  CU_ASSERT(spread.members == 1 && spread.own == 1);
  spread_of(&f.pair, 1, "cellar", &spread);
  CU_ASSERT_EQUAL(spread.members, 0);
  pair_disconnect(&f.pair, 0, 2);
  pair_disconnect(&f.pair, 1, 2);
  pair_run(&f.pair);
  spread_of(&f.pair, 1, "room", &spread);
  CU_ASSERT(spread.members == 1 && spread.at[0] == 6);
  pair_end(&f.pair, &f.heap);
}

static void
see_rest(void *user, const struct holt_member *member, bool own, size_t count)
{
  unsigned *const ends = user;
  const unsigned end = 1u << (member->node[0] - 'a');
  CU_ASSERT(!own && count == 0 && (*ends & end) == 0);
  *ends |= end;
}

/* Returns a bit for each end that is visited. */
static unsigned
rest_of(const struct pair *pair, unsigned at, const char *text)
{
  uint8_t key[64];
  const size_t size = pair_key(text, key);
  unsigned ends = 0;
  holt_replica_spread_rest(pair->replica[at], key, size, see_rest, &ends);
  return ends;
}

static void
rest_is_the_present_peers_without_a_row(void)
{
  struct fixture f;
  fixture_init(&f, 3);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 1, "hall", 1), 0);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "room", 1), 0);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 2, "room", 1), 0);
  CU_ASSERT_EQUAL(rest_of(&f.pair, 0, "room"), 0b110);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(rest_of(&f.pair, 0, "room"), 0b010);
  CU_ASSERT_EQUAL(rest_of(&f.pair, 1, "room"), 0b000);
  CU_ASSERT_EQUAL(rest_of(&f.pair, 0, "hall"), 0b100);
  CU_ASSERT_EQUAL(rest_of(&f.pair, 0, "cellar"), 0b110);
  pair_disconnect(&f.pair, 0, 2);
  pair_disconnect(&f.pair, 1, 2);
  pair_wait(&f.pair, 2000);
  CU_ASSERT_EQUAL(rest_of(&f.pair, 0, "cellar"), 0b010);
  pair_end(&f.pair, &f.heap);
}

static bool
is_afar(const struct pair *pair, unsigned at, const char *text,
        const char *node, uint32_t creation, uint32_t id)
{
  uint8_t key[64];
  const size_t size = pair_key(text, key);
  const struct holt_process process = { .node = (const uint8_t *)node,
                                        .node_size = (uint16_t)strlen(node),
                                        .creation = creation,
                                        .id = id };
  struct holt_view view = { .id = 0 };
  const bool found =
    holt_replica_member_afar(pair->replica[at], key, size, &process, &view);
  CU_ASSERT(!found || (view.id == id && !view.local));
  return found;
}

/* A process of another node is found by all of its pid. */
static void
processes_of_others_are_found(void)
{
  struct fixture f;
  fixture_init(&f, 3);
  for (uint32_t i = 1; i <= 100; i++) {
    CU_ASSERT_EQUAL(pair_register(&f.pair, 1, "room", i), 0);
  }
  pair_run(&f.pair);
  CU_ASSERT(is_afar(&f.pair, 0, "room", "b@x", 1, 77));
  CU_ASSERT(is_afar(&f.pair, 2, "room", "b@x", 1, 1));
  CU_ASSERT(!is_afar(&f.pair, 0, "room", "b@x", 2, 77));
  CU_ASSERT(!is_afar(&f.pair, 0, "room", "b@x", 1, 101));
  CU_ASSERT(!is_afar(&f.pair, 0, "room", "c@x", 1, 77));
  CU_ASSERT(!is_afar(&f.pair, 0, "hall", "b@x", 1, 77));
  /* Its own member looks for it by holt_replica_member(). */
  CU_ASSERT(!is_afar(&f.pair, 1, "room", "b@x", 1, 77));
  pair_disconnect(&f.pair, 0, 1);
  pair_disconnect(&f.pair, 1, 2);
  pair_run(&f.pair);
  CU_ASSERT(!is_afar(&f.pair, 0, "room", "b@x", 1, 77));
  pair_end(&f.pair, &f.heap);
}

/* A tour of our own rows is not held up by those of others, and survives that
 * the last row of an actor goes while it stands there. */
static void
tour_of_own_rows(void)
{
  struct fixture f;
  uint8_t key[64];
  const size_t size = pair_key("room", key);
  fixture_init(&f, 3);
  uint64_t birth = 0;
  for (uint32_t i = 0; i < 30; i++) {
    CU_ASSERT_EQUAL(
      pair_register_as(&f.pair, i % 3, "room", 1 + i, 0, 0, 0, &birth), 0);
    pair_run(&f.pair);
  }
  struct holt_replica *const last = f.pair.replica[2];
  struct holt_tour *tour;
  struct seen seen = { .max = 100 };
  CU_ASSERT_EQUAL_FATAL(holt_tour_start_own(last, key, size, &tour), 0);
  while (holt_tour_next(last, tour, 1, see, &seen)) {
    uint64_t seq;
    if (seen.count == 9) {
      CU_ASSERT_EQUAL(holt_replica_unregister(last, birth, &seq), 0);
    }
  }
  holt_tour_stop(last, tour);
  CU_ASSERT_EQUAL(seen.count, 9);
  CU_ASSERT_EQUAL(seen.of[2], 9);
  CU_ASSERT_EQUAL(holt_tour_start_own(last, key, pair_key("hall", key), &tour),
                  HOLT_ERR_NOT_FOUND);
  pair_end(&f.pair, &f.heap);
}

/* Who leaves and comes back while a tour goes on is seen once, though it has
 * another row, or even the only cell of its node; and the tour has an end. */
static void
tour_sees_nobody_twice(void)
{
  struct fixture f;
  uint8_t key[64];
  const size_t size = pair_key("room", key);
  fixture_init(&f, 2);
  uint64_t births[20];
  for (uint32_t i = 0; i < 20; i++) {
    CU_ASSERT_EQUAL(pair_register_as(&f.pair, i < 19 ? 0 : 1, "room", 1 + i, 0,
                                     0, 0, &births[i]),
                    0);
    pair_run(&f.pair);
  }
  for (unsigned at = 0; at < 2; at++) {
    struct holt_replica *const r = f.pair.replica[at];
    struct holt_tour *tour;
    struct seen seen = { .max = 100 };
    CU_ASSERT_EQUAL_FATAL(holt_tour_start_key(r, key, size, &tour), 0);
    unsigned steps = 0;
    while (holt_tour_next(r, tour, 1, see, &seen) && steps < 1000) {
      /* All who have been there, the one of the other node at last. */
      const uint32_t i = steps++ % 20;
      const unsigned end = i < 19 ? 0 : 1;
      uint64_t seq;
      CU_ASSERT_EQUAL(
        holt_replica_unregister(f.pair.replica[end], births[i], &seq), 0);
      pair_run(&f.pair);
      CU_ASSERT_EQUAL(
        pair_register_as(&f.pair, end, "room", 1 + i, 0, 0, 0, &births[i]), 0);
      pair_run(&f.pair);
    }
    holt_tour_stop(r, tour);
    CU_ASSERT(seen.count <= 20);
    CU_ASSERT(steps <= 25);
  }
  pair_end(&f.pair, &f.heap);
}

#define ROOM 400u

static bool
count_visit(void *visits, const struct holt_view *view)
{
  ((unsigned *)visits)[view->id - 1]++;
  return true;
}

/* Between two slices, a run of rows goes and is registered again.  The longer
 * runs take all rows of one or two slices. */
static void
list_while_rows_go(uint32_t run)
{
  struct fixture f;
  uint8_t key[64];
  const size_t size = pair_key("room", key);
  fixture_init(&f, 2);
  uint64_t births[ROOM];
  for (uint32_t i = 0; i < ROOM; i++) {
    CU_ASSERT_EQUAL(pair_register_as(&f.pair, i < 300 ? 0 : 1, "room", 1 + i, 0,
                                     0, 0, &births[i]),
                    0);
  }
  pair_run(&f.pair);
  unsigned visits[ROOM] = { 0 };
  struct holt_slice slices[16] = { { .actor = 0 } };
  const uint32_t passed = 3 * HOLT_LISTING_ROWS;
  size_t last = 0;
  int rv = 1;
  for (unsigned call = 0; rv != 0 && call < 15; call++) {
    for (uint32_t i = passed - run; call == 3 && i < passed; i++) {
      uint64_t seq;
      CU_ASSERT_EQUAL(
        holt_replica_unregister(f.pair.replica[0], births[i], &seq), 0);
      CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "room", 1 + i), 0);
      pair_run(&f.pair);
    }
    slices[last + 1] = slices[last];
    rv = holt_replica_members_slice(f.pair.replica[1], key, size, false,
                                    &slices[last + 1], count_visit, visits);
    CU_ASSERT_FATAL(rv >= 0 || last > 0);
    last = rv < 0 ? last - 1 : last + 1;
  }
  CU_ASSERT_EQUAL(rv, 0);
  for (uint32_t i = 0; i < ROOM; i++) {
    CU_ASSERT_EQUAL(visits[i], 1);
  }
  pair_end(&f.pair, &f.heap);
}

static void
slices_visit_each_row_once(void)
{
  const uint32_t runs[] = { 0, 1, 63, 64, 65, 128, 192 };
  for (size_t i = 0; i < sizeof runs / sizeof *runs; i++) {
    list_while_rows_go(runs[i]);
  }
}

/* The changes that a subscriber has heard of, in their order. */
struct heard {
  size_t count;
  enum holt_change_type types[4];
};

static void
hear(void *user, const struct holt_change *change)
{
  struct heard *const heard = user;
  CU_ASSERT_FATAL(heard->count < 4);
  heard->types[heard->count++] = change->type;
}

static void
rejoin_unseen(uint64_t policy, bool is_forgotten)
{
  struct fixture f;
  pair_begin(&f.pair, &f.heap, policy, 2, 2);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "room", 1), 0);
  pair_run(&f.pair);
  struct heard heard = { .count = 0 };
  holt_replica_watch(f.pair.replica[1], hear, &heard);
  f.pair.filter = pair_loses_deltas;
  CU_ASSERT_EQUAL(pair_unregister(&f.pair, 0, "room"), 0);
  CU_ASSERT_EQUAL(pair_register(&f.pair, 0, "room", 1), 0);
  pair_run(&f.pair);
  if (is_forgotten) {
    pair_forget(&f.pair, 0);
  }
  f.pair.filter = NULL;
  pair_wait(&f.pair, 20000);
  CU_ASSERT_EQUAL(pair_counters(&f.pair, 1).repairs, is_forgotten ? 1 : 0);
  CU_ASSERT_EQUAL(heard.count, 2);
  CU_ASSERT_EQUAL(heard.types[0], HOLT_CHANGE_UNREGISTERED);
  CU_ASSERT_EQUAL(heard.types[1], HOLT_CHANGE_REGISTERED);
  holt_replica_watch(f.pair.replica[1], NULL, NULL);
  pair_end(&f.pair, &f.heap);
}

static void
process_leaves_before_it_joins_again(void)
{
  rejoin_unseen(HOLT_POLICY_GROUP, false);
  rejoin_unseen(HOLT_POLICY_GROUP, true);
  rejoin_unseen(HOLT_POLICY_DUPLICATE, true);
}

void test_groups_suite(void);

void
test_groups_suite(void)
{
  CU_pSuite suite = CU_add_suite("groups", NULL, NULL);
  CU_ADD_TEST(suite, members_are_listed_by_whose_they_are);
  CU_ADD_TEST(suite, group_is_spread_over_members);
  CU_ADD_TEST(suite, rest_is_the_present_peers_without_a_row);
  CU_ADD_TEST(suite, processes_of_others_are_found);
  CU_ADD_TEST(suite, tour_of_own_rows);
  CU_ADD_TEST(suite, tour_sees_nobody_twice);
  CU_ADD_TEST(suite, slices_visit_each_row_once);
  CU_ADD_TEST(suite, process_leaves_before_it_joins_again);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/hosts.h"

#define CHILD 7u

/* A supervisor and a registry on the same nodes. */
struct fixture {
  struct hosts hosts;
  struct heap heap;
  struct pair names;
  uint64_t birth[PAIR_ENDS];
};

static const uint64_t policies[] = { HOLT_POLICY_UNIQUE_KEEP_NEWEST,
                                     HOLT_POLICY_UNIQUE_KEEP_OLDEST,
                                     HOLT_POLICY_UNIQUE_CUSTOM };
#define POLICIES (sizeof policies / sizeof policies[0])

static void
pass(struct fixture *f, uint64_t ms)
{
  hosts_wait(&f->hosts, ms);
  pair_wait(&f->names, ms);
}

static void
begin(struct fixture *f, uint64_t policy, unsigned ends)
{
  hosts_init(&f->hosts, ends, ends);
  pair_begin(&f->names, &f->heap, policy, ends, ends);
  for (unsigned at = 0; at < ends; at++) {
    holt_replica_defer_conflicts(f->names.replica[at]);
    CU_ASSERT_EQUAL(holt_replica_owner_add(f->names.replica[at], 1, 0, 5), 0);
    f->birth[at] = 0;
  }
  pass(f, 3000);
}

static struct holt_rank
rank_at(const struct fixture *f, unsigned at)
{
  uint8_t id[64];
  const size_t size = hosts_id(CHILD, id);
  return holt_child_rank(f->hosts.pair.replica[at], id, size);
}

/* The copy at this end starts or restarts, and takes its name. */
static void
take_name(struct fixture *f, unsigned at)
{
  uint8_t key[64];
  const struct holt_registration name = { .key = key,
                                          .key_size = pair_key("x", key),
                                          .id = 1 };
  const struct holt_time now = pair_time(&f->names, at);
  if (f->birth[at] != 0) {
    CU_ASSERT_EQUAL(pair_unregister(&f->names, at, "x"), 0);
  }
  CU_ASSERT_EQUAL(holt_replica_register_ranked(f->names.replica[at], &now,
                                               &name, rank_at(f, at),
                                               &f->birth[at]),
                  0);
  pass(f, 100);
}

static void
start(struct fixture *f, unsigned at)
{
  take_name(f, at);
  CU_ASSERT_EQUAL(hosts_start(&f->hosts, at, CHILD), 0);
  pass(f, 3000);
}

static void
cut_off(struct fixture *f, unsigned at)
{
  for (unsigned other = 0; other < f->names.ends; other++) {
    if (other != at) {
      pair_disconnect(&f->hosts.pair, at, other);
      pair_disconnect(&f->names, at, other);
    }
  }
  pass(f, 10000);
}

/* Returns the end other than 0 that has taken the child over. */
static unsigned
successor(const struct fixture *f)
{
  return f->hosts.runs[1][CHILD] ? 1 : 2;
}

static void
heal(struct fixture *f, unsigned alone, unsigned winner)
{
  for (unsigned at = 0; at < f->names.ends; at++) {
    if (at != alone) {
      CU_ASSERT_EQUAL(pair_connect(&f->hosts.pair, alone, at), 0);
      CU_ASSERT_EQUAL(pair_connect(&f->names, alone, at), 0);
    }
  }
  pass(f, 10000);
  CU_ASSERT_EQUAL(hosts_where(&f->hosts, CHILD), 1u << winner);
  CU_ASSERT_EQUAL(rank_at(f, winner).type, HOLT_RANK_PLAIN);
  CU_ASSERT(pair_equal(&f->names));
  for (unsigned at = 0; at < f->names.ends; at++) {
    CU_ASSERT_EQUAL(pair_holder(&f->names, at, "x"), 10 + winner);
  }
  pair_end(&f->names, &f->heap);
  hosts_deinit(&f->hosts);
}

/* Each bit of `restarts` restarts one of the two copies. */
static void
split(uint64_t policy, unsigned ends, unsigned alone, unsigned restarts)
{
  struct fixture f;
  begin(&f, policy, ends);
  start(&f, 0);
  cut_off(&f, alone);
  take_name(&f, successor(&f));
  for (unsigned i = 0; i < 3; i++) {
    if ((restarts >> i & 1u) != 0) {
      take_name(&f, i == 1 ? successor(&f) : 0);
    }
  }
  heal(&f, alone, ends == 3 && alone == 0 ? successor(&f) : 0);
}

static void
name_follows_the_claim_through_restarts(void)
{
  for (size_t i = 0; i < POLICIES; i++) {
    for (unsigned restarts = 0; restarts < 8; restarts++) {
      split(policies[i], 3, 0, restarts);
      split(policies[i], 3, 2, restarts);
      split(policies[i], 2, 0, restarts);
    }
  }
}

/* Ends 0 and 1 start the same child while end 0 is cut off. */
static void
start_twice(uint64_t policy, unsigned ends, unsigned older, unsigned winner)
{
  struct fixture f;
  begin(&f, policy, ends);
  cut_off(&f, 0);
  start(&f, older);
  start(&f, 1 - older);
  take_name(&f, older);
  heal(&f, 0, winner);
}

static void
first_start_of_the_majority_has_the_name(void)
{
  for (size_t i = 0; i < POLICIES; i++) {
    start_twice(policies[i], 3, 0, 1);
    start_twice(policies[i], 3, 1, 1);
  }
}

static void
older_first_start_has_the_name_without_a_majority(void)
{
  for (size_t i = 0; i < POLICIES; i++) {
    start_twice(policies[i], 2, 0, 0);
    start_twice(policies[i], 2, 1, 1);
  }
}

static void
new_start_beats_the_hidden_name_of_an_ended_child(void)
{
  struct fixture f;
  begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  start(&f, 0);
  cut_off(&f, 0);
  CU_ASSERT_EQUAL(hosts_end(&f.hosts, successor(&f), CHILD), 0);
  pass(&f, 1000);
  start(&f, 1);
  heal(&f, 0, 1);
}

static void
woken_member_lowers_its_name(void)
{
  for (size_t i = 0; i < POLICIES; i++) {
    struct fixture f;
    begin(&f, policies[i], 2);
    start(&f, 0);
    cut_off(&f, 0);
    take_name(&f, 1);
    struct holt_replica *const names = f.names.replica[0];
    const struct holt_time now = pair_time(&f.hosts.pair, 0);
    holt_children_woke(f.hosts.pair.replica[0], &now, 11000);
    const struct holt_rank rank = rank_at(&f, 0);
    CU_ASSERT_EQUAL(holt_replica_rerank(names, &now, f.birth[0], rank), 0);
    CU_ASSERT_EQUAL(holt_replica_rerank(names, &now, f.birth[0], rank),
                    HOLT_ERR_NOT_FOUND);
    CU_ASSERT_EQUAL(pair_holder(&f.names, 0, "x"), 10);
    heal(&f, 0, 1);
  }
}

static void
same_rank_writes_nothing(void)
{
  for (size_t i = 0; i < POLICIES; i++) {
    struct fixture f;
    begin(&f, policies[i], 3);
    start(&f, 0);
    cut_off(&f, 0);
    const unsigned at = successor(&f);
    take_name(&f, at);
    struct holt_replica *const names = f.names.replica[at];
    const struct holt_time now = pair_time(&f.names, at);
    CU_ASSERT_EQUAL(
      holt_replica_rerank(names, &now, f.birth[at], rank_at(&f, at)), 0);
    CU_ASSERT_EQUAL(names->self->version, f.birth[at]);
    heal(&f, 0, at);
  }
}

static bool
loses_all(struct pair *pair, unsigned from, unsigned to,
          const struct holt_effect *effect)
{
  (void)pair;
  (void)effect;
  return from == 2 || to == 2;
}

/* End 2 loses the owner, and its other peer is present but silent. */
static void
take_over_unanswered(struct fixture *f)
{
  begin(f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  start(f, 0);
  f->hosts.idle[1] = true;
  f->hosts.pair.filter = loses_all;
  cut_off(f, 0);
  pass(f, 10000);
  CU_ASSERT_EQUAL(hosts_where(&f->hosts, CHILD), 5);
  CU_ASSERT_EQUAL(rank_at(f, 2).type, HOLT_RANK_AGE);
  CU_ASSERT_EQUAL(f->hosts.promotions[2], 0);
  take_name(f, 2);
  f->hosts.pair.filter = NULL;
}

static void
promotion_is_announced_although_the_owner_has_returned(void)
{
  struct fixture f;
  take_over_unanswered(&f);
  f.hosts.idle[2] = true;
  pass(&f, 40000);
  pair_connect(&f.hosts.pair, 0, 1);
  pair_connect(&f.hosts.pair, 0, 2);
  pass(&f, 3000);
  f.hosts.idle[2] = false;
  pass(&f, 3000);
  CU_ASSERT_EQUAL(rank_at(&f, 2).type, HOLT_RANK_PLAIN);
  CU_ASSERT_EQUAL(f.hosts.promotions[2], 1);
  pair_end(&f.names, &f.heap);
  hosts_deinit(&f.hosts);
}

static void
unanswered_takeover_ranks_low_until_it_is_confirmed(void)
{
  struct fixture f;
  take_over_unanswered(&f);
  pass(&f, 40000);
  CU_ASSERT_EQUAL(f.hosts.promotions[2], 1);
  const struct holt_time now = pair_time(&f.names, 2);
  CU_ASSERT_EQUAL(
    holt_replica_rerank(f.names.replica[2], &now, f.birth[2], rank_at(&f, 2)),
    0);
  heal(&f, 0, 2);
}

/* The minority's takeover arrives before the target claims the child. */
static void
move_under_way_outranks_a_takeover(void)
{
  struct fixture f;
  begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  start(&f, 0);
  cut_off(&f, 2);
  CU_ASSERT_EQUAL(hosts_where(&f.hosts, CHILD), 5);

  struct pair *const pair = &f.hosts.pair;
  const struct holt_time now = pair_time(pair, 0);
  uint8_t id[64];
  const size_t size = hosts_id(CHILD, id);
  uint64_t seq;
  f.hosts.idle[1] = true;
  f.hosts.runs[0][CHILD] = false;
  CU_ASSERT_EQUAL(holt_child_give(pair->replica[0], &now, id, size,
                                  pair->replica[1]->self->id, &seq),
                  0);
  CU_ASSERT_EQUAL(pair_connect(pair, 2, 0), 0);
  CU_ASSERT_EQUAL(pair_connect(pair, 2, 1), 0);
  pass(&f, 10000);
  struct holt_child child;
  CU_ASSERT(hosts_get(&f.hosts, 2, CHILD, &child));
  CU_ASSERT_EQUAL(child.epoch, 2);

  f.hosts.idle[1] = false;
  pass(&f, 10000);
  CU_ASSERT_EQUAL(hosts_where(&f.hosts, CHILD), 2);
  CU_ASSERT(hosts_get(&f.hosts, 2, CHILD, &child) && child.confirmed);
  CU_ASSERT_EQUAL(child.epoch, 3); /* A disputed move is claimed again. */
  pair_end(&f.names, &f.heap);
  hosts_deinit(&f.hosts);
}

void test_rank_suite(void);

void
test_rank_suite(void)
{
  CU_pSuite suite = CU_add_suite("rank", NULL, NULL);
  CU_ADD_TEST(suite, name_follows_the_claim_through_restarts);
  CU_ADD_TEST(suite, first_start_of_the_majority_has_the_name);
  CU_ADD_TEST(suite, older_first_start_has_the_name_without_a_majority);
  CU_ADD_TEST(suite, new_start_beats_the_hidden_name_of_an_ended_child);
  CU_ADD_TEST(suite, woken_member_lowers_its_name);
  CU_ADD_TEST(suite, move_under_way_outranks_a_takeover);
  CU_ADD_TEST(suite, same_rank_writes_nothing);
  CU_ADD_TEST(suite, unanswered_takeover_ranks_low_until_it_is_confirmed);
  CU_ADD_TEST(suite, promotion_is_announced_although_the_owner_has_returned);
}

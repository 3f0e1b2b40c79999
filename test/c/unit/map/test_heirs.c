/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <string.h>

#include <CUnit/CUnit.h>

#include "replica.h"
#include "support/maps.h"

/* What a member wrote outlives it, can be taken away, and is inherited once it
 * has started again. */
static void
entries_outlive_their_member(void)
{
  struct maps f;
  maps_init(&f, 3);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "a", "1"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "b", "2"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "c", "3"), 0);
  pair_run(&f.pair);
  maps_kill(&f, 2);
  pair_wait(&f.pair, 5000);
  CU_ASSERT(maps_all_read(&f, "a", "1"));
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "b"), 0);
  pair_wait(&f.pair, 5000);
  CU_ASSERT(maps_all_read(&f, "b", NULL));
  CU_ASSERT_EQUAL(maps_info(&f, 1).kills, 1);
  maps_restart(&f, 2, 50);
  pair_wait(&f.pair, 2000);
  CU_ASSERT(maps_all_read(&f, "a", "1"));
  CU_ASSERT(maps_all_read(&f, "b", NULL));
  CU_ASSERT_EQUAL(maps_put(&f, 2, "c", "4"), 0);
  pair_wait(&f.pair, 30000);
  CU_ASSERT(maps_all_read(&f, "a", "1"));
  CU_ASSERT(maps_all_read(&f, "b", NULL));
  CU_ASSERT(maps_all_read(&f, "c", "4"));
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT_EQUAL(maps_info(&f, at).kills, 0);
    CU_ASSERT_EQUAL(maps_info(&f, at).ended, 0);
    CU_ASSERT_EQUAL(maps_rows(&f, at), 2);
    CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[at]), 2);
  }
  CU_ASSERT(maps_info(&f, 0).adopted >= 1);
  /* Inherited or not, it is taken away. */
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "a"), 0);
  pair_wait(&f.pair, 10000);
  CU_ASSERT(maps_all_read(&f, "a", NULL));
  CU_ASSERT_EQUAL(maps_rows(&f, 0), 1);
  maps_deinit(&f);
}

/* The last one who is there has everything, and writes on. */
static void
last_member_inherits_all(void)
{
  struct maps f;
  maps_init(&f, 3);
  for (unsigned at = 0; at < 3; at++) {
    char text[8];
    snprintf(text, sizeof text, "k%u", at);
    CU_ASSERT_EQUAL(maps_put(&f, at, text, text), 0);
  }
  pair_run(&f.pair);
  for (unsigned at = 1; at < 3; at++) {
    holt_replica_goodbye(f.pair.replica[at], HOLT_GOODBYE_ENDED);
    pair_run(&f.pair);
    maps_kill(&f, at);
  }
  pair_wait(&f.pair, 20000);
  CU_ASSERT_EQUAL(maps_info(&f, 0).ended, 0);
  CU_ASSERT_EQUAL(maps_info(&f, 0).adopted, 2);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[0]), 3);
  CU_ASSERT_EQUAL(f.pair.replica[0]->rows.actor_count, 1);
  CU_ASSERT_EQUAL(maps_delete(&f, 0, "k1"), 0);
  pair_wait(&f.pair, 5000);
  CU_ASSERT_EQUAL(maps_info(&f, 0).kills, 0);
  CU_ASSERT_EQUAL(maps_rows(&f, 0), 2);
  maps_deinit(&f);
}

/* All but one are given up by who can do so, and have time to see to it. */
static void
give_up(struct maps *f, unsigned at)
{
  pair_wait(&f->pair, 2000);
  for (unsigned i = 0; i < f->pair.ends; i++) {
    struct holt_member member;
    pair_member(at, &member);
    if (i != at && f->pair.replica[i] != NULL) {
      CU_ASSERT_EQUAL(holt_replica_evict(f->pair.replica[i], &member), 0);
    }
  }
  pair_wait(&f->pair, 20000);
}

/* Nothing is left but one row for each entry. */
static void
check_rest(struct maps *f, size_t entries)
{
  for (unsigned at = 0; at < f->pair.ends; at++) {
    if (f->pair.replica[at] != NULL) {
      CU_ASSERT_EQUAL(maps_info(f, at).kills, 0);
      CU_ASSERT_EQUAL(maps_info(f, at).ended, 0);
      CU_ASSERT_EQUAL(maps_rows(f, at), entries);
      CU_ASSERT_EQUAL(holt_map_count(f->pair.replica[at]), entries);
    }
  }
}

/* Two deltas of end 0 get to end 1, the others are lost. */
static bool
loses_the_rest(struct pair *pair, unsigned from, unsigned to,
               const struct holt_effect *effect)
{
  unsigned *const came = pair->user;
  if (from != 0 || effect->bytes[0] != HOLT_PACKET_DELTA) {
    return false;
  }
  *came += to == 1 ? 1 : 0;
  return to != 1 || *came > 2;
}

/* A member ends while it has much to say.  What has come of that is no version
 * of it, and another has an older one: it stays all the same. */
static void
what_came_of_a_burst_is_inherited(void)
{
  struct maps f;
  maps_init(&f, 3);
  for (unsigned at = 0; at < 3; at++) {
    f.pair.replica[at]->tuning.message_bytes_max = 200;
  }
  CU_ASSERT_EQUAL(maps_put(&f, 0, "old", "1"), 0);
  pair_run(&f.pair);
  unsigned came = 0;
  f.pair.filter = loses_the_rest;
  f.pair.user = &came;
  for (unsigned i = 0; i < 60; i++) {
    char text[8];
    snprintf(text, sizeof text, "k%u", i);
    CU_ASSERT_EQUAL(maps_put(&f, 0, text, "1"), 0);
  }
  pair_run(&f.pair);
  f.pair.filter = NULL;
  const size_t count = holt_map_count(f.pair.replica[1]);
  CU_ASSERT(count > 1 && count < 60);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[2]), 1);
  maps_kill(&f, 0);
  give_up(&f, 0);
  check_rest(&f, count);
  CU_ASSERT(maps_all_read(&f, "k0", "1"));
  maps_deinit(&f);
}

/* Of a member that is away nobody knows more than the others for long; what was
 * told for it gives way when it is back. */
static void
what_came_in_part_is_told(void)
{
  struct maps f;
  maps_init(&f, 3);
  f.pair.replica[0]->tuning.message_bytes_max = 200;
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k0", "old"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "gone", "1"), 0);
  pair_run(&f.pair);
  unsigned came = 0;
  f.pair.filter = loses_the_rest;
  f.pair.user = &came;
  CU_ASSERT_EQUAL(maps_delete(&f, 0, "gone"), 0);
  for (unsigned i = 0; i < 60; i++) {
    char text[8];
    snprintf(text, sizeof text, "k%u", i);
    CU_ASSERT_EQUAL(maps_put(&f, 0, text, "new"), 0);
  }
  pair_run(&f.pair);
  CU_ASSERT(holt_map_count(f.pair.replica[1]) > 2);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[2]), 2);
  pair_disconnect(&f.pair, 0, 1);
  pair_disconnect(&f.pair, 0, 2);
  f.pair.filter = NULL;
  pair_wait(&f.pair, 20000);
  const size_t count = holt_map_count(f.pair.replica[1]);
  CU_ASSERT(count > 2 && count < 60);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[2]), count);
  CU_ASSERT(maps_reads(&f, 2, "k1", "new"));
  CU_ASSERT(maps_all_read(&f, "gone", NULL));
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
  pair_wait(&f.pair, 20000);
  check_rest(&f, 60);
  CU_ASSERT(maps_all_read(&f, "k0", "new"));
  CU_ASSERT(maps_all_read(&f, "gone", NULL));
  maps_deinit(&f);
}

/* End 1 has a part of the last that a member said, end 2 all that it had said
 * before.  That is end 2's to inherit, and stays at end 1 until it has. */
static void
part_waits_for_the_whole(void)
{
  struct maps f;
  maps_init(&f, 3);
  f.pair.replica[0]->tuning.message_bytes_max = 200;
  CU_ASSERT_EQUAL(maps_put(&f, 0, "old", "1"), 0);
  pair_run(&f.pair);
  unsigned came = 0;
  f.pair.filter = loses_the_rest;
  f.pair.user = &came;
  for (unsigned i = 0; i < 60; i++) {
    char text[8];
    snprintf(text, sizeof text, "k%u", i);
    CU_ASSERT_EQUAL(maps_put(&f, 0, text, "1"), 0);
  }
  pair_run(&f.pair);
  f.pair.filter = maps_lose_vectors;
  maps_kill(&f, 0);
  give_up(&f, 0);
  for (unsigned i = 0; i < 2000; i++) {
    pair_wait(&f.pair, 10);
    CU_ASSERT(maps_all_read(&f, "old", "1"));
  }
  f.pair.filter = NULL;
  pair_wait(&f.pair, 20000);
  check_rest(&f, holt_map_count(f.pair.replica[1]));
  CU_ASSERT(maps_all_read(&f, "old", "1"));
  maps_deinit(&f);
}

/* Two who do not see each other inherit the same; then one gives way, and the
 * entry is there all the while. */
static void
one_of_two_heirs_gives_way(void)
{
  struct maps f;
  maps_init(&f, 3);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "k", "1"), 0);
  pair_run(&f.pair);
  pair_disconnect(&f.pair, 0, 1);
  maps_kill(&f, 2);
  give_up(&f, 2);
  for (unsigned at = 0; at < 2; at++) {
    struct holt_member other;
    pair_member(1 - at, &other);
    CU_ASSERT_EQUAL(holt_replica_evict(f.pair.replica[at], &other), 0);
  }
  pair_wait(&f.pair, 10000);
  CU_ASSERT_EQUAL(maps_info(&f, 0).adopted, 1);
  CU_ASSERT_EQUAL(maps_info(&f, 1).adopted, 1);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  for (unsigned i = 0; i < 1000; i++) {
    pair_wait(&f.pair, 10);
    CU_ASSERT(maps_all_read(&f, "k", "1"));
  }
  check_rest(&f, 1);
  maps_deinit(&f);
}

/* Who was given up too early has its entries again, but for those that it has
 * taken away itself. */
static void
given_up_member_returns(void)
{
  struct maps f;
  maps_init(&f, 3);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "a", "1"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "b", "2"), 0);
  pair_run(&f.pair);
  pair_disconnect(&f.pair, 0, 2);
  pair_disconnect(&f.pair, 1, 2);
  give_up(&f, 2);
  CU_ASSERT_EQUAL(maps_delete(&f, 2, "a"), 0);
  CU_ASSERT(maps_reads(&f, 0, "a", "1"));
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 1, 2), 0);
  pair_wait(&f.pair, 20000);
  CU_ASSERT(maps_all_read(&f, "a", NULL));
  CU_ASSERT(maps_all_read(&f, "b", "2"));
  check_rest(&f, 1);
  maps_deinit(&f);
}

static void
is_no_ghost(void *user, const struct holt_change *change)
{
  unsigned *const ghosts = user;
  *ghosts += change->type == HOLT_CHANGE_REGISTERED &&
                 strcmp(maps_text(&change->now), "ghost") == 0
               ? 1
               : 0;
}

/* Who is new hears of a kill before it hears of the entry, which a member had
 * that is away, however long that takes. */
static void
newcomer_reads_nothing_deleted(void)
{
  struct maps f;
  maps_init(&f, 3);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "k", "ghost"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 2, "l", "2"), 0);
  pair_run(&f.pair);
  maps_kill(&f, 2);
  maps_kill(&f, 0);
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "k"), 0);
  unsigned ghosts = 0;
  CU_ASSERT_EQUAL_FATAL(pair_replica_new(&f.pair, 0, 50), 0);
  holt_replica_watch(f.pair.replica[0], is_no_ghost, &ghosts);
  f.pair.filter = pair_loses_deltas;
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  pair_wait(&f.pair, 5000);
  f.pair.filter = NULL;
  pair_wait(&f.pair, 5000);
  CU_ASSERT_EQUAL(ghosts, 0);
  CU_ASSERT(maps_all_read(&f, "k", NULL));
  CU_ASSERT(maps_all_read(&f, "l", "2"));
  maps_deinit(&f);
}

/* A peer says that it has inherited from us, who live, what we have taken away:
 * it is taken away again, whatever stamp the peer gives it. */
static void
nothing_is_inherited_from_the_living(void)
{
  struct maps f;
  maps_init(&f, 2);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "1"), 0);
  CU_ASSERT_EQUAL(maps_delete(&f, 1, "k"), 0);
  /* Put 1 of actor 11, which is end 1 itself: the number 5. */
  static const uint8_t value[] = { 3, 0, 0, 0, 0, 0, 0,   0,  11,
                                   0, 0, 0, 0, 0, 1, 131, 97, 5 };
  uint8_t key[64];
  struct holt_row_spec row = { .seq = 1,
                               .birth = 1,
                               .stamp = 0,
                               .key = key,
                               .key_size = pair_key("k", key),
                               .value = value,
                               .value_size = sizeof value };
  struct holt_buf body;
  struct holt_delta_writer writer;
  holt_buf_init(&body, &f.heap.mem, 0);
  holt_delta_begin(&writer, &body, 10, 0);
  holt_delta_row(&writer, &row);
  CU_ASSERT_EQUAL(holt_delta_end(&writer, 1, 1), 0);
  CU_ASSERT_EQUAL(pair_apply_from(&f.pair, 0, 1, body.data, body.size), 0);
  CU_ASSERT(maps_reads(&f, 1, "k", NULL));
  holt_buf_deinit(&body);
  maps_deinit(&f);
}

/* Delivers the first row of an end, under "k", to end 1. */
static void
send_envelope(struct maps *f, unsigned from, const struct holt_buf *envelope,
              uint64_t seq, uint64_t version)
{
  uint8_t key[64];
  const struct holt_row_spec row = { .seq = seq,
                                     .birth = 1,
                                     .stamp = 1,
                                     .key = key,
                                     .key_size = pair_key("k", key),
                                     .value = envelope->data,
                                     .value_size = envelope->size };
  struct holt_buf body;
  struct holt_delta_writer writer;
  holt_buf_init(&body, &f->heap.mem, 0);
  holt_delta_begin(&writer, &body, 10 + from, 0);
  holt_delta_row(&writer, &row);
  CU_ASSERT_EQUAL(holt_delta_end(&writer, seq, version), 0);
  CU_ASSERT_EQUAL(pair_apply_from(&f->pair, from, 1, body.data, body.size), 0);
  holt_buf_deinit(&body);
}

/* End 1 has seen end 2 delete its first put, but has not caught up with end 2
 * when an adopted copy of that put arrives from end 0. */
static void
adopted_copy_stays_deleted_while_catching_up(void)
{
  static const uint8_t value[] = { 131, 97, 5 };
  struct maps f;
  struct holt_buf envelope;
  maps_init(&f, 3);
  holt_buf_init(&envelope, &f.heap.mem, 0);
  holt__envelope_begin(&envelope, NULL);
  holt__envelope_kill(&envelope, &(struct holt_root){ 99, 1 });
  CU_ASSERT_EQUAL(holt__envelope_end(&envelope, NULL, 0), 0);
  send_envelope(&f, 2, &envelope, 2, 3);
  holt__envelope_begin(&envelope, &(struct holt_root){ 12, 1 });
  CU_ASSERT_EQUAL(holt__envelope_end(&envelope, value, sizeof value), 0);
  send_envelope(&f, 0, &envelope, 1, 1);
  CU_ASSERT_EQUAL(holt_map_count(f.pair.replica[1]), 0);
  holt_buf_deinit(&envelope);
  maps_deinit(&f);
}

void test_heirs_suite(void);

void
test_heirs_suite(void)
{
  CU_pSuite suite = CU_add_suite("heirs", NULL, NULL);
  CU_ADD_TEST(suite, entries_outlive_their_member);
  CU_ADD_TEST(suite, last_member_inherits_all);
  CU_ADD_TEST(suite, what_came_of_a_burst_is_inherited);
  CU_ADD_TEST(suite, what_came_in_part_is_told);
  CU_ADD_TEST(suite, part_waits_for_the_whole);
  CU_ADD_TEST(suite, one_of_two_heirs_gives_way);
  CU_ADD_TEST(suite, given_up_member_returns);
  CU_ADD_TEST(suite, newcomer_reads_nothing_deleted);
  CU_ADD_TEST(suite, nothing_is_inherited_from_the_living);
  CU_ADD_TEST(suite, adopted_copy_stays_deleted_while_catching_up);
}

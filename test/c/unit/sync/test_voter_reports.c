/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/sides.h"

#define ASKS_FOR_VECTOR 0x02u

static void
begin(struct maps *f)
{
  sides_begin(f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 3);
  pair_wait(&f->pair, 100); /* Until just after the periodic vectors. */
}

/* End 0 gets this state from end 1, and is asked for its own. */
static void
receive(struct maps *f, const struct holt_voting *voting)
{
  const struct holt_voters head = { .term = voting->term,
                                    .view = voting->view,
                                    .ask = true,
                                    .current_count = voting->current.count };
  struct holt_buf out;
  holt_buf_init(&out, &f->heap.mem, 0);
  (void)holt_voters_encode(&out, &head, voting->current.voters, NULL);
  CU_ASSERT_EQUAL(pair_apply_from(&f->pair, 1, 0, out.data, out.size), 0);
  holt_buf_deinit(&out);
}

static void
overtaken_report_takes_no_vote_back(void)
{
  struct maps f;
  begin(&f);
  const struct holt_voting older = f.pair.replica[1]->voting;
  sides_set(&f, "aaaax", 3000);
  const struct holt_peer before = *pair_peer(&f.pair, 0, 1);
  CU_ASSERT_EQUAL(before.voters_digest, f.pair.replica[0]->voting.digest);
  receive(&f, &older);
  const struct holt_peer *const after = pair_peer(&f.pair, 0, 1);
  CU_ASSERT_EQUAL(after->voters_digest, before.voters_digest);
  CU_ASSERT_EQUAL(after->voters_view, before.voters_view);
  maps_deinit(&f);
}

static void
crossed_report_is_answered_only_if_it_is_repeated(void)
{
  struct maps f;
  begin(&f);
  struct holt_peer *const peer = pair_peer(&f.pair, 0, 1);
  peer->voters_digest = 1; /* End 1 has not reported this state yet. */
  receive(&f, &f.pair.replica[1]->voting);
  CU_ASSERT_FALSE(peer->voters_due);
  receive(&f, &f.pair.replica[1]->voting);
  CU_ASSERT(peer->voters_due);
  maps_deinit(&f);
}

/* The link is busy at first. */
static void
report_precedes_the_news_of_a_loss_and_is_not_routine(void)
{
  struct maps f;
  begin(&f);
  pair_peer(&f.pair, 0, 1)->voters_digest = 1;
  pair_disconnect(&f.pair, 0, 2);
  f.pair.busy = true;
  CU_ASSERT(pair_step(&f.pair, 0));
  f.pair.busy = false;
  f.pair.now.mono_ms += HOLT_BUSY_MS;
  CU_ASSERT(pair_step(&f.pair, 0));
  CU_ASSERT_EQUAL(f.pair.bytes[0], HOLT_PACKET_VOTERS);
  CU_ASSERT_NOT_EQUAL(f.pair.bytes[1] & ASKS_FOR_VECTOR, 0);
  CU_ASSERT(pair_peer(&f.pair, 1, 0)->voters_due);
  maps_deinit(&f);
}

void test_voter_reports_suite(void);

void
test_voter_reports_suite(void)
{
  CU_pSuite suite = CU_add_suite("voter_reports", NULL, NULL);
  CU_ADD_TEST(suite, overtaken_report_takes_no_vote_back);
  CU_ADD_TEST(suite, crossed_report_is_answered_only_if_it_is_repeated);
  CU_ADD_TEST(suite, report_precedes_the_news_of_a_loss_and_is_not_routine);
}

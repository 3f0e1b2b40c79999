/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/sides.h"

/* Applies a packet at end 0 as if end 1 had sent it. */
static int
apply(struct maps *f, const struct holt_voters *head,
      const struct holt_voter *voters)
{
  struct holt_buf body;
  holt_buf_init(&body, &f->heap.mem, 0);
  CU_ASSERT_EQUAL(holt_voters_encode(&body, head, voters, voters), 0);
  const int rv = pair_apply_from(&f->pair, 1, 0, body.data, body.size);
  holt_buf_deinit(&body);
  return rv;
}

static void
inconsistent_terms_are_refused(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 2);
  const struct holt_voter voter = { 5, 77, 1, 0 };
  const struct holt_voters heads[] = {
    { .term = { .epoch = 1 } },
    { .current_count = 1 },
    { .term = { .promised = { 1, 7 } } },
    { .term = { .epoch = UINT64_MAX }, .current_count = 1 },
    { .term = { .epoch = 1, .promised = { 1, 0 } }, .current_count = 1 },
    { .term = { .epoch = 1 }, .current_count = 1, .next_count = 1 },
    { .term = { .epoch = 1, .accepted = { 1, 7 } },
      .current_count = 1,
      .next_count = 1 }
  };
  for (size_t i = 0; i < sizeof heads / sizeof heads[0]; i++) {
    CU_ASSERT_EQUAL(apply(&f, &heads[i], &voter), HOLT_ERR_MALFORMED);
  }
  CU_ASSERT(sides_votes(&f, 0, 2, 2));
  maps_deinit(&f);
}

static void
bad_sets_are_refused(void)
{
  struct maps f;
  sides_begin(&f, HOLT_POLICY_UNIQUE_KEEP_NEWEST, 2);
  struct holt_voter voters[HOLT_VOTERS_MAX + 1];
  for (size_t i = 0; i <= HOLT_VOTERS_MAX; i++) {
    voters[i] = (struct holt_voter){ 5 + i, 77, 1, 0 };
  }
  struct holt_voters head = { .term = { .founded_ms = UINT64_MAX, .epoch = 1 },
                              .current_count = HOLT_VOTERS_MAX + 1 };
  CU_ASSERT_EQUAL(apply(&f, &head, voters), HOLT_ERR_LIMIT);
  head.current_count = HOLT_VOTERS_MAX;
  CU_ASSERT_EQUAL(apply(&f, &head, voters), 0);
  const struct holt_voter bad[] = { { 5, 77, 1, 0 },
                                    { 6, 0, 1, 0 },
                                    { 6, 77, 2, 0 },
                                    { 6, 77, 1, 4 } };
  for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
    voters[1] = bad[i];
    CU_ASSERT_EQUAL(apply(&f, &head, voters), HOLT_ERR_MALFORMED);
  }
  CU_ASSERT(sides_votes(&f, 0, 2, 2));
  maps_deinit(&f);
}

void test_voters_packet_suite(void);

void
test_voters_packet_suite(void)
{
  CU_pSuite suite = CU_add_suite("voters_packet", NULL, NULL);
  CU_ADD_TEST(suite, inconsistent_terms_are_refused);
  CU_ADD_TEST(suite, bad_sets_are_refused);
}

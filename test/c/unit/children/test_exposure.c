/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/hosts.h"

enum {
  OWN,
  FIRST
};

/* No host makes a check, so a claim that needs one stays unconfirmed. */
static void
begin(struct hosts *f, unsigned ends, unsigned met)
{
  hosts_init(f, ends, met);
  for (unsigned at = 0; at < ends; at++) {
    holt_children_require_settling(f->pair.replica[at]);
  }
  hosts_wait(f, 3000);
}

static void
meet(struct hosts *f)
{
  CU_ASSERT_EQUAL(pair_connect(&f->pair, 0, 1), 0);
  hosts_wait(f, 2000);
}

static bool
is_confirmed(const struct hosts *f, unsigned at, unsigned child)
{
  struct holt_child known;
  return hosts_get(f, at, child, &known) && known.confirmed;
}

static void
first_meeting_causes_a_check_only_if_the_peer_has_had_a_child(void)
{
  for (unsigned at = 0; at < 2; at++) {
    struct hosts f;
    begin(&f, 2, 1);
    CU_ASSERT_EQUAL(hosts_start(&f, at, OWN), 0);
    meet(&f);
    CU_ASSERT(is_confirmed(&f, at, OWN));
    hosts_deinit(&f);

    begin(&f, 2, 1);
    CU_ASSERT_EQUAL(hosts_start(&f, 1 - at, OWN), 0);
    CU_ASSERT_EQUAL(hosts_end(&f, 1 - at, OWN), 0);
    CU_ASSERT_EQUAL(hosts_start(&f, at, OWN), 0);
    meet(&f);
    CU_ASSERT_EQUAL(hosts_verdict(&f, at, OWN), HOLT_VERDICT_SUSPECT);
    hosts_deinit(&f);
  }
}

static bool
passes_only_hellos_to_last(struct pair *pair, unsigned from, unsigned to,
                           const struct holt_effect *effect)
{
  (void)pair;
  (void)from;
  return to == 3 && effect->type != HOLT_EFFECT_HELLO;
}

static bool
loses_statuses_of_first(struct pair *pair, unsigned from, unsigned to,
                        const struct holt_effect *effect)
{
  (void)pair;
  return from == 0 && to == 3 && effect->bytes[0] == HOLT_PACKET_MAP_STATUS;
}

/* End 3 adopts the cluster's voters from end 0, and agrees with the others. */
static void
claim_is_checked_also_if_the_first_status_is_late(void)
{
  struct hosts f;
  begin(&f, 4, 3);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, FIRST), 0);
  CU_ASSERT_EQUAL(hosts_start(&f, 3, OWN), 0);
  f.pair.filter = passes_only_hellos_to_last;
  for (unsigned at = 0; at < 3; at++) {
    CU_ASSERT_EQUAL(pair_connect(&f.pair, at, 3), 0);
  }
  hosts_run(&f);
  /* With the first report alone, end 3 would count itself into a minority. */
  f.pair.filter = loses_statuses_of_first;
  for (unsigned at = 0; at < 3; at++) {
    pair_peer(&f.pair, at, 3)->voters_due = true;
    CU_ASSERT(pair_step(&f.pair, at));
  }
  hosts_wait(&f, 1500);
  CU_ASSERT_FALSE(is_confirmed(&f, 3, OWN));
  f.pair.filter = NULL;
  hosts_wait(&f, 2000);
  CU_ASSERT_EQUAL(hosts_verdict(&f, 3, OWN), HOLT_VERDICT_SUSPECT);
  hosts_deinit(&f);
}

static void
owner_beats_a_takeover_when_no_claim_can_be_confirmed(void)
{
  struct hosts f;
  begin(&f, 4, 4);
  hosts_kill(&f, 2);
  hosts_kill(&f, 3);
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, OWN), 0);
  hosts_wait(&f, 3000);
  CU_ASSERT_FALSE(is_confirmed(&f, 0, OWN));
  pair_disconnect(&f.pair, 0, 1);
  hosts_wait(&f, 10000);
  CU_ASSERT_EQUAL(hosts_start(&f, 0, FIRST), 0);
  CU_ASSERT_EQUAL(hosts_where(&f, OWN), 3);
  meet(&f);
  CU_ASSERT_EQUAL(hosts_where(&f, OWN), 1);
  CU_ASSERT_EQUAL(f.starts[OWN], 2);
  CU_ASSERT_EQUAL(hosts_verdict(&f, 0, OWN), HOLT_VERDICT_STAYS);
  CU_ASSERT_EQUAL(hosts_verdict(&f, 0, FIRST), HOLT_VERDICT_SUSPECT);
  hosts_deinit(&f);
}

void test_exposure_suite(void);

void
test_exposure_suite(void)
{
  CU_pSuite suite = CU_add_suite("exposure", NULL, NULL);
  CU_ADD_TEST(suite,
              first_meeting_causes_a_check_only_if_the_peer_has_had_a_child);
  CU_ADD_TEST(suite, claim_is_checked_also_if_the_first_status_is_late);
  CU_ADD_TEST(suite, owner_beats_a_takeover_when_no_claim_can_be_confirmed);
}

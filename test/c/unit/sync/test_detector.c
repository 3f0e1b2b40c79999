/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include <holt/detector.h>

#define SILENCE_MS UINT64_C(8000)
#define STEP_MS (SILENCE_MS / 40)

/* A host with one contact, whose heartbeats never come. */
struct fixture {
  struct holt_detector detector;
  struct holt_contact contact;
  uint64_t now_ms;
  uint64_t traffic;
  uint64_t traffic_per_tick;
  unsigned beats;
  unsigned pings;
};

static void
fixture_init(struct fixture *f)
{
  *f = (struct fixture){ .now_ms = 5000 };
  holt_detector_init(&f->detector, SILENCE_MS, f->now_ms);
  holt_detector_watch(&f->detector, &f->contact, f->now_ms);
}

/* Ticks, and advances the time to the next tick. */
static enum holt_contact_state
tick(struct fixture *f)
{
  f->beats += holt_detector_tick(&f->detector, f->now_ms);
  f->traffic += f->traffic_per_tick;
  const bool overdue = holt_detector_is_overdue(&f->detector, &f->contact);
  if (overdue) {
    f->pings += holt_detector_traffic(&f->detector, &f->contact, f->traffic);
  }
  f->now_ms += holt_detector_sleep(&f->detector, overdue);
  return holt_contact_state(&f->contact);
}

/* Returns the time until the tick that reports the state, or limit_ms. */
static uint64_t
time_until(struct fixture *f, enum holt_contact_state state, uint64_t limit_ms)
{
  const uint64_t began_ms = f->now_ms;
  while (f->now_ms - began_ms < limit_ms) {
    const uint64_t took_ms = f->now_ms - began_ms;
    if (tick(f) == state) {
      return took_ms;
    }
  }
  return limit_ms;
}

static void
silence_makes_a_node_suspect_and_then_silent(void)
{
  struct fixture f;
  fixture_init(&f);
  CU_ASSERT_EQUAL(time_until(&f, HOLT_CONTACT_SUSPECT, 60000), SILENCE_MS / 2);
  CU_ASSERT_EQUAL(time_until(&f, HOLT_CONTACT_SILENT, 60000),
                  SILENCE_MS / 2 - STEP_MS);
  CU_ASSERT_EQUAL(f.beats, 6);
  CU_ASSERT_EQUAL(f.pings, 4);
  holt_detector_heard(&f.detector, &f.contact, SILENCE_MS, f.now_ms);
  CU_ASSERT_EQUAL(tick(&f), HOLT_CONTACT_ALIVE);
}

static void
any_traffic_is_a_sign_of_life(void)
{
  struct fixture f;
  fixture_init(&f);
  f.traffic_per_tick = 1;
  CU_ASSERT_EQUAL(time_until(&f, HOLT_CONTACT_SUSPECT, 60000), 60000);
  f.traffic_per_tick = 0;
  CU_ASSERT(time_until(&f, HOLT_CONTACT_SILENT, 60000) <= SILENCE_MS);
  f.traffic++;
  CU_ASSERT_EQUAL(tick(&f), HOLT_CONTACT_ALIVE);
}

static void
a_pause_is_not_the_silence_of_others(void)
{
  struct fixture f;
  fixture_init(&f);
  (void)time_until(&f, HOLT_CONTACT_SILENT, SILENCE_MS - STEP_MS);
  f.now_ms += 3600000;
  CU_ASSERT_EQUAL(time_until(&f, HOLT_CONTACT_SILENT, 60000), SILENCE_MS / 4);
}

static void
lag_follows_the_setting_of_the_silent_node(void)
{
  struct fixture f;
  fixture_init(&f);
  CU_ASSERT(holt_detector_lag_ms(&f.detector, &f.contact, 75000) >
            75000 - SILENCE_MS);
  holt_detector_heard(&f.detector, &f.contact, SILENCE_MS, f.now_ms);
  CU_ASSERT_EQUAL(holt_detector_lag_ms(&f.detector, &f.contact, 75000), 4400);
  holt_detector_heard(&f.detector, &f.contact, 1000, f.now_ms);
  CU_ASSERT_EQUAL(holt_detector_lag_ms(&f.detector, &f.contact, 75000), 0);
  holt_detector_heard(&f.detector, &f.contact, UINT64_MAX, f.now_ms);
  CU_ASSERT(holt_detector_lag_ms(&f.detector, &f.contact, 75000) <
            2 * (uint64_t)HOLT_SILENCE_MS_MAX);
}

void test_detector_suite(void);

void
test_detector_suite(void)
{
  CU_pSuite suite = CU_add_suite("detector", NULL, NULL);
  CU_ADD_TEST(suite, silence_makes_a_node_suspect_and_then_silent);
  CU_ADD_TEST(suite, any_traffic_is_a_sign_of_life);
  CU_ADD_TEST(suite, a_pause_is_not_the_silence_of_others);
  CU_ADD_TEST(suite, lag_follows_the_setting_of_the_silent_node);
}

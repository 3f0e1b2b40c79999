/* SPDX-License-Identifier: Apache-2.0 */
/* Each test runs with a registry and with a map.  End 0 writes, and end 1
 * acknowledges only when it is polled. */
#include <CUnit/CUnit.h>

#include "support/maps.h"
#include "sync/pipeline.h"

#define WRITES (2 * HOLT_INFLIGHT_MAX)

struct fixture {
  struct maps maps;
  bool is_map;
  unsigned written;
};

/* Polls the writer after each write, and returns how many deltas have left. */
static unsigned
write_singly(struct fixture *f, unsigned count)
{
  struct pair *const pair = &f->maps.pair;
  const unsigned kind = f->is_map ? HOLT_PACKET_MAP_DELTAS : HOLT_PACKET_DELTA;
  const unsigned before = pair->sent[kind];
  for (unsigned i = 0; i < count; i++) {
    const unsigned key = f->written++;
    if (f->is_map) {
      maps_write_range(&f->maps, 0, key, key + 1, "1");
    } else {
      CU_ASSERT_EQUAL(pair_register_many(pair, 0, key, key + 1), 0);
    }
    while (pair_step(pair, 0)) {
    }
  }
  return pair->sent[kind] - before;
}

static void
make_trip(struct fixture *f, uint64_t trip_ms)
{
  CU_ASSERT_EQUAL(write_singly(f, 1), 1);
  f->maps.pair.now.mono_ms += trip_ms;
  f->maps.pair.now.wall_ms += trip_ms;
  pair_run(&f->maps.pair);
}

/* Afterwards the writes that have waited arrive, while time stands still. */
static void
expect_in_flight(void (*history)(struct fixture *), unsigned deltas)
{
  for (unsigned i = 0; i < 2; i++) {
    struct fixture f = { .is_map = i == 1 };
    pair_begin(&f.maps.pair, &f.maps.heap,
               f.is_map ? HOLT_POLICY_MAP : HOLT_POLICY_UNIQUE_KEEP_NEWEST, 2,
               2);
    pair_wait(&f.maps.pair, HOLT_TRIP_PAUSE_MS);
    history(&f);
    CU_ASSERT_EQUAL(write_singly(&f, WRITES), deltas);
    pair_run(&f.maps.pair);
    CU_ASSERT(f.is_map ? maps_converged(&f.maps, f.written)
                       : pair_equal(&f.maps.pair));
    pair_end(&f.maps.pair, &f.maps.heap);
  }
}

static void
near(struct fixture *f)
{
  make_trip(f, 0);
}

static void
one_ms_away(struct fixture *f)
{
  make_trip(f, 1);
}

static void
far(struct fixture *f)
{
  make_trip(f, 100);
}

static void
deltas_in_flight_grow_with_the_distance(void)
{
  expect_in_flight(near, 1);
  expect_in_flight(one_ms_away, 1 + HOLT_DELTAS_PER_MS);
  expect_in_flight(far, HOLT_INFLIGHT_MAX);
}

static void
near_and_often_late(struct fixture *f)
{
  near(f);
  for (unsigned i = 0; i < 8; i++) {
    make_trip(f, HOLT_TRIP_PAUSE_MS);
  }
}

static void
load_is_not_taken_for_distance(void)
{
  expect_in_flight(near_and_often_late, 1);
}

static void
moves_away(struct fixture *f)
{
  near(f);
  pair_wait(&f->maps.pair, HOLT_TRIP_PAUSE_MS);
  far(f);
}

static void
moves_away_without_a_pause(struct fixture *f)
{
  near(f);
  for (unsigned i = 0; i < 100; i++) {
    make_trip(f, HOLT_TRIP_KEPT_MS / 100);
  }
}

static void
comes_near(struct fixture *f)
{
  far(f);
  near(f);
}

static void
distance_may_change(void)
{
  expect_in_flight(moves_away, HOLT_INFLIGHT_MAX);
  expect_in_flight(moves_away_without_a_pause, HOLT_INFLIGHT_MAX);
  expect_in_flight(comes_near, 1);
}

static void
far_and_once_busy(struct fixture *f)
{
  far(f);
  f->maps.pair.busy = true;
  (void)write_singly(f, 1);
  f->maps.pair.busy = false;
  f->maps.pair.now.mono_ms += HOLT_BUSY_MS;
}

static void
refused_delta_is_not_in_flight(void)
{
  expect_in_flight(far_and_once_busy, HOLT_INFLIGHT_MAX);
}

void test_pipeline_suite(void);

void
test_pipeline_suite(void)
{
  CU_pSuite suite = CU_add_suite("pipeline", NULL, NULL);
  CU_ADD_TEST(suite, deltas_in_flight_grow_with_the_distance);
  CU_ADD_TEST(suite, load_is_not_taken_for_distance);
  CU_ADD_TEST(suite, distance_may_change);
  CU_ADD_TEST(suite, refused_delta_is_not_in_flight);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>
#include <string.h>

#include "support/maps.h"

/* Puts have a timestamp after 2020. */
#define TODAY_MS UINT64_C(1700000000000)

static void
init_apart(struct maps *f)
{
  maps_init_apart(f, 2);
  f->pair.now.wall_ms = TODAY_MS;
}

/* Puts a value of one letter under "k", on a replica opened at that time. */
static void
put_after_read(struct maps *f, unsigned at, uint64_t opened_ms, char letter)
{
  uint8_t key[64];
  const size_t key_size = pair_key("k", key);
  const uint8_t term[] = { 131, 109, 0, 0, 0, 1, (uint8_t)letter };
  f->pair.now.wall_ms++;
  const struct holt_time now = pair_time(&f->pair, at);
  CU_ASSERT_EQUAL(holt_map_put_after_read(f->pair.replica[at], &now, opened_ms,
                                          HOLT_BASIS_READ, key, key_size, term,
                                          sizeof term),
                  0);
}

static void
meet(struct maps *f)
{
  CU_ASSERT_EQUAL(pair_connect_all(&f->pair), 0);
  pair_run(&f->pair);
  CU_ASSERT(holt_map_has_met(f->pair.replica[1]));
}

static void
count_k(void *user, const uint8_t *key, size_t key_size)
{
  uint8_t expected[64];
  if (key_size == pair_key("k", expected) &&
      memcmp(key, expected, key_size) == 0) {
    ++*(unsigned *)user;
  }
}

static void
guess_loses_to_an_older_put_and_is_reported_once(void)
{
  struct maps f;
  unsigned seen = 0;
  init_apart(&f);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "cluster"), 0);
  put_after_read(&f, 1, TODAY_MS, 'g');
  CU_ASSERT(!holt_map_has_met(f.pair.replica[1]));
  CU_ASSERT(maps_reads(&f, 1, "k", "g"));
  meet(&f);
  CU_ASSERT(maps_all_read(&f, "k", "cluster"));
  struct holt_replica *const newcomer = f.pair.replica[1];
  CU_ASSERT_EQUAL(holt_map_take_lost_guesses(newcomer, count_k, &seen), 1);
  CU_ASSERT_EQUAL(holt_map_take_lost_guesses(newcomer, count_k, &seen), 0);
  CU_ASSERT_EQUAL(seen, 1);
  maps_deinit(&f);
}

static void
guess_of_the_older_replica_wins(void)
{
  struct maps f;
  init_apart(&f);
  put_after_read(&f, 0, TODAY_MS, 'a');
  put_after_read(&f, 0, TODAY_MS, 'b');
  put_after_read(&f, 1, TODAY_MS + 1, 'n');
  meet(&f);
  CU_ASSERT(maps_all_read(&f, "k", "b"));
  maps_deinit(&f);
}

static void
change_of_a_plain_put_wins_by_its_time(void)
{
  struct maps f;
  init_apart(&f);
  CU_ASSERT_EQUAL(maps_put(&f, 0, "k", "cluster"), 0);
  CU_ASSERT_EQUAL(maps_put(&f, 1, "k", "own"), 0);
  put_after_read(&f, 1, TODAY_MS, 'n');
  meet(&f);
  CU_ASSERT(maps_all_read(&f, "k", "n"));
  maps_deinit(&f);
}

void test_guess_suite(void);

void
test_guess_suite(void)
{
  CU_pSuite suite = CU_add_suite("guess", NULL, NULL);
  CU_ADD_TEST(suite, guess_loses_to_an_older_put_and_is_reported_once);
  CU_ADD_TEST(suite, guess_of_the_older_replica_wins);
  CU_ADD_TEST(suite, change_of_a_plain_put_wins_by_its_time);
}

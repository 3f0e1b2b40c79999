/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include <CUnit/CUnit.h>

#include "heap.h"
#include "support/pair.h"

#define HEARD_MAX 32u

struct fixture {
  struct heap heap;
  struct pair pair;
  struct holt_effect heard[HEARD_MAX]; /* At end 0. */
  unsigned count;
};

static void
fixture_init(struct fixture *f, unsigned ends)
{
  memset(f, 0, sizeof *f);
  pair_begin(&f->pair, &f->heap, HOLT_POLICY_UNIQUE_KEEP_NEWEST, ends, 0);
}

static void
fixture_deinit(struct fixture *f)
{
  pair_end(&f->pair, &f->heap);
}

static void
hear(struct pair *pair, unsigned at, const struct holt_effect *effect)
{
  struct fixture *const f = pair->user;
  if (at == 0 && f->count < HEARD_MAX) {
    f->heard[f->count++] = *effect;
  }
}

/* Let time pass: what was said of the actor meanwhile, in order? */
static void
expect(struct fixture *f, uint64_t ms, uint64_t actor,
       const enum holt_news *news, unsigned count)
{
  f->count = 0;
  f->pair.user = f;
  f->pair.news = hear;
  pair_wait(&f->pair, ms);
  unsigned at = 0;
  for (unsigned i = 0; i < f->count; i++) {
    if (f->heard[i].actor == actor) {
      CU_ASSERT(at < count && f->heard[i].news == news[at]);
      at++;
    }
  }
  CU_ASSERT_EQUAL(at, count);
}

#define EXPECT(ms, actor, ...)                                                 \
  expect(&f, ms, actor, (const enum holt_news[]){ __VA_ARGS__ },               \
         sizeof((const enum holt_news[]){ __VA_ARGS__ }) /                     \
           sizeof(enum holt_news))
#define EXPECT_NOTHING(ms, actor) expect(&f, ms, actor, NULL, 0)

/* Each thing once: who comes, whom we lose and others reach, who is lost, who
 * is back; and of ourselves nothing. */
static void
members_come_and_go(void)
{
  struct fixture f;
  fixture_init(&f, 3);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  CU_ASSERT_EQUAL(pair_register_many(&f.pair, 2, 0, 5), 0);
  EXPECT(100, 12, HOLT_NEWS_UP);
  CU_ASSERT_EQUAL(f.count, 2);
  EXPECT_NOTHING(3000, 12);
  pair_disconnect(&f.pair, 0, 2);
  EXPECT(3000, 12, HOLT_NEWS_SUSPECT, HOLT_NEWS_BACK, HOLT_NEWS_REPAIRED);
  pair_disconnect(&f.pair, 1, 2);
  EXPECT(5000, 12, HOLT_NEWS_SUSPECT, HOLT_NEWS_ABSENT);
  CU_ASSERT_EQUAL(f.heard[f.count - 1].names, 5);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
  EXPECT(3000, 12, HOLT_NEWS_BACK);
  fixture_deinit(&f);
}

/* Who is lost while there is nobody to ask is absent at once. */
static void
nobody_suspects_alone(void)
{
  struct fixture f;
  fixture_init(&f, 2);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  EXPECT(100, 11, HOLT_NEWS_UP);
  pair_disconnect(&f.pair, 0, 1);
  EXPECT(100, 11, HOLT_NEWS_ABSENT);
  fixture_deinit(&f);
}

/* Who says goodbye has left, even if no name of it has to be freed; who pauses
 * has paused. */
static void
goodbyes_are_told(void)
{
  struct fixture f;
  fixture_init(&f, 3);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  EXPECT(100, 11, HOLT_NEWS_UP);
  holt_replica_goodbye(f.pair.replica[1], HOLT_GOODBYE_PAUSED);
  EXPECT(100, 11, HOLT_NEWS_PAUSED);
  holt_replica_goodbye(f.pair.replica[2], HOLT_GOODBYE_ENDED);
  EXPECT(100, 12, HOLT_NEWS_LEFT);
  CU_ASSERT_PTR_NULL(pair_copy(&f.pair, 0, 2));
  fixture_deinit(&f);
}

/* The same in a map, where what it had put stays. */
static void
goodbyes_to_a_map_are_told(void)
{
  struct fixture f;
  memset(&f, 0, sizeof f);
  pair_begin(&f.pair, &f.heap, HOLT_POLICY_MAP, 3, 0);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  EXPECT(100, 12, HOLT_NEWS_UP);
  holt_replica_goodbye(f.pair.replica[2], HOLT_GOODBYE_ENDED);
  EXPECT(100, 12, HOLT_NEWS_LEFT);
  fixture_deinit(&f);
}

/* A copy that could not be streamed to any more is told of when it is whole,
 * with what came. */
static void
repairs_are_told_when_done(void)
{
  struct fixture f;
  fixture_init(&f, 2);
  CU_ASSERT_EQUAL(pair_connect_all(&f.pair), 0);
  CU_ASSERT_EQUAL(pair_register_many(&f.pair, 1, 0, 10), 0);
  EXPECT(100, 11, HOLT_NEWS_UP);
  pair_disconnect(&f.pair, 0, 1);
  CU_ASSERT_EQUAL(pair_register_many(&f.pair, 1, 10, 30), 0);
  CU_ASSERT_EQUAL(pair_unregister(&f.pair, 1, "name 3"), 0);
  pair_forget(&f.pair, 1);
  EXPECT(100, 11, HOLT_NEWS_ABSENT);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 1), 0);
  EXPECT(2000, 11, HOLT_NEWS_BACK, HOLT_NEWS_REPAIRED);
  const struct holt_effect *const repaired = &f.heard[f.count - 1];
  CU_ASSERT_EQUAL(repaired->names, 29);
  CU_ASSERT_EQUAL(repaired->changes, 20);
  CU_ASSERT(repaired->took_ms < 2000);
  fixture_deinit(&f);
}

void test_news_suite(void);

void
test_news_suite(void)
{
  CU_pSuite suite = CU_add_suite("news", NULL, NULL);
  CU_ADD_TEST(suite, members_come_and_go);
  CU_ADD_TEST(suite, nobody_suspects_alone);
  CU_ADD_TEST(suite, goodbyes_are_told);
  CU_ADD_TEST(suite, goodbyes_to_a_map_are_told);
  CU_ADD_TEST(suite, repairs_are_told_when_done);
}

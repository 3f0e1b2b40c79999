/* SPDX-License-Identifier: Apache-2.0 */
/* Stories with a known end. */
#include "map/map_play.h"

#define NOBODY (-1)

static void
expect(struct map_world *world, bool condition, const char *what)
{
  if (!condition) {
    map_fail(world, "expected: %s", what);
  }
}

/* All that are up read under the key what this node has put. */
static void
expect_reads(struct map_world *world, unsigned key, int by)
{
  for (unsigned i = 0; i < world->options.nodes && !world->failed; i++) {
    if (map_is_up(world, i) && map_reads(world, i, key) != by) {
      map_fail(world, "n%u reads under %u what n%d has put, not n%d", i, key,
               map_reads(world, i, key), by);
    }
  }
}

static void
put(struct map_world *world, unsigned at, unsigned key)
{
  expect(world, map_put(world, at, key) == 0, "it is put");
}

static void
take(struct map_world *world, unsigned at, unsigned key)
{
  expect(world, map_delete(world, at, key) == 0, "it is deleted");
}

/* These on one side, the others on the other; all see it. */
static void
split(struct map_world *world, uint64_t side)
{
  (void)map_partition(world, side);
  map_run(world, 2000);
}

/* Those who are away are given up by all who can; they see to the rest. */
static void
give_up(struct map_world *world)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    for (unsigned j = 0; j < world->options.nodes; j++) {
      map_evict(world, i, j);
    }
  }
  map_run(world, 20 * world->options.tuning.vector_interval_ms);
}

static void
heal(struct map_world *world)
{
  map_run(world, 100);
  map_heal_all(world);
  map_run(world, 1000);
  map_rest(world);
}

/*--------------------------------------------------------------------
 * Puts and deletes */

/* Neither has seen the other: the newer one is read. */
static void
two_puts_apart(struct map_world *world)
{
  split(world, 1);
  put(world, 0, 0);
  map_run(world, 10000);
  put(world, 1, 0);
  heal(world);
  expect_reads(world, 0, 1);
  take(world, 2, 0);
  map_rest(world);
  expect_reads(world, 0, NOBODY);
}

/* A program puts something at each start, before its node has met the others:
 * the entries of that key stay bounded. */
static void
put_at_each_start(struct map_world *world)
{
  for (unsigned i = 0; i < 50; i++) {
    (void)map_kill(world, 1);
    map_run(world, 500);
    (void)map_start(world, 1);
    put(world, 1, 0);
    map_heal_all(world);
    map_run(world, 500);
  }
  map_rest(world);
  expect_reads(world, 0, 1);
  expect(world, map_rows(world, 0) <= 32, "the oldest have gone");
}

/* The delete takes away what it has seen, and the put stays. */
static void
put_beside_delete(struct map_world *world)
{
  put(world, 0, 0);
  put(world, 0, 1);
  map_rest(world);
  split(world, 1);
  put(world, 1, 0);
  map_run(world, 10000);
  take(world, 0, 0);
  take(world, 0, 1);
  heal(world);
  expect_reads(world, 0, 1);
  expect_reads(world, 1, NOBODY);
}

/* Who replaces an entry and deletes his own has not brought back the other. */
static void
replaced_stays_replaced(struct map_world *world)
{
  put(world, 0, 0);
  map_rest(world);
  split(world, 1);
  put(world, 1, 0);
  take(world, 1, 0);
  expect(world, map_reads(world, 1, 0) == NOBODY, "nothing is left");
  heal(world);
  expect_reads(world, 0, NOBODY);
}

/*--------------------------------------------------------------------
 * Members that will not be back */

/* What a member has put outlives it, and those who took it over. */
static void
entries_outlive_members(struct map_world *world)
{
  put(world, 3, 0);
  put(world, 3, 1);
  map_rest(world);
  for (unsigned i = 3; i > 0; i--) {
    (void)map_kill(world, i);
    map_run(world, 2000);
    expect_reads(world, 0, 3);
    give_up(world);
    map_rest(world);
    expect_reads(world, 0, 3);
    (void)map_start(world, i);
    heal(world);
    expect_reads(world, 0, 3);
  }
  take(world, 3, 0);
  map_rest(world);
  expect_reads(world, 0, NOBODY);
  expect_reads(world, 1, 3);
}

/* An entry of the dead is deleted before and after it is taken over, by who has
 * it then and by who has not. */
static void
entries_of_the_dead_are_deleted(struct map_world *world)
{
  for (unsigned key = 0; key < 6; key++) {
    put(world, 3, key);
  }
  map_rest(world);
  (void)map_kill(world, 3);
  take(world, 0, 0);
  map_run(world, 2000);
  take(world, 1, 1);
  give_up(world);
  map_rest(world);
  for (unsigned i = 0; i < 3; i++) {
    take(world, i, 2 + i);
  }
  (void)map_start(world, 3);
  heal(world);
  for (unsigned key = 0; key < 5; key++) {
    expect_reads(world, key, NOBODY);
  }
  expect_reads(world, 5, 3);
}

/* A member that starts again has nothing, and gets what it had. */
static void
restart_brings_all_back(struct map_world *world)
{
  put(world, 0, 0);
  put(world, 1, 1);
  map_rest(world);
  (void)map_kill(world, 0);
  map_run(world, 100);
  (void)map_start(world, 0);
  expect(world, map_reads(world, 0, 0) == NOBODY, "it has nothing");
  heal(world);
  expect_reads(world, 0, 0);
  expect_reads(world, 1, 1);
}

/* Both sides of a cut give up the other one, and who is dead for both: all is
 * there once afterwards. */
static void
two_sides_inherit(struct map_world *world)
{
  for (unsigned key = 0; key < 5; key++) {
    put(world, key, key);
  }
  map_rest(world);
  (void)map_kill(world, 4);
  split(world, 3);
  give_up(world);
  for (unsigned key = 0; key < 5; key++) {
    expect_reads(world, key, (int)key);
  }
  heal(world);
  for (unsigned key = 0; key < 5; key++) {
    expect_reads(world, key, (int)key);
  }
}

/* One that was given up comes back, with what it has.  What it has done to that
 * meanwhile stands; what others have deleted stays deleted. */
static void
given_up_returns(struct map_world *world)
{
  for (unsigned key = 0; key < 4; key++) {
    put(world, 2, key);
  }
  map_rest(world);
  split(world, 4);
  give_up(world);
  take(world, 2, 0);
  put(world, 2, 1);
  put(world, 2, 4);
  take(world, 0, 2);
  map_run(world, 10000);
  heal(world);
  expect_reads(world, 0, NOBODY);
  expect_reads(world, 1, 2);
  expect_reads(world, 2, NOBODY);
  expect_reads(world, 3, 2);
  expect_reads(world, 4, 2);
}

/* It deletes them while what it said before is still under way. */
static void
given_up_deletes_on_return(struct map_world *world)
{
  for (unsigned key = 0; key < 50; key++) {
    put(world, 1, key);
  }
  map_rest(world);
  split(world, 1);
  give_up(world);
  for (unsigned key = 0; key < 50; key++) {
    take(world, 0, key);
  }
  map_run(world, 10000);
  map_heal_all(world);
  for (unsigned key = 0; key < 50; key++) {
    map_run(world, 20);
    (void)map_delete(world, 1, key);
    map_check_keys(world, 0);
  }
  map_rest(world);
  for (unsigned key = 0; key < 50; key++) {
    expect_reads(world, key, NOBODY);
  }
}

static void
slow_links(struct map_options *options)
{
  options->keys = 50;
  options->delay_max_ms = 200;
}

/*--------------------------------------------------------------------
 * Much */

#define MANY 100000u

/* Somebody joins in the middle of it, and nothing is missing afterwards. */
static void
nothing_is_lost_when_one_joins(struct map_world *world)
{
  (void)map_kill(world, 1);
  for (unsigned i = 0; i < MANY && !world->failed; i++) {
    put(world, 0, i);
    if (i % 1000 == 0) {
      map_run(world, 5);
    }
    if (i == MANY / 2) {
      (void)map_start(world, 1);
      map_heal_all(world);
    }
  }
  map_rest(world);
  for (unsigned i = 0; i < world->options.nodes && !world->failed; i++) {
    expect(world, holt_map_count(world->nodes[i].replica) == MANY,
           "all of it is there");
  }
}

static void
many_keys(struct map_options *options)
{
  options->nodes = 2;
  options->keys = MANY;
  options->value_bytes_max = 0;
}

/* A million puts and deletes of few keys leave nothing behind. */
static void
nothing_is_left_of_a_million(struct map_world *world)
{
  for (unsigned i = 0; i < 500000 && !world->failed; i++) {
    const unsigned at = i % world->options.nodes;
    put(world, at, i % 5);
    take(world, at, i % 5);
    if (i % 500 == 0) {
      map_run(world, 2);
    }
    if (i % 1000 == 0) {
      map_rest(world);
    }
  }
  map_rest(world);
  for (unsigned i = 0; i < world->options.nodes && !world->failed; i++) {
    expect(world, world->nodes[i].heap.mem.bytes < 4000000,
           "little memory is used");
  }
}

/*--------------------------------------------------------------------
 * All of them */

static const struct map_story stories[] = {
  MAP_STORY(two_puts_apart, 3, NULL),
  MAP_STORY(put_at_each_start, 3, NULL),
  MAP_STORY(put_beside_delete, 3, NULL),
  MAP_STORY(replaced_stays_replaced, 3, NULL),
  MAP_STORY(entries_outlive_members, 4, NULL),
  MAP_STORY(entries_of_the_dead_are_deleted, 4, NULL),
  MAP_STORY(restart_brings_all_back, 2, NULL),
  MAP_STORY(two_sides_inherit, 5, NULL),
  MAP_STORY(given_up_returns, 3, NULL),
  MAP_STORY(given_up_deletes_on_return, 2, slow_links),
  MAP_STORY(nothing_is_lost_when_one_joins, 2, many_keys),
  MAP_STORY(nothing_is_left_of_a_million, 3, NULL),
};

void
map_stories(uint64_t *passed, uint64_t *failed, char *failure)
{
  map_stories_play(&map_game, stories, sizeof stories / sizeof stories[0],
                   passed, failed, failure);
}

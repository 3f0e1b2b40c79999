/* SPDX-License-Identifier: Apache-2.0 */
/* Stories with a known end. */
#include <string.h>

#include "children/child_world.h"
#include "map/map_play.h"

#define IDS 20u

static void
expect(struct map_world *world, bool condition, const char *what)
{
  if (!condition) {
    map_fail(world, "expected: %s", what);
  }
}

static void
some(struct map_options *options)
{
  options->keys = IDS;
  options->children.begin_max_ms = 20;
  options->children.end_max_ms = 20;
}

/* The process of a child that runs at this node; 0: none does. */
static uint64_t
number_at(const struct map_world *world, unsigned at, unsigned id)
{
  const struct child_process *const process =
    &child_world_seen(world)->hosts[at].processes[id];
  return process->stage == CHILD_RUNNING ? process->number : 0;
}

static unsigned
count_at(const struct map_world *world, unsigned at)
{
  unsigned count = 0;
  for (unsigned id = 0; id < world->options.keys; id++) {
    count += number_at(world, at, id) != 0 ? 1 : 0;
  }
  return count;
}

static unsigned
count_all(const struct map_world *world)
{
  unsigned count = 0;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    count += count_at(world, i);
  }
  return count;
}

/* What users have asked for may still be under way. */
static void
rest(struct map_world *world)
{
  map_run(world, 100);
  map_rest(world);
}

/* All children run, where they belong. */
static void
start_all(struct map_world *world)
{
  for (unsigned id = 0; id < world->options.keys; id++) {
    child_start(world, id % world->options.nodes, id, false);
  }
  rest(world);
  expect(world, count_all(world) == world->options.keys, "all run");
  map_run(world, 2 * child_bound_ms(world));
}

/* So long that all on each side have seen it, and done what is to be done. */
static void
wait(struct map_world *world)
{
  map_run(world, 3 * child_bound_ms(world) +
                   world->options.nodes * world->options.tuning.takeover_ms);
}

static void
split(struct map_world *world, uint64_t side)
{
  (void)map_partition(world, side);
  wait(world);
}

static void
heal(struct map_world *world)
{
  map_heal_all(world);
  wait(world);
  map_rest_well(world);
}

static uint64_t
started(const struct map_world *world)
{
  return child_world_seen(world)->total.started;
}

/*--------------------------------------------------------------------
 * Users */

/* All ask for all at once; each runs once, and is started no more. */
static void
all_ask_for_all(struct map_world *world)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    for (unsigned id = 0; id < world->options.keys; id++) {
      child_start(world, i, id, true);
    }
  }
  rest(world);
  expect(world, count_all(world) == world->options.keys, "all run");
  expect(world, started(world) == 0, "nobody starts one more");
}

/* What ends for good does not come back with the death of who ran it, and is
 * begun anew when somebody asks. */
static void
ended_stays_ended(struct map_world *world)
{
  start_all(world);
  const unsigned at = (unsigned)child_where(world, 0);
  const unsigned next = (at + 1) % world->options.nodes;
  (void)map_partition(world, UINT64_C(1) << next);
  map_run(world, 5);
  child_end(world, at, 0);
  map_run(world, 50);
  (void)map_kill(world, at);
  (void)map_heal(world, (at + 2) % world->options.nodes, next);
  heal(world);
  expect(world, child_where(world, 0) == CHILD_NOBODY, "it has ended");
  expect(world, count_all(world) == world->options.keys - 1, "others run");
  child_start(world, next, 0, false);
  rest(world);
  expect(world, count_all(world) == world->options.keys, "all run");
}

/* One ends all that it runs, which one other hears of, and is gone.  The third,
 * who is to take over, asks that one first. */
static void
the_last_word_is_asked_for(struct map_world *world)
{
  start_all(world);
  const uint64_t before = started(world);
  const unsigned left = IDS - count_at(world, 0);
  (void)map_cut(world, 0, 1);
  for (unsigned id = 0; id < IDS; id++) {
    (void)child_finish(world, 0, id);
  }
  map_run(world, 10);
  (void)map_kill(world, 0);
  wait(world);
  expect(world, count_all(world) == left, "the others run");
  expect(world, started(world) == before, "none has been started again");
}

/* Who was away runs what has ended and begun anew meanwhile: the new one stays.
 */
static void
the_latest_generation_stays(struct map_world *world)
{
  start_all(world);
  const unsigned at = (unsigned)child_where(world, 0);
  const unsigned other = (at + 1) % world->options.nodes;
  split(world, UINT64_C(1) << at);
  child_end(world, other, 0);
  map_run(world, 100);
  child_start(world, other, 0, false);
  map_run(world, 100);
  const int now = child_where(world, 0) == (int)at ? 0 : CHILD_NOBODY;
  expect(world, now != CHILD_NOBODY || child_where(world, 0) != CHILD_NOBODY,
         "it runs");
  unsigned where = 0;
  while (where < world->options.nodes &&
         (where == at || number_at(world, where, 0) == 0)) {
    where++;
  }
  expect(world, where < world->options.nodes, "it has begun anew");
  heal(world);
  expect(world, child_where(world, 0) == (int)where, "the new one is left");
}

/*--------------------------------------------------------------------
 * Members that go and come */

/* One after the other ends, until one is left, who runs all; nobody who comes
 * back changes that. */
static void
the_last_one_runs_all(struct map_world *world)
{
  start_all(world);
  for (unsigned i = 1; i < world->options.nodes; i++) {
    (void)map_kill(world, i);
    wait(world);
    expect(world, count_all(world) == world->options.keys, "all run again");
  }
  const uint64_t before = started(world);
  for (unsigned i = 1; i < world->options.nodes; i++) {
    (void)map_start(world, i);
  }
  heal(world);
  expect(world, count_at(world, 0) == world->options.keys, "none has moved");
  expect(world, started(world) == before, "none has been started");
}

/* Of two takeovers only what was there is started again. */
static void
who_leaves_is_followed(struct map_world *world)
{
  start_all(world);
  const unsigned count = count_at(world, 1);
  (void)map_leave(world, 1);
  heal(world);
  expect(world, count_all(world) == world->options.keys, "all run");
  expect(world, started(world) == count, "only those of who left have moved");
}

static void
balance(struct map_options *options)
{
  some(options);
  options->children.balance = true;
}

/* Who comes gets what he is first for, and nothing else moves. */
static void
who_comes_gets_his_share(struct map_world *world)
{
  start_all(world);
  const unsigned count = count_at(world, 1);
  expect(world, count > 0, "it has some");
  (void)map_kill(world, 1);
  wait(world);
  const uint64_t before = started(world);
  (void)map_start(world, 1);
  heal(world);
  expect(world, count_at(world, 1) == count, "it has them again");
  expect(world, started(world) == before + count, "nothing else has moved");
}

/* A node is emptied before it is taken away. */
static void
who_has_no_weight_gets_nothing(struct map_world *world)
{
  start_all(world);
  const unsigned count = count_at(world, 1);
  child_weigh(world, 1, 0);
  rest(world);
  expect(world, count_at(world, 1) == 0, "all have moved away");
  expect(world, started(world) == count, "nothing else has moved");
  for (unsigned id = 0; id < world->options.keys; id++) {
    child_end(world, 0, id);
  }
  rest(world);
  start_all(world);
  expect(world, count_at(world, 1) == 0, "nothing is placed there");
}

/*--------------------------------------------------------------------
 * Cuts */

/* Both sides run everything.  Afterwards what most had agreed to is left, each
 * in the process that it had there. */
static void
the_majority_is_not_disturbed(struct map_world *world)
{
  uint64_t numbers[IDS];
  start_all(world);
  split(world, 3);
  expect(world, count_at(world, 0) + count_at(world, 1) == IDS, "two run all");
  expect(world, count_all(world) == 2 * IDS, "three run all");
  for (unsigned id = 0; id < IDS; id++) {
    numbers[id] = number_at(world, 2, id) + number_at(world, 3, id) +
                  number_at(world, 4, id);
  }
  heal(world);
  expect(world, count_all(world) == IDS, "each runs once");
  for (unsigned id = 0; id < IDS; id++) {
    expect(world,
           number_at(world, 2, id) + number_at(world, 3, id) +
               number_at(world, 4, id) ==
             numbers[id],
           "it is the same process");
  }
}

/* Who is alone takes all over, again and again, and evicts nobody. */
static void
who_was_alone_gives_way(struct map_world *world)
{
  start_all(world);
  for (unsigned i = 0; i < 5; i++) {
    (void)map_partition(world, 1);
    map_run(world, 5 * child_bound_ms(world));
    expect(world, count_at(world, 0) == IDS, "it runs all");
    const unsigned others = count_all(world) - count_at(world, 0);
    expect(world, others == IDS, "so do the others");
    heal(world);
    expect(world, count_at(world, 0) == 0, "it has given way");
  }
}

static void
majority(struct map_options *options)
{
  some(options);
  options->children.quorum = HOLT_QUORUM_MAJORITY;
}

static void
a_minority_runs_nothing(struct map_world *world)
{
  start_all(world);
  split(world, 3);
  expect(world, count_at(world, 0) + count_at(world, 1) == 0, "two run none");
  expect(world, count_all(world) == IDS, "three run all");
  (void)map_kill(world, 2);
  wait(world);
  expect(world, count_at(world, 0) + count_at(world, 1) == 0, "two run none");
  expect(world, count_all(world) == IDS, "two of the three voters run all");
  (void)map_cut(world, 3, 4);
  wait(world);
  expect(world, count_all(world) == 0, "nobody runs any");
  heal(world);
  expect(world, count_all(world) == IDS, "each runs again");
}

/* What two had is run by three meanwhile, and stays there. */
static void
who_has_too_few_comes_back_to_nothing(struct map_world *world)
{
  start_all(world);
  expect(world, count_at(world, 0) + count_at(world, 1) > 0, "two run some");
  split(world, 3);
  const uint64_t before = started(world);
  heal(world);
  expect(world, count_all(world) == IDS, "each runs once");
  expect(world, started(world) == before, "none has been started again");
}

/* Two had some, three took them over, and one of these has just given away
 * what he has when they meet. */
static void
who_is_given_a_child_keeps_it(struct map_world *world)
{
  start_all(world);
  split(world, 3);
  const uint64_t before = started(world);
  const unsigned count = count_at(world, 2);
  expect(world, count > 0, "it has some");
  child_weigh(world, 2, 0);
  while (count_at(world, 2) > 0 || count_all(world) < IDS) {
    map_run(world, 1);
  }
  heal(world);
  expect(world, count_all(world) == IDS, "each runs once");
  expect(world, started(world) == before + count, "nothing else has moved");
}

/*--------------------------------------------------------------------
 * Hosts */

static void
a_new_host_starts_all_again(struct map_world *world)
{
  start_all(world);
  const unsigned count = count_at(world, 1);
  child_anew(world, 1);
  rest(world);
  expect(world, count_at(world, 1) == count, "it has what it had");
  expect(world, started(world) == count, "nothing else was started");
}

/* No memory while others die: it is made up for. */
static void
without_memory_nothing_is_lost(struct map_world *world)
{
  start_all(world);
  for (unsigned i = 0; i < 3; i++) {
    world->nodes[i].short_ms = world->now_ms + 5 * child_bound_ms(world);
  }
  (void)map_kill(world, 3);
  wait(world);
  (void)map_kill(world, 2);
  wait(world);
  heal(world);
  expect(world, count_all(world) == IDS, "all run");
}

/*--------------------------------------------------------------------
 * All of them */

static const struct map_story stories[] = {
  MAP_STORY(all_ask_for_all, 4, some),
  MAP_STORY(ended_stays_ended, 3, some),
  MAP_STORY(the_last_word_is_asked_for, 3, some),
  MAP_STORY(the_latest_generation_stays, 3, some),
  MAP_STORY(the_last_one_runs_all, 5, some),
  MAP_STORY(who_leaves_is_followed, 3, some),
  MAP_STORY(who_comes_gets_his_share, 3, balance),
  MAP_STORY(who_has_no_weight_gets_nothing, 3, some),
  MAP_STORY(the_majority_is_not_disturbed, 5, some),
  MAP_STORY(who_was_alone_gives_way, 3, some),
  MAP_STORY(a_minority_runs_nothing, 5, majority),
  MAP_STORY(who_has_too_few_comes_back_to_nothing, 5, majority),
  MAP_STORY(who_is_given_a_child_keeps_it, 5, majority),
  MAP_STORY(a_new_host_starts_all_again, 3, some),
  MAP_STORY(without_memory_nothing_is_lost, 4, some),
};

void
child_stories(uint64_t *passed, uint64_t *failed, char *failure)
{
  map_stories_play(&child_game, stories, sizeof stories / sizeof stories[0],
                   passed, failed, failure);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* What has been said, and who knows it for sure; since when all has been well.
 *
 * A replica takes the word that a child runs, or has ended, and writes it.  Who
 * has a whole copy of its actor up to there knows it:
 *
 *     n0  "7 has ended" ----------> n1 has n0 up to 12: it knows
 *         at 12 of its rows           n0 is gone: somebody is left who knows
 *
 * If nobody is left who knows, it may be lost; if somebody is, it counts.  Who
 * heard of it in other ways, by a row that was taken over, say, is not noted,
 * so at times more is allowed than could happen.  Rests begin a new page. */
#include <stdlib.h>

#include "children/child_world.h"
#include "sim_core.h"

/* What is said on a new page: by nobody, to all. */
#define SETTLED UINT64_MAX

static void
word_add(struct child_world *child, const struct child_word *word)
{
  if (child->word_count == child->word_capacity) {
    child->word_capacity = 2 * child->word_capacity + 64;
    child->words =
      realloc(child->words, child->word_capacity * sizeof *child->words);
    if (child->words == NULL) {
      abort();
    }
  }
  child->words[child->word_count++] = *word;
}

/* Somebody is there whom this node has not met.  He may have heard of a child
 * by one who is gone, and nobody waits for a stranger before he forgets an end.
 */
static bool
has_strangers(const struct map_world *world, unsigned at)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    struct sim_copy copy;
    if (map_is_up(world, i) &&
        !sim_core_copy_of(world->nodes[at].replica, world->nodes[i].actor,
                          &copy)) {
      return true;
    }
  }
  return false;
}

/* Who says a word may not know of an earlier one that can undo it.  Where a
 * child runs undoes nothing, unless it is of a later generation.  Nobody keeps
 * an end for one whom he has given up, who may still have it. */
static bool
overlooks(const struct map_world *world, unsigned at,
          const struct child_word *word, const struct child_word *before)
{
  if ((before->known >> at & 1) != 0) {
    return world->given_up && before->saying == CHILD_SAID_ENDED;
  }
  return before->saying != CHILD_SAID_RUNS ||
         before->generation > word->generation;
}

void
child_say(struct map_world *world, unsigned at, unsigned id,
          enum child_saying saying, uint64_t seq)
{
  struct child_world *const child = child_world_of(world);
  struct holt_child record = { .generation = 0 };
  uint8_t bytes[MAP_KEY_BYTES];
  (void)holt_child_get(world->nodes[at].replica, bytes, map_key(id, bytes),
                       &record);
  struct child_word word = { .saying = saying,
                             .generation = record.generation,
                             .id = id,
                             .at_ms = world->now_ms,
                             .actor = world->nodes[at].actor,
                             .seq = seq,
                             .known = UINT32_C(1) << at,
                             .whole = saying != CHILD_SAID_ENDED ||
                                      !has_strangers(world, at) };
  for (size_t i = 0; i < child->word_count; i++) {
    const struct child_word *const before = &child->words[i];
    if (before->id == id && overlooks(world, at, &word, before)) {
      word.whole = false;
    }
  }
  child->lives[id] += saying == CHILD_SAID_BEGUN ? 1 : 0;
  word_add(child, &word);
}

void
child_forget(struct map_world *world, unsigned at)
{
  struct child_world *const child = child_world_of(world);
  for (size_t i = 0; i < child->word_count; i++) {
    child->words[i].known &= ~(UINT32_C(1) << at);
  }
  child->trouble_ms = world->now_ms;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    child->together_ms[at][i] = world->now_ms;
    child->together_ms[i][at] = world->now_ms;
  }
}

static void
learn_words(struct map_world *world, unsigned at)
{
  struct child_world *const child = child_world_of(world);
  const struct holt_actor *walk = NULL;
  struct sim_copy copy;
  while (sim_core_copy(world->nodes[at].replica, &walk, &copy)) {
    world->given_up |= map_gives_up(world, &copy);
    for (size_t i = 0; i < child->word_count && !copy.dirty; i++) {
      struct child_word *const word = &child->words[i];
      if (word->actor == copy.id && word->seq <= copy.version &&
          (word->known >> at & 1) == 0) {
        word->relayed_ms[at] = copy.connected ? 0 : world->now_ms;
        word->known |= UINT32_C(1) << at;
      }
    }
  }
}

bool
child_is_well(const struct map_world *world, unsigned at)
{
  const struct map_node *const node = &world->nodes[at];
  return node->replica != NULL && node->start_ms == 0 && node->resume_ms == 0 &&
         node->goodbyes == 0 && node->frozen_ms <= world->now_ms &&
         node->short_ms <= world->now_ms;
}

void
child_learn(struct map_world *world, unsigned at)
{
  struct child_world *const child = child_world_of(world);
  learn_words(world, at);
  const bool well = child_is_well(world, at);
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (i != at && map_is_up(world, i) &&
        !(well && child_is_well(world, i) && world->linked[at][i] &&
          world->nodes[at].linked[i] && world->nodes[i].linked[at])) {
      child->together_ms[at][i] = world->now_ms;
      child->together_ms[i][at] = world->now_ms;
      child->trouble_ms = world->now_ms;
    }
  }
}

uint64_t
child_bound_ms(const struct map_world *world)
{
  const struct holt_tuning *const tuning = &world->options.tuning;
  return tuning->replica_restart_ms + 2 * tuning->probe_ms + tuning->vouch_ms +
         tuning->flap_ms_max +
         6 * (tuning->vector_interval_ms + 2 * world->options.delay_max_ms);
}

bool
child_is_calm(const struct map_world *world)
{
  return world->now_ms >
         child_world_seen(world)->trouble_ms + child_bound_ms(world);
}

/* Who has said it is no more, so nobody who is there will hear more of it than
 * he has; and whoever asks is answered before he takes over what there is. */
static bool
is_last_word(const struct map_world *world, const struct child_word *word)
{
  const struct map_options *const options = &world->options;
  for (unsigned i = 0; i < options->nodes; i++) {
    if (map_is_up(world, i) && world->nodes[i].actor == word->actor) {
      return false;
    }
  }
  return options->busy_percent == 0 && options->nomem_permille == 0 &&
         10 * options->delay_max_ms < options->tuning.vector_interval_ms;
}

/* Does this node know it, or somebody with whom it has been for long? */
static bool
is_known(const struct map_world *world, unsigned at,
         const struct child_word *word)
{
  const struct child_world *const child = child_world_seen(world);
  for (unsigned i = 0; i < world->options.nodes; i++) {
    const uint64_t together_ms = child->together_ms[at][i] > word->relayed_ms[i]
                                   ? child->together_ms[at][i]
                                   : word->relayed_ms[i];
    const uint64_t since_ms =
      word->at_ms > together_ms && !is_last_word(world, word) ? word->at_ms
                                                              : together_ms;
    if ((word->known >> i & 1) != 0 &&
        (i == at || world->now_ms > since_ms + child_bound_ms(world))) {
      return true;
    }
  }
  return false;
}

bool
child_has_ended(const struct map_world *world, unsigned at, unsigned id)
{
  const struct child_world *const child = child_world_seen(world);
  bool ended = false;
  for (size_t i = 0; i < child->word_count && !world->given_up; i++) {
    const struct child_word *const word = &child->words[i];
    if (word->id == id && word->saying == CHILD_SAID_BEGUN) {
      ended = false;
    } else if (word->id == id && word->saying == CHILD_SAID_ENDED) {
      ended = ended || (word->whole && is_known(world, at, word));
    }
  }
  return ended;
}

enum child_fate
child_fate(const struct map_world *world, unsigned id)
{
  const struct child_world *const child = child_world_seen(world);
  enum child_fate fate = CHILD_IS_NOT;
  bool has_ended = false;
  for (size_t i = 0; i < child->word_count; i++) {
    const struct child_word *const word = &child->words[i];
    const bool counts = word->whole && word->known != 0;
    if (word->id != id) {
      continue;
    }
    if (word->saying == CHILD_SAID_ENDED) {
      /* Once it has, each further end may only be heard, too. */
      if (!has_ended || fate != CHILD_IS_NOT) {
        fate = counts && !world->given_up ? CHILD_IS_NOT : CHILD_MAY_BE;
      }
      has_ended = true;
    } else if (word->saying == CHILD_SAID_BEGUN && has_ended) {
      fate = counts ? CHILD_IS : CHILD_MAY_BE;
    } else if (!has_ended) {
      /* Each word takes the place of those before: the last one counts.  Of
       * two that began beside each other, though, either may have given way. */
      const bool stands =
        word->saying == CHILD_SAID_RUNS || word->whole || fate == CHILD_IS;
      fate = word->known != 0 && stands ? CHILD_IS : CHILD_MAY_BE;
    } else if (fate == CHILD_IS && word->known == 0) {
      fate = CHILD_MAY_BE;
    }
  }
  return fate;
}

void
child_settle(struct map_world *world)
{
  struct child_world *const child = child_world_of(world);
  uint32_t up = 0;
  unsigned at = 0;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    up |= map_is_up(world, i) ? UINT32_C(1) << i : 0;
    at = map_is_up(world, i) ? i : at;
  }
  child->word_count = 0;
  for (unsigned id = 0; id < world->options.keys; id++) {
    struct holt_child record;
    if (up != 0 && child_get(world, at, id, &record)) {
      const struct child_word word = { .saying = CHILD_SAID_BEGUN,
                                       .id = id,
                                       .at_ms = world->now_ms,
                                       .actor = SETTLED,
                                       .known = up,
                                       .whole = true };
      word_add(child, &word);
    }
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* What has been said, and who knows it for sure; since when all has been well.
 *
 * The book records each start and end of a child, and which earlier ones its
 * node knew.  A node knows a word once its context has the word's dot.  It must
 * have no record if each start that it knows was seen by an end that it knows,
 * and must have one if a start has seen all those ends.  Rests drop the words
 * that no longer matter. */
#include <stdlib.h>

#include "children/child_world.h"
#include "sim_core.h"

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

void
child_say(struct map_world *world, unsigned at, unsigned id,
          enum child_saying saying, uint64_t seq)
{
  struct child_world *const child = child_world_of(world);
  const struct child_word word = { .saying = saying,
                                   .id = id,
                                   .at_ms = world->now_ms,
                                   .actor = world->nodes[at].actor,
                                   .seq = seq,
                                   .known = UINT32_C(1) << at,
                                   .saw = malloc(child->word_count + 1) };
  if (word.saw == NULL) {
    abort();
  }
  for (size_t i = 0; i < child->word_count; i++) {
    word.saw[i] = (child->words[i].known >> at & 1) != 0;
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
  struct map_node *const node = &world->nodes[at];
  if (!map_has_changed(node) ||
      holt_map_is_merging(holt_map_of(node->replica))) {
    return;
  }
  for (size_t i = 0; i < child->word_count; i++) {
    struct child_word *const word = &child->words[i];
    struct sim_copy copy;
    if ((word->known >> at & 1) == 0 &&
        holt_replica_reached(node->replica, word->actor, word->seq)) {
      const bool direct =
        sim_core_copy_of(node->replica, word->actor, &copy) && copy.connected;
      word->relayed_ms[at] = direct ? 0 : world->now_ms;
      word->known |= UINT32_C(1) << at;
    }
  }
  for (unsigned id = 0; id < world->options.keys; id++) {
    struct holt_child record;
    const bool found = child_get(world, at, id, &record);
    const enum child_fate fate = child_fate(world, at, id);
    if (fate != CHILD_MAY_BE && found != (fate == CHILD_IS)) {
      map_fail(world, "child %u %s at n%u", id, found ? "is back" : "is lost",
               at);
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

static bool
is_about(const struct child_word *word, unsigned id, enum child_saying saying)
{
  return word->id == id && word->saying == saying;
}

bool
child_has_ended(const struct map_world *world, unsigned at, unsigned id)
{
  const struct child_world *const child = child_world_seen(world);
  for (size_t i = 0; i < child->word_count; i++) {
    bool ended = !is_about(&child->words[i], id, CHILD_SAID_BEGUN);
    for (size_t j = i + 1; j < child->word_count && !ended; j++) {
      const struct child_word *const end = &child->words[j];
      ended = is_about(end, id, CHILD_SAID_ENDED) && end->saw[i] &&
              is_known(world, at, end);
    }
    if (!ended) {
      return false;
    }
  }
  return true;
}

static enum child_fate
fate_of_start(const struct child_world *child, unsigned at, size_t index)
{
  const struct child_word *const start = &child->words[index];
  enum child_fate fate = CHILD_IS;
  for (size_t i = child->word_count; i-- > 0;) {
    const struct child_word *const end = &child->words[i];
    if (!is_about(end, start->id, CHILD_SAID_ENDED) ||
        (end->known >> at & 1) == 0) {
      continue;
    }
    if (i > index && end->saw[index]) {
      return CHILD_IS_NOT;
    }
    fate = i < index && start->saw[i] ? fate : CHILD_MAY_BE;
  }
  return fate;
}

enum child_fate
child_fate(const struct map_world *world, unsigned at, unsigned id)
{
  const struct child_world *const child = child_world_seen(world);
  enum child_fate fate = CHILD_IS_NOT;
  for (size_t i = child->word_count; i-- > 0 && fate != CHILD_IS;) {
    if (is_about(&child->words[i], id, CHILD_SAID_BEGUN) &&
        (child->words[i].known >> at & 1) != 0) {
      const enum child_fate its = fate_of_start(child, at, i);
      fate = its > fate ? its : fate;
    }
  }
  return fate;
}

void
child_words_clear(struct map_world *world)
{
  struct child_world *const child = child_world_of(world);
  while (child->word_count > 0) {
    free(child->words[--child->word_count].saw);
  }
}

/* Each record counts as a start that every node knows. */
void
child_settle(struct map_world *world)
{
  uint32_t up = 0;
  unsigned at = 0;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    up |= map_is_up(world, i) ? UINT32_C(1) << i : 0;
    at = map_is_up(world, i) ? i : at;
  }
  child_words_clear(world);
  for (unsigned id = 0; id < world->options.keys && up != 0; id++) {
    uint8_t key[MAP_KEY_BYTES];
    struct holt_view view;
    if (holt_map_get(world->nodes[at].replica, key, map_key(id, key), &view)) {
      const struct child_word word = { .saying = CHILD_SAID_BEGUN,
                                       .id = id,
                                       .at_ms = world->now_ms,
                                       .actor = view.actor,
                                       .seq = view.seq,
                                       .known = up };
      word_add(child_world_of(world), &word);
    }
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Random runs: a script is drawn from the seed, then played.  What each run has
 * of troubles it has often. */
#include "map/map_play.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DEEDS_MAX 40u

/* Of the game, then the troubles. */
static const struct map_deed *
deed_of(const struct map_game *game, unsigned deed)
{
  return deed < game->deed_count ? &game->deeds[deed]
                                 : &map_troubles[deed - game->deed_count];
}

/*--------------------------------------------------------------------
 * Drawing */

static void
draw_options(struct prng *prng, struct map_options *options, bool big)
{
  struct holt_tuning *const tuning = &options->tuning;
  map_options_init(options);
  options->nodes = 2 + (unsigned)prng_below(prng, MAP_NODES_MAX - 1);
  options->keys = 1 + (unsigned)prng_below(prng, big ? 5000 : 8);
  options->delay_max_ms = prng_chance(prng, 1, 3) ? prng_below(prng, 200) : 3;
  options->value_bytes_max = prng_below(prng, 2) * prng_below(prng, 100);
  options->budget_max = prng_chance(prng, 1, 2) && !big ? 3 : 300;
  options->meddle_percent = (unsigned)prng_below(prng, 2) * 20;
  options->fresh_names = prng_chance(prng, 3, 4);
  options->busy_percent = prng_chance(prng, 1, 3) ? 20 : 0;
  options->nomem_permille = prng_chance(prng, 1, 4) && !big ? 20 : 0;
  tuning->vector_interval_ms = 50 + prng_below(prng, 500);
  tuning->replica_restart_ms =
    4 * options->delay_max_ms + 100 + prng_below(prng, 1000);
  tuning->clock_bound_ms = prng_chance(prng, 1, 2) ? 5000 : 50;
  tuning->probe_ms = 4 * options->delay_max_ms + 70 + prng_below(prng, 300);
  tuning->vouch_ms = 3 * tuning->probe_ms;
  (void)prng_below(prng, 1000); /* Recorded seeds depend on this draw. */
  if (prng_chance(prng, 1, 3)) {
    tuning->forget_after_ms = 1000 + prng_below(prng, 5000);
  }
  if (!big && prng_chance(prng, 1, 2)) {
    tuning->message_bytes_max = 100 + prng_below(prng, 400);
    tuning->window_bytes = 100 + prng_below(prng, 1000);
  }
}

static unsigned
draw_deed(struct prng *prng, const struct map_game *game, const bool *has,
          bool trouble)
{
  const unsigned count = game->deed_count + MAP_TROUBLES;
  unsigned weights[DEEDS_MAX];
  unsigned sum = 0;
  for (unsigned i = 0; i < count; i++) {
    const struct map_deed *const deed = deed_of(game, i);
    const bool may = has[i] && (deed->percent > 0) == trouble;
    weights[i] = may ? deed->weight : 0;
    sum += weights[i];
  }
  uint64_t left = prng_below(prng, sum);
  unsigned deed = 0;
  while (left >= weights[deed]) {
    left -= weights[deed++];
  }
  return deed;
}

void
map_script_draw(struct map_script *script, const struct map_game *game,
                uint64_t seed)
{
  struct prng prng;
  prng_init(&prng, seed);
  script->game = game;
  script->seed = seed;
  script->net_seed = prng_next(&prng);
  const bool big = prng_chance(&prng, 1, 60);
  draw_options(&prng, &script->options, big);
  script->options.use = game->use;
  game->draw(&prng, &script->options, big);
  bool has[DEEDS_MAX];
  for (unsigned i = 0; i < game->deed_count + MAP_TROUBLES; i++) {
    const unsigned percent = deed_of(game, i)->percent;
    has[i] = percent == 0 || prng_chance(&prng, percent, 100);
    has[i] = has[i] && (i < game->deed_count || !game->has_own_troubles);
  }
  const unsigned nodes = script->options.nodes;
  const uint64_t pause_max_ms = 1 + prng_below(&prng, 100);
  const unsigned trouble_percent = 5 + (unsigned)prng_below(&prng, 30);
  script->count = game->steps != 0
                    ? game->steps
                    : 40 + (unsigned)prng_below(&prng, MAP_STEPS_MAX - 39);
  for (unsigned i = 0; i < script->count; i++) {
    const bool trouble = prng_chance(&prng, trouble_percent, 100);
    const unsigned at = (unsigned)prng_below(&prng, nodes);
    const unsigned far = (unsigned)prng_below(&prng, nodes - 1);
    script->steps[i] = (struct map_step){
      .deed = draw_deed(&prng, game, has, trouble),
      .at = at,
      .other = (at + 1 + far) % nodes,
      .key = (unsigned)prng_below(&prng, script->options.keys),
      .number = prng_below(&prng, 65536),
      .pause_ms = prng_below(&prng, pause_max_ms),
    };
  }
  script->options.packed_percent = prng_chance(&prng, 1, 2) ? 30 : 0;
}

/*--------------------------------------------------------------------
 * Playing */

bool
map_script_play(const struct map_script *script, bool tracing, void *total,
                char *failure)
{
  const struct map_game *const game = script->game;
  struct map_world *const world =
    game->begin(script->net_seed, &script->options, tracing);
  for (unsigned i = 0; i < script->count && !world->failed; i++) {
    const struct map_step *const step = &script->steps[i];
    if (!step->skip) {
      deed_of(game, step->deed)->play(world, step);
      map_run(world, step->pause_ms);
    }
  }
  if (game->calm != NULL) {
    game->calm(world);
  }
  if (!world->failed) {
    map_rest_well(world);
  }
  game->end(world, total);
  memcpy(failure, world->failure, SIM_FAILURE_BYTES);
  return !world->failed;
}

void
map_total_add(void *total, const void *more, size_t size)
{
  uint8_t *const to = total;
  const uint8_t *const from = more;
  for (size_t i = 0; i < size; i += sizeof(uint64_t)) {
    uint64_t sum;
    uint64_t term;
    memcpy(&sum, to + i, sizeof sum);
    memcpy(&term, from + i, sizeof term);
    sum += term;
    memcpy(to + i, &sum, sizeof sum);
  }
}

/* True: it was good. */
static bool
story_play(const struct map_game *game, const struct map_story *story,
           char *failure)
{
  const char *const traced = getenv("SIM_TRACE");
  struct map_options options;
  map_options_init(&options);
  options.use = game->use;
  options.nodes = story->nodes;
  if (story->change != NULL) {
    story->change(&options);
  }
  /* In case it aborts. */
  (void)snprintf(failure, SIM_FAILURE_BYTES, "%s", story->name);
  struct map_world *const world = game->begin(
    1, &options, traced != NULL && strcmp(traced, story->name) == 0);
  map_run(world, 1000);
  story->play(world);
  game->end(world, NULL);
  printf("%-6s%s%s%s\n", world->failed ? "FAIL" : "ok", story->name,
         world->failed ? ": " : "", world->failure);
  if (world->failed) {
    (void)snprintf(failure, SIM_FAILURE_BYTES, "%s: %.100s", story->name,
                   world->failure);
  }
  return !world->failed;
}

void
map_stories_play(const struct map_game *game, const struct map_story *stories,
                 size_t count, uint64_t *passed, uint64_t *failed,
                 char *failure)
{
  char first[SIM_FAILURE_BYTES] = "";
  for (size_t i = 0; i < count; i++) {
    const bool good = story_play(game, &stories[i], failure);
    *passed += good ? 1 : 0;
    *failed += good ? 0 : 1;
    if (!good && *failed == 1) {
      memcpy(first, failure, sizeof first);
    }
  }
  memcpy(failure, first, sizeof first);
}

/*--------------------------------------------------------------------
 * Printing */

void
map_script_print(const struct map_script *script)
{
  const struct map_options *const options = &script->options;
  const struct holt_tuning *const tuning = &options->tuning;
  fprintf(
    stderr,
    "%u nodes, %u keys, delay %" PRIu64 " ms, budget %zu, meddle %u%%, "
    "busy %u%%, packed %u%%, nomem %u/1000,\nmessage %zu, window %zu, vectors "
    "%" PRIu64 " ms, forget %" PRIu64 " ms, clock %" PRIu64 " ms\n",
    options->nodes, options->keys, options->delay_max_ms, options->budget_max,
    options->meddle_percent, options->busy_percent, options->packed_percent,
    options->nomem_permille, tuning->message_bytes_max, tuning->window_bytes,
    tuning->vector_interval_ms, tuning->forget_after_ms,
    tuning->clock_bound_ms);
  for (unsigned i = 0; i < script->count; i++) {
    const struct map_step *const step = &script->steps[i];
    if (!step->skip) {
      fprintf(stderr,
              "  %-16s n%u n%u key %u (%" PRIu64 "), then %" PRIu64 " ms\n",
              deed_of(script->game, step->deed)->name, step->at, step->other,
              step->key, step->number, step->pause_ms);
    }
  }
}

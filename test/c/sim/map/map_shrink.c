/* SPDX-License-Identifier: Apache-2.0 */
/* What becomes of a random run that fails. */
#include <inttypes.h>
#include <stdio.h>

#include "map/map_play.h"

#define OTHER_NETWORKS 9u

static bool
play(const void *script, bool tracing, char *failure)
{
  return map_script_play(script, tracing, NULL, failure);
}

static bool *
step_skip(void *script, unsigned step)
{
  return &((struct map_script *)script)->steps[step].skip;
}

/* Without this, too? */
static void
cut_options(struct sim_cut *cut, struct map_options *options)
{
  const struct map_options before = *options;
  options->busy_percent = 0;
  options->nomem_permille = 0;
  options->meddle_percent = 0;
  options->children.fail_percent = 0;
  options->value_bytes_max = 0;
  options->budget_max = 1000;
  options->delay_max_ms = 3;
  if (!sim_fails(cut)) {
    *options = before;
  }
}

void
map_seed_shrink(const struct map_game *game, uint64_t seed,
                unsigned seconds_max)
{
  static struct map_script script;
  map_script_draw(&script, game, seed);
  struct sim_cut cut = { .play = play,
                         .script = &script,
                         .count = script.count,
                         .skip = step_skip,
                         .net_seed = &script.net_seed,
                         .networks = OTHER_NETWORKS,
                         .end_s = sim_seconds() + seconds_max };
  if (!sim_fails(&cut)) {
    fprintf(stderr, "it does not fail again\n");
    return;
  }
  (void)sim_cut_steps(&cut);
  cut_options(&cut, &script.options);
  const unsigned count = sim_cut_steps(&cut);
  map_script_print(&script);
  (void)sim_apart(play, &script, true, cut.failure);
  fprintf(stderr, "SEED=%" PRIu64 ", cut down to %u steps: %s\n", seed, count,
          cut.failure);
}

bool
map_seed_play(const struct map_game *game, uint64_t seed, bool tracing,
              void *total, char *failure)
{
  static struct map_script script;
  map_script_draw(&script, game, seed);
  if (tracing) {
    map_script_print(&script);
  }
  return map_script_play(&script, tracing, total, failure);
}

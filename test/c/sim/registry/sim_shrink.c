/* SPDX-License-Identifier: Apache-2.0 */
/* Cuts a failing script down: leaves out steps (sim_apart.h), then pauses and
 * what the network does, as long as it still fails in any way. */
#include "registry/sim.h"
#include "sim_runs.h"

#include <inttypes.h>
#include <stdio.h>

#define OTHER_NETWORKS 30u

static bool
play(const void *script, bool tracing, char *failure)
{
  struct sim_total total = { .runs = 0 };
  return sim_play(script, tracing, &total, failure);
}

static bool *
step_skip(void *script, unsigned step)
{
  return &((struct sim_script *)script)->steps[step].skip;
}

/* Only the first so many nodes. */
static void
cut_nodes(struct sim_cut *cut)
{
  struct sim_script *const script = cut->script;
  static struct sim_script before;
  bool good = true;
  while (good && script->options.nodes > 2) {
    before = *script;
    const unsigned nodes = --script->options.nodes;
    if (script->options.members > nodes) {
      script->options.members = nodes;
    }
    for (unsigned i = 0; i < script->count; i++) {
      struct sim_step *const step = &script->steps[i];
      step->skip = step->skip || step->at >= nodes;
      step->other = step->other < nodes ? step->other : (step->at + 1) % nodes;
    }
    good = sim_fails(cut);
  }
  if (!good) {
    *script = before;
  }
}

static void
cut_pauses(struct sim_cut *cut)
{
  struct sim_script *const script = cut->script;
  for (unsigned i = 0; i < script->count; i++) {
    struct sim_step *const step = &script->steps[i];
    const uint64_t before = step->pause_ms;
    if (step->skip || before == 0) {
      continue;
    }
    step->pause_ms = 0;
    if (!sim_fails(cut)) {
      step->pause_ms = before / 2;
      step->pause_ms = sim_fails(cut) ? before / 2 : before;
    }
  }
}

/* Without this, too? */
static void
cut_number(struct sim_cut *cut, unsigned *number)
{
  const unsigned before = *number;
  *number = 0;
  if (before != 0 && !sim_fails(cut)) {
    *number = before;
  }
}

static void
cut_options(struct sim_cut *cut)
{
  struct sim_options *const options =
    &((struct sim_script *)cut->script)->options;
  cut_number(cut, &options->loss_percent);
  cut_number(cut, &options->duplicate_percent);
  cut_number(cut, &options->busy_percent);
  cut_number(cut, &options->nomem_permille);
  cut_number(cut, &options->admission_ms);
  cut_number(cut, &options->rests);
  const struct sim_options before = *options;
  options->faithful = true;
  options->delay_max_ms = 3;
  options->value_bytes_max = 0;
  options->budget_max = 1000;
  if (!sim_fails(cut)) {
    *options = before;
  }
}

static void
shrink_seed(uint64_t seed, unsigned seconds_max)
{
  static struct sim_script drawn;
  struct sim_script *const script = &drawn;
  sim_script_draw(script, seed);
  struct sim_cut cut = { .play = play,
                         .script = script,
                         .count = script->count,
                         .skip = step_skip,
                         .net_seed = &script->net_seed,
                         .end_s = sim_seconds() + seconds_max };
  if (!sim_fails(&cut)) {
    fprintf(stderr, "it does not fail again\n");
    return;
  }
  (void)sim_cut_steps(&cut);
  cut.networks = OTHER_NETWORKS;
  cut_nodes(&cut);
  cut_options(&cut);
  (void)sim_cut_steps(&cut);
  cut_pauses(&cut);
  const unsigned count = sim_cut_steps(&cut);
  if (sim_apart(play, script, true, cut.failure)) {
    fprintf(stderr, "it does not fail when it is traced\n");
  }
  fprintf(stderr, "SEED=%" PRIu64 ", cut down to %u of %u steps in %u runs:\n",
          script->seed, count, script->count, cut.tried);
  sim_script_print(script);
  fprintf(stderr, "  %s\n", cut.failure);
}

/*--------------------------------------------------------------------
 * For main.c */

static bool
play_seed(uint64_t seed, bool tracing, void *total, char *failure)
{
  static struct sim_script script;
  sim_script_draw(&script, seed);
  if (tracing) {
    sim_script_print(&script);
  }
  return sim_play(&script, tracing, total, failure);
}

static void
print(const void *total, double seconds)
{
  sim_total_print(total, seconds);
}

const struct sim_runs sim_names = { .name = "names",
                                    .share = 0.625,
                                    .runs = 2000,
                                    .stories = sim_scenarios,
                                    .finders = { 1350303717, 424, 536 },
                                    .play = play_seed,
                                    .print = print,
                                    .total_size = sizeof(struct sim_total),
                                    .shrink = shrink_seed };

/* SPDX-License-Identifier: Apache-2.0 */
/* What there is to simulate, for main.c: worlds of names, of maps, and
 * of children. */
#ifndef HOLT_TEST_SIM_RUNS_H
#define HOLT_TEST_SIM_RUNS_H

#include <stddef.h>
#include <stdint.h>

struct sim_runs {
  const char *name; /* For SIM_WORLD. */
  double share;     /* Of SIM_SECONDS. */
  uint64_t runs;    /* The default number of seeds. */

  /* Stories with a known end: counts what passed and failed.  Or NULL. */
  void (*stories)(uint64_t *passed, uint64_t *failed, char *failure);

  /* Seeds that have found a defect, up to a 0: played after the stories. */
  uint64_t finders[16];

  /* One random run.  True: nothing was wrong; else failure says what.  What has
   * happened is added to the total. */
  bool (*play)(uint64_t seed, bool tracing, void *total, char *failure);
  void (*print)(const void *total, double seconds);
  size_t total_size;

  /* Cut the run of a seed down, and print what is left.  Or NULL. */
  void (*shrink)(uint64_t seed, unsigned seconds_max);
};

extern const struct sim_runs sim_names;     /* sim_shrink.c */
extern const struct sim_runs sim_maps;      /* map_game.c */
extern const struct sim_runs sim_children;  /* child_play.c */
extern const struct sim_runs sim_netsplits; /* split_play.c */
extern const struct sim_runs sim_small;     /* split_small.c */
extern const struct sim_runs sim_unaware;   /* split_unaware.c */
extern const struct sim_runs sim_quorum;    /* quorum_game.c */
extern const struct sim_runs sim_silence;   /* silence_game.c */
extern const struct sim_runs sim_questions; /* question_game.c */
extern const struct sim_runs sim_joins;     /* join_game.c */

#endif /* HOLT_TEST_SIM_RUNS_H */

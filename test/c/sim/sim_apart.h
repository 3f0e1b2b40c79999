/* SPDX-License-Identifier: Apache-2.0 */
/* Scripts that fail: played apart, and cut down.
 *
 * A script is a list of steps, each of which can be left out.  What does is all
 * of it that this file knows, so both worlds use it. */
#ifndef HOLT_TEST_SIM_APART_H
#define HOLT_TEST_SIM_APART_H

#include <stdint.h>
#include <sys/types.h>

#define SIM_FAILURE_BYTES 160u

/* Plays a script.  True: it is good; else failure says why. */
typedef bool (*sim_play_fn)(const void *script, bool tracing, char *failure);

/* The same in a process of its own, so that it may abort, crash or hang. */
bool sim_apart(sim_play_fn play, const void *script, bool tracing,
               char *failure);

/* Wait until a child has ended.  True: all was good; else failure says what was
 * wrong, by how it ended if it has not been said. */
bool sim_await(pid_t child, char *failure);

/* Ends this process once it has used `seconds` more of CPU time; 0 lifts the
 * limit.  Elapsed time would take a busy machine for an endless loop. */
void sim_limit_cpu(unsigned seconds);

/* A script that fails, to be cut down. */
struct sim_cut {
  sim_play_fn play;
  void *script;
  unsigned count;                             /* Steps. */
  bool *(*skip)(void *script, unsigned step); /* True: it is left out. */
  uint64_t *net_seed;                         /* Of the script. */
  unsigned networks; /* To be tried besides the script's own. */
  uint64_t end_s;    /* sim_seconds() from when on nothing is tried. */
  unsigned tried;
  char failure[SIM_FAILURE_BYTES]; /* Of the last one that failed. */
};

uint64_t sim_seconds(void);

/* Does it fail as it is now?  Without a step the network draws other numbers,
 * and what depends on when a message arrives is gone with it; so other networks
 * are tried, too, and the script keeps the one with which it fails. */
bool sim_fails(struct sim_cut *cut);

/* Leave out halves of the steps, then quarters, then single ones, as long as it
 * still fails in any way (Zeller, Hildebrandt: Simplifying and isolating
 * failure-inducing input, 2002).  Returns how many are left. */
unsigned sim_cut_steps(struct sim_cut *cut);

#endif /* HOLT_TEST_SIM_APART_H */

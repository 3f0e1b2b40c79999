/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the scenarios of all worlds, maps (map_world.h), children
 * (child_world.h) and names (sim.h), then random runs, from seed 1
 * on: who sees one fail that did not knows that the change did it.
 *
 *     SIM_WORLD=maps   this one only; or children, netsplits, names,
 *                      small, unaware, quorum, joins, silence or questions
 *     SIM_HASTY=1      a lost link opens no question; `finders` play both ways
 *     SIM_NEW=1        random runs that nobody has seen, to find what is left
 *     SEED=n           one random run, from this seed, of names if not said
 *     FIRST_SEED=n     random runs from this seed on, to share them out
 *     RUNS=n           so many random runs of each
 *     SIM_SECONDS=n    random runs for so long, times each world's `share`
 *     SHRINK=0         a run that fails is not cut down
 *     SIM_SCENARIOS=0  no scenarios
 *     SIM_TRACE=name   trace this scenario of maps or children
 *     SIM_QUICK=1      stop at the first failure, whatever it is, and say in
 *                      one line what it was
 *
 * By default each world plays the number of seeds in its `runs`.  The runs are
 * made by another process, so that it may abort, crash or hang; what it was
 * about to do stands in memory that both see.
 *
 * Ends with "N passed, N failed". */
#define _GNU_SOURCE

#include "map/map_world.h"
#include "registry/sim.h"
#include "sim_runs.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>
#ifdef __GLIBC__
#include <execinfo.h>
#endif

#define RUN_SECONDS_MAX 60u
#define STORIES_SECONDS_MAX 120u
#define SHRINK_SECONDS_MAX 20u

/* What the child has done, and what it is about to do. */
struct report {
  uint64_t passed;
  uint64_t failed;
  uint64_t seed; /* 0: not at random runs yet. */
  uint64_t runs;
  double seconds;
  char failure[SIM_FAILURE_BYTES];
  alignas(max_align_t) uint8_t total[]; /* The world's. */
};

struct config {
  bool replay;
  bool quick;
  bool shrink;
  uint64_t seed;
  uint64_t runs_max;
  double seconds_max;
};

/* What the sanitizers ask for their options: a report should end in abort(), so
 * that the seed is printed. */
const char *__asan_default_options(void);
const char *__ubsan_default_options(void);

const char *
__asan_default_options(void)
{
  return "abort_on_error=1";
}

const char *
__ubsan_default_options(void)
{
  return "abort_on_error=1:print_stacktrace=1";
}

/* An assertion of the core: say where it was, and what led to it. */
static void
on_abort(int signal_number)
{
  (void)signal_number;
  if (sim_current != NULL && sim_current->tracing) {
    sim_print_trace(sim_current);
#ifdef __GLIBC__
    void *frames[32];
    fflush(stderr);
    backtrace_symbols_fd(frames, backtrace(frames, 32), STDERR_FILENO);
#endif
  }
  _exit(2);
}

static double
seconds_now(void)
{
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static uint64_t
number_of(const char *name, uint64_t fallback)
{
  const char *const text = getenv(name);
  return text == NULL || *text == '\0' ? fallback : strtoull(text, NULL, 0);
}

static struct config
config_get(const struct sim_runs *world)
{
  const uint64_t runs = number_of("RUNS", 0);
  const uint64_t seconds = number_of("SIM_SECONDS", 0);
  struct config config = { .replay = number_of("SEED", 0) != 0,
                           .quick = number_of("SIM_QUICK", 0) != 0,
                           .runs_max = UINT64_MAX,
                           .seconds_max = 1e9 };
  const bool draws = config.replay || number_of("SIM_NEW", 0) != 0;
  config.seed = draws ? prng_seed() : number_of("FIRST_SEED", 1);
  config.shrink = number_of("SHRINK", 1) != 0 && !config.quick;
  if (config.replay) {
    config.runs_max = 1;
  } else if (runs > 0) {
    config.runs_max = runs;
    config.seconds_max = seconds > 0 ? (double)seconds : 1e9;
  } else if (seconds > 0) {
    config.seconds_max = (double)seconds * world->share;
  } else {
    config.runs_max = world->runs;
  }
  config.seed += config.seed == 0 ? 1 : 0;
  return config;
}

/*--------------------------------------------------------------------
 * The child */

static bool
goes_on(const struct config *config, const struct report *report)
{
  if (report->runs == 0) {
    return true;
  }
  return report->runs < config->runs_max &&
         report->seconds < config->seconds_max;
}

static bool
play_at_random(const struct sim_runs *world, const struct config *config,
               struct report *report)
{
  const double begin = seconds_now();
  double minute = begin + 60;
  uint64_t seed = config->seed;
  while (goes_on(config, report)) {
    report->seed = seed;
    sim_limit_cpu(RUN_SECONDS_MAX);
    const bool good = world->play(seed, false, report->total, report->failure);
    sim_limit_cpu(0);
    report->runs++;
    report->seconds = seconds_now() - begin;
    if (!good) {
      return false;
    }
    report->passed++;
    seed = (seed + 1) & UINT32_MAX;
    seed += seed == 0 ? 1 : 0;
    if (seconds_now() >= minute) {
      minute += 60;
      printf("%.0f s: %" PRIu64 " runs, %.0f schedules per second\n",
             report->seconds, report->runs,
             (double)report->runs / report->seconds);
    }
  }
  return true;
}

/* Exits if the run fails. */
static void
play_finder(const struct sim_runs *world, uint64_t seed, struct report *report)
{
  report->seed = seed;
  for (unsigned way = 0; way < 2; way++) {
    if (!world->play(seed, false, report->total, report->failure)) {
      printf("with SIM_HASTY=%d:\n", map_is_hasty);
      exit(1);
    }
    map_is_hasty = !map_is_hasty;
  }
  report->passed++;
}

static void
child_main(const struct sim_runs *world, const struct config *config,
           struct report *report)
{
  if (!config->replay && number_of("SIM_SCENARIOS", 1) != 0) {
    sim_limit_cpu(STORIES_SECONDS_MAX);
    if (world->stories != NULL) {
      world->stories(&report->passed, &report->failed, report->failure);
    }
    for (const uint64_t *seed = world->finders;
         *seed != 0 && report->failed == 0; seed++) {
      play_finder(world, *seed, report);
    }
    sim_limit_cpu(0);
  }
  if (config->quick && report->failed > 0) {
    exit(1);
  }
  exit(play_at_random(world, config, report) ? 0 : 1);
}

/*--------------------------------------------------------------------
 * The parent */

static void
on_failed_run(const struct sim_runs *world, const struct config *config,
              const struct report *report)
{
  printf("caught by seed %" PRIu64 " of %s after %" PRIu64 " seeds: %s\n",
         report->seed, world->name, report->runs, report->failure);
  if (config->shrink) {
    if (world->shrink != NULL) {
      world->shrink(report->seed, SHRINK_SECONDS_MAX);
    }
    fprintf(stderr,
            "replay it with: make test ONLY=sim SIM_WORLD=%s SEED=%" PRIu64
            "\n",
            world->name, report->seed);
  }
}

static void
play_apart(const struct sim_runs *world, const struct config *config,
           struct report *report)
{
  fflush(stdout);
  const pid_t child = fork();
  if (child == 0) {
    child_main(world, config, report);
  }
  const bool good = sim_await(child, report->failure);
  world->print(report->total, report->seconds);
  if (good) {
    return;
  }
  if (report->seed == 0) {
    printf("caught by %s\n", report->failure);
    report->failed += report->failed == 0 ? 1 : 0;
  } else {
    on_failed_run(world, config, report);
    report->failed++;
  }
}

/* SEED with SHRINK=0: here, where a debugger sees it. */
static void
play_here(const struct sim_runs *world, const struct config *config,
          struct report *report)
{
  const bool good =
    world->play(config->seed, true, report->total, report->failure);
  world->print(report->total, 1);
  printf("%s\n", report->failure);
  report->passed = good ? 1 : 0;
  report->failed = good ? 0 : 1;
}

int
main(void)
{
  static const struct sim_runs *const worlds[] = {
    &sim_questions, &sim_silence,   &sim_joins, &sim_quorum,  &sim_maps,
    &sim_children,  &sim_netsplits, &sim_small, &sim_unaware, &sim_names
  };
  const char *wanted = getenv("SIM_WORLD");
  if (wanted == NULL && number_of("SEED", 0) != 0) {
    wanted = sim_names.name;
  }
  map_is_hasty = number_of("SIM_HASTY", 0) != 0;
  setvbuf(stdout, NULL, _IOLBF, 0);
  signal(SIGABRT, on_abort);
  uint64_t passed = 0;
  uint64_t failed = 0;
  for (size_t i = 0; i < sizeof worlds / sizeof worlds[0]; i++) {
    const struct sim_runs *const world = worlds[i];
    const struct config config = config_get(world);
    if ((wanted != NULL && strcmp(wanted, world->name) != 0) ||
        (config.quick && failed > 0)) {
      continue;
    }
    struct report *const report =
      mmap(NULL, sizeof *report + world->total_size, PROT_READ | PROT_WRITE,
           MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (report == MAP_FAILED) {
      abort();
    }
    if (config.replay && !config.shrink && !config.quick) {
      play_here(world, &config, report);
    } else {
      play_apart(world, &config, report);
    }
    passed += report->passed;
    failed += report->failed;
  }
  printf("%" PRIu64 " passed, %" PRIu64 " failed\n", passed, failed);
  return failed == 0 ? 0 : 1;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Simulates registries of 4 to 256 members, without network delay: all start
 * at once, idle, and lose a member.  Fails unless every phase converges, and
 * prints the cost per member as a Markdown table. */
#define BENCH_ENDS 256u

#include "bench_world.h"

#include <assert.h>

#define NAMES_EACH 100u
#define STEP_MS 100u
#define IDLE_S 1u
#define SETTLE_MS 1500u
#define VECTOR_INTERVAL_MS 1000u

static struct bench_world world;

/* Unlike bench_run(), lets each member finish before the next one runs:
 * taking turns would evict its state from the CPU's cache at every message. */
static void
run(void)
{
  for (bool busy = true; busy;) {
    busy = false;
    for (size_t i = 0; i < world.count; i++) {
      while (bench_step(&world, i)) {
        busy = true;
      }
    }
  }
}

static void
advance(uint64_t duration_ms)
{
  run();
  for (uint64_t passed_ms = 0; passed_ms < duration_ms; passed_ms += STEP_MS) {
    world.now.mono_ms += STEP_MS;
    world.now.wall_ms += STEP_MS;
    run();
  }
}

/* Checks that the first members agree on exactly their own names.  Returns
 * their mean CPU milliseconds since the last reset. */
static double
converged_ms(size_t members)
{
  double busy_ns = 0;
  for (size_t i = 0; i < members; i++) {
    const struct holt_replica *const replica = world.ends[i].replica;
    if (holt_replica_count(replica) != members * NAMES_EACH ||
        !holt_replica_in_sync(replica)) {
      bench_give_up("convergence", HOLT_ERR_STALE);
    }
    busy_ns += world.ends[i].busy_ns;
  }
  return busy_ns / 1e6 / (double)members;
}

static void
simulate(size_t members, const struct bench_name *names)
{
  assert(members > 1);
  static struct bench_calls calls;
  bench_open(&world, members, HOLT_POLICY_UNIQUE_KEEP_NEWEST, &calls);
  world.lazy = true;
  for (size_t i = 0; i < members; i++) {
    bench_fill(&world, i, names + i * NAMES_EACH, NAMES_EACH, 1, NULL);
    for (size_t j = 0; j < i; j++) {
      bench_link(&world, i, j);
    }
  }
  advance(SETTLE_MS);
  printf("| %zu | %.2f ms ", members, converged_ms(members));

  bench_reset(&world);
  advance(UINT64_C(1000) * IDLE_S);
  printf("| %zu B | %.2f ms ",
         bench_sent(&world) / IDLE_S / members / (members - 1),
         converged_ms(members) / IDLE_S);

  bench_reset(&world);
  world.ends[members - 1].dead = true;
  for (size_t i = 0; i < members - 1; i++) {
    (void)bench_down(&world, i, members - 1);
  }
  advance(VECTOR_INTERVAL_MS);
  printf("| %.2f ms |\n", converged_ms(members - 1));
  bench_close(&world);
}

int
main(void)
{
  struct bench_name *const names =
    bench_names(BENCH_USER, (size_t)BENCH_ENDS * NAMES_EACH);
  printf("| Members | CPU to form | Idle traffic per peer and second "
         "| Idle CPU per second | CPU for a crash |\n|---|---|---|---|---|\n");
  for (size_t members = 4; members <= BENCH_ENDS; members *= 4) {
    simulate(members, names);
  }
  free(names);
  return 0;
}

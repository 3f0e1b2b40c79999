/* SPDX-License-Identifier: Apache-2.0 */
/* What does it cost when somebody goes, comes back, dies, or has missed
 * something, and a million rows hang on it?
 *
 *     hidden, shown      an actor's link breaks and is there again
 *     keys it shares     ... and another actor has 100,000 of its keys, too
 *     mass death         the one process of a million names ends
 *     freed              the actor will not be back
 *     repair             a replica has missed changes that nobody remembers
 *
 * What a repair may cost is reckoned from the rows that it had to bring and
 * from what has to be said of those that stayed: which of n seqs are live takes
 * n H(p) bits, p being the part of them that is.
 *
 * Memory:  less than a gigabyte.
 * Threads: none.
 */
#include "bench_world.h"

#define ROWS 1000000u
#define ROUNDS 15
#define SHARED 100000u
#define SLOW_ROUNDS 5

/* All timers of the previous round have run out by then. */
#define CALM_MS 31000u

#define DEATH_OTHERS                                                           \
  "owner of 10k names killed, until gone: syn 3.4.1 13 ms, Horde 0.10.0 17 "   \
  "ms, pg (OTP 25) 25 ms"

/*--------------------------------------------------------------------
 * Hidden and shown */

static void
must_be(bool good, const char *what)
{
  if (!good) {
    bench_give_up(what, HOLT_ERR_STALE);
  }
}

/* Processor time of end 0 from when the link is there until the name is seen
 * again. */
static double
shown_again(struct bench_world *world, const struct bench_name *name)
{
  bench_reset(world);
  bench_link(world, 0, 1);
  while (!bench_find(world, 0, name)) {
    (void)bench_step(world, 0);
    (void)bench_step(world, 1);
  }
  return world->ends[0].busy_ns;
}

static void
hide_and_show(const struct bench_name *names, struct bench_calls *calls)
{
  static struct bench_world world;
  struct bench_sample hide = { .count = 0 };
  struct bench_sample show = { .count = 0 };
  bench_open(&world, 2, HOLT_POLICY_UNIQUE_KEEP_NEWEST, calls);
  bench_fill(&world, 1, names, ROWS, 1, NULL);
  bench_link(&world, 0, 1);
  bench_run(&world);
  bench_wait(&world, CALM_MS);
  bench_calls_section(calls);
  for (size_t i = 0; i < ROUNDS; i++) {
    bench_add(&hide, bench_down(&world, 0, 1) / 1e3);
    (void)bench_down(&world, 1, 0);
    must_be(bench_count(&world, 0) == 0, "hidden");
    bench_run(&world);
    bench_add(&show, shown_again(&world, &names[ROWS / 2]) / 1e3);
    must_be(bench_count(&world, 0) == ROWS, "shown");
    bench_run(&world);
    bench_wait(&world, CALM_MS);
    bench_calls_round(calls);
  }
  bench_line("hide 1M rows (peer_down)", &hide, "us", BENCH_AT_MOST, 50,
             DEATH_OTHERS);
  bench_line("show them again (peer_up, poll, hello)", &show, "us",
             BENCH_AT_MOST, 50, NULL);
  bench_calls_section(calls);
  bench_close(&world);
}

/* Ends 1 and 2 do not hear each other, and both have the first names. */
static void
shared_keys(const struct bench_name *names, struct bench_calls *calls)
{
  static struct bench_world world;
  struct bench_sample hide = { .count = 0 };
  struct bench_sample show = { .count = 0 };
  struct bench_sample poll = { .count = 0 };
  bench_open(&world, 3, HOLT_POLICY_UNIQUE_KEEP_NEWEST, calls);
  bench_fill(&world, 1, names, ROWS, 1, NULL);
  bench_fill(&world, 2, names, SHARED, 1, NULL);
  for (size_t i = 1; i < 3; i++) {
    world.ends[i].deaf = 1u << BENCH_KIND_VECTOR;
    bench_link(&world, 0, i);
    bench_run(&world);
  }
  bench_wait(&world, CALM_MS);
  must_be(bench_count(&world, 0) == ROWS, "shared");
  bench_calls_section(calls);
  for (size_t i = 0; i < SLOW_ROUNDS; i++) {
    (void)bench_down(&world, 1, 0);
    bench_reset(&world);
    (void)bench_down(&world, 0, 1);
    bench_run(&world);
    bench_add(&hide, world.ends[0].busy_ns / SHARED);
    must_be(bench_count(&world, 0) == SHARED, "shared, hidden");
    bench_reset(&world);
    bench_link(&world, 0, 1);
    bench_run(&world);
    bench_add(&show, world.ends[0].busy_ns / SHARED);
    bench_add(&poll, world.ends[0].poll_worst_ns / 1e3);
    must_be(bench_count(&world, 0) == ROWS, "shared, shown");
    bench_wait(&world, CALM_MS);
    bench_calls_round(calls);
  }
  bench_line("hide, 100k keys shared: each, until settled", &hide, "ns",
             BENCH_AT_MOST, 200, NULL);
  bench_line("show, 100k keys shared: each, until settled", &show, "ns",
             BENCH_AT_MOST, 200, NULL);
  bench_line("... longest poll of these", &poll, "us", BENCH_AT_MOST, 1000,
             NULL);
  bench_calls_section(calls);
  bench_close(&world);
}

/*--------------------------------------------------------------------
 * Ends */

static void
mass_death(const struct bench_name *names, struct bench_calls *calls)
{
  static struct bench_world world;
  struct bench_sample tell = { .count = 0 };
  struct bench_sample each[2] = { { .count = 0 }, { .count = 0 } };
  struct bench_sample poll = { .count = 0 };
  bench_calls_section(calls);
  for (size_t i = 0; i < 3; i++) {
    bench_open(&world, 2, HOLT_POLICY_UNIQUE_KEEP_NEWEST, calls);
    bench_link(&world, 0, 1);
    bench_fill(&world, 0, names, ROWS, ROWS, NULL);
    bench_run(&world);
    bench_reset(&world);
    const double start = bench_clock_ns();
    holt_replica_owner_dead(world.ends[0].replica, 1000, 0);
    bench_add(&tell, bench_end_call(&world, 0, BENCH_OWNER_DEAD, start) / 1e3);
    must_be(!bench_find(&world, 0, &names[ROWS / 2]), "dead");
    bench_run(&world);
    must_be(bench_count(&world, 0) == 0 && bench_count(&world, 1) == 0,
            "all dead");
    bench_add(&each[0], world.ends[0].busy_ns / ROWS);
    bench_add(&each[1], world.ends[1].busy_ns / ROWS);
    bench_add(&poll, world.ends[0].poll_worst_ns / 1e3);
    bench_close(&world);
    bench_calls_round(calls);
  }
  bench_line("owner_dead of a process with 1M names", &tell, "us",
             BENCH_AT_MOST, 50, DEATH_OTHERS);
  bench_line("... longest poll until all are removed", &poll, "us",
             BENCH_AT_MOST, 1000, NULL);
  bench_line("... all of it, a name, owner", &each[0], "ns", BENCH_NO_GOAL, 0,
             NULL);
  bench_line("... all of it, a name, replica", &each[1], "ns", BENCH_NO_GOAL, 0,
             NULL);
  bench_calls_section(calls);
}

static void
freed(const struct bench_name *names, struct bench_calls *calls)
{
  static struct bench_world world;
  struct bench_sample hide = { .count = 0 };
  struct bench_sample each = { .count = 0 };
  struct bench_sample poll = { .count = 0 };
  for (size_t i = 0; i < 3; i++) {
    bench_open(&world, 2, HOLT_POLICY_UNIQUE_KEEP_NEWEST, calls);
    bench_link(&world, 0, 1);
    bench_fill(&world, 1, names, ROWS, 1, NULL);
    bench_run(&world);
    bench_reset(&world);
    holt_replica_goodbye(world.ends[1].replica, HOLT_GOODBYE_ENDED);
    while (bench_step(&world, 1)) {
    }
    bench_add(&hide, world.ends[0].busy_ns / 1e3);
    must_be(bench_count(&world, 0) == 0, "gone");
    bench_run(&world);
    bench_add(&each, world.ends[0].busy_ns / ROWS);
    bench_add(&poll, world.ends[0].poll_worst_ns / 1e3);
    bench_close(&world);
    bench_calls_round(calls);
  }
  bench_line("goodbye of an actor with 1M rows (apply)", &hide, "us",
             BENCH_AT_MOST, 50, NULL);
  bench_line("... longest poll until they are freed", &poll, "us",
             BENCH_AT_MOST, 1000, NULL);
  bench_line("... all of it, a row", &each, "ns", BENCH_NO_GOAL, 0, NULL);
  bench_calls_section(calls);
}

/*--------------------------------------------------------------------
 * Repair */

struct repair {
  struct bench_world world;
  struct bench_name *names;
  uint64_t *births;
  uint32_t *order;
  size_t total;   /* Names that there have been. */
  size_t live;    /* Of them, the first in order. */
  uint64_t seqs;  /* The range of a live set: all before the changes. */
  size_t bytes;   /* Of the rows that changed. */
  size_t removed; /* Rows that have no seq in the range any more. */
};

/* log2(1 / p), for 0 < p <= 1, without a library: by squaring. */
static double
bits_of(double p)
{
  double x = 1 / p;
  double bits = 0;
  double unit = 1;
  while (x >= 2) {
    x /= 2;
    bits += 1;
  }
  for (int i = 0; i < 40; i++) {
    x *= x;
    unit /= 2;
    if (x >= 2) {
      x /= 2;
      bits += unit;
    }
  }
  return bits;
}

static double
entropy_bits(double count, double live)
{
  const double p = live / count;
  return p <= 0 || p >= 1 ? 0
                          : count * (p * bits_of(p) + (1 - p) * bits_of(1 - p));
}

/* A third each of 1 %: removed, changed, new.  Then names that come and go,
 * until nobody remembers. */
static void
repair_change(struct repair *r)
{
  const size_t third = ROWS / 300;
  for (size_t i = 0; i < third; i++) {
    const size_t gone = r->order[i];
    bench_unregister(&r->world, 0, r->births[gone]);
    const size_t other = r->order[third + i];
    bench_update(&r->world, 0, r->births[other]);
    const uint32_t id = (uint32_t)(9000000 + i);
    bench_process(&r->world, 0, id);
    (void)bench_register(&r->world, 0, &r->names[r->total + i], id);
    r->bytes += r->names[gone].size + r->names[other].size + BENCH_VALUE_BYTES +
                r->names[r->total + i].size;
  }
  r->removed = 2 * third;
  for (size_t i = 0; i < 70000; i++) {
    const uint64_t birth =
      bench_register(&r->world, 0, &r->names[r->total + ROWS / 100], 9000000);
    bench_unregister(&r->world, 0, birth);
  }
}

static void
actor_seen(void *user, const struct holt_actor_info *info)
{
  uint64_t *const state = user;
  if (info->actor == state[0]) {
    state[1] = info->dirty ? 0 : info->fingerprint;
    state[2] = info->version;
  }
}

/* Does end 1 hold what end 0 has? */
static bool
repaired(const struct repair *r)
{
  uint64_t states[2][3] = { { 0 } };
  for (size_t i = 0; i < 2; i++) {
    states[i][0] = r->world.ends[0].actor;
    holt_replica_actors(r->world.ends[i].replica, actor_seen, states[i]);
  }
  return states[1][1] != 0 && states[0][1] == states[1][1] &&
         states[0][2] == states[1][2];
}

/* So many names of `total` are left when the other end gets them. */
static void
repair_open(struct repair *r, size_t total, struct bench_calls *calls)
{
  r->total = total;
  r->live = ROWS;
  r->names = bench_names(BENCH_USER, total + ROWS / 100 + 1);
  r->births = bench_alloc(total, sizeof *r->births);
  r->order = bench_order(total, 8);
  bench_open(&r->world, 2, HOLT_POLICY_UNIQUE_KEEP_NEWEST, calls);
  bench_fill(&r->world, 0, r->names, total, 1, r->births);
  for (size_t i = r->live; i < total; i++) {
    bench_unregister(&r->world, 0, r->births[r->order[i]]);
  }
  bench_link(&r->world, 0, 1);
  bench_run(&r->world);
  for (size_t i = 0; i < 1000 && !repaired(r); i++) {
    bench_wait(&r->world, 10);
  }
  must_be(repaired(r), "not repaired at first");
  bench_wait(&r->world, 2000);
  (void)bench_down(&r->world, 0, 1);
  (void)bench_down(&r->world, 1, 0);
}

struct repair_figures {
  struct bench_sample sent_kb;
  struct bench_sample holder_ms;
  struct bench_sample asker_ms;
  struct bench_sample both_ms;
};

static void
repair_round(struct repair *r, size_t total, struct repair_figures *figures,
             struct bench_calls *calls)
{
  *r = (struct repair){ .bytes = 0 };
  repair_open(r, total, calls);
  repair_change(r);
  bench_reset(&r->world);
  bench_link(&r->world, 0, 1);
  bench_run(&r->world);
  for (size_t i = 0; i < 1000 && !repaired(r); i++) {
    bench_wait(&r->world, 10);
  }
  must_be(repaired(r), "not repaired");
  struct holt_counters counters;
  holt_replica_counters(r->world.ends[1].replica, &counters);
  must_be(counters.repairs > 0, "no repair");
  const double holder_ms = r->world.ends[0].busy_ns / 1e6;
  const double asker_ms = r->world.ends[1].busy_ns / 1e6;
  bench_add(&figures->sent_kb, (double)bench_sent(&r->world) / 1e3);
  bench_add(&figures->holder_ms, holder_ms);
  bench_add(&figures->asker_ms, asker_ms);
  bench_add(&figures->both_ms, holder_ms + asker_ms);
  bench_calls_round(calls);
  bench_close(&r->world);
  free(r->names);
  free(r->births);
  free(r->order);
}

static void
repair(const char *what, size_t total, struct bench_calls *calls)
{
  static struct repair r;
  struct repair_figures figures = { .sent_kb = { .count = 0 } };
  for (size_t i = 0; i < 3; i++) {
    repair_round(&r, total, &figures, calls);
  }
  const double live = (double)(r.live - r.removed);
  const double bits = entropy_bits((double)total, live);
  const double goal = 3 * (double)r.bytes + 1.2 * bits / 8;
  bench_line(
    bench_text("repair 1 %% %s: sent", what), &figures.sent_kb, "kB",
    BENCH_AT_MOST, goal / 1e3,
    bench_text("goal: 3 x %.0f kB of those rows + 1.2 x %.0f kB of entropy "
               "(%.0f of %zu seqs); all rows: %.0f kB",
               (double)r.bytes / 1e3, bits / 8e3, live, total,
               10.0 * ROWS / 1e3));
  bench_line(
    bench_text("repair 1 %% %s: time", what), &figures.both_ms, "ms",
    BENCH_NO_GOAL, 0,
    bench_text("who holds %.0f, who asks %.0f; a new node with 100k names: pg "
               "300 ms and 6.4 MB, Horde 7.2 s and 142 MB",
               bench_median(&figures.holder_ms),
               bench_median(&figures.asker_ms)));
  bench_calls_section(calls);
}

int
main(void)
{
  static struct bench_calls calls;
  struct bench_name *const names = bench_names(BENCH_USER, ROWS);
  bench_head("who goes and comes back");
  hide_and_show(names, &calls);
  shared_keys(names, &calls);
  bench_head("who ends");
  mass_death(names, &calls);
  freed(names, &calls);
  free(names);
  bench_head("what was missed");
  repair("of 1M rows", ROWS, &calls);
  repair("of 1M rows, half of the seqs live", 2 * ROWS, &calls);
  bench_calls_print(&calls);
  return 0;
}

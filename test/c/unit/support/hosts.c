/* SPDX-License-Identifier: Apache-2.0 */
#include "support/hosts.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <CUnit/CUnit.h>

#include "replica.h"

/* More than any test gives to do without time passing. */
#define TASKS_MAX 100000u

void
hosts_init(struct hosts *hosts, unsigned ends, unsigned met)
{
  memset(hosts, 0, sizeof *hosts);
  pair_begin(&hosts->pair, &hosts->heap, HOLT_POLICY_CHILDREN, ends, met);
  hosts_run(hosts);
}

void
hosts_deinit(struct hosts *hosts)
{
  pair_end(&hosts->pair, &hosts->heap);
}

size_t
hosts_id(unsigned child, uint8_t id[64])
{
  char text[16];
  snprintf(text, sizeof text, "child %u", child);
  return pair_key(text, id);
}

int
hosts_say(struct hosts *hosts, unsigned at, unsigned child, bool anew)
{
  uint8_t id[64];
  const size_t size = hosts_id(child, id);
  /* Where it runs, as a term. */
  const uint8_t value[] = { 131, 97, (uint8_t)at };
  const struct holt_time now = pair_time(&hosts->pair, at);
  uint64_t seq;
  return holt_child_run(hosts->pair.replica[at], &now, id, size, value,
                        sizeof value, anew, &seq);
}

static void
start(struct hosts *hosts, unsigned at, unsigned child)
{
  if (!hosts->runs[at][child]) {
    hosts->doubles += hosts_where(hosts, child) != 0 ? 1 : 0;
    hosts->runs[at][child] = true;
    hosts->starts[child]++;
  }
}

int
hosts_start(struct hosts *hosts, unsigned at, unsigned child)
{
  const int rv = hosts_say(hosts, at, child, true);
  if (rv == 0) {
    start(hosts, at, child);
  }
  return rv;
}

int
hosts_end(struct hosts *hosts, unsigned at, unsigned child)
{
  uint8_t id[64];
  const size_t size = hosts_id(child, id);
  const struct holt_time now = pair_time(&hosts->pair, at);
  uint64_t seq;
  const int rv = holt_child_end(hosts->pair.replica[at], &now, id, size, &seq);
  if (rv == 0) {
    hosts->runs[at][child] = false;
  }
  return rv;
}

bool
hosts_get(const struct hosts *hosts, unsigned at, unsigned child,
          struct holt_child *known)
{
  uint8_t id[64];
  const size_t size = hosts_id(child, id);
  return holt_child_get(hosts->pair.replica[at], id, size, known);
}

/* Behind the head of a binary, and "child ". */
#define NUMBER_AT 11u

static unsigned
child_of(const struct holt_child *child)
{
  char digits[8] = { 0 };
  memcpy(digits, child->id + NUMBER_AT, child->id_size - NUMBER_AT);
  return (unsigned)strtoul(digits, NULL, 10);
}

static void
move(struct hosts *hosts, unsigned at, unsigned child)
{
  uint8_t id[64];
  const size_t size = hosts_id(child, id);
  const struct holt_time now = pair_time(&hosts->pair, at);
  uint64_t seq;
  hosts->runs[at][child] = false;
  (void)holt_child_give(hosts->pair.replica[at], &now, id, size, 0, &seq);
}

/* False: there is nothing to do. */
static bool
step(struct hosts *hosts, unsigned at)
{
  const struct holt_time now = pair_time(&hosts->pair, at);
  struct holt_task task;
  holt_children_next(hosts->pair.replica[at], &now, 10, &task);
  hosts->tasks[at][task.type]++;
  hosts->promotions[at] += task.promoted ? 1 : 0;
  if (task.type == HOLT_TASK_NONE) {
    return task.more;
  }
  const unsigned child = child_of(&task.child);
  switch (task.type) {
  case HOLT_TASK_RUN:
    CU_ASSERT(task.child.here);
    start(hosts, at, child);
    (void)hosts_say(hosts, at, child, false);
    break;
  case HOLT_TASK_MOVE:
    CU_ASSERT(task.child.here);
    move(hosts, at, child);
    break;
  case HOLT_TASK_RANK:
    CU_ASSERT(task.child.here);
    break;
  default:
    hosts->runs[at][child] = false;
    break;
  }
  return true;
}

void
hosts_run(struct hosts *hosts)
{
  bool busy = true;
  for (unsigned tasks = 0; busy; tasks++) {
    pair_run(&hosts->pair);
    busy = false;
    for (unsigned at = 0; at < hosts->pair.ends; at++) {
      if (hosts->pair.replica[at] != NULL && !hosts->idle[at]) {
        busy = step(hosts, at) || busy;
      }
    }
    if (tasks == TASKS_MAX) {
      fprintf(stderr, "There is always something to do.\n");
      abort();
    }
  }
}

void
hosts_wait(struct hosts *hosts, uint64_t duration_ms)
{
  const uint64_t step_ms = 10;
  for (uint64_t passed_ms = 0; passed_ms < duration_ms; passed_ms += step_ms) {
    hosts->pair.now.mono_ms += step_ms;
    hosts->pair.now.wall_ms += step_ms;
    hosts_run(hosts);
  }
}

unsigned
hosts_where(const struct hosts *hosts, unsigned child)
{
  unsigned where = 0;
  for (unsigned at = 0; at < hosts->pair.ends; at++) {
    where |= hosts->runs[at][child] ? 1u << at : 0;
  }
  return where;
}

unsigned
hosts_count(const struct hosts *hosts, unsigned at, unsigned children)
{
  unsigned count = 0;
  for (unsigned child = 0; child < children; child++) {
    count += hosts->runs[at][child] ? 1 : 0;
  }
  return count;
}

bool
hosts_all_once(const struct hosts *hosts, unsigned children)
{
  for (unsigned child = 0; child < children; child++) {
    const unsigned where = hosts_where(hosts, child);
    if (where == 0 || (where & (where - 1)) != 0) {
      return false;
    }
  }
  return true;
}

void
hosts_kill(struct hosts *hosts, unsigned at)
{
  struct pair *const pair = &hosts->pair;
  for (unsigned i = 0; i < pair->ends; i++) {
    if (i != at && pair->replica[i] != NULL) {
      const struct holt_time now = pair_time(pair, i);
      holt_replica_peer_down(pair->replica[i], pair->peer[i][at],
                             HOLT_DOWN_LINK, &now);
      pair->peer[i][at] = 0;
    }
  }
  holt_replica_delete(pair->replica[at]);
  pair->replica[at] = NULL;
  memset(pair->peer[at], 0, sizeof pair->peer[at]);
  memset(hosts->runs[at], 0, sizeof hosts->runs[at]);
}

enum holt_verdict
hosts_verdict(const struct hosts *hosts, unsigned at, unsigned child)
{
  uint8_t id[64];
  const size_t size = hosts_id(child, id);
  return holt_child_verdict(hosts->pair.replica[at], id, size);
}

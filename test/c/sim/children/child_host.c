/* SPDX-License-Identifier: Apache-2.0 */
/* Hosts of children: they do what holt/children.h asks of them, and nothing
 * else.  Everything takes its time, and some of it fails. */
#include <inttypes.h>
#include <string.h>

#include "children/child_world.h"
#include "sim_core.h"

#define VALUE_BYTES 14u

/* Tasks that are handed out in one go, for each child. */
#define TASKS_MAX 20u

/* Without memory it is tried again after this. */
#define AGAIN_MS 5u

enum request {
  REQUEST_START,
  REQUEST_END
};

static struct child_host *
host_of(struct map_world *world, unsigned at)
{
  return &child_world_of(world)->hosts[at];
}

static struct child_process *
process_of(struct map_world *world, unsigned at, unsigned id)
{
  return &host_of(world, at)->processes[id];
}

/* It is there, and has not said that it is not. */
static bool
is_open(struct map_world *world, unsigned at)
{
  return map_acts(world, at) && !host_of(world, at)->away;
}

/* The node looks at its processes, and asks for tasks, when that is due. */
static void
plan(struct map_world *world, unsigned at)
{
  const struct child_host *const host = host_of(world, at);
  uint64_t due_ms = host->ask_ms;
  for (unsigned id = 0; id < world->options.keys; id++) {
    const struct child_process *const process = &host->processes[id];
    if (process->stage != CHILD_NONE && process->due_ms < due_ms) {
      due_ms = process->due_ms;
    }
  }
  world->nodes[at].work_ms = due_ms;
}

static void
stage_set(struct map_world *world, struct child_process *process,
          enum child_stage stage, uint64_t after_ms)
{
  process->stage = stage;
  process->due_ms =
    after_ms == MAP_NEVER ? MAP_NEVER : world->now_ms + after_ms;
}

/*--------------------------------------------------------------------
 * Records */

/* A binary of 8 bytes, as a term. */
static void
value_of(uint64_t number, uint8_t value[VALUE_BYTES])
{
  const uint8_t head[] = { 131, 109, 0, 0, 0, 8 };
  memcpy(value, head, sizeof head);
  memcpy(value + sizeof head, &number, sizeof number);
}

uint64_t
child_number(const struct holt_child *child)
{
  uint64_t number = 0;
  if (child->value_size == VALUE_BYTES) {
    memcpy(&number, child->value + VALUE_BYTES - sizeof number, sizeof number);
  }
  return number;
}

bool
child_get(const struct map_world *world, unsigned at, unsigned id,
          struct holt_child *child)
{
  uint8_t bytes[MAP_KEY_BYTES];
  return holt_child_get(world->nodes[at].replica, bytes, map_key(id, bytes),
                        child);
}

/*--------------------------------------------------------------------
 * Processes */

static void
process_start(struct map_world *world, unsigned at, unsigned id)
{
  struct child_process *const process = process_of(world, at, id);
  process->number = ++child_world_of(world)->processes;
  map_trace(world, "n%u starts child %u as process %" PRIu64, at, id,
            process->number);
  stage_set(world, process, CHILD_STARTING,
            map_below(world, world->options.children.begin_max_ms + 1));
}

static void
process_stop(struct map_world *world, unsigned at, unsigned id,
             enum child_stage then)
{
  struct child_process *const process = process_of(world, at, id);
  if (process->stage == CHILD_STOPPING) {
    /* What a user wants stays so. */
    process->then = process->then == CHILD_ENDING ? CHILD_ENDING : then;
    return;
  }
  if (!child_is_alive(process)) {
    stage_set(world, process, then, 0);
    return;
  }
  map_trace(world, "n%u stops child %u", at, id);
  child_world_of(world)->total.stopped++;
  process->then = then;
  stage_set(world, process, CHILD_STOPPING,
            map_below(world, world->options.children.end_max_ms + 1));
}

/* A process is ready, or was not able to start. */
static void
process_started(struct map_world *world, unsigned at, unsigned id)
{
  struct child_process *const process = process_of(world, at, id);
  if (!map_percent(world, world->options.children.fail_percent)) {
    stage_set(world, process, CHILD_READY, 0);
  } else if (process->asked) {
    stage_set(world, process, CHILD_NONE, 0); /* The user is told. */
  } else {
    stage_set(world, process, CHILD_BROKEN, 1 + map_below(world, 50));
  }
}

static void
process_says(struct map_world *world, unsigned at, unsigned id)
{
  struct child_process *const process = process_of(world, at, id);
  const struct holt_time now = map_time(world, at);
  struct holt_child before;
  const bool begins = !child_get(world, at, id, &before);
  uint8_t bytes[MAP_KEY_BYTES];
  uint8_t value[VALUE_BYTES];
  uint64_t seq = 0;
  value_of(process->number, value);
  map_memory_arm(world, at);
  const int rv =
    holt_child_run(world->nodes[at].replica, &now, bytes, map_key(id, bytes),
                   value, sizeof value, process->asked, &seq);
  map_memory_disarm(world, at);
  map_trace(world, "n%u runs child %u: %s", at, id,
            rv == 0 ? "ok" : holt_error_name(rv));
  if (rv == 0) {
    stage_set(world, process, CHILD_RUNNING, MAP_NEVER);
    if (begins) {
      child_say(world, at, id, CHILD_SAID_BEGUN, seq);
    }
    child_check_run(world, at, id);
    process->asked = false;
    process->in_place = true;
  } else if (rv == HOLT_ERR_EXISTS || rv == HOLT_ERR_NOT_FOUND) {
    process_stop(world, at, id, CHILD_NONE);
  } else if (rv == HOLT_ERR_NOMEM) {
    stage_set(world, process, CHILD_READY, AGAIN_MS);
  } else {
    map_fail(world, "n%u cannot run %u: %s", at, id, holt_error_name(rv));
  }
  map_touched(world, at);
}

/* It does not run here any more: the replica is told why. */
static void
process_leaves(struct map_world *world, unsigned at, unsigned id)
{
  struct child_process *const process = process_of(world, at, id);
  const bool gives = process->stage == CHILD_GIVING;
  const struct holt_time now = map_time(world, at);
  struct holt_replica *const replica = world->nodes[at].replica;
  uint8_t bytes[MAP_KEY_BYTES];
  const size_t size = map_key(id, bytes);
  uint64_t seq = 0;
  map_memory_arm(world, at);
  const int rv = gives ? holt_child_give(replica, &now, bytes, size, 0, &seq)
                       : holt_child_end(replica, &now, bytes, size, &seq);
  map_memory_disarm(world, at);
  map_trace(world, "n%u %s child %u: %s", at, gives ? "gives" : "ends", id,
            rv == 0 ? "ok" : holt_error_name(rv));
  stage_set(world, process, CHILD_NONE, 0);
  if (rv == 0) {
    if (!gives) {
      child_say(world, at, id, CHILD_SAID_ENDED, seq);
    }
    child_world_of(world)->total.moved += gives ? 1 : 0;
    child_world_of(world)->total.ended += gives ? 0 : 1;
  } else if (rv == HOLT_ERR_NOMEM) {
    stage_set(world, process, gives ? CHILD_GIVING : CHILD_ENDING, AGAIN_MS);
  } else if (rv != HOLT_ERR_NOT_FOUND && rv != HOLT_ERR_EXISTS) {
    map_fail(world, "n%u cannot let go of %u: %s", at, id, holt_error_name(rv));
  }
  map_touched(world, at);
}

/* Its stage is over. */
static void
process_act(struct map_world *world, unsigned at, unsigned id)
{
  struct child_process *const process = process_of(world, at, id);
  switch (process->stage) {
  case CHILD_STARTING:
    process_started(world, at, id);
    break;
  case CHILD_READY:
    process_says(world, at, id);
    break;
  case CHILD_STOPPING:
    map_trace(world, "n%u has stopped child %u", at, id);
    stage_set(world, process, process->then, 0);
    break;
  case CHILD_BROKEN:
    process_start(world, at, id);
    break;
  case CHILD_GIVING:
  case CHILD_ENDING:
    process_leaves(world, at, id);
    break;
  default:
    break;
  }
}

/*--------------------------------------------------------------------
 * Tasks */

static void
task_run(struct map_world *world, unsigned at, unsigned id)
{
  struct child_process *const process = process_of(world, at, id);
  process->asked = false;
  if (process->stage == CHILD_NONE) {
    process->in_place = false;
    child_world_of(world)->total.started++;
    child_check_start(world, at, id);
    process_start(world, at, id);
  } else if (process->stage == CHILD_RUNNING) {
    stage_set(world, process, CHILD_READY, 0);
  } else if (process->stage == CHILD_STOPPING && process->then == CHILD_NONE) {
    process->then = CHILD_BROKEN; /* And then it is started again. */
  }
}

static void
task_do(struct map_world *world, unsigned at, const struct holt_task *task)
{
  static const char *const names[] = { "none", "run", "stop", "move", "rank" };
  const struct holt_view view = { .key = task->child.id,
                                  .key_size = task->child.id_size };
  const unsigned id = map_key_number(&view);
  map_trace(world, "n%u is to %s child %u (%u)", at, names[task->type], id,
            task->child.epoch);
  if (id >= world->options.keys) {
    map_fail(world, "n%u has a task for a child that nobody knows", at);
  } else if (task->type == HOLT_TASK_RUN) {
    task_run(world, at, id);
  } else if (task->type != HOLT_TASK_RANK) {
    const struct child_process *const process = process_of(world, at, id);
    const bool gives = task->type == HOLT_TASK_MOVE;
    if (process->stage != CHILD_ENDING &&
        (gives || process->stage != CHILD_NONE)) {
      process_stop(world, at, id, gives ? CHILD_GIVING : CHILD_NONE);
    }
  }
}

static void
ask_for_tasks(struct map_world *world, unsigned at)
{
  struct child_host *const host = host_of(world, at);
  struct holt_replica *const replica = world->nodes[at].replica;
  const struct holt_time now = map_time(world, at);
  struct holt_task task = { .more = true };
  unsigned left = TASKS_MAX * (world->options.keys + 1);
  while (!world->failed && (task.type != HOLT_TASK_NONE || task.more)) {
    map_memory_arm(world, at);
    holt_children_next(replica, &now,
                       1 + map_below(world, world->options.budget_max), &task);
    map_memory_disarm(world, at);
    if (task.type != HOLT_TASK_NONE) {
      task_do(world, at, &task);
    }
    if (left-- == 0) {
      map_fail(world, "n%u has tasks without end", at);
    }
  }
  host->ask_ms =
    task.timeout_ms == UINT64_MAX ? MAP_NEVER : world->now_ms + task.timeout_ms;
  if (holt_replica_wake(replica)) {
    world->nodes[at].poll_ms = world->now_ms;
  }
}

/*--------------------------------------------------------------------
 * Users, and other hosts */

/* Here it belongs, or was asked for. */
static void
start_here(struct map_world *world, unsigned at, unsigned id)
{
  struct child_process *const process = process_of(world, at, id);
  struct holt_child child;
  if (process->stage != CHILD_NONE || host_of(world, at)->weight == 0 ||
      !holt_children_has_quorum(world->nodes[at].replica) ||
      child_get(world, at, id, &child)) {
    return;
  }
  child_world_of(world)->asked_ms[id] = world->now_ms;
  child_world_of(world)->total.asked++;
  process->asked = true;
  process->in_place = false;
  process_start(world, at, id);
  plan(world, at);
}

static void
end_here(struct map_world *world, unsigned at, unsigned id)
{
  struct holt_child child;
  if (process_of(world, at, id)->stage != CHILD_NONE ||
      (child_get(world, at, id, &child) && (child.here || !child.present))) {
    process_stop(world, at, id, CHILD_ENDING);
    plan(world, at);
  }
}

int
child_node_of(const struct map_world *world, const struct holt_member *member)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    const struct holt_member *const other = &world->nodes[i].member;
    if (member->node_size == other->node_size &&
        memcmp(member->node, other->node, other->node_size) == 0) {
      return (int)i;
    }
  }
  return CHILD_NOBODY;
}

/* Ask the host of this member; false: it is nobody else's. */
static bool
request_send(struct map_world *world, unsigned at,
             const struct holt_member *member, enum request request,
             unsigned id)
{
  const uint8_t bytes[] = { (uint8_t)request, (uint8_t)id };
  const int to = child_node_of(world, member);
  return to != CHILD_NOBODY && to != (int)at &&
         map_send(world, at, (unsigned)to, MAP_WORD, NULL, bytes, sizeof bytes);
}

void
child_start(struct map_world *world, unsigned at, unsigned id, bool here)
{
  if (!is_open(world, at)) {
    return;
  }
  uint8_t bytes[MAP_KEY_BYTES];
  const struct holt_member *first = NULL;
  if (holt_child_line(world->nodes[at].replica, bytes, map_key(id, bytes),
                      &first, 1) == 0) {
    return; /* It belongs nowhere. */
  }
  map_trace(world, "n%u is asked to start child %u", at, id);
  if (here || !request_send(world, at, first, REQUEST_START, id)) {
    start_here(world, at, id);
  }
}

void
child_end(struct map_world *world, unsigned at, unsigned id)
{
  struct holt_child child;
  if (!is_open(world, at)) {
    return;
  }
  map_trace(world, "n%u is asked to end child %u", at, id);
  if (!child_get(world, at, id, &child) || child.here || !child.present ||
      !request_send(world, at, child.member, REQUEST_END, id)) {
    end_here(world, at, id);
  }
}

static void
word(struct map_world *world, unsigned at, unsigned from, const uint8_t *bytes,
     size_t size)
{
  (void)from;
  (void)size;
  if (!is_open(world, at)) {
    return;
  }
  if (bytes[0] == REQUEST_START) {
    start_here(world, at, bytes[1]);
  } else {
    end_here(world, at, bytes[1]);
  }
}

bool
child_break(struct map_world *world, unsigned at, unsigned id)
{
  struct child_process *const process = process_of(world, at, id);
  if (!is_open(world, at) || process->stage != CHILD_RUNNING) {
    return false;
  }
  map_trace(world, "n%u: child %u breaks", at, id);
  child_world_of(world)->total.broken++;
  stage_set(world, process, CHILD_BROKEN, map_below(world, 50));
  plan(world, at);
  return true;
}

bool
child_finish(struct map_world *world, unsigned at, unsigned id)
{
  struct child_process *const process = process_of(world, at, id);
  if (!is_open(world, at) || process->stage != CHILD_RUNNING) {
    return false;
  }
  map_trace(world, "n%u: child %u is done", at, id);
  stage_set(world, process, CHILD_ENDING, 0);
  plan(world, at);
  return true;
}

void
child_weigh(struct map_world *world, unsigned at, uint32_t weight)
{
  const struct holt_time now = map_time(world, at);
  if (!is_open(world, at)) {
    return;
  }
  map_memory_arm(world, at);
  const int rv = holt_children_weigh(world->nodes[at].replica, &now, weight);
  map_memory_disarm(world, at);
  if (rv == 0) {
    map_trace(world, "n%u weighs %u", at, weight);
    host_of(world, at)->weight = weight;
    host_of(world, at)->weighed_ms = world->now_ms;
  } else if (rv != HOLT_ERR_NOMEM) {
    map_fail(world, "n%u cannot weigh: %s", at, holt_error_name(rv));
  }
  map_touched(world, at);
}

/*--------------------------------------------------------------------
 * Hosts */

/* Nothing runs there. */
static void
host_clear(struct map_world *world, unsigned at)
{
  for (unsigned id = 0; id < world->options.keys; id++) {
    struct child_process *const process = process_of(world, at, id);
    *process = (struct child_process){ .stage = CHILD_NONE };
  }
}

void
child_anew(struct map_world *world, unsigned at)
{
  if (!is_open(world, at)) {
    return;
  }
  map_trace(world, "n%u's host begins anew", at);
  host_clear(world, at);
  holt_children_review(world->nodes[at].replica);
  host_of(world, at)->ask_ms = world->now_ms;
  plan(world, at);
}

static void
begin(struct map_world *world, unsigned at)
{
  struct holt_replica *const replica = world->nodes[at].replica;
  *host_of(world, at) = (struct child_host){ .ask_ms = MAP_NEVER, .weight = 1 };
  holt_children_summarize(replica, child_summarize);
  holt_children_quorum(replica, world->options.children.quorum);
  holt_children_balance(replica, world->options.children.balance);
  child_forget(world, at);
}

static void
end(struct map_world *world, unsigned at)
{
  host_clear(world, at);
  child_forget(world, at);
}

static void
leave(struct map_world *world, unsigned at)
{
  host_clear(world, at);
  host_of(world, at)->away = true;
  host_of(world, at)->ask_ms = MAP_NEVER;
}

static void
polled(struct map_world *world, unsigned at, bool wrote, bool idle)
{
  struct child_host *const host = host_of(world, at);
  const struct map_node *const node = &world->nodes[at];
  (void)wrote;
  if (host->away && node->resume_ms == 0 && node->goodbyes == 0) {
    host->away = false;
    child_anew(world, at);
  }
  if (!host->away && idle) {
    ask_for_tasks(world, at);
  }
  plan(world, at);
}

static void
work(struct map_world *world, unsigned at)
{
  const struct child_host *const host = host_of(world, at);
  for (unsigned id = 0; id < world->options.keys && !world->failed; id++) {
    const struct child_process *const process = &host->processes[id];
    if (process->stage != CHILD_NONE && process->due_ms <= world->now_ms) {
      process_act(world, at, id);
    }
  }
  if (!world->failed && host->ask_ms <= world->now_ms) {
    ask_for_tasks(world, at);
  }
  plan(world, at);
}

/* A user is there while a message is taken; or the process that takes it ends,
 * or the host. */
static void
meddle(struct map_world *world, unsigned at)
{
  const unsigned id = (unsigned)map_below(world, world->options.keys);
  const uint64_t what = map_below(world, 20);
  if (what == 0) {
    (void)map_crash(world, at, map_below(world, 200));
  } else if (what == 1) {
    child_anew(world, at);
  } else if (what < 12) {
    child_start(world, at, id, what < 4);
  } else {
    child_end(world, at, id);
  }
}

const struct map_use child_use = { .policy = HOLT_POLICY_CHILDREN,
                                   .begin = begin,
                                   .end = end,
                                   .look = child_look,
                                   .polled = polled,
                                   .meddle = meddle,
                                   .work = work,
                                   .word = word,
                                   .leave = leave,
                                   .waits = child_waits,
                                   .check = child_check };

/* SPDX-License-Identifier: Apache-2.0 */
/* Processes, the supervisor's tasks for them, and their callers. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "netsplit/split_world.h"
#include "sim_core.h"

/* A binary of 8 bytes, as a term. */
#define VALUE_BYTES 14u

/* A restart whose name is taken is tried again after this. */
#define AGAIN_MS 20u

static struct split_process *
process_of(struct map_world *world, unsigned at, unsigned id)
{
  return &split_host(world, at)->processes[id];
}

static void
encode(uint64_t number, uint8_t value[VALUE_BYTES])
{
  const uint8_t head[] = { 131, 109, 0, 0, 0, 8 };
  memcpy(value, head, sizeof head);
  memcpy(value + sizeof head, &number, sizeof number);
}

static uint64_t
decode(const uint8_t *value)
{
  uint64_t number;
  memcpy(&number, value + VALUE_BYTES - sizeof number, sizeof number);
  return number;
}

uint32_t
split_number(const struct holt_child *child)
{
  return (uint32_t)decode(child->value);
}

static uint32_t
token_of(const struct holt_child *child)
{
  return (uint32_t)(decode(child->value) >> 32);
}

bool
split_record(const struct map_world *world, unsigned at, unsigned id,
             struct holt_child *child)
{
  uint8_t key[MAP_KEY_BYTES];
  return holt_child_get(world->nodes[at].replica, key, map_key(id, key), child);
}

int
split_node_of(const struct map_world *world, const uint8_t *node, size_t size)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    const struct holt_member *const member = &world->nodes[i].member;
    if (member->node_size == size && memcmp(member->node, node, size) == 0) {
      return (int)i;
    }
  }
  return -1;
}

/* The replicas are polled, and the host looks at everything again. */
static void
touch(struct map_world *world, unsigned at)
{
  world->nodes[at].poll_ms = world->now_ms;
  world->nodes[at].work_ms = world->now_ms;
}

static int
claim(struct map_world *world, unsigned at, unsigned id, uint32_t number,
      bool anew)
{
  const struct holt_time now = map_time(world, at);
  uint8_t key[MAP_KEY_BYTES];
  uint8_t value[VALUE_BYTES];
  uint64_t seq;
  struct holt_child record;
  const uint64_t token = split_record(world, at, id, &record)
                           ? token_of(&record)
                           : process_of(world, at, id)->token;
  encode(token << 32 | number, value);
  touch(world, at);
  return holt_child_run(world->nodes[at].replica, &now, key, map_key(id, key),
                        value, sizeof value, anew, &seq);
}

bool
split_vacate(struct map_world *world, unsigned at, unsigned id)
{
  struct holt_child record;
  return split_record(world, at, id, &record) && record.here &&
         claim(world, at, id, 0, false) == 0;
}

/*--------------------------------------------------------------------
 * Names and saved items */

static struct holt_rank
rank_of(const struct map_world *world, unsigned at, unsigned id)
{
  uint8_t key[MAP_KEY_BYTES];
  return holt_child_rank(world->nodes[at].replica, key, map_key(id, key));
}

static bool
take_name(struct map_world *world, unsigned at, unsigned id, uint32_t number)
{
  struct holt_replica *const registry =
    split_replica(world, at, SPLIT_REGISTRY);
  const struct holt_time now = map_time(world, at);
  uint8_t key[MAP_KEY_BYTES];
  const size_t size = map_key(id, key);
  const struct holt_registration name = { .key = key,
                                          .key_size = size,
                                          .id = number };
  const struct holt_rank rank = rank_of(world, at, id);
  (void)holt_replica_owner_add(registry, number, 0, 1);
  return holt_replica_register_ranked(registry, &now, &name, rank, NULL) == 0;
}

static void
rank_name(struct map_world *world, unsigned at, unsigned id)
{
  struct holt_replica *const registry =
    split_replica(world, at, SPLIT_REGISTRY);
  const struct holt_time now = map_time(world, at);
  uint8_t key[MAP_KEY_BYTES];
  const size_t size = map_key(id, key);
  const struct holt_rank rank = rank_of(world, at, id);
  struct holt_view name;
  if (rank.type != HOLT_RANK_PLAIN &&
      holt_replica_find(registry, key, size, &name) && name.local) {
    (void)holt_replica_rerank(registry, &now, name.birth, rank);
    split_host(world, at)->sides[SPLIT_REGISTRY].poll_ms = world->now_ms;
  }
}

void
split_release_name(struct map_world *world, unsigned at, unsigned id)
{
  struct holt_replica *const registry =
    split_replica(world, at, SPLIT_REGISTRY);
  holt_replica_owner_dead(registry, process_of(world, at, id)->number, 0);
  while (holt_replica_reap(registry)) {
  }
  split_host(world, at)->sides[SPLIT_REGISTRY].poll_ms = world->now_ms;
}

uint64_t
split_saved(struct map_world *world, unsigned at, unsigned id)
{
  uint8_t key[MAP_KEY_BYTES];
  struct holt_view view;
  return holt_map_get(split_replica(world, at, SPLIT_MAP), key,
                      map_key(id, key), &view)
           ? decode(view.value)
           : 0;
}

static uint64_t
mark_of(struct map_world *world, unsigned at, unsigned id)
{
  uint8_t key[MAP_KEY_BYTES];
  return holt_map_mark(split_replica(world, at, SPLIT_MAP), key,
                       map_key(id, key));
}

static void
put(struct map_world *world, unsigned at, unsigned id, uint64_t number)
{
  const struct holt_time now = map_time(world, at);
  uint8_t key[MAP_KEY_BYTES];
  uint8_t value[VALUE_BYTES];
  encode(number, value);
  if (holt_map_put(split_replica(world, at, SPLIT_MAP), &now, key,
                   map_key(id, key), value, sizeof value) != 0) {
    abort();
  }
  touch(world, at);
}

static void
save(struct map_world *world, unsigned at, unsigned id,
     const struct split_call *call)
{
  const struct split_process *const process = process_of(world, at, id);
  map_trace(world, "n%u: process %u saves %" PRIx64, at, process->number,
            process->items);
  split_check_put(world, at, id, call);
  put(world, at, id, process->items);
}

/*--------------------------------------------------------------------
 * The life of a process */

static void
prepare(struct map_world *world, unsigned at, unsigned id, uint64_t after_ms)
{
  *process_of(world, at, id) =
    (struct split_process){ .stage = SPLIT_PREPARING,
                            .due_ms = world->now_ms + after_ms,
                            .catch_up = { .since_ms = world->now_ms } };
  touch(world, at);
}

static void
start(struct map_world *world, unsigned at, unsigned id, bool is_first)
{
  struct split_process *const process = process_of(world, at, id);
  const uint64_t ms =
    map_below(world, world->options.children.begin_max_ms + 1);
  *process = (struct split_process){ .stage = SPLIT_STARTING,
                                     .number = ++split_of(world)->processes,
                                     .due_ms = world->now_ms + ms,
                                     .rank = rank_of(world, at, id).type,
                                     .is_first = is_first };
  touch(world, at);
  if (!take_name(world, at, id, process->number)) {
    split_release_name(world, at, id);
    process->stage = is_first ? SPLIT_NONE : SPLIT_PREPARING;
    process->due_ms = world->now_ms + AGAIN_MS;
    return;
  }
  if (split_uses_map(id)) {
    process->mark = mark_of(world, at, id);
    process->setting_mark = mark_of(world, at, SPLIT_SETTING);
    process->items = split_saved(world, at, id);
  }
  split_of(world)->total.started++;
  map_trace(world, "n%u starts child %u as process %u with %" PRIx64 "%s", at,
            id, process->number, process->items, is_first ? ", first" : "");
}

static void
revoke(struct map_world *world, unsigned at, unsigned id, uint32_t token)
{
  const struct holt_time now = map_time(world, at);
  uint8_t key[MAP_KEY_BYTES];
  uint64_t seq;
  if (token != 0 && holt_child_revoke(world->nodes[at].replica, &now, key,
                                      map_key(id, key), token, &seq) != 0) {
    abort();
  }
}

static void
review_revocation(struct map_world *world, unsigned at, unsigned id)
{
  const struct holt_time now = map_time(world, at);
  uint8_t key[MAP_KEY_BYTES];
  struct holt_child record;
  uint64_t seq;
  int rv = HOLT_ERR_NOT_FOUND;
  if (split_record(world, at, id, &record) && token_of(&record) != 0) {
    rv = holt_child_end_revoked(world->nodes[at].replica, &now, key,
                                map_key(id, key), token_of(&record), &seq);
  }
  process_of(world, at, id)->is_reviewing = rv == HOLT_ERR_BUSY;
  if (rv == 0) {
    map_trace(world, "n%u ends the revoked child %u", at, id);
    split_of(world)->total.revoked++;
    split_stop(world, at, id, SPLIT_THEN_LEAVE);
  }
}

static void
started(struct map_world *world, unsigned at, unsigned id)
{
  struct split_process *const process = process_of(world, at, id);
  const uint32_t number = process->is_duplicate ? 0 : process->number;
  const int rv = claim(world, at, id, number, process->is_first);
  map_trace(world, "n%u claims child %u: %s", at, id,
            rv == 0 ? "ok" : holt_error_name(rv));
  process->stage = SPLIT_RUNNING;
  process->claimed_ms = world->now_ms;
  if (rv != 0) {
    process->is_duplicate = true;
    split_release_name(world, at, id);
    split_stop(world, at, id, SPLIT_THEN_LEAVE);
  } else if (process->is_duplicate) {
    split_stop(world, at, id, SPLIT_THEN_RESTART);
  } else {
    revoke(world, at, id, process->revokes);
    process->is_reviewing = true;
    if (process->rank != rank_of(world, at, id).type) {
      rank_name(world, at, id);
    }
  }
}

static void
end_record(struct map_world *world, unsigned at, unsigned id)
{
  const struct holt_time now = map_time(world, at);
  uint8_t key[MAP_KEY_BYTES];
  struct holt_child record;
  uint64_t anchor_actor;
  uint64_t anchor_seq;
  uint64_t seq;
  if (!split_record(world, at, id, &record)) {
    return;
  }
  holt_child_origin(&record, &anchor_actor, &anchor_seq);
  if (holt_child_end(world->nodes[at].replica, &now, key, map_key(id, key),
                     &seq) == 0) {
    map_trace(world, "n%u ends child %u", at, id);
    split_ended(world, at, anchor_actor, anchor_seq, seq);
    touch(world, at);
  }
}

/* The child has no process any more. */
static void
depart(struct map_world *world, unsigned at, unsigned id, enum split_then then)
{
  const struct holt_time now = map_time(world, at);
  uint8_t key[MAP_KEY_BYTES];
  struct holt_child record;
  uint64_t seq;
  process_of(world, at, id)->stage = SPLIT_NONE;
  touch(world, at);
  if (then == SPLIT_THEN_END) {
    end_record(world, at, id);
  } else if (then == SPLIT_THEN_GIVE && split_vacate(world, at, id)) {
    (void)holt_child_give(world->nodes[at].replica, &now, key, map_key(id, key),
                          0, &seq);
  }
  if (split_record(world, at, id, &record) && record.here) {
    prepare(world, at, id, 0);
  }
}

void
split_stop(struct map_world *world, unsigned at, unsigned id,
           enum split_then then)
{
  struct split_process *const process = process_of(world, at, id);
  if (process->stage == SPLIT_STOPPING) {
    process->then = process->then == SPLIT_THEN_END ? SPLIT_THEN_END : then;
  } else if (process->stage == SPLIT_RUNNING) {
    process->stage = SPLIT_STOPPING;
    process->then = then;
    process->due_ms =
      world->now_ms + map_below(world, world->options.children.end_max_ms + 1);
  } else {
    split_release_name(world, at, id);
    depart(world, at, id, then);
  }
  touch(world, at);
}

/* As Holt.duplicate?/0 does, the process also reads its record. */
static void
stopped(struct map_world *world, unsigned at, unsigned id)
{
  struct split_process *const process = process_of(world, at, id);
  struct holt_child record;
  const bool has_lost =
    process->is_duplicate ||
    (split_record(world, at, id, &record) &&
     (!record.here || split_number(&record) != process->number));
  if (has_lost && (split_of(world)->faultless >> at & 1) != 0) {
    map_fail(world, "child %u stops as a duplicate without a fault", id);
  }
  if (split_uses_map(id) && !has_lost && world->options.split.saves_on_stop) {
    save(world, at, id, NULL);
  }
  map_trace(world, "n%u: process %u has stopped", at, process->number);
  split_release_name(world, at, id);
  depart(world, at, id, process->then);
}

static bool
is_reunited(const struct map_world *world, unsigned at)
{
  struct holt_settlement settlement;
  holt_children_settlement(world->nodes[at].replica, &settlement);
  return settlement.reunited;
}

static void
restart(struct map_world *world, unsigned at, unsigned id)
{
  struct split_process *const process = process_of(world, at, id);
  struct holt_child record;
  if (!split_record(world, at, id, &record) || !record.here) {
    process->stage = SPLIT_NONE;
  } else if (!is_reunited(world, at) &&
             split_has_caught_up(world, at, &process->catch_up)) {
    split_check_restart(world, at, id);
    start(world, at, id, false);
  }
}

static void
add_item(struct map_world *world, unsigned at, const struct split_call *call)
{
  struct split_process *const process = process_of(world, at, call->id);
  process->is_held = holt_children_hold_writes(world->nodes[at].replica);
  if (process->is_held || split_new_item(world) == 0) {
    return;
  }
  if (split_is_replaced(world, at, call->id)) {
    split_of(world)->total.refused++;
    process->is_duplicate = true;
    split_stop(world, at, call->id, SPLIT_THEN_LEAVE);
    return;
  }
  process->items |= split_new_item(world);
  save(world, at, call->id, call);
  split_written(world, at, call->id);
}

/* Returns when the process has something to do by itself. */
static uint64_t
advance(struct map_world *world, unsigned at, unsigned id)
{
  const struct split_process *const process = process_of(world, at, id);
  if (process->stage == SPLIT_RUNNING && process->is_outranked) {
    split_judge(world, at, id);
  }
  if (process->is_reviewing) {
    review_revocation(world, at, id);
  }
  if (process->is_held) {
    const struct split_call call = { .id = id };
    add_item(world, at, &call);
  }
  if (process->stage == SPLIT_NONE || process->stage == SPLIT_RUNNING ||
      process->is_held) {
    return MAP_NEVER;
  }
  if (world->now_ms < process->due_ms) {
    return process->due_ms;
  }
  if (process->stage == SPLIT_PREPARING) {
    restart(world, at, id);
  } else if (process->stage == SPLIT_STARTING) {
    started(world, at, id);
  } else {
    stopped(world, at, id);
  }
  return MAP_NEVER;
}

void
split_idle_out(struct map_world *world, unsigned at, unsigned id)
{
  const struct split_process *const process = process_of(world, at, id);
  if (map_acts(world, at) && process->stage == SPLIT_RUNNING) {
    split_stop(world, at, id, SPLIT_THEN_END);
  }
}

void
split_crash(struct map_world *world, unsigned at, unsigned id)
{
  if (map_acts(world, at) &&
      process_of(world, at, id)->stage == SPLIT_RUNNING) {
    map_trace(world, "n%u: child %u crashes", at, id);
    split_release_name(world, at, id);
    prepare(world, at, id, map_below(world, 300));
  }
}

/*--------------------------------------------------------------------
 * Tasks */

/* A record that names another process comes from a copy that has won. */
static void
task_run(struct map_world *world, unsigned at, unsigned id,
         const struct holt_task *task)
{
  struct split_process *const process = process_of(world, at, id);
  const uint32_t number = split_number(&task->child);
  process->is_outranked = false;
  if (process->stage == SPLIT_NONE) {
    prepare(world, at, id, 0);
  } else if (process->stage != SPLIT_RUNNING) {
    process->is_first = false;
  } else if (number != 0 && number != process->number) {
    process->is_duplicate = true;
    split_stop(world, at, id, SPLIT_THEN_RESTART);
  } else if (number == 0 || !task->child.confirmed) {
    (void)claim(world, at, id, process->number, false);
  }
  process->is_reviewing = true;
}

static void
take_tasks(struct map_world *world, unsigned at)
{
  const struct holt_time now = map_time(world, at);
  struct holt_task task = { .more = true };
  while (task.type != HOLT_TASK_NONE || task.more) {
    holt_children_next(world->nodes[at].replica, &now, 1000, &task);
    const struct holt_view view = { .key = task.child.id,
                                    .key_size = task.child.id_size };
    if (task.type == HOLT_TASK_RUN) {
      task_run(world, at, map_key_number(&view), &task);
    } else if (task.type == HOLT_TASK_STOP) {
      split_judge(world, at, map_key_number(&view));
    } else if (task.type == HOLT_TASK_MOVE) {
      split_stop(world, at, map_key_number(&view), SPLIT_THEN_GIVE);
    } else if (task.type == HOLT_TASK_RANK) {
      rank_name(world, at, map_key_number(&view));
    }
  }
  split_host(world, at)->tasks_ms =
    task.timeout_ms == UINT64_MAX ? MAP_NEVER : world->now_ms + task.timeout_ms;
}

/*--------------------------------------------------------------------
 * Callers */

/* As in holt_keeper_start, a start waits for the first copy of the map once
 * that has begun to arrive. */
static bool
awaits_first_copy(struct map_world *world, unsigned at)
{
  const struct holt_replica *const map = split_replica(world, at, SPLIT_MAP);
  struct holt_census census;
  holt_replica_census(map, &census);
  return !map->met && census.present > 1;
}

static void
start_here(struct map_world *world, unsigned at, unsigned id)
{
  struct holt_child record;
  if (process_of(world, at, id)->stage == SPLIT_NONE &&
      !split_is_daemon(world, at) && split_host(world, at)->is_restored &&
      !is_reunited(world, at) && !awaits_first_copy(world, at) &&
      !split_record(world, at, id, &record)) {
    start(world, at, id, true);
  }
}

void
split_start_request(struct map_world *world, unsigned at, unsigned id,
                    uint32_t token, uint32_t revokes)
{
  struct split_process *const process = process_of(world, at, id);
  if (process->stage == SPLIT_NONE) {
    start_here(world, at, id);
    process->token = token;
    process->revokes = revokes;
  }
}

static void
serve(struct map_world *world, unsigned at, const struct split_call *call)
{
  const struct split_process *const process = process_of(world, at, call->id);
  const bool serves =
    process->stage == SPLIT_RUNNING ||
    (process->stage == SPLIT_STOPPING && process->is_duplicate);
  if (serves && process->number == call->number && call->writes &&
      split_uses_map(call->id)) {
    add_item(world, at, call);
  }
}

static void
handle(struct map_world *world, unsigned at, enum split_tag tag,
       const struct split_call *call)
{
  if (tag == SPLIT_START) {
    start_here(world, at, call->id);
  } else if (tag == SPLIT_END) {
    split_stop(world, at, call->id, SPLIT_THEN_END);
  } else {
    serve(world, at, call);
  }
}

static void
request(struct map_world *world, unsigned at, int to, enum split_tag tag,
        const struct split_call *call)
{
  uint8_t bytes[1 + sizeof *call] = { (uint8_t)tag };
  memcpy(bytes + 1, call, sizeof *call);
  if (to == (int)at) {
    handle(world, at, tag, call);
  } else if (to >= 0) {
    (void)map_send(world, at, (unsigned)to, MAP_WORD, NULL, bytes,
                   sizeof bytes);
  }
}

static int
node_of_member(const struct map_world *world, const struct holt_member *member)
{
  return split_node_of(world, member->node, member->node_size);
}

void
split_start(struct map_world *world, unsigned at, unsigned id, bool here)
{
  const struct split_call call = { .id = id };
  const struct holt_member *first;
  uint8_t key[MAP_KEY_BYTES];
  if (map_acts(world, at) && holt_child_line(world->nodes[at].replica, key,
                                             map_key(id, key), &first, 1) > 0) {
    request(world, at, here ? (int)at : node_of_member(world, first),
            SPLIT_START, &call);
  }
}

void
split_terminate(struct map_world *world, unsigned at, unsigned id)
{
  const struct split_call call = { .id = id };
  struct holt_child record;
  if (map_acts(world, at) && split_record(world, at, id, &record)) {
    request(world, at,
            record.present ? node_of_member(world, record.member) : (int)at,
            SPLIT_END, &call);
  }
}

/* Returns the node of the process that a caller finds, or -1. */
static int
find(struct map_world *world, unsigned at, bool by_name,
     struct split_call *call)
{
  const struct holt_replica *const supervisor = world->nodes[at].replica;
  uint8_t key[MAP_KEY_BYTES];
  struct holt_view name;
  struct holt_child record;
  if (by_name) {
    if (!holt_replica_find(split_replica(world, at, SPLIT_REGISTRY), key,
                           map_key(call->id, key), &name)) {
      return -1;
    }
    call->number = name.id;
    return name.local ? (int)at
                      : split_node_of(world, name.node, name.node_size);
  }
  if (!split_record(world, at, call->id, &record) || !record.present ||
      holt_child_is_unsettled(supervisor, &record) ||
      holt_child_displaced(supervisor, &record) != NULL) {
    return -1;
  }
  call->number = split_number(&record);
  return node_of_member(world, record.member);
}

void
split_call(struct map_world *world, unsigned at, unsigned id, bool by_name,
           bool writes)
{
  struct split_call call = { .id = id, .writes = writes };
  if (!map_acts(world, at)) {
    return;
  }
  const int to = find(world, at, by_name, &call);
  if (to < 0) {
    split_start(world, at, id, false);
    return;
  }
  call.known = split_known(world, at, (unsigned)to);
  request(world, at, to, SPLIT_CALL, &call);
}

/*--------------------------------------------------------------------
 * Hosts */

static void
word(struct map_world *world, unsigned at, unsigned from, const uint8_t *bytes,
     size_t size)
{
  const enum split_tag tag = (enum split_tag)bytes[0];
  if (tag == SPLIT_HELLO || tag == SPLIT_PACKET) {
    split_sides_post(world, at, from, (enum split_instance)bytes[1], tag,
                     bytes + 2, size - 2);
  } else {
    struct split_call call;
    memcpy(&call, bytes + 1, sizeof call);
    handle(world, at, tag, &call);
  }
}

static void
link(struct map_world *world, unsigned at, unsigned from, bool up)
{
  const enum split_tag tag = up ? SPLIT_LINK_UP : SPLIT_LINK_DOWN;
  split_sides_post(world, at, from, SPLIT_REGISTRY, tag, NULL, 0);
  split_sides_post(world, at, from, SPLIT_MAP, tag, NULL, 0);
}

/* All clocks agree, so that the later put wins in the map. */
static void
begin(struct map_world *world, unsigned at)
{
  struct holt_replica *const supervisor = world->nodes[at].replica;
  world->nodes[at].wall_base_ms = UINT64_C(1700000006000);
  holt__reconfig_init(supervisor, map_time(world, at).wall_ms);
  *split_host(world, at) = (struct split_host){ .tasks_ms = MAP_NEVER };
  holt_children_balance(supervisor, world->options.children.balance);
  holt_replica_await_settled(supervisor, SPLIT_ADMISSION_MS);
  split_sides_begin(world, at);
  if (split_is_daemon(world, at)) {
    const struct holt_time now = map_time(world, at);
    (void)holt_children_weigh(supervisor, &now, 0);
  } else {
    holt_children_require_settling(supervisor);
    if (world->options.split.settings > 0) {
      put(world, at, SPLIT_SETTING,
          map_below(world, world->options.split.settings));
    }
  }
  split_of(world)->trouble_ms = world->now_ms;
  world->nodes[at].work_ms = world->now_ms;
}

static void
leave(struct map_world *world, unsigned at)
{
  for (unsigned i = 0; i < SPLIT_INSTANCES; i++) {
    struct split_side *const side = &split_host(world, at)->sides[i];
    holt_replica_goodbye(side->replica, HOLT_GOODBYE_ENDED);
    side->poll_ms = world->now_ms;
  }
  (void)split_sides_work(world, at);
}

static void
end(struct map_world *world, unsigned at)
{
  struct split_world *const split = split_of(world);
  split_sides_end(world, at);
  *split_host(world, at) = (struct split_host){ .tasks_ms = MAP_NEVER };
  split->trouble_ms = world->now_ms;
  for (unsigned i = 0; i < split->write_count; i++) {
    split->writes[i].holders &= ~(UINT32_C(1) << at);
  }
}

static uint64_t
sooner(uint64_t left, uint64_t right)
{
  return left < right ? left : right;
}

/* Returns when the next silent link is noticed or closed. */
static uint64_t
watch_links(struct map_world *world, unsigned at)
{
  struct split_host *const host = split_host(world, at);
  uint64_t due_ms = MAP_NEVER;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (host->notice_ms[i] != 0 && host->notice_ms[i] <= world->now_ms) {
      struct map_message down = { .kind = MAP_DOWN };
      host->notice_ms[i] = 0;
      if (world->linked[at][i] && split_is_silent(world, i, at)) {
        map_trace(world, "n%u notices that n%u is silent", at, i);
        host->close_ms[i] = world->wires[i][at].held_until_ms - 1;
        map_take(world, at, i, &down);
      }
    }
    if (host->close_ms[i] != 0 && host->close_ms[i] <= world->now_ms) {
      host->close_ms[i] = 0;
      (void)map_cut(world, at, i);
    }
    due_ms = sooner(due_ms, host->notice_ms[i] - 1);
    due_ms = sooner(due_ms, host->close_ms[i] - 1);
  }
  return due_ms == MAP_NEVER ? due_ms : due_ms + 1;
}

/* A node that has met no other waits for its peers for a while. */
static uint64_t
restore(struct map_world *world, unsigned at)
{
  struct split_host *const host = split_host(world, at);
  if (host->restore.since_ms == 0) {
    host->restore.since_ms = world->now_ms + 100;
  }
  if (world->now_ms < host->restore.since_ms) {
    return host->restore.since_ms;
  }
  host->is_restored =
    host->is_restored || split_has_caught_up(world, at, &host->restore);
  return MAP_NEVER;
}

static void
work(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  uint64_t due_ms = watch_links(world, at);
  (void)split_sides_work(world, at);
  due_ms = sooner(due_ms, restore(world, at));
  if (split_host(world, at)->tasks_ms <= world->now_ms) {
    take_tasks(world, at);
  }
  due_ms = sooner(due_ms, split_settle(world, at));
  for (unsigned id = 0; id < world->options.keys; id++) {
    due_ms = sooner(due_ms, advance(world, at, id));
  }
  due_ms = sooner(due_ms, split_sides_work(world, at));
  due_ms = sooner(due_ms, split_host(world, at)->tasks_ms);
  node->work_ms = sooner(node->work_ms, due_ms);
  if (holt_replica_wake(node->replica)) {
    node->poll_ms = world->now_ms;
  }
  split_watch_waking(world, at);
  split_look(world, at);
}

static void
polled(struct map_world *world, unsigned at, bool wrote, bool idle)
{
  (void)wrote;
  if (idle) {
    split_host(world, at)->tasks_ms = world->now_ms;
    world->nodes[at].work_ms = world->now_ms;
  }
}

/* No `look`: the host looks after each of its steps, which follow each poll. */
const struct map_use split_use = { .policy = HOLT_POLICY_CHILDREN,
                                   .begin = begin,
                                   .end = end,
                                   .leave = leave,
                                   .polled = polled,
                                   .work = work,
                                   .word = word,
                                   .word_polls_itself = true,
                                   .link = link,
                                   .waits = split_waits,
                                   .check = split_check };

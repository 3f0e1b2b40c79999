/* SPDX-License-Identifier: Apache-2.0 */
#include "map/map_world.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim_core.h"

/* The longest window of holt_packer. */
#define PACKED_MS_MAX 40u

/* A link may be noticed to be gone so late. */
#define DOWN_MS_MAX 60u

/* So much happens in one instant only if it never ends. */
#define NOW_EVENTS_MAX 200000u

void
map_fail(struct map_world *world, const char *format, ...)
{
  if (world->failed) {
    return;
  }
  world->failed = true;
  va_list args;
  va_start(args, format);
  (void)vsnprintf(world->failure, sizeof world->failure, format, args);
  va_end(args);
  map_trace(world, "FAILED: %s", world->failure);
  world->tracing = false; /* What is cleared away tells nothing. */
}

void
map_trace(const struct map_world *world, const char *format, ...)
{
  if (!world->tracing) {
    return;
  }
  va_list args;
  va_start(args, format);
  fprintf(stderr, "%9" PRIu64 "  ", world->now_ms);
  (void)vfprintf(stderr, format, args);
  fputc('\n', stderr);
  va_end(args);
}

uint64_t
map_below(struct map_world *world, uint64_t bound)
{
  return prng_below(&world->prng, bound);
}

bool
map_percent(struct map_world *world, unsigned percent)
{
  return percent > 0 && prng_chance(&world->prng, percent, 100);
}

struct holt_time
map_time(const struct map_world *world, unsigned at)
{
  const struct map_node *const node = &world->nodes[at];
  return (struct holt_time){ .mono_ms = world->now_ms + node->mono_base_ms,
                             .wall_ms = world->now_ms + node->wall_base_ms };
}

/*--------------------------------------------------------------------
 * Wires */

/* Behind all messages that are due by then. */
static void
wire_insert(struct map_wire *wire, uint64_t at_ms, struct map_message *message)
{
  struct map_message **link = &wire->first;
  while (*link != NULL && (*link)->at_ms <= at_ms) {
    link = &(*link)->next;
  }
  message->at_ms = at_ms;
  message->next = *link;
  *link = message;
}

static void
wire_put(struct map_world *world, unsigned from, unsigned to, uint64_t at_ms,
         struct map_message *message)
{
  struct map_wire *const wire = &world->wires[from][to];
  wire->last_ms = at_ms > wire->last_ms ? at_ms : wire->last_ms;
  wire_insert(wire, wire->last_ms, message);
}

/* The message overtakes none that went directly, and holds none back. */
static void
wire_put_packed(struct map_world *world, struct map_wire *wire,
                struct map_message *message)
{
  const uint64_t at_ms = world->now_ms +
                         map_below(world, world->options.delay_max_ms + 1) +
                         map_below(world, PACKED_MS_MAX + 1);
  wire_insert(wire, at_ms > wire->last_ms ? at_ms : wire->last_ms, message);
}

/* What is to come later than that never comes. */
static void
wire_cut(struct map_wire *wire, uint64_t after_ms)
{
  struct map_message **link = &wire->first;
  while (*link != NULL && (*link)->at_ms <= after_ms) {
    link = &(*link)->next;
  }
  struct map_message *message = *link;
  *link = NULL;
  wire->last_ms = after_ms;
  while (message != NULL) {
    struct map_message *const next = message->next;
    free(message);
    message = next;
  }
}

static struct map_message *
message_new(const struct map_world *world, unsigned from, enum map_kind kind,
            size_t size)
{
  struct map_message *const message = malloc(sizeof *message + size);
  if (message == NULL) {
    abort();
  }
  *message = (struct map_message){ .kind = kind,
                                   .heard = world->twin.heard[from],
                                   .size = size };
  memcpy(message->sender, world->nodes[from].name, sizeof message->sender);
  return message;
}

/* What a peer awaits goes directly (holt_replica), and so do the last
 * messages of an instance that ends (holt_goodbye). */
static bool
may_pack(const struct map_node *node)
{
  return !node->is_awaited && node->replica->goodbye != HOLT_GOODBYE_ENDED;
}

static bool
is_packed(struct map_world *world, const uint8_t *body, size_t size)
{
  return sim_core_is_routine(body, size) &&
         map_percent(world, world->options.packed_percent);
}

void
map_send_wrapped(struct map_world *world, unsigned from, unsigned to,
                 const uint8_t *bytes, size_t head, size_t size)
{
  if (!world->linked[from][to] ||
      !is_packed(world, bytes + head, size - head)) {
    (void)map_send(world, from, to, MAP_WORD, NULL, bytes, size);
    return;
  }
  struct map_message *const message = message_new(world, from, MAP_WORD, size);
  memcpy(message->bytes, bytes, size);
  wire_put_packed(world, &world->wires[from][to], message);
}

bool
map_send(struct map_world *world, unsigned from, unsigned to,
         enum map_kind kind, const uint8_t *header, const uint8_t *bytes,
         size_t size)
{
  if (kind >= MAP_HELLO && map_percent(world, world->options.busy_percent)) {
    return false;
  }
  if (!world->linked[from][to]) {
    return true; /* The sender does not know it yet. */
  }
  struct map_message *const message = message_new(world, from, kind, size);
  if (header != NULL) {
    memcpy(message->header, header, HOLT_HEADER_BYTES);
  }
  if (size > 0) {
    memcpy(message->bytes, bytes, size);
  }
  const unsigned loss = kind == MAP_PACKET ? world->options.loss_percent : 0;
  struct map_wire *const wire = &world->wires[from][to];
  if (map_percent(world, loss)) {
    free(message);
  } else if (wire->first != NULL && map_percent(world, loss)) {
    message->at_ms = wire->first->at_ms;
    message->next = wire->first;
    wire->first = message;
  } else if (kind == MAP_PACKET && may_pack(&world->nodes[from]) &&
             is_packed(world, bytes, size)) {
    wire_put_packed(world, wire, message);
  } else {
    wire_put(world, from, to,
             world->now_ms + map_below(world, world->options.delay_max_ms + 1),
             message);
  }
  if (map_percent(world, loss)) {
    (void)map_send(world, from, to, kind, header, bytes, size);
  }
  return true;
}

bool
map_cut(struct map_world *world, unsigned left, unsigned right)
{
  if (!world->linked[left][right]) {
    return false;
  }
  map_trace(world, "n%u and n%u are cut", left, right);
  const unsigned ends[2] = { left, right };
  for (unsigned i = 0; i < 2; i++) {
    const unsigned from = ends[i];
    const unsigned to = ends[1 - i];
    const uint64_t at_ms = world->now_ms + map_below(world, DOWN_MS_MAX);
    world->linked[from][to] = false;
    wire_cut(&world->wires[from][to], map_is_up(world, to) ? at_ms : 0);
    if (map_is_up(world, to)) {
      wire_put(world, from, to, at_ms, message_new(world, from, MAP_DOWN, 0));
    }
  }
  return true;
}

/* A link begins when both have seen the end of the one before. */
bool
map_heal(struct map_world *world, unsigned left, unsigned right)
{
  if (world->linked[left][right] || !map_is_up(world, left) ||
      !map_is_up(world, right) || world->nodes[left].linked[right] ||
      world->nodes[right].linked[left] ||
      world->wires[left][right].first != NULL ||
      world->wires[right][left].first != NULL) {
    return false;
  }
  map_trace(world, "n%u and n%u are connected", left, right);
  world->linked[left][right] = true;
  world->linked[right][left] = true;
  (void)map_send(world, left, right, MAP_UP, NULL, NULL, 0);
  (void)map_send(world, right, left, MAP_UP, NULL, NULL, 0);
  return true;
}

void
map_heal_all(struct map_world *world)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    for (unsigned j = i + 1; j < world->options.nodes; j++) {
      (void)map_heal(world, i, j);
    }
  }
}

bool
map_partition(struct map_world *world, uint64_t side)
{
  bool any = false;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    for (unsigned j = i + 1; j < world->options.nodes; j++) {
      if ((side >> i & 1) != (side >> j & 1)) {
        any = map_cut(world, i, j) || any;
      }
    }
  }
  return any;
}

/*--------------------------------------------------------------------
 * Nodes */

bool
map_start(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  if (node->replica != NULL) {
    return false;
  }
  const uint32_t creation = node->creation + 1;
  *node = (struct map_node){ .world = world,
                             .creation = creation,
                             .mono_base_ms = map_below(world, 100000000),
                             .wall_base_ms =
                               UINT64_C(1700000000000) + map_below(world, 6000),
                             .actor = prng_next(&world->prng) | 1 };
  const int size = world->options.fresh_names
                     ? snprintf(node->name, sizeof node->name,
                                "n%u-%" PRIu32 "@map", at, creation)
                     : snprintf(node->name, sizeof node->name, "n%u@map", at);
  node->member = (struct holt_member){ .name = (const uint8_t *)"map",
                                       .name_size = 3,
                                       .node = (const uint8_t *)node->name,
                                       .node_size = (uint16_t)size };
  heap_init(&node->heap);
  const struct holt_config config = { .mem = &node->heap.mem,
                                      .member = node->member,
                                      .actor = node->actor,
                                      .creation = creation,
                                      .hash_seed = { prng_next(&world->prng),
                                                     prng_next(&world->prng) },
                                      .entropy = prng_next(&world->prng),
                                      .policy = world->options.use->policy,
                                      .tuning = world->options.tuning };
  const struct holt_time now = map_time(world, at);
  if (holt_replica_new(&node->replica, &config, &now) != 0) {
    abort();
  }
  map_trace(world, "n%u starts as %04" PRIx64, at, node->actor >> 48);
  node->poll_ms = world->now_ms;
  node->work_ms = MAP_NEVER;
  if (world->options.use->begin != NULL) {
    world->options.use->begin(world, at);
  }
  return true;
}

bool
map_kill(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  if (node->replica == NULL) {
    return false;
  }
  map_trace(world, "n%u is gone", at);
  struct holt_counters counters;
  holt_replica_counters(node->replica, &counters);
  world->total.repairs += counters.repairs;
  holt_replica_watch(node->replica, NULL, NULL);
  while (!holt_replica_drain(node->replica, 1 + map_below(world, 2000))) {
  }
  holt_replica_delete(node->replica);
  node->replica = NULL;
  if (!heap_is_clean(&node->heap)) {
    map_fail(world, "n%u leaves %zu blocks behind", at,
             node->heap.blocks_count);
  }
  heap_deinit(&node->heap);
  if (world->options.use->end != NULL) {
    world->options.use->end(world, at);
  }
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (!map_cut(world, at, i)) {
      wire_cut(&world->wires[i][at], 0); /* News of a cut before. */
    }
  }
  return true;
}

void
map_evict(struct map_world *world, unsigned at, unsigned other)
{
  struct holt_replica *const replica = world->nodes[at].replica;
  if (replica != NULL && other != at &&
      holt_replica_evict(replica, &world->nodes[other].member) == 0) {
    map_trace(world, "n%u evicts n%u", at, other);
    map_touched(world, at);
  }
}

/*--------------------------------------------------------------------
 * Time */

/* The earliest of what wires and nodes have to do. */
struct next {
  uint64_t at_ms;
  unsigned at;
  unsigned from; /* at: the node by itself. */
};

static void
next_least(struct next *next, uint64_t at_ms, unsigned at, unsigned from)
{
  if (at_ms < next->at_ms) {
    *next = (struct next){ .at_ms = at_ms, .at = at, .from = from };
  }
}

static uint64_t
node_due_ms(const struct map_node *node)
{
  uint64_t due_ms = node->start_ms != 0 ? node->start_ms : node->poll_ms;
  if (node->resume_ms != 0 && node->resume_ms < due_ms) {
    due_ms = node->resume_ms;
  }
  return node->work_ms < due_ms ? node->work_ms : due_ms;
}

/* Of those that are due at once, any. */
static struct next
next_find(struct map_world *world)
{
  const unsigned nodes = world->options.nodes;
  const unsigned begin = (unsigned)map_below(world, nodes * nodes);
  struct next next = { .at_ms = MAP_NEVER };
  unsigned at = begin / nodes;
  unsigned from = begin % nodes;
  for (unsigned i = 0; i < nodes * nodes; i++) {
    from = from + 1 < nodes ? from + 1 : 0;
    at = from > 0 ? at : at + 1 < nodes ? at + 1 : 0;
    const struct map_node *const node = &world->nodes[at];
    const struct map_message *const message = world->wires[from][at].first;
    if (node->replica == NULL || (from != at && message == NULL)) {
      continue;
    }
    uint64_t at_ms = from == at ? node_due_ms(node) : message->at_ms;
    const struct map_wire *const wire = &world->wires[from][at];
    if (at_ms >= wire->held_from_ms && at_ms < wire->held_until_ms) {
      at_ms = wire->held_until_ms;
    }
    at_ms = at_ms > node->frozen_ms ? at_ms : node->frozen_ms;
    next_least(&next, at_ms, at, from);
  }
  return next;
}

static void
next_do(struct map_world *world, const struct next *next)
{
  if (next->from == next->at) {
    map_act(world, next->at);
    return;
  }
  struct map_wire *const wire = &world->wires[next->from][next->at];
  struct map_message *const message = wire->first;
  wire->first = message->next;
  wire->delivered++;
  map_take(world, next->at, next->from, message);
  free(message);
}

void
map_run(struct map_world *world, uint64_t duration_ms)
{
  const uint64_t until_ms = world->now_ms + duration_ms;
  while (!world->failed) {
    const struct next next = next_find(world);
    if (next.at_ms > until_ms) {
      world->now_ms = until_ms;
      world->now_events = 0;
      return;
    }
    if (next.at_ms > world->now_ms) {
      world->now_ms = next.at_ms;
      world->now_events = 0;
    }
    world->total.events++;
    if (++world->now_events > NOW_EVENTS_MAX) {
      map_fail(world, "time stands still at n%u", next.at);
      return;
    }
    next_do(world, &next);
  }
}

/*--------------------------------------------------------------------
 * The whole of it */

bool map_is_hasty;

void
map_options_init(struct map_options *options)
{
  *options = (struct map_options){ .nodes = 3,
                                   .keys = 8,
                                   .hasty = map_is_hasty ? UINT32_MAX : 0,
                                   .delay_max_ms = 3,
                                   .budget_max = 1000 };
  holt_tuning_init(&options->tuning);
}

void
map_world_init(struct map_world *world, uint64_t seed,
               const struct map_options *options, bool tracing)
{
  *world =
    (struct map_world){ .options = *options, .now_ms = 1, .tracing = tracing };
  prng_init(&world->prng, seed);
  map_twin_init(&world->twin, options->keys);
  for (unsigned i = 0; i < options->nodes; i++) {
    if ((options->absent >> i & 1) == 0) {
      (void)map_start(world, i);
    }
  }
  map_heal_all(world);
}

void
map_world_deinit(struct map_world *world)
{
  for (unsigned i = 0; i < world->options.nodes; i++) {
    (void)map_kill(world, i);
  }
  map_twin_deinit(&world->twin);
}

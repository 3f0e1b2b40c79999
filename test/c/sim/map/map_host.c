/* SPDX-License-Identifier: Apache-2.0 */
/* What holds a replica: it takes messages and polls, comes and goes. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "map/map_world.h"
#include "sim_core.h"

/* Who cannot be told goodbye in so many polls is not told; and a poll that
 * wants to be asked again later than this waits for nothing. */
#define GOODBYES_MAX 50u
#define GOODBYE_WAIT_MS 30u

/* One of the next requests for memory is refused, now and then; or all are. */
void
map_memory_arm(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  if (world->options.nomem_permille > 0 &&
      prng_chance(&world->prng, world->options.nomem_permille, 1000)) {
    node->heap.fail_at = node->heap.requests + 1 + map_below(world, 4);
  }
  if (world->now_ms < node->short_ms) {
    node->heap.mem.bytes_max = node->heap.mem.bytes;
  }
}

void
map_memory_disarm(struct map_world *world, unsigned at)
{
  world->nodes[at].heap.fail_at = 0;
  world->nodes[at].heap.mem.bytes_max = 0;
}

void
map_touched(struct map_world *world, unsigned at)
{
  map_memory_disarm(world, at);
  if (world->options.use->look != NULL) {
    world->options.use->look(world, at);
  }
  world->nodes[at].poll_ms = world->now_ms;
}

bool
map_acts(const struct map_world *world, unsigned at)
{
  const struct map_node *const node = &world->nodes[at];
  return node->replica != NULL && world->now_ms >= node->frozen_ms;
}

/*--------------------------------------------------------------------
 * Messages */

/* A link to the node's former name may have ended while no process watched. */
static void
set_peer(struct map_node *node, unsigned from, uint32_t peer,
         const struct holt_time *now)
{
  if (node->peers[from] != peer) {
    holt_replica_peer_down(node->replica, node->peers[from], HOLT_DOWN_LINK,
                           now);
  }
  node->peers[from] = peer;
}

static bool
is_hasty(const struct map_world *world, unsigned at)
{
  return (world->options.hasty >> at & 1) != 0;
}

static void
take_link(struct map_world *world, unsigned at, unsigned from, bool up)
{
  struct map_node *const node = &world->nodes[at];
  const struct holt_time now = map_time(world, at);
  uint32_t peer;
  node->linked[from] = up;
  if (world->options.use->link != NULL) {
    world->options.use->link(world, at, from, up);
  }
  if (node->start_ms != 0) {
    return; /* Its process will look. */
  }
  if (!up) {
    holt_replica_peer_down(
      node->replica, node->peers[from],
      is_hasty(world, at) ? HOLT_DOWN_LINK : HOLT_DOWN_CONNECTION, &now);
  } else if (holt_replica_peer_up(node->replica, &world->nodes[from].member,
                                  &now, &peer) != 0) {
    abort(); /* Memory is granted here. */
  } else {
    set_peer(node, from, peer, &now);
  }
}

/* A host watches only a process that has greeted it. */
static void
take_process_down(struct map_world *world, unsigned at, unsigned from)
{
  struct map_node *const node = &world->nodes[at];
  const struct holt_time now = map_time(world, at);
  struct sim_receiver peer;
  if (sim_core_receiver(node->replica, node->peers[from], &peer) &&
      peer.actor != 0) {
    holt_replica_peer_down(node->replica, node->peers[from], HOLT_DOWN_REPLICA,
                           &now);
  }
}

static void
take_hello(struct map_world *world, unsigned at, unsigned from,
           const struct map_message *message)
{
  struct map_node *const node = &world->nodes[at];
  const struct holt_time now = map_time(world, at);
  uint32_t peer;
  struct holt_member sender = world->nodes[from].member;
  sender.node = (const uint8_t *)message->sender;
  sender.node_size = (uint16_t)strlen(message->sender);
  const int rv = holt_replica_hello(node->replica, &sender, message->bytes,
                                    message->size, &now, &peer);
  map_trace(world, "n%u <- n%u hello: %s", at, from,
            rv == 0 ? "ok" : holt_error_name(rv));
  if (rv == 0) {
    set_peer(node, from, peer, &now);
    holt_replica_peer_watched(node->replica, peer);
    if (is_hasty(world, from)) {
      holt_replica_peer_hasty(node->replica, peer);
    }
  } else if (rv != HOLT_ERR_NOMEM && rv != HOLT_ERR_STALE) {
    map_fail(world, "n%u refuses a hello: %s", at, holt_error_name(rv));
  }
}

/* In slices, between which something may happen. */
static void
apply(struct map_world *world, unsigned at, struct holt_message *message)
{
  struct map_node *const node = &world->nodes[at];
  const struct holt_time now = map_time(world, at);
  int rv = HOLT_MORE;
  while (rv == HOLT_MORE && node->start_ms == 0 && !world->failed) {
    map_memory_arm(world, at);
    rv = holt_replica_apply(node->replica, message, &now,
                            1 + map_below(world, world->options.budget_max));
    map_touched(world, at);
    if (rv == HOLT_MORE && map_percent(world, world->options.meddle_percent)) {
      world->options.use->meddle(world, at);
    }
  }
  if (rv != 0 && rv != HOLT_MORE && rv != HOLT_ERR_STALE &&
      rv != HOLT_ERR_NOMEM) {
    map_fail(world, "n%u refuses a message: %s", at, holt_error_name(rv));
  }
}

static void
take_packet(struct map_world *world, unsigned at, unsigned from,
            const struct map_message *message)
{
  struct map_node *const node = &world->nodes[at];
  struct holt_message *open;
  map_memory_arm(world, at);
  const int rv =
    holt_message_open(&open, &node->heap.mem, message->header,
                      HOLT_HEADER_BYTES, message->bytes, message->size);
  map_memory_disarm(world, at);
  if (rv != 0) {
    sim_core_refused(node->replica, message->header, rv);
    if (rv != HOLT_ERR_NOMEM) {
      map_fail(world, "n%u cannot read what n%u wrote: %s", at, from,
               holt_error_name(rv));
    }
    return;
  }
  if (world->tracing) {
    char text[80];
    sim_core_describe(open, text, sizeof text);
    map_trace(world, "n%u <- n%u %s", at, from, text);
  }
  node->is_awaited =
    node->is_awaited || !sim_core_is_routine(message->bytes, message->size);
  apply(world, at, open);
  holt_message_close(open);
}

void
map_take(struct map_world *world, unsigned at, unsigned from,
         struct map_message *message)
{
  struct map_node *const node = &world->nodes[at];
  if (message->kind <= MAP_DOWN) {
    take_link(world, at, from, message->kind == MAP_UP);
  } else if (node->start_ms != 0 || !node->linked[from]) {
    return; /* To a process that is no more. */
  }
  map_twin_hear(&world->twin, at, &message->heard);
  if (message->kind == MAP_PROCESS_DOWN) {
    take_process_down(world, at, from);
  } else if (message->kind == MAP_WORD) {
    world->options.use->word(world, at, from, message->bytes, message->size);
    if (world->options.use->word_polls_itself) {
      return;
    }
  } else if (message->kind == MAP_HELLO) {
    map_memory_arm(world, at);
    take_hello(world, at, from, message);
  } else if (message->kind == MAP_PACKET) {
    take_packet(world, at, from, message);
  }
  map_touched(world, at);
}

/*--------------------------------------------------------------------
 * What a node does by itself */

static unsigned
node_of_peer(struct map_world *world, unsigned at, uint32_t peer)
{
  const struct map_node *const node = &world->nodes[at];
  unsigned to = 0;
  while (to < world->options.nodes && (to == at || node->peers[to] != peer)) {
    to++;
  }
  if (to == world->options.nodes) {
    map_fail(world, "n%u sends to a peer that nobody knows", at);
    return at;
  }
  return to;
}

static void
carry_out(struct map_world *world, unsigned at,
          const struct holt_effect *effect)
{
  const struct holt_time now = map_time(world, at);
  const bool hello = effect->type == HOLT_EFFECT_HELLO;
  for (size_t i = 0; i < effect->target_count && !world->failed; i++) {
    const struct holt_target *const target = &effect->targets[i];
    const unsigned to = node_of_peer(world, at, target->peer);
    if (!map_send(world, at, to, hello ? MAP_HELLO : MAP_PACKET,
                  hello ? NULL : target->header, effect->bytes, effect->size)) {
      holt_replica_peer_busy(world->nodes[at].replica, target->peer, &now);
    }
  }
}

static void
poll(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  const struct holt_time now = map_time(world, at);
  struct holt_effect effect;
  const uint64_t version = sim_core_version(node->replica);
  map_memory_arm(world, at);
  do {
    holt_replica_poll(node->replica, &now, &effect);
  } while (effect.type == HOLT_EFFECT_NEWS);
  map_memory_disarm(world, at);
  if (effect.type == HOLT_EFFECT_HELLO || effect.type == HOLT_EFFECT_SEND) {
    carry_out(world, at, &effect);
  } else if (effect.type != HOLT_EFFECT_NONE) {
    map_fail(world, "n%u has a conflict", at);
  }
  map_touched(world, at);
  const bool idle = effect.type == HOLT_EFFECT_NONE;
  if (idle) {
    node->is_awaited = false;
    /* Without memory it may ask for the same again. */
    const bool poor =
      world->options.nomem_permille > 0 || world->now_ms < node->short_ms;
    node->poll_ms += effect.timeout_ms == 0 && poor ? 1 : effect.timeout_ms;
  }
  const bool wrote = sim_core_version(node->replica) != version;
  if (world->options.use->polled != NULL) {
    world->options.use->polled(world, at, wrote, idle);
  }
  if (idle && node->goodbyes > 0 &&
      (++node->goodbyes > GOODBYES_MAX ||
       effect.timeout_ms > GOODBYE_WAIT_MS)) {
    (void)map_kill(world, at);
  }
}

void
map_act(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  if (node->start_ms != 0 && node->start_ms <= world->now_ms) {
    node->start_ms = 0;
    map_greet(world, at);
  } else if (node->resume_ms != 0 && node->resume_ms <= world->now_ms) {
    map_resume(world, at);
  } else if (node->work_ms <= world->now_ms) {
    node->work_ms = MAP_NEVER;
    world->options.use->work(world, at);
  } else {
    poll(world, at);
  }
}

/*--------------------------------------------------------------------
 * Processes, and goodbyes */

/* A new process, or one that was away, learns which links there are. */
void
map_greet(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (i != at && (node->linked[i] || node->peers[i] != 0)) {
      take_link(world, at, i, node->linked[i]);
    }
  }
  map_touched(world, at);
}

bool
map_crash(struct map_world *world, unsigned at, uint64_t after_ms)
{
  struct map_node *const node = &world->nodes[at];
  if (node->replica == NULL || node->start_ms != 0) {
    return false;
  }
  map_trace(world, "n%u's process ends, for %" PRIu64 " ms", at, after_ms);
  node->start_ms = world->now_ms + after_ms;
  for (unsigned i = 0; i < world->options.nodes; i++) {
    if (i != at) {
      (void)map_send(world, at, i, MAP_PROCESS_DOWN, NULL, NULL, 0);
    }
  }
  return true;
}

static bool
say_goodbye(struct map_world *world, unsigned at, enum holt_goodbye goodbye)
{
  struct map_node *const node = &world->nodes[at];
  if (!map_acts(world, at) || node->start_ms != 0 || node->resume_ms != 0 ||
      node->goodbyes > 0) {
    return false;
  }
  map_trace(world, "n%u says goodbye (%d)", at, (int)goodbye);
  if (world->options.use->leave != NULL) {
    world->options.use->leave(world, at);
  }
  holt_replica_goodbye(node->replica, goodbye);
  map_touched(world, at);
  return true;
}

bool
map_leave(struct map_world *world, unsigned at)
{
  if (!say_goodbye(world, at, HOLT_GOODBYE_ENDED)) {
    return false;
  }
  world->nodes[at].goodbyes = 1;
  return true;
}

bool
map_pause(struct map_world *world, unsigned at, uint64_t for_ms)
{
  if (!say_goodbye(world, at, HOLT_GOODBYE_PAUSED)) {
    return false;
  }
  world->nodes[at].resume_ms = world->now_ms + 1 + for_ms;
  return true;
}

void
map_resume(struct map_world *world, unsigned at)
{
  struct map_node *const node = &world->nodes[at];
  if (node->replica == NULL || node->resume_ms == 0) {
    return;
  }
  const struct holt_time now = map_time(world, at);
  map_trace(world, "n%u goes on", at);
  node->resume_ms = 0;
  holt_replica_resume(node->replica, &now);
  memset(node->peers, 0, sizeof node->peers);
  if (node->start_ms == 0) {
    map_greet(world, at);
  }
}

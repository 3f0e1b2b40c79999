/* SPDX-License-Identifier: Apache-2.0 */
/* The registry and the map of each node, on the supervisor's wires. */
#include <stdlib.h>
#include <string.h>

#include "netsplit/split_world.h"

#define POLLS_MAX 10000u

static uint64_t
later(uint64_t left, uint64_t right)
{
  return left > right ? left : right;
}

static void
side_begin(struct map_world *world, unsigned at, enum split_instance instance,
           uint64_t policy)
{
  struct split_host *const host = split_host(world, at);
  struct split_side *const side = &host->sides[instance];
  const struct holt_config config = { .mem = &host->heap.mem,
                                      .member = world->nodes[at].member,
                                      .actor = prng_next(&world->prng) | 1,
                                      .creation = world->nodes[at].creation,
                                      .entropy = prng_next(&world->prng),
                                      .policy = policy,
                                      .tuning = world->options.tuning };
  const struct holt_time now = map_time(world, at);
  side->mail_end = &side->mail;
  if (holt_replica_new(&side->replica, &config, &now) != 0) {
    abort();
  }
}

void
split_sides_begin(struct map_world *world, unsigned at)
{
  const struct split_options *const options = &world->options.split;
  heap_init(&split_host(world, at)->heap);
  side_begin(world, at, SPLIT_MAP, HOLT_POLICY_MAP);
  side_begin(world, at, SPLIT_REGISTRY,
             options->keeps_oldest ? HOLT_POLICY_UNIQUE_KEEP_OLDEST
                                   : HOLT_POLICY_UNIQUE_KEEP_NEWEST);
  struct holt_replica *const registry =
    split_replica(world, at, SPLIT_REGISTRY);
  holt_replica_defer_conflicts(registry);
  holt_replica_defer_settled(registry);
  if (options->admits) {
    holt_replica_await_settled(registry, SPLIT_ADMISSION_MS);
  }
}

static struct split_mail *
take_mail(struct split_side *side)
{
  struct split_mail *const mail = side->mail;
  side->mail = mail->next;
  if (side->mail == NULL) {
    side->mail_end = &side->mail;
  }
  return mail;
}

void
split_sides_end(struct map_world *world, unsigned at)
{
  struct split_host *const host = split_host(world, at);
  for (unsigned i = 0; i < SPLIT_INSTANCES; i++) {
    while (host->sides[i].mail != NULL) {
      free(take_mail(&host->sides[i]));
    }
    holt_replica_delete(host->sides[i].replica);
  }
  if (!heap_is_clean(&host->heap)) {
    map_fail(world, "n%u's registry or map leaks", at);
  }
  heap_deinit(&host->heap);
}

/*--------------------------------------------------------------------
 * Receiving */

void
split_sides_post(struct map_world *world, unsigned at, unsigned from,
                 enum split_instance instance, enum split_tag tag,
                 const uint8_t *bytes, size_t size)
{
  struct split_side *const side = &split_host(world, at)->sides[instance];
  struct split_mail *const mail = malloc(sizeof *mail + size);
  if (mail == NULL) {
    abort();
  }
  *mail = (struct split_mail){ .tag = tag,
                               .from = from,
                               .due_ms = world->now_ms,
                               .size = size };
  if (size > 0) {
    memcpy(mail->bytes, bytes, size);
  }
  *side->mail_end = mail;
  side->mail_end = &mail->next;
  world->nodes[at].work_ms = world->now_ms;
}

static void
take_packet(struct map_world *world, unsigned at, struct split_side *side,
            const struct split_mail *mail)
{
  const struct holt_time now = map_time(world, at);
  struct holt_message *message;
  int rv = holt_message_open(
    &message, &split_host(world, at)->heap.mem, mail->bytes, HOLT_HEADER_BYTES,
    mail->bytes + HOLT_HEADER_BYTES, mail->size - HOLT_HEADER_BYTES);
  if (rv == 0) {
    do {
      rv = holt_replica_apply(side->replica, message, &now, 1000);
    } while (rv == HOLT_MORE);
    holt_message_close(message);
  }
  if (rv != 0 && rv != HOLT_ERR_STALE) {
    map_fail(world, "n%u refuses a packet: %s", at, holt_error_name(rv));
  }
}

/* A hello from a node's former life has another name, and is refused. */
static void
take(struct map_world *world, unsigned at, struct split_side *side,
     const struct split_mail *mail)
{
  const struct holt_time now = map_time(world, at);
  const struct holt_member *const member = &world->nodes[mail->from].member;
  uint32_t *const peer = &side->peers[mail->from];
  uint32_t greeted;
  switch (mail->tag) {
  case SPLIT_LINK_UP:
    (void)holt_replica_peer_up(side->replica, member, &now, peer);
    break;
  case SPLIT_LINK_DOWN:
    holt_replica_peer_down(side->replica, *peer, HOLT_DOWN_LINK, &now);
    break;
  case SPLIT_HELLO:
    if (holt_replica_hello(side->replica, member, mail->bytes, mail->size, &now,
                           &greeted) == 0) {
      *peer = greeted;
      holt_replica_peer_watched(side->replica, greeted);
    }
    break;
  default:
    take_packet(world, at, side, mail);
    break;
  }
}

/*--------------------------------------------------------------------
 * Sending */

/* A packet may be lost, or come twice. */
static void
send_to(struct map_world *world, unsigned at, unsigned to,
        enum split_instance instance, const struct holt_effect *effect,
        const struct holt_target *target)
{
  const bool is_hello = effect->type == HOLT_EFFECT_HELLO;
  const size_t head = 2 + (is_hello ? 0 : HOLT_HEADER_BYTES);
  uint8_t *const bytes = malloc(head + effect->size);
  if (bytes == NULL) {
    abort();
  }
  bytes[0] = is_hello ? SPLIT_HELLO : SPLIT_PACKET;
  bytes[1] = (uint8_t)instance;
  memcpy(bytes + 2, target->header, head - 2);
  memcpy(bytes + head, effect->bytes, effect->size);
  const unsigned loss = is_hello ? 0 : world->options.loss_percent;
  unsigned copies = map_percent(world, loss) ? 0 : 1;
  copies += map_percent(world, loss) ? 1 : 0;
  for (; copies > 0; copies--) {
    if (is_hello) {
      (void)map_send(world, at, to, MAP_WORD, NULL, bytes, head + effect->size);
    } else {
      map_send_wrapped(world, at, to, bytes, head, head + effect->size);
    }
  }
  free(bytes);
}

static void
send(struct map_world *world, unsigned at, enum split_instance instance,
     const struct holt_effect *effect)
{
  const struct split_side *const side = &split_host(world, at)->sides[instance];
  for (size_t i = 0; i < effect->target_count; i++) {
    for (unsigned to = 0; to < world->options.nodes; to++) {
      if (to != at && side->peers[to] == effect->targets[i].peer) {
        send_to(world, at, to, instance, effect, &effect->targets[i]);
      }
    }
  }
}

/* Two rows of a name are copies of one child, so the supervisor decides. */
static void
poll(struct map_world *world, unsigned at, enum split_instance instance)
{
  struct split_host *const host = split_host(world, at);
  struct split_side *const side = &host->sides[instance];
  const struct holt_time now = map_time(world, at);
  for (unsigned count = 0; count < POLLS_MAX; count++) {
    struct holt_effect effect;
    holt_replica_poll(side->replica, &now, &effect);
    if (effect.type == HOLT_EFFECT_HELLO || effect.type == HOLT_EFFECT_SEND) {
      send(world, at, instance, &effect);
    } else if (effect.type == HOLT_EFFECT_SETTLE) {
      host->report = effect.changes;
    } else if (effect.type == HOLT_EFFECT_NONE && effect.timeout_ms > 0) {
      side->poll_ms = world->now_ms + effect.timeout_ms;
      return;
    }
  }
  map_fail(world, "n%u's registry or map never rests", at);
}

static uint64_t
side_work(struct map_world *world, unsigned at, enum split_instance instance)
{
  struct split_side *const side = &split_host(world, at)->sides[instance];
  if (world->now_ms < side->stalled_ms) {
    return side->stalled_ms;
  }
  if (side->poll_ms <= world->now_ms || holt_replica_wake(side->replica)) {
    poll(world, at, instance);
  }
  while (side->mail != NULL) {
    struct split_mail *const mail = take_mail(side);
    take(world, at, side, mail);
    free(mail);
    poll(world, at, instance);
  }
  return later(side->poll_ms, side->stalled_ms);
}

uint64_t
split_sides_work(struct map_world *world, unsigned at)
{
  const uint64_t registry_ms = side_work(world, at, SPLIT_REGISTRY);
  const uint64_t map_ms = side_work(world, at, SPLIT_MAP);
  return registry_ms < map_ms ? registry_ms : map_ms;
}

bool
split_sides_are_idle(const struct split_world *split, unsigned at)
{
  const struct split_side *const sides = split->hosts[at].sides;
  return holt_replica_in_sync(sides[SPLIT_REGISTRY].replica) &&
         holt_replica_in_sync(sides[SPLIT_MAP].replica);
}

/* The request goes through the map's mailbox, behind the news of links. */
bool
split_has_caught_up(struct map_world *world, unsigned at,
                    struct split_catch_up *catch_up)
{
  const struct split_side *const side =
    &split_host(world, at)->sides[SPLIT_MAP];
  const struct holt_time now = map_time(world, at);
  if (world->now_ms < side->stalled_ms ||
      (side->mail != NULL && side->mail->due_ms <= catch_up->since_ms)) {
    return false;
  }
  if (catch_up->seq == 0) {
    if (holt_map_catch_up(side->replica, &now, &catch_up->seq) != 0) {
      abort();
    }
    poll(world, at, SPLIT_MAP);
  }
  return holt_map_caught_up(side->replica, catch_up->seq);
}

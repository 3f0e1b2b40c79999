/* SPDX-License-Identifier: Apache-2.0 */
#include "support/mesh.h"

#include <stdio.h>
#include <string.h>

#include <CUnit/CUnit.h>

/* Precedes each packet's body in mesh->packets. */
struct packet {
  unsigned from;
  unsigned to;
  bool hello;
  uint8_t header[HOLT_HEADER_BYTES];
  size_t size;
};

void
mesh_init(struct mesh *mesh, uint64_t policy)
{
  *mesh = (struct mesh){ .policy = policy,
                         .now = { .mono_ms = 1000, .wall_ms = 1000000 } };
  heap_init(&mesh->heap);
  holt_buf_init(&mesh->packets, &mesh->heap.mem, 0);
}

void
mesh_deinit(struct mesh *mesh)
{
  for (unsigned at = 0; at < mesh->count; at++) {
    if (mesh->nodes[at].replica != NULL) {
      mesh_kill(mesh, at);
    }
  }
  holt_buf_deinit(&mesh->packets);
  heap_deinit(&mesh->heap);
}

struct holt_replica *
mesh_start(struct mesh *mesh, unsigned at, unsigned name)
{
  struct mesh_node *const node = &mesh->nodes[at];
  char text[16];
  (void)snprintf(text, sizeof text, "n%u@x", name);
  mesh->actors++;
  struct holt_config config = { .mem = &node->heap.mem,
                                .actor = mesh->actors,
                                .creation = 1,
                                .hash_seed = { 1, 2 },
                                .entropy = mesh->actors,
                                .policy = mesh->policy,
                                .member = { .name = (const uint8_t *)"map",
                                            .name_size = 3,
                                            .node = (const uint8_t *)text,
                                            .node_size =
                                              (uint16_t)strlen(text) } };
  holt_tuning_init(&config.tuning);
  heap_init(&node->heap);
  CU_ASSERT_FATAL(holt_replica_new(&node->replica, &config, &mesh->now) == 0);
  mesh->count = at < mesh->count ? mesh->count : at + 1;
  return node->replica;
}

void
mesh_kill(struct mesh *mesh, unsigned at)
{
  for (unsigned i = 0; i < mesh->count; i++) {
    struct mesh_node *const other = &mesh->nodes[i];
    if (other->peers[at] != 0) {
      holt_replica_peer_down(other->replica, other->peers[at], HOLT_DOWN_LINK,
                             &mesh->now);
      other->peers[at] = 0;
    }
  }
  struct mesh_node *const node = &mesh->nodes[at];
  holt_replica_delete(node->replica);
  CU_ASSERT(heap_is_clean(&node->heap));
  heap_deinit(&node->heap);
  *node = (struct mesh_node){ .replica = NULL };
}

static int
peer_up(struct mesh *mesh, unsigned at, unsigned other)
{
  return holt_replica_peer_up(mesh->nodes[at].replica,
                              &mesh->nodes[other].replica->self->member,
                              &mesh->now, &mesh->nodes[at].peers[other]);
}

void
mesh_connect(struct mesh *mesh, unsigned left, unsigned right)
{
  CU_ASSERT(peer_up(mesh, left, right) == 0 && peer_up(mesh, right, left) == 0);
}

static void
enqueue(struct mesh *mesh, unsigned from, const struct holt_effect *effect)
{
  const struct mesh_node *const node = &mesh->nodes[from];
  struct packet packet = { .from = from,
                           .hello = effect->type == HOLT_EFFECT_HELLO,
                           .size = effect->size };
  if (node->never_pulls && !packet.hello &&
      effect->bytes[0] == HOLT_PACKET_MAP_PULL) {
    return;
  }
  for (size_t i = 0; i < effect->target_count; i++) {
    memcpy(packet.header, effect->targets[i].header, HOLT_HEADER_BYTES);
    for (packet.to = 0; packet.to < mesh->count; packet.to++) {
      if (node->peers[packet.to] == effect->targets[i].peer) {
        (void)holt_buf_put(&mesh->packets, &packet, sizeof packet);
        (void)holt_buf_put(&mesh->packets, effect->bytes, effect->size);
      }
    }
  }
}

static void
send_all(struct mesh *mesh, unsigned from)
{
  struct holt_effect effect;
  do {
    holt_replica_poll(mesh->nodes[from].replica, &mesh->now, &effect);
    if (effect.type == HOLT_EFFECT_HELLO || effect.type == HOLT_EFFECT_SEND) {
      enqueue(mesh, from, &effect);
    }
  } while (effect.type != HOLT_EFFECT_NONE || effect.timeout_ms == 0);
}

static int
deliver(struct mesh *mesh, const struct packet *packet, const uint8_t *body)
{
  struct mesh_node *const node = &mesh->nodes[packet->to];
  if (packet->hello) {
    return holt_replica_hello(
      node->replica, &mesh->nodes[packet->from].replica->self->member, body,
      packet->size, &mesh->now, &node->peers[packet->from]);
  }
  struct holt_message *message;
  int rv = holt_message_open(&message, &mesh->heap.mem, packet->header,
                             HOLT_HEADER_BYTES, body, packet->size);
  if (rv == 0) {
    do {
      rv =
        holt_replica_apply(node->replica, message, &mesh->now, HOLT_SLICE_ROWS);
    } while (rv == HOLT_MORE);
    holt_message_close(message);
  }
  return rv;
}

bool
mesh_settle(struct mesh *mesh, uint64_t after_ms, unsigned rounds)
{
  mesh->now.mono_ms += after_ms;
  mesh->now.wall_ms += after_ms;
  for (; rounds > 0; rounds--) {
    holt_buf_clear(&mesh->packets);
    for (unsigned at = 0; at < mesh->count; at++) {
      if (mesh->nodes[at].replica != NULL) {
        send_all(mesh, at);
      }
    }
    if (mesh->packets.size == 0) {
      return true;
    }
    for (size_t at = 0; at < mesh->packets.size;) {
      struct packet packet;
      memcpy(&packet, mesh->packets.data + at, sizeof packet);
      const int rv =
        deliver(mesh, &packet, mesh->packets.data + at + sizeof packet);
      CU_ASSERT_FATAL(rv == 0 || rv == HOLT_ERR_STALE);
      at += sizeof packet + packet.size;
    }
  }
  return false;
}

bool
mesh_converged(const struct mesh *mesh, size_t keys)
{
  for (unsigned at = 0; at < mesh->count; at++) {
    const struct holt_replica *const replica = mesh->nodes[at].replica;
    if (replica != NULL &&
        (holt_map_count(replica) != keys ||
         holt_map_digest(replica) != holt_map_digest(mesh->nodes[0].replica))) {
      return false;
    }
  }
  return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Many replicas under any node names, on links with latency: all packets of a
 * round are sent before the first is delivered. */
#ifndef HOLT_TEST_MESH_H
#define HOLT_TEST_MESH_H

#include "support/maps.h"

#define MESH_NODES 48u

struct mesh_node {
  struct heap heap;
  struct holt_replica *replica; /* NULL: the slot is free. */
  uint32_t peers[MESH_NODES];
  bool never_pulls; /* Its snapshot requests are lost. */
};

struct mesh {
  struct mesh_node nodes[MESH_NODES];
  unsigned count; /* Slots that have been used. */
  uint64_t policy;
  uint64_t actors;
  struct holt_time now;
  struct heap heap;
  struct holt_buf packets;
};

void mesh_init(struct mesh *mesh, uint64_t policy);
void mesh_deinit(struct mesh *mesh);

/* Starts a new incarnation in a free slot, on the node "n<name>@x". */
struct holt_replica *mesh_start(struct mesh *mesh, unsigned at, unsigned name);
void mesh_kill(struct mesh *mesh, unsigned at);
void mesh_connect(struct mesh *mesh, unsigned left, unsigned right);

/* Advances the clock, then runs until no packet is sent.  False: that takes
 * more than so many rounds. */
bool mesh_settle(struct mesh *mesh, uint64_t after_ms, unsigned rounds);

/* All replicas have the same state, with this many keys. */
bool mesh_converged(const struct mesh *mesh, size_t keys);

#endif /* HOLT_TEST_MESH_H */

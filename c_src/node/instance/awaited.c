/* SPDX-License-Identifier: Apache-2.0 */
#include "instance/awaited.h"

#include <string.h>

#define AWAITED_NODES_MAX 1024u

struct awaited_node {
  struct awaited_node *next;
  size_t size;
  uint8_t name[];
};

static bool
has_name(const struct awaited_node *node, struct term_slice name)
{
  return term_slice_equal(term_slice(node->name, node->size), name);
}

void
awaited_add(struct awaited *awaited, struct holt_mem *mem,
            struct term_slice node, uint64_t now_ms)
{
  if (awaited->until_ms == 0) {
    awaited->until_ms = now_ms + AWAITED_MS;
  }
  if (now_ms >= awaited->until_ms || awaited->count == AWAITED_NODES_MAX) {
    return;
  }
  for (const struct awaited_node *known = awaited->nodes; known != NULL;
       known = known->next) {
    if (has_name(known, node)) {
      return;
    }
  }
  struct awaited_node *const added =
    holt_mem_alloc(mem, sizeof *added + node.size);
  if (added != NULL) {
    added->next = awaited->nodes;
    added->size = node.size;
    memcpy(added->name, node.bytes, node.size);
    awaited->nodes = added;
    awaited->count++;
  }
}

struct search {
  const struct awaited_node *node;
  bool has_arrived;
};

static void
find_node(void *user, const struct holt_actor_info *actor)
{
  struct search *const search = user;
  const struct term_slice name =
    term_slice(actor->member.node, actor->member.node_size);
  const bool is_reached =
    actor->sight == HOLT_SIGHT_CONNECTED || actor->sight == HOLT_SIGHT_VOUCHED;
  search->has_arrived |=
    has_name(search->node, name) &&
    (actor->self || (is_reached && actor->caught_up && actor->shown));
}

bool
awaited_is_pending(const struct awaited *awaited,
                   const struct holt_replica *replica, uint64_t now_ms)
{
  if (now_ms >= awaited->until_ms) {
    return false;
  }
  for (const struct awaited_node *node = awaited->nodes; node != NULL;
       node = node->next) {
    struct search search = { .node = node };
    holt_replica_actors(replica, find_node, &search);
    if (!search.has_arrived) {
      return true;
    }
  }
  return false;
}

void
awaited_deinit(struct awaited *awaited, struct holt_mem *mem)
{
  while (awaited->nodes != NULL) {
    struct awaited_node *const node = awaited->nodes;
    awaited->nodes = node->next;
    holt_mem_free(mem, node, sizeof *node + node->size);
  }
}

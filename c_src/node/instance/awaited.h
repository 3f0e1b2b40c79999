/* SPDX-License-Identifier: Apache-2.0 */
/* The members whose data an instance waits for when it starts.
 *
 * A member replicates only its own entries.  So the data of the first peer is
 * not that of the cluster, and a program would find the names of all other
 * members free.  Each hello lists the members, and the instance waits for them.
 *
 * A member that has not begun to send after AWAITED_MS counts as partitioned
 * away.  That is less than the default timeout of a program. */
#ifndef HOLT_NODE_INSTANCE_AWAITED_H
#define HOLT_NODE_INSTANCE_AWAITED_H

#include <holt/replica.h>

#include "base/term.h"

#define AWAITED_MS 3000u

/* All zero at first. */
struct awaited {
  struct awaited_node *nodes;
  size_t count;
  uint64_t until_ms; /* 0 before the first node. */
};

/* Ignores a node that is known, or that is listed after the wait. */
void awaited_add(struct awaited *awaited, struct holt_mem *mem,
                 struct term_slice node, uint64_t now_ms);

/* Returns whether the data of a listed node is still expected. */
bool awaited_is_pending(const struct awaited *awaited,
                        const struct holt_replica *replica, uint64_t now_ms);

void awaited_deinit(struct awaited *awaited, struct holt_mem *mem);

#endif /* HOLT_NODE_INSTANCE_AWAITED_H */

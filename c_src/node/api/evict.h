/* SPDX-License-Identifier: Apache-2.0 */
/* {evict, Inst, Node | absent}: holt_cluster:evict/2 on the daemon's replica.
 * The votes that it releases reach the other members by replication. */
#ifndef HOLT_NODE_EVICT_H
#define HOLT_NODE_EVICT_H

#include "api/commands.h"

/* Evicts from the instance and its parts, and writes the answer.  which is the
 * name of a node, or "absent". */
void evict_put(struct term_writer *writer, const struct commands *commands,
               const struct instance *instance, struct term_slice which);

#endif /* HOLT_NODE_EVICT_H */

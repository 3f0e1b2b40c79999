/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether the daemon's replica of an instance reflects a live cluster.
 *
 * The core calls a replica without peers in sync, which is right for a BEAM
 * node that runs alone. The daemon only copies, so it needs a peer. */
#ifndef HOLT_NODE_HEALTH_H
#define HOLT_NODE_HEALTH_H

#include "api/commands.h"

struct health {
  bool ready;
  bool in_sync;
  const char *state; /* One word, valid as an atom. */
  char detail[384];  /* The cause and the fix. */
};

/* O(members). */
struct health health_of(const struct commands *commands,
                        const struct instance *instance);

/* Whether the daemon has started and all its instances are ready. */
bool health_all_ready(const struct commands *commands);

/* Write [#{instance, ready, state, detail}] for all instances, or for one. */
void health_put_all(struct term_writer *writer,
                    const struct commands *commands);
void health_put(struct term_writer *writer, const struct commands *commands,
                const struct instance *instance);

#endif /* HOLT_NODE_HEALTH_H */

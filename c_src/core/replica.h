/* SPDX-License-Identifier: Apache-2.0 */
/* The top of the core, which combines replication with the kinds. */
#ifndef HOLT_CORE_REPLICA_H
#define HOLT_CORE_REPLICA_H

#include "children/children_state.h"
#include "registry/registry_state.h"

/* Whether a poll has background work to do. */
bool holt__background_waits(const struct holt_replica *replica);

#endif /* HOLT_CORE_REPLICA_H */

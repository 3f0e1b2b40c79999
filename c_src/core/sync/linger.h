/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HOLT_SYNC_LINGER_H
#define HOLT_SYNC_LINGER_H

#include "sync/sync.h"

/* Returns whether the changes that this peer lacks are to wait for more. */
bool holt__lingers(const struct holt_replica *replica,
                   const struct holt_peer *peer);

/* Notes that a delta has brought the peer up to date. */
void holt__linger_begin(const struct holt_replica *replica,
                        struct holt_peer *peer);

/* Returns when the peer's wait ends, or UINT64_MAX. */
uint64_t holt__linger_due_ms(const struct holt_replica *replica,
                             const struct holt_peer *peer);

#endif /* HOLT_SYNC_LINGER_H */

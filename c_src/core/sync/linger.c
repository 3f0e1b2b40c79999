/* SPDX-License-Identifier: Apache-2.0 */
/* Gathers the changes for a peer that is in no hurry.
 *
 * The first change after a quiet time leaves at once.  Later ones wait until
 * linger_ms after that delta, unless there are many, or the host flushes them.
 *
 * A write does not know the time.  It goes by that of the last poll, so a poll
 * is due at the end of each wait even if nothing has gathered. */
#include "sync/linger.h"

#include <string.h>

void
holt_replica_linger(struct holt_replica *replica, uint32_t linger_ms)
{
  replica->linger_ms = linger_ms;
}

void
holt_replica_flush(struct holt_replica *replica, const uint8_t *node,
                   size_t node_size)
{
  for (struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    if (node == NULL || (peer->member.node_size == node_size &&
                         memcmp(peer->member.node, node, node_size) == 0)) {
      peer->flush_to = replica->self->version;
    }
  }
}

bool
holt__lingers(const struct holt_replica *replica, const struct holt_peer *peer)
{
  return replica->mono_ms < peer->linger_until_ms &&
         peer->cursor >= peer->flush_to &&
         replica->self->version - peer->cursor < HOLT_HOLD_CHANGES;
}

void
holt__linger_begin(const struct holt_replica *replica, struct holt_peer *peer)
{
  peer->linger_until_ms = replica->mono_ms + replica->linger_ms;
}

uint64_t
holt__linger_due_ms(const struct holt_replica *replica,
                    const struct holt_peer *peer)
{
  return replica->mono_ms < peer->linger_until_ms ? peer->linger_until_ms
                                                  : UINT64_MAX;
}

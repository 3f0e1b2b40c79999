/* SPDX-License-Identifier: Apache-2.0 */
/* A member that was paused gives way to its successors.
 *
 * Without a majority, as in a cluster of two, a takeover stays unconfirmed and
 * ranks below the claim that it replaced.  To its peers a paused owner looks
 * like one behind a netsplit, so only the owner can know that its copy is the
 * stale one.  It therefore changes what it writes, and all members still rank
 * claims by the same rule:
 *
 *   - It does not restore a claim that was replaced during the pause.
 *   - While it is waking, it has not seen those takeovers yet.  A child that
 *     restarts then gets an unconfirmed claim, which ranks below a takeover,
 *     and no claim is confirmed. */
#include "children/children_state.h"

void
holt_children_woke(struct holt_replica *replica, const struct holt_time *now,
                   uint64_t paused_ms)
{
  struct holt_children *const children = holt_children_of(replica);
  /* A pause that began while the host was waking continues the last one. */
  if (children->waking_ms == 0 ||
      holt_until(now->mono_ms, paused_ms) >= children->waking_ms) {
    children->paused_wall_ms = holt_until(now->wall_ms, paused_ms);
  }
  holt__settling_woke(replica);
  children->woke_wall_ms = now->wall_ms;
  children->waking_ms =
    now->mono_ms + HOLT_LEVEL_INTERVALS * replica->tuning.vector_interval_ms;
}

bool
holt__is_waking(const struct holt_replica *replica)
{
  return replica->mono_ms < holt_children_of(replica)->waking_ms;
}

/* A claim that arrives at once counts whatever its writer's clock says.  The
 * timestamp identifies one that arrives late, as after a closed connection. */
bool
holt__slept_through(const struct holt_replica *replica,
                    const struct holt_map_entry *rival)
{
  const struct holt_children *const children = holt_children_of(replica);
  const uint64_t written_ms = holt_clock_stamp_ms(rival->stamp);
  return holt__is_waking(replica) || (written_ms > children->paused_wall_ms &&
                                      written_ms <= children->woke_wall_ms);
}

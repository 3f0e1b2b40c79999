/* SPDX-License-Identifier: Apache-2.0 */
/* What has been taken over is not run before the others have had their say.
 *
 * Two members may take the same child over: while they see other members, each
 * is the first in line by what he sees.  And who seemed to run it, and is gone,
 * may have had it by a claim that somebody has since put right.
 *
 *     take       the local claim names this member, and the child waits
 *     heard      each peer has applied that claim, and has sent its frontier
 *     over       this member has all of that, so it knows of any better claim,
 *                and what others have of anybody whom we have lost: not only
 *                its owner can have ended a child
 *     run        it is looked at as it is now
 *
 * Each claim has its own deadline, so it never waits behind an earlier one. */
#include "base/mutant.h"
#include "children/children_state.h"

uint64_t
holt__answered_by_all(const struct holt_replica *replica)
{
  uint64_t seq = UINT64_MAX;
  for (const struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    if (peer->up || peer->missing) {
      seq = holt_earlier(seq, holt_map_peer(peer)->synced_applied);
    }
  }
  return seq;
}

/* Local claims up to this seq have been heard. */
static uint64_t
heard(const struct holt_replica *replica)
{
  if (holt_mutant(UNHEARD)) {
    return UINT64_MAX;
  }
  return holt__lost_are_level(replica) || holt_mutant(LOST_UNHEARD)
           ? holt__answered_by_all(replica)
           : 0;
}

/* A silent peer gets the time to miss a lost message and answer again.  Writes
 * that a peer has reported, and that are not here yet, get longer: they may
 * include a rival claim. */
static uint64_t
hold_ms(const struct holt_replica *replica)
{
  uint64_t intervals = 1;
  for (const struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    if (peer->up && holt_map_peer(peer)->oldest.number != 0) {
      intervals = 1 + HOLT_LEVEL_INTERVALS;
    }
  }
  return intervals * replica->tuning.vector_interval_ms +
         holt__takeover_ms(replica);
}

uint64_t
holt__hearing_due_ms(const struct holt_replica *replica)
{
  const struct holt_notice *const oldest =
    holt_children_of(replica)->taken.first;
  return oldest == NULL ? UINT64_MAX : oldest->since_ms + hold_ms(replica);
}

bool
holt__hearing_is_over(const struct holt_replica *replica)
{
  const struct holt_notice *const oldest =
    holt_children_of(replica)->taken.first;
  return oldest != NULL && (oldest->seq <= heard(replica) ||
                            replica->mono_ms >= holt__hearing_due_ms(replica));
}

void
holt__hearing_look(struct holt_replica *replica)
{
  if (holt_children_of(replica)->taken.first != NULL) {
    holt__notices_release(replica, heard(replica), hold_ms(replica));
  }
}

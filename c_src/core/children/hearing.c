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
 * One that does not answer is waited for as long as a lost message takes to be
 * missed and sent again: an interval of vectors, and takeover_ms. */
#include "base/mutant.h"
#include "children/children_state.h"

static void
begin(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  children->hearing = holt_map_written(replica);
  children->hearing_end_ms = replica->mono_ms +
                             replica->tuning.vector_interval_ms +
                             holt__takeover_ms(replica);
}

bool
holt__all_have_answered(const struct holt_replica *replica, uint64_t seq)
{
  for (const struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    if ((peer->up || peer->missing) &&
        holt_map_peer(peer)->synced_applied < seq) {
      return false;
    }
  }
  return true;
}

bool
holt__hearing_is_over(const struct holt_replica *replica)
{
  const struct holt_children *const children = holt_children_of(replica);
  if (children->hearing == 0 || holt_mutant(UNHEARD) ||
      replica->mono_ms >= holt__hearing_due_ms(replica)) {
    return children->hearing != 0;
  }
  return holt__all_have_answered(replica, children->hearing) &&
         (holt__lost_are_level(replica) || holt_mutant(LOST_UNHEARD));
}

void
holt__hearing_look(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  while (children->taken.first != NULL) {
    if (children->hearing == 0) {
      begin(replica);
    }
    if (!holt__hearing_is_over(replica)) {
      return;
    }
    holt__notices_release(replica, children->hearing);
    children->hearing = 0;
  }
}

/* Writes that a peer has reported, and that are not here yet, may include a
 * rival claim.  They get longer than a silent peer does. */
uint64_t
holt__hearing_due_ms(const struct holt_replica *replica)
{
  const struct holt_children *const children = holt_children_of(replica);
  if (children->hearing == 0) {
    return UINT64_MAX;
  }
  for (const struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    if (peer->up && holt_map_peer(peer)->oldest.number != 0) {
      return children->hearing_end_ms +
             HOLT_LEVEL_INTERVALS * replica->tuning.vector_interval_ms;
    }
  }
  return children->hearing_end_ms;
}

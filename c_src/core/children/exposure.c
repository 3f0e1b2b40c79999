/* SPDX-License-Identifier: Apache-2.0 */
/* Which unconfirmed claims may have missed the writes of another side.
 *
 * With a majority, a claim is unconfirmed for a round trip, so one that still
 * is after a netsplit was made during it.  That does not hold for a member that
 * has always run alone, nor for one that has lost half of its voters for good.
 * Their children may have run for weeks, and must not restart because a peer
 * has changed a key that they once read.  Two kinds of claim are exempt:
 *
 *   - At a first meeting, those that are older than the peer.  If the peer has
 *     never had a child, the meeting causes no check at all.
 *   - At a reunion without a majority, those that every member there knew
 *     before.  If a majority returns later, they are checked then. */
#include "base/mutant.h"
#include "children/children_state.h"

static struct holt_exposure *
exposure_of(const struct holt_replica *replica)
{
  return &holt_children_of(replica)->exposure;
}

/* Whether the peer can have had no child before the time that it reports.  One
 * without records may have just joined a cluster that has many, so it speaks
 * only for a cluster that is younger than this member. */
static bool
has_known_start(const struct holt_replica *replica,
                const struct holt_peer *peer)
{
  return peer->stranger == HOLT_STRANGER_ALONE ||
         (holt_map_peer(peer)->brought_nothing &&
          peer->founded_ms >= replica->voting.started_ms);
}

/* Whether the peer has had no child, and no cluster without this member. */
static bool
is_new(const struct holt_replica *replica, const struct holt_peer *peer)
{
  const struct holt_voting *const voting = &replica->voting;
  return holt_map_peer(peer)->brought_nothing &&
         (peer->stranger == HOLT_STRANGER_ALONE ||
          (voting->term.epoch == 1 && voting->term.founder == peer->actor &&
           holt__has_vote(&voting->current, replica->self->name_hash)));
}

static void
meet_first(struct holt_replica *replica, const struct holt_peer *peer)
{
  struct holt_exposure *const exposure = exposure_of(replica);
  uint64_t stamp = 0;
  bool needs_check = true;
  if (holt_mutant(MEETING_HEALS)) {
    needs_check = peer->stranger == HOLT_STRANGER_OLDER;
  } else if (is_new(replica, peer)) {
    stamp = replica->clock.last;
    needs_check = false;
  } else if (has_known_start(replica, peer)) {
    stamp = holt_clock_stamp_at(peer->founded_ms - (uint64_t)peer->clock_ms);
  }
  exposure->alone_stamp =
    exposure->has_met ? holt_earlier(exposure->alone_stamp, stamp) : stamp;
  exposure->has_met = true;
  if (needs_check && holt_children_of(replica)->here > 0) {
    holt__settling_was_cut_off(replica);
  }
}

void
holt__exposure_met(struct holt_replica *replica, struct holt_peer *peer)
{
  if (peer->stranger == HOLT_STRANGER_RESTARTED) {
    if (!holt_map_peer(peer)->brought_nothing) {
      holt__settling_returned(replica);
    }
  } else if (peer->stranger != HOLT_STRANGER_NONE) {
    meet_first(replica, peer);
  }
  peer->stranger = HOLT_STRANGER_NONE;
}

/* A member's stamp stands still during a reunion, in which it acknowledges the
 * claims that have yet to be checked. */
static void
look_at_member(struct holt_replica *replica, const struct holt_actor *actor)
{
  const struct holt_children *const children = holt_children_of(replica);
  struct holt_exposure *const exposure = exposure_of(replica);
  struct holt_children_actor *const state = holt_children_actor(actor);
  if (children->settling.reunited) {
    exposure->shared_stamp =
      holt_earlier(exposure->shared_stamp, state->shared_stamp);
  } else if (state->map.applied >= children->claimed) {
    state->shared_stamp = replica->clock.last;
  }
}

void
holt__exposure_look(struct holt_replica *replica)
{
  const struct holt_children *const children = holt_children_of(replica);
  for (struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    if (holt_map_peer(peer)->reports > 0 || !peer->up) {
      holt__exposure_met(replica, peer);
    }
  }
  /* A clock that has run ahead alone falls back at the first meeting. */
  exposure_of(replica)->alone_stamp =
    holt_earlier(exposure_of(replica)->alone_stamp, replica->clock.last);
  if (!children->minority || holt_mutant(TAKEOVER_SWAPS)) {
    exposure_of(replica)->shared_stamp = 0;
    return;
  }
  if (!children->settling.reunited) {
    exposure_of(replica)->shared_stamp = UINT64_MAX;
  }
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor != replica->self && holt_children_actor(actor)->there) {
      look_at_member(replica, actor);
    }
  }
}

bool
holt__is_exposed(const struct holt_replica *replica, uint64_t stamp)
{
  const struct holt_exposure *const exposure = exposure_of(replica);
  return stamp > exposure->alone_stamp && stamp > exposure->shared_stamp;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Claims that most members agree to are confirmed, so that nobody who was alone
 * meanwhile ranks before them.
 *
 * A member agrees when it has the claim, sees nobody whom we do not see, and we
 * have all that it had then: if it knows of a better claim, so do we.  Its
 * vector says which members it sees, and the status that follows says the rest:
 *
 *     ask        note the last local write: all claims up to there are meant
 *     agree      a peer's vector and a later status have come and are covered
 *     confirm    with a majority, the claims that still win are written again
 *
 * Two claims that exclude each other have no such majority each, since the two
 * would have a member in common.  And what has been taken from one who is there
 * after all is not confirmed before he has had his say (children_state.h). */
#include "base/mutant.h"
#include "children/children_state.h"

/* A majority that takes this many vector intervals to agree was cut off. */
#define LATE_INTERVALS 2u

void
holt__standing_claimed(struct holt_replica *replica)
{
  holt__standing_started(replica);
  holt_children_of(replica)->hurried = holt_map_written(replica);
}

void
holt__standing_started(struct holt_replica *replica)
{
  holt_children_of(replica)->claimed = holt_map_written(replica);
  holt_children_of(replica)->urgent = holt_map_written(replica);
  holt_children_of(replica)->original = holt_map_written(replica);
}

/*--------------------------------------------------------------------
 * Asking */

static void
ask(struct holt_replica *replica)
{
  holt_children_of(replica)->asked = holt_map_written(replica);
  holt_children_of(replica)->asked_vectors = holt_children_of(replica)->vectors;
  holt_children_of(replica)->asked_offset = holt_map_of(replica)->log.end;
  /* A round costs a vector from each peer, so many starts share one. */
  holt_children_of(replica)->paced_ms =
    replica->mono_ms + HOLT_VECTOR_SOON_MS * replica->peer_count;
  for (struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    holt_children_peer(peer)->agreed_at = 0;
    peer->vector_asked = false;
  }
}

/* The request follows the claims on the link, so a takeover is confirmed in one
 * round trip.  A netsplit that heals right after it must not undo it. */
bool
holt__standing_wants(const struct holt_replica *replica,
                     const struct holt_peer *peer)
{
  const struct holt_children *const children = holt_children_of(replica);
  const uint64_t asked = children->asked;
  return asked != 0 && children->urgent > children->agreed &&
         holt_children_peer(peer)->agreed_at == 0 && !peer->vector_asked &&
         holt_map_peer(peer)->sent >= children->asked_offset &&
         !holt_mutant(CONFIRMED_LATE);
}

void
holt__standing_anew(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  children->asked = 0;
  children->paced_ms = 0;
  children->agreed = 0;
  children->looked_to = 0;
  holt_entries_of(replica)->cursors[HOLT_CURSOR_CLAIMS] = 0;
}

void
holt__standing_vector(struct holt_replica *replica,
                      const struct holt_message *message,
                      struct holt_peer *peer)
{
  if (holt_children_of(replica)->asked == 0 ||
      holt_children_peer(peer)->agreed_at != 0) {
    return;
  }
  size_t offset = message->items_offset;
  for (size_t i = 0; i < message->u.vector.count; i++) {
    struct holt_vector_item item;
    holt_message_vector(message, &offset, &item);
    if (item.connected && !holt__is_there(replica, item.actor)) {
      return;
    }
  }
  holt_children_peer(peer)->agreed_at = holt_map_peer(peer)->reports + 1;
}

static bool
has_agreed(const struct holt_replica *replica, const struct holt_actor *actor,
           uint64_t asked)
{
  const struct holt_peer *const peer = holt_way(actor);
  const struct holt_children_peer *const state =
    peer == NULL ? NULL : holt_children_peer(peer);
  return actor == replica->self || (state != NULL && state->agreed_at != 0 &&
                                    state->map.synced >= state->agreed_at &&
                                    state->map.synced_applied >= asked);
}

static bool
most_agree(const struct holt_replica *replica)
{
  return holt_mutant(SELF_CONFIRMED) ||
         (replica->met && holt__is_majority(replica, has_agreed,
                                            holt_children_of(replica)->asked));
}

/*--------------------------------------------------------------------
 * Confirming */

/* Whether the displaced owner is present, and may yet restore its claim in
 * answer to the local write with this seq. */
static bool
may_object(const struct holt_replica *replica, uint64_t former, uint64_t seq)
{
  if (former == replica->self->id || !holt__is_there(replica, former)) {
    return false;
  }
  const struct holt_actor *const actor =
    holt_rows_actor(&replica->rows, former);
  const struct holt_map_actor *const reported = holt_map_actor(actor);
  return holt_way(actor) != NULL
           ? holt_map_peer(holt_way(actor))->synced_applied < seq
           : reported->applied < seq ||
               holt__version(replica, actor) < reported->written;
}

/* A confirmed takeover may move; a first start stays where the host has put it
 * until the members change.  If a child's names rise in rank, the host gets a
 * RUN task, which must not overtake the child's hearing.  The task itself says
 * so: by the time that the host acts, the former owner may have returned. */
static void
announce(struct holt_replica *replica, const struct holt_map_entry *entry)
{
  if (!holt__rank_rises(replica, entry)) {
    if (holt_claim_of(entry).epoch > 1) {
      holt__notice_add(replica, entry->bytes, entry->key_size, HOLT_CAUSE_DUE);
    }
  } else if (holt_children_of(replica)->taken.first == NULL) {
    holt__notice_add(replica, entry->bytes, entry->key_size,
                     HOLT_CAUSE_PROMOTED);
  } else {
    holt__notice_hold(replica, entry->bytes, entry->key_size,
                      HOLT_CAUSE_PROMOTED);
  }
}

/* HOLT_ERR_NOMEM. */
static int
confirm(struct holt_replica *replica, const struct holt_map_entry *entry)
{
  struct holt_claim claim = holt_claim_of(entry);
  if (claim.owner != replica->self->id || holt_claim_is_confirmed(&claim)) {
    return 0;
  }
  struct holt_siblings siblings;
  holt_entries_find(holt_entries_of(replica), entry->bytes, entry->key_size,
                    entry->hash, &siblings);
  if (holt__map_winner(replica, &siblings) != entry) {
    return 0;
  }
  const uint64_t original = holt_children_of(replica)->original;
  if (may_object(replica, claim.former, holt_earlier(entry->seq, original))) {
    /* As a new write it is asked about again, after the next vector.  The
     * displaced owner need not apply the repeat: if it lags behind the
     * majority, it would never catch up with the newest one. */
    const uint64_t urgent = holt_children_of(replica)->urgent;
    const int rv = holt__child_reclaim(replica, &siblings, &claim);
    holt_children_of(replica)->urgent = urgent;
    holt_children_of(replica)->original = original;
    return rv;
  }
  if (holt__notice_reserve(replica, entry->key_size) != 0) {
    return HOLT_ERR_NOMEM;
  }
  announce(replica, entry);
  claim.epoch = holt_claim_owners(&claim);
  claim.basis = claim.epoch;
  claim.former = 0;
  return holt__child_reclaim(replica, &siblings, &claim);
}

/* Visits the local claims up to `agreed`.  True: that is done. */
static bool
confirm_some(struct holt_replica *replica, size_t *budget)
{
  struct holt_children *const children = holt_children_of(replica);
  struct holt_entries *const entries = holt_entries_of(replica);
  while (*budget > 0) {
    const uint32_t ref =
      holt_entry_after(entries, holt_map_of(replica)->self, HOLT_CURSOR_CLAIMS);
    const struct holt_map_entry *const entry =
      ref == 0 ? NULL : holt_entry_at(entries, ref);
    if (entry == NULL || entry->seq > children->agreed) {
      return true;
    }
    holt_spend(budget, 1 + entry->value_size / HOLT_UNIT_BYTES);
    const uint32_t before = entries->cursors[HOLT_CURSOR_CLAIMS];
    entries->cursors[HOLT_CURSOR_CLAIMS] = ref;
    if (entry->type == HOLT_ENTRY_CLAIM && confirm(replica, entry) != 0) {
      entries->cursors[HOLT_CURSOR_CLAIMS] = before;
      children->agreed = children->looked_to;
      children->urgent = 0; /* Ask again after the next vector. */
      return false;
    }
  }
  return false;
}

uint64_t
holt__standing_due_ms(const struct holt_replica *replica)
{
  const struct holt_children *const children = holt_children_of(replica);
  if (children->asked != 0 || children->claimed <= children->agreed) {
    return UINT64_MAX;
  }
  if (children->urgent <= children->agreed) {
    return children->vectors != children->asked_vectors ? 0 : UINT64_MAX;
  }
  return children->hurried > children->agreed ? 0 : children->paced_ms;
}

static bool
wants_to_ask(const struct holt_replica *replica)
{
  return holt__standing_due_ms(replica) <= replica->mono_ms;
}

/* A confirmed claim is not checked, so a member that was away settles first. */
static bool
wants_to_confirm(const struct holt_children *children)
{
  return children->looked_to < children->agreed && !children->settling.away;
}

bool
holt__standing_waits(const struct holt_replica *replica)
{
  return wants_to_confirm(holt_children_of(replica)) || wants_to_ask(replica);
}

/* A netsplit can begin and heal without any member being counted as lost.  Its
 * only trace is a majority that is late to agree. */
static void
note_delay(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  if (children->asked == 0 || !replica->met || children->minority) {
    children->late_ms = 0;
  } else if (children->late_ms == 0) {
    children->late_ms =
      replica->mono_ms + LATE_INTERVALS * replica->tuning.vector_interval_ms;
  }
}

void
holt__standing_answered(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  if (children->late_ms != 0 && replica->mono_ms >= children->late_ms &&
      !holt_mutant(SILENCE_MISSED)) {
    holt__settling_was_cut_off(replica);
  }
  children->late_ms = 0;
}

static void
note_agreement(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  holt__standing_answered(replica);
  children->agreed = children->asked;
  children->asked = 0;
  if (children->returning || children->started_alone) {
    holt__duties_look(replica, HOLT_SAY_NEWS);
  }
  children->started_alone = false;
}

void
holt__standing_poll(struct holt_replica *replica, size_t *budget)
{
  struct holt_children *const children = holt_children_of(replica);
  if (wants_to_ask(replica)) {
    ask(replica);
  }
  note_delay(replica);
  if (children->asked != 0 && !holt__is_waking(replica) &&
      most_agree(replica) && !holt__settling_awaits_stranger(replica)) {
    note_agreement(replica);
  }
  if (wants_to_confirm(children) && confirm_some(replica, budget)) {
    children->looked_to = children->agreed;
  }
}

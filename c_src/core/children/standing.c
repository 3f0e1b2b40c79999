/* SPDX-License-Identifier: Apache-2.0 */
/* Claims that most members agree to are confirmed, so that nobody who was alone
 * meanwhile ranks before them.
 *
 * A member agrees when it has the claim, sees nobody whom we do not see, and we
 * have all that it had then: if it knows of a better claim, so do we.  An
 * acknowledgement says nothing of that, so vectors are asked, as in rounds
 * (rounds.c):
 *
 *     ask        note our version: all claims up to there are meant
 *     vector     who has that agrees; note what he has of all members
 *     most agree, and we have all that was noted: claims up to there that are
 *                still read are written anew, as confirmed
 *
 * Two claims that exclude each other have no such majority each, since the two
 * would have a member in common.  And what has been taken from one who is there
 * after all is not confirmed before he has had his say (children_state.h). */
#include "base/mutant.h"
#include "children/children_state.h"

void
holt__standing_claimed(struct holt_replica *replica)
{
  holt_children_of(replica)->claimed = replica->self->version;
  holt_children_of(replica)->urgent = replica->self->version;
}

/*--------------------------------------------------------------------
 * Asking */

/* Somebody is seen there whom we do not see. */
static bool
sees_more(const struct holt_vector_item *item, const struct holt_actor *actor)
{
  return item->connected && !(holt_is_member(actor) && holt_present(actor));
}

static void
ask(struct holt_replica *replica)
{
  holt_children_of(replica)->asked = replica->self->version;
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    holt_children_actor(actor)->heard = 0;
  }
  for (struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    holt_children_peer(peer)->agrees = false;
    peer->vector_asked = 0;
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
         !holt_children_peer(peer)->agrees && peer->cursor >= asked &&
         peer->cursor > peer->vector_asked &&
         peer->protocol >= HOLT_PROTOCOL_VOTERS && !holt_mutant(CONFIRMED_LATE);
}

void
holt__standing_anew(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  children->asked = 0;
  children->agreed = 0;
  children->looked_to = 0;
  holt_walk_stop(&replica->rows, &children->walk);
}

void
holt__standing_vector(struct holt_replica *replica,
                      const struct holt_message *message,
                      struct holt_peer *peer)
{
  const uint64_t asked = holt_children_of(replica)->asked;
  bool has_us = false;
  if (asked == 0 || holt_children_peer(peer)->agrees) {
    return;
  }
  bool agrees = true;
  size_t offset = message->items_offset;
  for (size_t i = 0; i < message->u.vector.count; i++) {
    struct holt_vector_item item;
    holt_message_vector(message, &offset, &item);
    struct holt_actor *const actor =
      holt_rows_actor(&replica->rows, item.actor);
    if (actor == NULL || sees_more(&item, actor)) {
      agrees = agrees && item.version == 0 && !item.connected;
    } else if (actor == replica->self) {
      agrees = agrees && item.version >= asked;
      has_us = true;
    } else if (item.version > holt_children_actor(actor)->heard) {
      holt_children_actor(actor)->heard = item.version;
    }
  }
  holt_children_peer(peer)->agrees = agrees && has_us;
}

static bool
has_agreed(const struct holt_replica *replica, const struct holt_actor *actor,
           uint64_t unused)
{
  (void)unused;
  const struct holt_peer *const peer = holt_way(actor);
  return actor == replica->self ||
         (peer != NULL && holt_children_peer(peer)->agrees);
}

static bool
most_agree(const struct holt_replica *replica)
{
  return holt_mutant(SELF_CONFIRMED) ||
         (replica->met && holt__is_majority(replica, has_agreed, 0));
}

static bool
have_heard(const struct holt_replica *replica)
{
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (!actor->gone && actor->version < holt_children_actor(actor)->heard) {
      return false;
    }
  }
  return true;
}

/*--------------------------------------------------------------------
 * Confirming */

struct contest {
  const struct holt_replica *replica;
  const struct holt_claim *claim;
};

/* Who wrote this row runs the child by a claim that ranks before ours, and is
 * there: he has not heard of ours yet, or we have not heard that he insists. */
static bool
is_no_rival(void *user, const struct holt_row *row,
            const struct holt_map_row *map_row)
{
  const struct contest *const contest = user;
  return !holt__child_runs_there(contest->replica, row, map_row) ||
         !holt__claim_outranks(&map_row->claim, contest->claim);
}

/* HOLT_ERR_NOMEM. */
static int
confirm(struct holt_replica *replica, const struct holt_row *row)
{
  const struct holt_map_key key = holt__map_key_of(&replica->rows, row);
  struct holt_map_row first;
  const struct holt_row *read;
  struct holt_map_row own; /* What is read may be an heir's copy of it. */
  holt__map_read(&replica->rows, row, &own);
  if (!own.has_value || !holt__map_first(&key, &first, &read) ||
      !holt_root_equal(&first.root, &own.root) ||
      first.claim.owner != replica->self->id ||
      (first.claim.standing & (HOLT_CLAIM_ENDED | HOLT_CLAIM_CONFIRMED)) != 0) {
    return 0;
  }
  struct contest contest = { .replica = replica, .claim = &first.claim };
  if (!holt__map_each(&key, is_no_rival, &contest)) {
    /* As a new row it is asked about again; doing so at once would spin. */
    const uint64_t urgent = holt_children_of(replica)->urgent;
    const int rv = holt__child_insist(replica, row, &first);
    holt_children_of(replica)->urgent = urgent;
    return rv;
  }
  size_t size;
  const uint8_t *const id = holt_row_key(&replica->rows, row, &size);
  int rv = holt__notice_reserve(replica, size);
  if (rv == 0) {
    holt__notice_add(replica, id, size, HOLT_CAUSE_DUE); /* It may move. */
    first.claim.standing |= HOLT_CLAIM_CONFIRMED;
    rv = holt__child_insist(replica, row, &first);
  }
  return rv;
}

/* Look at our rows up to there.  True: that is done. */
static bool
confirm_some(struct holt_replica *replica, size_t *budget)
{
  struct holt_children *const children = holt_children_of(replica);
  size_t steps = HOLT_SLICE_STEPS;
  if (!holt_walk_seek(&replica->rows, &children->walk, replica->self,
                      children->looked_to, &steps)) {
    return false;
  }
  for (; *budget > 0; --*budget) {
    const uint32_t at = children->walk.at;
    const struct holt_row *const row =
      at == 0 ? NULL : holt_row_at(&replica->rows, at);
    if (row == NULL || holt_row_seq(row) > children->agreed) {
      return true;
    }
    const uint64_t seq = holt_row_seq(row);
    if (confirm(replica, row) != 0) {
      children->agreed = children->looked_to; /* Ask again, and try again. */
      return false;
    }
    children->looked_to = seq;
    if (children->walk.at == at && holt_row_seq(row) == seq) {
      holt_walk_next(&replica->rows, &children->walk);
    }
  }
  return false;
}

bool
holt__standing_waits(const struct holt_replica *replica)
{
  return holt_children_of(replica)->looked_to <
         holt_children_of(replica)->agreed;
}

void
holt__standing_poll(struct holt_replica *replica, size_t *budget)
{
  struct holt_children *const children = holt_children_of(replica);
  if (children->asked == 0 && children->claimed > children->agreed) {
    ask(replica); /* Who is alone agrees with himself, at once. */
  }
  if (children->asked != 0 && most_agree(replica) && have_heard(replica)) {
    children->agreed = children->asked;
    children->asked = 0;
    if (children->returning) {
      holt__duties_look(replica, HOLT_SAY_NEWS);
    }
  }
  if (holt__standing_waits(replica) && confirm_some(replica, budget)) {
    children->looked_to = children->agreed;
  }
}

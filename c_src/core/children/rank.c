/* SPDX-License-Identifier: Apache-2.0 */
/* The names of a child rank as its claim does.
 *
 * A registry orders rows by fields that never change, and knows nothing of
 * claims.  So the owner of a child chooses those fields such that the rows of
 * two copies have the order of their claims:
 *
 *     EPOCH   a claim that a majority confirms; it beats the copies that came
 *             before it, and those of a minority
 *     AGE     a takeover or a move without a majority; it beats only later
 *             claims without one
 *     FIRST   likewise, for a child that has never changed its owner
 *
 * While all members are present there is no other copy to rank against.  But a
 * netsplit is noticed seconds after it has begun.  So the children that may
 * have started in between are ranked again then, on both sides. */
#include "children/children_state.h"

static bool
is_absent(const struct holt_actor *actor)
{
  return actor != NULL && holt_is_member(actor) && !holt_present(actor);
}

static bool
lacks_a_member(const struct holt_replica *replica)
{
  const struct holt_actor *actor = replica->rows.actor_list;
  while (actor != NULL && !is_absent(actor)) {
    actor = actor->next;
  }
  return actor != NULL;
}

/* The present member that may still restore its claim, or NULL. */
static const struct holt_actor *
displaced(const struct holt_replica *replica, const struct holt_claim *claim)
{
  return claim->former != claim->owner && claim->former != replica->self->id &&
             holt__is_there(replica, claim->former)
           ? holt_rows_actor(&replica->rows, claim->former)
           : NULL;
}

/* When a netsplit heals, a minority sees its peers before it has their claims.
 * So a claim from that time needs more than the presence of a majority. */
static bool
lacks_a_majority(const struct holt_replica *replica,
                 const struct holt_claim *claim, uint64_t stamp)
{
  const struct holt_children *const children = holt_children_of(replica);
  if (children->minority || displaced(replica, claim) != NULL) {
    return true;
  }
  return stamp <= children->minority_stamp &&
         !(holt_claim_is_confirmed(claim) && children->caught_up);
}

struct holt_rank
holt_child_rank(const struct holt_replica *replica, const uint8_t *id,
                size_t id_size)
{
  struct holt_view view;
  struct holt_claim claim = { .owner = replica->self->id, .epoch = 1 };
  if (holt_map_get(replica, id, id_size, &view)) {
    claim = holt_claim_read(view.value - HOLT_CLAIM_BYTES);
    if (claim.owner != replica->self->id || holt__is_waking(replica)) {
      return (struct holt_rank){ .type = HOLT_RANK_AGE };
    }
    if (lacks_a_majority(replica, &claim, view.stamp) &&
        !holt_mutant(MINORITY_RANKS)) {
      return (struct holt_rank){ .type = claim.epoch == 1 ? HOLT_RANK_FIRST
                                                          : HOLT_RANK_AGE,
                                 .number = view.stamp };
    }
  } else if (holt_children_of(replica)->minority) {
    return (struct holt_rank){ .type = HOLT_RANK_FIRST };
  }
  if (!lacks_a_member(replica)) {
    return (struct holt_rank){ .type = HOLT_RANK_PLAIN };
  }
  return (struct holt_rank){ .type = HOLT_RANK_EPOCH,
                             .number = holt_claim_owners(&claim) };
}

void
holt__rank_noticed(struct holt_replica *replica, uint64_t acked)
{
  struct holt_reranking *const reranking =
    &holt_children_of(replica)->reranking;
  const bool is_pending = reranking->is_wanted || reranking->is_running;
  reranking->acked = is_pending ? holt_earlier(reranking->acked, acked) : acked;
  reranking->stamp = replica->clock.last;
  reranking->is_wanted = !holt_mutant(RANKED_UNAWARE);
  holt__duties_look(replica, HOLT_SAY_NEWS);
}

/* Without a majority, a confirmed claim is from before the netsplit.  With one,
 * so is a claim that the lost members have acknowledged. */
bool
holt__rank_is_outdated(const struct holt_replica *replica,
                       const struct holt_view *view, bool is_confirmed)
{
  const struct holt_children *const children = holt_children_of(replica);
  const struct holt_reranking *const reranking = &children->reranking;
  if (!reranking->is_running || view->stamp > reranking->stamp) {
    return false;
  }
  return !is_confirmed || (!children->minority && view->seq > reranking->acked);
}

/* A member that has returned is present before its takeovers arrive. */
static bool
may_have_taken_over(const struct holt_actor *actor)
{
  return holt_is_member(actor) &&
         (!holt_present(actor) || holt_children_actor(actor)->was_absent);
}

/* A move has a lead only if another member may have taken its child over.  So
 * moves have none in a cluster that has stayed whole. */
bool
holt__move_needs_lead(const struct holt_replica *replica)
{
  const struct holt_actor *actor = replica->rows.actor_list;
  while (actor != NULL && !may_have_taken_over(actor)) {
    actor = actor->next;
  }
  return actor != NULL && holt__has_majority(replica) &&
         !holt__is_waking(replica);
}

bool
holt__rank_rises(const struct holt_replica *replica,
                 const struct holt_map_entry *entry)
{
  return entry->stamp <= holt_children_of(replica)->minority_stamp &&
         lacks_a_member(replica);
}

const struct holt_member *
holt_child_displaced(const struct holt_replica *replica,
                     const struct holt_child *child)
{
  const struct holt_claim claim =
    holt_claim_read(child->value - HOLT_CLAIM_BYTES);
  const struct holt_actor *const actor = displaced(replica, &claim);
  return actor != NULL ? &actor->member : NULL;
}

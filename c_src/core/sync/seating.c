/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the next voter set.  This decides availability only: any set is safe
 * once reconfig.c has agreed on it.
 *
 * Every present member that may vote gets one, up to HOLT_VOTERS_MAX.  An
 * absent voter loses its vote
 *
 *   - at once, to a newcomer;
 *   - at once, if the set is even: every majority of the even set contains a
 *     majority of the smaller one;
 *   - otherwise when the membership is stable, so that the order in which links
 *     fail during a netsplit does not choose the majority.
 *
 * Absence never shrinks the set to an even size or below three: the smaller set
 * would survive no additional failure. */
#include <string.h>

#include "base/mutant.h"
#include "sync/sync.h"

#define VOTERS_KEPT_MIN 3u

static void
insert(struct holt_voter_set *set, const struct holt_voter *voter)
{
  if (set->count == HOLT_VOTERS_MAX || holt__has_vote(set, voter->name)) {
    return;
  }
  size_t at = set->count;
  while (at > 0 && set->voters[at - 1].name > voter->name) {
    at--;
  }
  memmove(set->voters + at + 1, set->voters + at,
          (set->count - at) * sizeof *voter);
  set->voters[at] = *voter;
  set->count++;
}

static void
admit(const struct holt_replica *replica, const struct holt_actor *actor,
      struct holt_voter_set *set)
{
  const struct holt_voter voter = { .name = actor->name_hash,
                                    .actor = actor->id,
                                    .since = replica->voting.term.epoch + 1 };
  if (holt_actor_may_vote(actor->id)) {
    insert(set, &voter);
  }
}

/* A member whose goodbye is on its way still looks present. */
static bool
is_leaving(const struct holt_replica *replica, const struct holt_actor *actor)
{
  const struct holt_voter_set *const set = &replica->voting.current;
  const size_t at = holt__voter_find(set, actor->name_hash);
  return actor != replica->self && at < set->count &&
         set->voters[at].actor == actor->id &&
         (set->voters[at].released & HOLT_VOTER_LEFT) != 0;
}

static bool
is_newcomer(const struct holt_replica *replica, const struct holt_actor *actor)
{
  const bool reachable = actor == replica->self || holt_way(actor) != NULL ||
                         holt_presence_of(actor)->sight == HOLT_SIGHT_VOUCHED;
  return reachable && holt_is_member(actor) && holt_actor_may_vote(actor->id) &&
         !holt__has_vote(&replica->voting.current, actor->name_hash) &&
         !is_leaving(replica, actor);
}

bool
holt__has_newcomer(const struct holt_replica *replica)
{
  const struct holt_actor *actor = replica->rows.actor_list;
  while (actor != NULL && !is_newcomer(replica, actor)) {
    actor = actor->next;
  }
  return actor != NULL;
}

void
holt__seating_first(const struct holt_replica *replica, bool with_absent,
                    struct holt_voter_set *set)
{
  set->count = 0;
  admit(replica, replica->self, set);
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (with_absent ? holt_is_member(actor) : is_newcomer(replica, actor)) {
      admit(replica, actor, set);
    }
  }
}

uint64_t
holt__seating_stable_ms(const struct holt_replica *replica)
{
  return replica->voting.view_ms +
         HOLT_STABLE_INTERVALS * replica->tuning.vector_interval_ms;
}

/* The size up to which absent voters keep their votes. */
static size_t
size_kept(const struct holt_replica *replica, size_t total, size_t present)
{
  if (total <= VOTERS_KEPT_MIN || 2 * present <= total ||
      holt_mutant(NEVER_SHRINKS)) {
    return total;
  }
  const size_t odd = (total - 1) | 1;
  const bool stable = replica->mono_ms >= holt__seating_stable_ms(replica);
  return stable && present < odd ? present | 1 : odd;
}

void
holt__seating_next(const struct holt_replica *replica,
                   struct holt_voter_set *set)
{
  const struct holt_voter_set *const current = &replica->voting.current;
  struct holt_tally present;
  holt__tally(replica, current, NULL, 0, &present);
  set->count = 0;
  for (size_t i = 0; i < current->count; i++) {
    if (present.voted[i]) {
      insert(set, &current->voters[i]);
    }
  }
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (is_newcomer(replica, actor)) {
      admit(replica, actor, set);
    }
  }
  const size_t size = size_kept(replica, present.total, set->count);
  for (size_t i = 0; i < current->count && set->count < size; i++) {
    if (current->voters[i].released == 0) {
      insert(set, &current->voters[i]);
    }
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Counts votes, and releases those of departed members.  See voters.h.
 *
 * Releasing needs no agreement: a member that has stopped is on neither side of
 * a netsplit, so two sides cannot both hold a majority of the remaining votes,
 * whichever departures each has heard of. */
#include "base/mutant.h"
#include "sync/sync.h"

size_t
holt__voter_find(const struct holt_voter_set *set, uint64_t name)
{
  size_t low = 0;
  size_t high = set->count;
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    if (set->voters[middle].name < name) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return low < set->count && set->voters[low].name == name ? low : set->count;
}

bool
holt__has_vote(const struct holt_voter_set *set, uint64_t name)
{
  const size_t at = holt__voter_find(set, name);
  return at < set->count && set->voters[at].released == 0;
}

/*--------------------------------------------------------------------
 * Counting */

void
holt__tally(const struct holt_replica *replica,
            const struct holt_voter_set *set, holt_vote_fn counts,
            uint64_t argument, struct holt_tally *tally)
{
  tally->total = 0;
  tally->votes = 0;
  for (size_t i = 0; i < set->count; i++) {
    tally->voted[i] = false;
    tally->total += set->voters[i].released == 0 ? 1 : 0;
  }
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (!holt_present(actor) || !holt_is_member(actor)) {
      continue;
    }
    const size_t at = holt__voter_find(set, actor->name_hash);
    if (at < set->count && set->voters[at].released == 0 && !tally->voted[at] &&
        (counts == NULL || counts(replica, actor, argument))) {
      tally->voted[at] = true;
      tally->votes++;
    }
  }
}

/* Counts the set that decides: the proposed one if only that lacks a majority,
 * because another side may already have adopted it.  NULL: there is none. */
static const struct holt_voter_set *
count_votes(const struct holt_replica *replica, holt_vote_fn counts,
            uint64_t argument, struct holt_census *census)
{
  const struct holt_voting *const voting = &replica->voting;
  if (voting->term.epoch == 0 || holt_mutant(ALL_VOTE)) {
    holt_replica_census(replica, census);
    if (census->known < voting->expected) {
      census->known = voting->expected;
    }
    census->present = 0;
    for (const struct holt_actor *actor = replica->rows.actor_list;
         actor != NULL; actor = actor->next) {
      if (holt_present(actor) && holt_actor_may_vote(actor->id) &&
          counts(replica, actor, argument)) {
        census->present++;
      }
    }
    return NULL;
  }
  struct holt_tally tally;
  holt__tally(replica, &voting->current, counts, argument, &tally);
  *census = (struct holt_census){ tally.total, tally.votes };
  if (voting->next.count > 0 && 2 * tally.votes > tally.total &&
      !holt_mutant(PROPOSAL_UNCOUNTED)) {
    holt__tally(replica, &voting->next, counts, argument, &tally);
    if (tally.total > 0 && 2 * tally.votes <= tally.total) {
      *census = (struct holt_census){ tally.total, tally.votes };
      return &voting->next;
    }
  }
  return &voting->current;
}

bool
holt__is_majority(const struct holt_replica *replica, holt_vote_fn counts,
                  uint64_t argument)
{
  struct holt_census census;
  (void)count_votes(replica, counts, argument, &census);
  return 2 * census.present > census.known;
}

/* A returning voter counts once it has sent its voter set, which may be newer
 * than the local one. */
static bool
has_reported(const struct holt_replica *replica, const struct holt_actor *actor,
             uint64_t unused)
{
  (void)unused;
  return !holt_presence_of(actor)->unreported ||
         replica->voting.term.epoch == 0 || holt_mutant(UNREPORTED_VOTES);
}

bool
holt__has_majority(const struct holt_replica *replica)
{
  return holt__is_majority(replica, has_reported, 0);
}

void
holt_replica_votes(const struct holt_replica *replica,
                   struct holt_census *votes)
{
  (void)count_votes(replica, has_reported, 0, votes);
}

void
holt_replica_expect_voters(struct holt_replica *replica, size_t count)
{
  replica->voting.expected = count;
  replica->voting.due_ms = 0;
}

void
holt_replica_voters(const struct holt_replica *replica,
                    void (*visit)(void *user, const struct holt_member *member),
                    void *user)
{
  struct holt_census census;
  const struct holt_voter_set *const set =
    count_votes(replica, has_reported, 0, &census);
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (holt_is_member(actor) &&
        (!holt_present(actor) || has_reported(replica, actor, 0)) &&
        (set == NULL ? holt_actor_may_vote(actor->id)
                     : holt__has_vote(set, actor->name_hash))) {
      visit(user, &actor->member);
    }
  }
}

/*--------------------------------------------------------------------
 * Releasing */

static bool
release(struct holt_voter_set *set, uint64_t name)
{
  const bool had_vote = holt__has_vote(set, name);
  const size_t at = holt__voter_find(set, name);
  if (at < set->count) {
    set->voters[at].released |= HOLT_VOTER_LEFT;
  }
  return had_vote;
}

bool
holt__voter_release(struct holt_replica *replica, uint64_t name)
{
  const bool current = release(&replica->voting.current, name);
  const bool next = release(&replica->voting.next, name);
  holt__reconfig_changed(replica);
  return current || next;
}

static void
release_absent(const struct holt_replica *replica, struct holt_voter_set *set)
{
  struct holt_tally tally;
  holt__tally(replica, set, NULL, 0, &tally);
  for (size_t i = 0; i < set->count; i++) {
    if (!tally.voted[i] && set->voters[i].released == 0) {
      set->voters[i].released = HOLT_VOTER_LEFT;
    }
  }
}

void
holt_replica_release_absent(struct holt_replica *replica)
{
  release_absent(replica, &replica->voting.current);
  release_absent(replica, &replica->voting.next);
  holt__reconfig_changed(replica);
}

void
holt__voter_goodbye(struct holt_replica *replica,
                    const struct holt_actor *actor)
{
  struct holt_voting *const voting = &replica->voting;
  voting->goodbyes[voting->goodbye_count++ % HOLT_GOODBYES_KEPT] = actor->id;
  (void)holt__voter_release(replica, actor->name_hash);
}

bool
holt__said_goodbye(const struct holt_replica *replica, uint64_t actor_id)
{
  for (size_t i = 0; i < HOLT_GOODBYES_KEPT; i++) {
    if (replica->voting.goodbyes[i] == actor_id) {
      return true;
    }
  }
  return false;
}

/* A supervisor without a quorum keeps running after most voters have crashed.
 * Once they are replaced it has to forget them, or it never frees their rows
 * and never confirms a claim again. */
bool
holt__may_forget_voters(const struct holt_replica *replica)
{
  struct holt_census votes;
  holt_replica_votes(replica, &votes);
  if (2 * votes.present > votes.known || holt_mutant(MINORITY_FORGETS)) {
    return true;
  }
  struct holt_census members;
  holt_replica_census(replica, &members);
  return replica->forgets_by_majority && !replica->needs_quorum &&
         2 * members.present > votes.known;
}

void
holt__voter_forgotten(struct holt_replica *replica,
                      const struct holt_actor *actor)
{
  const struct holt_rows *const rows = &replica->rows;
  const struct holt_actor *life = holt_rows_life(rows, &actor->member);
  while (life != NULL && !holt_is_member(life)) {
    life = holt_rows_life_next(rows, life);
  }
  if (life == NULL && holt__may_forget_voters(replica)) {
    (void)holt__voter_release(replica, actor->name_hash);
  }
}

/* A voter that leaves the majority takes one absent voter's vote with it, so
 * that the rest stay a majority.  That is worth no more to them than its own
 * vote was.  Voters that leave together choose different ones, by rank. */
static void
resign(const struct holt_replica *replica, struct holt_voter_set *set)
{
  const uint64_t name = replica->self->name_hash;
  struct holt_tally tally;
  holt__tally(replica, set, NULL, 0, &tally);
  const size_t absent = tally.total - tally.votes;
  if (!release(set, name) || absent == 0 || absent >= tally.votes ||
      holt_mutant(LEAVES_UNPAIRED)) {
    return;
  }
  size_t rank = 0;
  for (size_t i = 0; set->voters[i].name != name; i++) {
    rank += tally.voted[i] ? 1 : 0;
  }
  size_t seen = 0;
  for (size_t i = 0; i < set->count; i++) {
    if (!tally.voted[i] && set->voters[i].released == 0 &&
        seen++ == rank % absent) {
      set->voters[i].released = HOLT_VOTER_PAIRED;
    }
  }
}

void
holt__voters_resign(struct holt_replica *replica)
{
  resign(replica, &replica->voting.current);
  resign(replica, &replica->voting.next);
  holt__reconfig_changed(replica);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Who is there, counted: members, what their nodes have registered, and how
 * far they have come with what we wrote.
 *
 * A member is a name on a node, and lives more than once: the past life of one
 * that has come back under a new actor is kept until we have met the new one
 * ourselves.  It is one member all the same. */
#include <string.h>

#include "base/mutant.h"
#include "sync/kind.h"
#include "sync/liveness.h"
#include "sync/repair.h"

uint64_t
holt__version(const struct holt_replica *replica,
              const struct holt_actor *actor)
{
  return holt_channel(replica) != NULL
           ? holt_channel(replica)->version(replica, actor->id)
           : actor->version;
}

uint64_t
holt__acked(const struct holt_replica *replica, const struct holt_peer *peer)
{
  if (holt_channel(replica) == NULL) {
    return peer->acked;
  }
  const struct holt_actor *const actor =
    holt_rows_actor(&replica->rows, peer->actor);
  return actor == NULL ? 0 : holt_channel(replica)->acked(actor);
}

size_t
holt__inflight(const struct holt_replica *replica, const struct holt_peer *peer)
{
  const struct holt_actor *const actor =
    holt_rows_actor(&replica->rows, peer->actor);
  return peer->window.bytes +
         (actor == NULL ? 0 : holt__progress(replica, actor).inflight_bytes);
}

struct holt_progress
holt__progress(const struct holt_replica *replica,
               const struct holt_actor *actor)
{
  if (holt_channel(replica) != NULL) {
    return holt_channel(replica)->progress(replica, actor);
  }
  return (struct holt_progress){ .written = actor->as_of > actor->told_version
                                              ? actor->as_of
                                              : actor->told_version,
                                 .entries = actor->row_count,
                                 .caught_up = true };
}

/* It counts for its member: a life that is there, or the first of those that
 * are not.  Only that one looks at all the others. */
static bool
speaks_for_member(const struct holt_replica *replica,
                  const struct holt_actor *actor)
{
  if (holt_present(actor)) {
    return true;
  }
  const struct holt_rows *const rows = &replica->rows;
  const struct holt_actor *life = holt_rows_life(rows, &actor->member);
  while (life != NULL && !holt_is_member(life)) {
    life = holt_rows_life_next(rows, life);
  }
  if (life != actor) {
    return false;
  }
  while (life != NULL && (!holt_is_member(life) || !holt_present(life))) {
    life = holt_rows_life_next(rows, life);
  }
  return life == NULL;
}

void
holt_replica_census(const struct holt_replica *replica,
                    struct holt_census *census)
{
  *census = (struct holt_census){ .known = 0 };
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (holt_is_member(actor) && holt_actor_may_vote(actor->id) &&
        speaks_for_member(replica, actor)) {
      census->known++;
      census->present += holt_present(actor) ? 1 : 0;
    }
  }
}

/* So far the actor is known to have come with our rows. */
static uint64_t
acked_by(const struct holt_actor *actor)
{
  const struct holt_peer *const peer = holt_way(actor);
  const uint64_t acked = peer != NULL ? peer->acked : 0;
  const uint64_t reached = holt_presence_of(actor)->reached;
  return acked > reached ? acked : reached;
}

/* With a channel, a barrier also covers the member's attributes in its rows. */
static bool
has_acked(const struct holt_replica *replica, const struct holt_actor *actor,
          uint64_t seq)
{
  const struct holt_channel *const channel = holt_channel(replica);
  return actor == replica->self ||
         (channel == NULL ? acked_by(actor) >= seq
                          : channel->acked(actor) >= seq &&
                              acked_by(actor) >= replica->self->version);
}

static void
count_acks(const struct holt_replica *replica, uint64_t seq,
           bool with_call_only, struct holt_acks *acks)
{
  *acks = (struct holt_acks){ .members = 0 };
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor != replica->self && holt_is_member(actor) &&
        holt_present(actor) &&
        (with_call_only || !holt_actor_is_call_only(actor->id))) {
      acks->members++;
      acks->acked += has_acked(replica, actor, seq) ? 1 : 0;
    }
  }
}

void
holt_replica_acks(const struct holt_replica *replica, uint64_t seq,
                  struct holt_acks *acks)
{
  count_acks(replica, seq, true, acks);
}

void
holt_replica_copies(const struct holt_replica *replica, uint64_t seq,
                    struct holt_acks *acks)
{
  count_acks(replica, seq, false, acks);
}

bool
holt_replica_majority_acked(const struct holt_replica *replica, uint64_t seq)
{
  return holt__is_majority(replica, has_acked, seq);
}

size_t
holt_replica_count_node(const struct holt_replica *replica, const uint8_t *node,
                        size_t node_size)
{
  size_t count = 0;
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor->shown && actor->member.node_size == node_size &&
        memcmp(actor->member.node, node, node_size) == 0) {
      count += holt__progress(replica, actor).entries;
    }
  }
  return count;
}

int
holt_replica_evict(struct holt_replica *replica,
                   const struct holt_member *member)
{
  bool known = false;
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (holt_is_member(actor) && holt_member_equal(&actor->member, member)) {
      if (holt_present(actor) && !holt_mutant(EVICT_PRESENT)) {
        return HOLT_ERR_EXISTS;
      }
      known = known || actor != replica->self;
    }
  }
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor != replica->self && holt_is_member(actor) &&
        holt_member_equal(&actor->member, member)) {
      holt__actor_end(replica, actor);
    }
  }
  const bool voted = holt__voter_release(replica, holt__member_hash(member));
  return known || voted ? 0 : HOLT_ERR_NOT_FOUND;
}

bool
holt_replica_reached(const struct holt_replica *replica, uint64_t id,
                     uint64_t seq)
{
  if (holt_channel(replica) != NULL && seq > 0) {
    return holt_channel(replica)->version(replica, id) >= seq;
  }
  const struct holt_actor *const actor = holt_rows_actor(&replica->rows, id);
  /* Not the cursor: between two versions what was written before it may have
   * moved on beyond it, and what has died may still be in sight. */
  return actor != NULL && actor->shown && actor->version >= seq;
}

void
holt_replica_actors(const struct holt_replica *replica,
                    void (*visit)(void *user,
                                  const struct holt_actor_info *actor),
                    void *user)
{
  const struct holt_time last = { .mono_ms = replica->mono_ms };
  holt_replica_actors_at(replica, &last, visit, user);
}

void
holt_replica_actors_at(
  const struct holt_replica *replica, const struct holt_time *now,
  void (*visit)(void *user, const struct holt_actor_info *actor), void *user)
{
  const uint64_t now_ms =
    replica->mono_ms + holt_until(now->mono_ms, replica->mono_ms);
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (holt_is_member(actor)) {
      const struct holt_presence *const presence = holt_presence_of(actor);
      const struct holt_peer *const voucher =
        holt__peer_by_id(replica, presence->follow);
      const struct holt_progress progress = holt__progress(replica, actor);
      const uint64_t version = holt__version(replica, actor);
      const uint64_t cursor =
        holt_channel(replica) != NULL ? version : actor->cursor;
      const struct holt_actor_info info = {
        .actor = actor->id,
        .member = actor->member,
        .version = version,
        .cursor = cursor,
        .behind = holt_until(progress.written, cursor),
        .fingerprint = actor->fingerprint,
        .rows = progress.entries,
        .processes = actor->pid_count,
        .self = actor == replica->self,
        .sight = presence->sight,
        .voucher = voucher != NULL ? &voucher->member : NULL,
        .absent_ms =
          holt_present(actor) ? 0 : now_ms - presence->absent_since_ms,
        .reached = presence->reached,
        .shown = actor->shown,
        .caught_up = holt_present(actor) && progress.caught_up &&
                     actor->version >= actor->wanted_version,
        .paused = presence->paused,
        .dirty = actor->dirty,
        .repairing = progress.pulling || holt__repair_of(replica, actor) != NULL
      };
      visit(user, &info);
    }
  }
}

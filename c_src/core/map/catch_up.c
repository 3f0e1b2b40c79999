/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out when this replica has all that the other members had.
 *
 * The replica makes an empty write.  A member's status that acknowledges it was
 * sent later than the write, and names all that the member had then.
 *
 * While a netsplit heals, the members arrive one by one.  So the replica also
 * waits for those that a peer is connected to and, if it has no majority, for
 * those that it is greeting. */
#include "base/mutant.h"
#include "map/map_state.h"

/* A majority is enough after this many vector intervals.  That is also how long
 * a former member may take to answer a greeting. */
#define LIMIT_INTERVALS 10u

int
holt_map_catch_up(struct holt_replica *replica, const struct holt_time *now,
                  uint64_t *seq)
{
  const int rv = holt__map_write_nothing(replica);
  *seq = holt_map_written(replica);
  holt_map_of(replica)->catch_up_ms =
    now->mono_ms + LIMIT_INTERVALS * replica->tuning.vector_interval_ms;
  return rv;
}

static bool
is_present(const struct holt_replica *replica, uint64_t id)
{
  const struct holt_actor *const actor = holt_rows_actor(&replica->rows, id);
  return actor != NULL && holt_is_member(actor) && holt_present(actor);
}

void
holt__catch_up_vector(struct holt_replica *replica,
                      const struct holt_message *message,
                      struct holt_peer *peer)
{
  struct holt_map_peer *const state = holt_map_peer(peer);
  size_t offset = message->items_offset;
  state->has_vector = true;
  state->unseen = 0;
  for (size_t i = 0; i < message->u.vector.count; i++) {
    struct holt_vector_item item;
    holt_message_vector(message, &offset, &item);
    if (item.connected && !is_present(replica, item.actor)) {
      state->unseen = item.actor;
    }
  }
}

/* The peer's last vector may name more members that have yet to arrive. */
void
holt__catch_up_poll(const struct holt_replica *replica, struct holt_peer *peer)
{
  struct holt_map_peer *const state = holt_map_peer(peer);
  if (state->unseen != 0 && is_present(replica, state->unseen)) {
    state->has_vector = false;
    state->unseen = 0;
    peer->vector_asked = false;
  }
}

bool
holt__catch_up_wants(const struct holt_replica *replica,
                     const struct holt_peer *peer)
{
  return replica->mono_ms < holt_map_of(replica)->catch_up_ms &&
         !peer->vector_asked && !holt_map_peer(peer)->has_vector;
}

static bool
has_answered(const struct holt_replica *replica, const struct holt_actor *actor,
             uint64_t seq)
{
  if (actor == replica->self) {
    return true;
  }
  const struct holt_peer *const peer = holt_way(actor);
  if (peer == NULL) {
    const struct holt_map_actor *const receipt = holt_map_actor(actor);
    return receipt->applied >= seq &&
           holt__version(replica, actor) >= receipt->written;
  }
  const struct holt_map_peer *const state = holt_map_peer(peer);
  return state->synced_applied >= seq && state->has_vector &&
         state->unseen == 0;
}

/* A node that has never been a member may not run the instance at all. */
static uint64_t
greeting_ends_ms(const struct holt_replica *replica,
                 const struct holt_peer *peer)
{
  if (peer->up) {
    return 0;
  }
  const struct holt_actor *const life =
    holt_rows_life(&replica->rows, &peer->member);
  const uint64_t intervals =
    life != NULL && holt_is_member(life) ? LIMIT_INTERVALS : 1;
  return peer->greeted_ms + intervals * replica->tuning.vector_interval_ms;
}

static bool
have_all_answered(const struct holt_replica *replica, uint64_t seq)
{
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (holt_is_member(actor) && holt_present(actor) &&
        !has_answered(replica, actor, seq)) {
      return false;
    }
  }
  const struct holt_peer *peer = replica->peers;
  while (peer != NULL && replica->mono_ms >= greeting_ends_ms(replica, peer)) {
    peer = peer->next;
  }
  return peer == NULL || holt__has_majority(replica);
}

bool
holt__majority_answered(const struct holt_replica *replica, uint64_t seq)
{
  return holt__is_majority(replica, has_answered, seq);
}

bool
holt_map_caught_up(const struct holt_replica *replica, uint64_t seq)
{
  if (holt_mutant(MAP_BEHIND) && holt_map_hooks(replica) == NULL) {
    return true;
  }
  return have_all_answered(replica, seq) ||
         (replica->mono_ms >= holt_map_of(replica)->catch_up_ms &&
          holt__majority_answered(replica, seq));
}

uint64_t
holt__catch_up_due_ms(const struct holt_replica *replica)
{
  const uint64_t limit_ms = holt_map_of(replica)->catch_up_ms;
  uint64_t due_ms = limit_ms > replica->mono_ms ? limit_ms : UINT64_MAX;
  for (const struct holt_peer *peer = replica->peers;
       peer != NULL && limit_ms != 0; peer = peer->next) {
    const uint64_t ends_ms = greeting_ends_ms(replica, peer);
    if (ends_ms > replica->mono_ms) {
      due_ms = holt_earlier(due_ms, ends_ms);
    }
  }
  return due_ms;
}

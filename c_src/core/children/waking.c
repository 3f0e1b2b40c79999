/* SPDX-License-Identifier: Apache-2.0 */
/* A member that was paused gives way to its successors.
 *
 * Without a majority, as in a cluster of two, a takeover stays unconfirmed and
 * ranks below the claim that it replaced.  To its peers a paused owner looks
 * like one behind a netsplit, so only the owner can know that its copy is the
 * stale one.  It therefore changes what it writes, and all members still rank
 * claims by the same rule:
 *
 *   - It does not restore a claim that was replaced during the pause.
 *   - While it is waking, it has not seen those takeovers yet.  A child that
 *     restarts then gets an unconfirmed claim, which ranks below a takeover,
 *     and no claim is confirmed.
 *   - So does a child whose last claim had not reached all peers.  A takeover
 *     cannot have replaced that claim, and would lose to it.
 *   - Its children write to no map until it has settled.  They serve the calls
 *     from before the pause, and their puts would win by being later. */
#include "children/children_state.h"

/* The last local write that all present members have acknowledged. */
static uint64_t
acked_by_all(const struct holt_replica *replica)
{
  uint64_t seq = holt_map_written(replica);
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor != replica->self && holt_children_actor(actor)->there) {
      seq = holt_earlier(seq, holt_map_actor(actor)->applied);
    }
  }
  return seq;
}

void
holt_children_woke(struct holt_replica *replica, const struct holt_time *now,
                   uint64_t paused_ms)
{
  struct holt_children *const children = holt_children_of(replica);
  /* A pause that began while the host was waking continues the last one. */
  if (children->waking_ms == 0 ||
      holt_until(now->mono_ms, paused_ms) >= children->waking_ms) {
    children->paused_wall_ms = holt_until(now->wall_ms, paused_ms);
  }
  holt__settling_woke(replica);
  children->unsent_from = acked_by_all(replica);
  if (children->settling.woken &&
      children->unsent_from < holt_map_written(replica)) {
    children->unsent_to = holt_map_written(replica);
    holt__standing_anew(replica);
  }
  children->woke_wall_ms = now->wall_ms;
  children->woke_ms = now->mono_ms;
  children->waking_ms =
    now->mono_ms + HOLT_LEVEL_INTERVALS * replica->tuning.vector_interval_ms;
}

bool
holt__is_waking(const struct holt_replica *replica)
{
  return holt_children_hold_writes(replica) ||
         replica->mono_ms < holt_children_of(replica)->waking_ms;
}

bool
holt_children_hold_writes(const struct holt_replica *replica)
{
  return holt_children_of(replica)->settling.woken && replica->goodbye == 0;
}

/* A waking member must not outrank a takeover that is on its way. */
struct holt_claim
holt__restated(const struct holt_replica *replica, struct holt_claim claim)
{
  if (holt__is_waking(replica) && holt_claim_is_confirmed(&claim)) {
    claim.basis--;
  }
  return claim;
}

/* Without memory the claim stays as it is: the peers must not wait for that. */
static void
restate(struct holt_replica *replica, const struct holt_map_entry *entry)
{
  struct holt_claim claim = holt_claim_of(entry);
  struct holt_siblings siblings;
  holt__map_find(replica, entry->bytes, entry->key_size, &siblings);
  if (holt_claim_is_confirmed(&claim) && claim.owner == replica->self->id &&
      holt__map_winner(replica, &siblings) == entry) {
    claim = holt__restated(replica, claim);
    (void)holt__child_reclaim(replica, &siblings, &claim);
  }
}

/* The cursor is that of standing.c, which confirms nothing meanwhile. */
void
holt__restate_some(struct holt_replica *replica, size_t *budget)
{
  struct holt_children *const children = holt_children_of(replica);
  struct holt_entries *const entries = holt_entries_of(replica);
  while (holt_is_restating(replica) && *budget > 0) {
    const uint32_t ref =
      holt_entry_after(entries, holt_map_of(replica)->self, HOLT_CURSOR_CLAIMS);
    const struct holt_map_entry *const entry =
      ref == 0 ? NULL : holt_entry_at(entries, ref);
    if (entry == NULL || entry->seq > children->unsent_to) {
      children->unsent_to = 0;
      holt__standing_anew(replica);
      return;
    }
    holt_spend(budget, 1 + entry->value_size / HOLT_UNIT_BYTES);
    entries->cursors[HOLT_CURSOR_CLAIMS] = ref;
    if (entry->type == HOLT_ENTRY_CLAIM && entry->seq > children->unsent_from) {
      restate(replica, entry);
    }
  }
}

/* A peer closes the connection to a host that is silent for long.  It then
 * looks dead, although it runs the successors. */
bool
holt__awaits_return(const struct holt_replica *replica)
{
  const struct holt_children *const children = holt_children_of(replica);
  if (!children->settling.woken || replica->mono_ms >= children->waking_ms) {
    return false;
  }
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (holt_is_member(actor) && !holt_present(actor) &&
        holt_presence_of(actor)->went_ms >= children->woke_ms) {
      return true;
    }
  }
  return false;
}

/* A claim that arrives at once counts whatever its writer's clock says.  The
 * timestamp identifies one that arrives late, as after a closed connection. */
bool
holt__slept_through(const struct holt_replica *replica,
                    const struct holt_map_entry *rival)
{
  const struct holt_children *const children = holt_children_of(replica);
  const uint64_t written_ms = holt_clock_stamp_ms(rival->stamp);
  return holt__is_waking(replica) || (written_ms > children->paused_wall_ms &&
                                      written_ms <= children->woke_wall_ms);
}

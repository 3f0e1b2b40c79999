/* SPDX-License-Identifier: Apache-2.0 */
/* Who is there: presence.h tells the story.
 *
 * Here is what becomes of an actor by what we know: connected, suspect, vouched
 * for, absent; and when it is shown.  ask.c asks the others and keeps what they
 * vouch for; vouch.c answers those who ask us. */
#include "sync/liveness.h"
#include "base/invariant.h"
#include "base/mutant.h"
#include "sync/admission.h"
#include "sync/forward.h"
#include "sync/kind.h"
#include "sync/question.h"
#include "sync/repair.h"

/*--------------------------------------------------------------------
 * Going and coming */

static void
suspect(struct holt_replica *replica, struct holt_actor *actor, uint64_t now_ms)
{
  struct holt_presence *const presence = holt_presence_of(actor);
  replica->undecided = true;
  replica->news = true;
  presence->sight = HOLT_SIGHT_SUSPECT;
  presence->link = NULL;
  presence->suspected_ms = now_ms;
  presence->decide_ms = now_ms + replica->tuning.probe_ms;
  holt__ask_all(replica, actor, now_ms);
  if (holt_mutant(SUSPECT_HIDDEN) && actor->shown) {
    holt_rows_show(&replica->rows, actor, false);
  }
}

static void
hide(struct holt_replica *replica, struct holt_actor *actor, uint64_t now_ms)
{
  struct holt_presence *const presence = holt_presence_of(actor);
  replica->news = true;
  presence->sight = HOLT_SIGHT_ABSENT;
  presence->link = NULL;
  presence->absent_since_ms = now_ms;
  presence->went_ms = now_ms;
  if (actor->shown && !replica->shares_departures) {
    holt_rows_show(&replica->rows, actor, false);
  }
}

void
holt__sight_absent(struct holt_replica *replica, struct holt_actor *actor,
                   uint64_t now_ms)
{
  holt__forwards_end(replica, NULL, actor);
  holt__askers_tell(replica, actor);
  holt__follow_stop(replica, actor);
  (void)holt__vouches_clear(actor);
  holt_links_clear(&holt_presence_of(actor)->ask);
  holt_links_clear(&holt_presence_of(actor)->asked);
  if (holt_present(actor)) {
    hide(replica, actor, now_ms);
  }
}

/* It was absent, and is not any more. */
static void
come_back(struct holt_replica *replica, struct holt_actor *actor,
          uint64_t now_ms)
{
  struct holt_presence *const presence = holt_presence_of(actor);
  actor->ended = false;
  presence->left = false;
  presence->paused = false;
  holt__admission_begin(replica, actor, now_ms);
}

void
holt__sight_found(struct holt_replica *replica, struct holt_actor *actor,
                  struct holt_peer *peer, uint64_t now_ms)
{
  struct holt_presence *const presence = holt_presence_of(actor);
  if (!holt_mutant(FOLLOW_KEPT)) {
    holt__follow_stop(replica, actor);
  }
  (void)holt__vouches_clear(actor);
  holt_links_clear(&presence->ask);
  holt_links_clear(&presence->asked);
  if (!holt_present(actor)) {
    come_back(replica, actor, now_ms);
  }
  replica->news = true;
  presence->paused = false;
  presence->held_ms = 0;
  presence->stopped_ms = 0;
  presence->silent_ms = 0;
  presence->reported_ms = 0;
  presence->follow_wait_ms = 0; /* No voucher is waited for. */
  presence->sight = HOLT_SIGHT_CONNECTED;
  presence->link = peer;
  holt__question_ask(replica, peer);
}

void
holt__sight_lost(struct holt_replica *replica, struct holt_actor *actor,
                 uint64_t now_ms)
{
  holt_assert(holt_connected(actor));

  holt__forwards_end(replica, NULL, actor);
  holt__askers_tell(replica, actor);
  holt_presence_of(actor)->alive_ms =
    holt_presence_of(actor)->link->heard_at_ms;
  suspect(replica, actor, now_ms);
  if (holt_links_empty(&holt_presence_of(actor)->ask) &&
      !holt__suspects_are_held(replica, now_ms)) {
    hide(replica, actor, now_ms); /* There is nobody to ask. */
  }
}

/*--------------------------------------------------------------------
 * Deciding */

/* Who forwards it to us is to be one who still reaches it. */
static void
check_follow(struct holt_replica *replica, struct holt_actor *actor,
             uint64_t now_ms)
{
  const uint32_t follow = holt_presence_of(actor)->follow;
  const struct holt_peer *const peer = holt__peer_by_id(replica, follow);
  if (follow != 0 &&
      (peer == NULL || !holt__vouches(replica, actor, peer, now_ms))) {
    holt__follow_stop(replica, actor);
  }
}

/* What has been said so far decides; or there is nobody left to say more. */
void
holt__decide(struct holt_replica *replica, struct holt_actor *actor,
             const struct holt_time *now)
{
  struct holt_presence *const presence = holt_presence_of(actor);
  const uint64_t now_ms = now->mono_ms;
  if (actor == replica->self || !holt_is_member(actor) ||
      holt_connected(actor)) {
    return;
  }
  uint64_t version = 0;
  if (holt__vouched(replica, actor, now_ms)) {
    if (!holt_present(actor)) {
      (void)holt__voucher(replica, actor, now_ms, &version);
      come_back(replica, actor, now_ms);
      actor->wanted_version = version;
    }
    replica->news = replica->news || presence->sight != HOLT_SIGHT_VOUCHED;
    if (presence->sight == HOLT_SIGHT_SUSPECT) {
      replica->undecided = true; /* It may have held the other suspects. */
    }
    presence->sight = HOLT_SIGHT_VOUCHED;
    presence->unreported = false; /* The voucher passes its voter set on. */
    check_follow(replica, actor, now_ms);
    holt__follow(replica, actor, now_ms);
    holt__actor_show(replica, actor, now);
    return;
  }
  if (presence->sight == HOLT_SIGHT_VOUCHED) {
    holt__follow_stop(replica, actor);
    replica->counters.vouches_lapsed += holt__vouches_clear(actor);
    holt__question_renew(replica, actor, now_ms);
    suspect(replica, actor, now_ms);
  }
  const bool silent =
    now_ms >= presence->decide_ms && !holt_mutant(SILENCE_YES);
  if (presence->sight == HOLT_SIGHT_SUSPECT &&
      (silent || (holt_links_empty(&presence->ask) &&
                  holt_links_empty(&presence->asked) &&
                  !holt__suspects_are_held(replica, now_ms)))) {
    hide(replica, actor, now_ms);
  }
}

/*--------------------------------------------------------------------
 * Links */

void
holt__liveness_session(struct holt_replica *replica, struct holt_peer *peer)
{
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    struct holt_presence *const presence = holt_presence_of(actor);
    holt_links_remove(&presence->askers, peer);
    holt_links_remove(&presence->answered, peer);
    if (holt_links_has(&presence->asked, peer)) {
      holt__liveness_ask(actor, peer);
    }
  }
  replica->undecided = true;
  peer->vouch_due = false;
  peer->vouch_whole = false;
  peer->echo_due = false;
  /* Its last echo may have been another life's. */
  const struct holt_actor *const actor =
    holt_rows_actor(&replica->rows, peer->actor);
  peer->probe_due =
    actor != NULL && !holt_links_empty(&holt_presence_of(actor)->askers);
  peer->echoed = false;
  peer->echo_number = peer->probe_number; /* Nothing is under way. */
}

void
holt__liveness_drop(struct holt_replica *replica, struct holt_peer *peer)
{
  holt__liveness_session(replica, peer);
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    holt_links_remove(&holt_presence_of(actor)->ask, peer);
    if (!holt_mutant(VOUCHER_GONE)) {
      holt__vouch_withdraw(replica, actor, peer);
    }
  }
}

/*--------------------------------------------------------------------
 * What comes, what leaves */

int
holt__liveness_apply(struct holt_replica *replica,
                     const struct holt_message *message, struct holt_peer *peer,
                     const struct holt_time *now)
{
  switch (message->kind) {
  case HOLT_PACKET_ASK:
    return holt__ask_take(replica, message, peer, now);
  case HOLT_PACKET_VOUCH:
    return holt__vouch_take(replica, message, peer, now);
  case HOLT_PACKET_PROBE:
    peer->echo_due = true;
    peer->echo_owed = message->u.probe.number;
    return 0;
  default:
    return holt__echo_take(replica, &message->u.probe, peer);
  }
}

bool
holt__liveness_send(struct holt_replica *replica, struct holt_peer *peer,
                    struct holt_effect *effect, uint64_t now_ms)
{
  return (peer->echo_due && holt__echo_send(replica, peer, effect, now_ms)) ||
         (peer->probe_due && holt__probe_send(replica, peer, effect, now_ms)) ||
         (peer->vouch_due && holt__vouch_send(replica, peer, effect, now_ms)) ||
         (peer->ask_due && holt__ask_send(replica, peer, effect, now_ms));
}

bool
holt__liveness_wants(const struct holt_peer *peer)
{
  return peer->echo_due || peer->probe_due || peer->vouch_due || peer->ask_due;
}

/* What the last of these messages did is undone. */
void
holt__liveness_busy(struct holt_replica *replica, struct holt_peer *peer)
{
  switch (peer->last) {
  case LAST_ASK:
    holt__ask_undo(replica, peer);
    break;
  case LAST_VOUCH:
    holt__vouch_undo(replica, peer);
    break;
  case LAST_PROBE:
    peer->probe_due = true; /* With another number. */
    break;
  default:
    peer->echo_due = true;
    break;
  }
}

/*--------------------------------------------------------------------
 * What time brings */

/* With forgets_by_majority, it has to have been away for so long from most of
 * the members.  Else a few who are cut off would be most of those they know,
 * and their claims confirmed.  For an actor that was gone before this replica
 * joined the inherited age counts, once peers have had time to correct it: no
 * member of a cluster that deploys often lives for forget_after_ms. */
static uint64_t
forget_ms(const struct holt_replica *replica, const struct holt_actor *actor)
{
  const uint64_t after_ms =
    replica->tuning.forget_after_ms / (holt_mutant(FORGET_EARLY) ? 2 : 1);
  /* An inherited age may reach back beyond the start of the local clock. */
  const uint64_t age_ms =
    replica->mono_ms - holt_presence_of(actor)->absent_since_ms;
  const uint64_t aged_ms =
    replica->mono_ms + after_ms - holt_earlier(age_ms, after_ms);
  const uint64_t since_ms = replica->forgets_since_ms;
  if (!replica->forgets_by_majority) {
    return aged_ms;
  }
  if (since_ms == UINT64_MAX) {
    return UINT64_MAX;
  }
  const uint64_t wait_ms =
    actor->relayed && !holt_mutant(JOINER_WAITS)
      ? holt_earlier(after_ms,
                     HOLT_SILENT_INTERVALS * replica->tuning.vector_interval_ms)
      : after_ms;
  return since_ms + wait_ms > aged_ms ? since_ms + wait_ms : aged_ms;
}

static void
release(struct holt_replica *replica, struct holt_actor *actor)
{
  holt__serves_end(replica, NULL, actor);
  holt__repairs_end(replica, NULL, actor);
  actor->gone = true;
  replica->gone_actors = true;
}

/* Only a whole copy is served, and joiners learn of an absent member that way.
 * Its rows are mere attributes, which it sends again if it returns. */
static void
drop_partial_copy(struct holt_replica *replica, struct holt_actor *actor)
{
  holt__serves_end(replica, NULL, actor);
  while (actor->rows_head != 0) {
    holt_rows_remove(&replica->rows, actor->rows_head, HOLT_REASON_MEMBER);
  }
  actor->version = 0;
  actor->cursor = 0;
  actor->as_of = 0;
  actor->dirty = false;
  actor->torn = false;
}

/* No entry depends on a departed member, so forgetting one early is safe.  The
 * list has the newest actors first. */
static void
release_departed(struct holt_replica *replica)
{
  size_t departed = 0;
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor->dirty && !holt_present(actor) &&
        holt__repair_of(replica, actor) == NULL) {
      drop_partial_copy(replica, actor);
    }
    if (!actor->gone && !holt_present(actor) &&
        (++departed > HOLT_DEPARTED_MAX ||
         (actor->ended &&
          replica->mono_ms >= holt_presence_of(actor)->release_ms))) {
      holt__sight_absent(replica, actor, replica->mono_ms);
      release(replica, actor);
    }
  }
}

void
holt__liveness_expire(struct holt_replica *replica, const struct holt_time *now)
{
  const uint64_t now_ms = now->mono_ms;
  if (now_ms == replica->decided_ms && !replica->undecided) {
    return; /* Polls come in dozens. */
  }
  replica->decided_ms = now_ms;
  replica->undecided = false;
  if (replica->shares_departures) {
    release_departed(replica);
  }
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor == replica->self || !holt_is_member(actor)) {
      continue;
    }
    holt__decide(replica, actor, now);
    if (holt_presence_of(actor)->sight == HOLT_SIGHT_VOUCHED) {
      holt__vouches_renew(replica, actor, now_ms);
    }
    if (!holt_present(actor) && now_ms >= forget_ms(replica, actor)) {
      holt__actor_end(replica, actor);
      holt__voter_forgotten(replica, actor);
    } else if (!actor->shown &&
               now_ms >= holt__hidden_until_ms(replica, actor)) {
      holt__actor_show(replica, actor, now);
    }
  }
}

uint64_t
holt__liveness_due_ms(const struct holt_replica *replica)
{
  uint64_t due_ms = UINT64_MAX;
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    const struct holt_presence *const presence = holt_presence_of(actor);
    if (actor->ended && !actor->gone) {
      due_ms = holt_earlier(due_ms, presence->release_ms);
    }
    if (actor == replica->self || !holt_is_member(actor)) {
      continue;
    }
    switch (presence->sight) {
    case HOLT_SIGHT_ABSENT:
      due_ms = holt_earlier(due_ms, forget_ms(replica, actor));
      break;
    case HOLT_SIGHT_SUSPECT:
      due_ms = holt_earlier(due_ms, presence->decide_ms);
      break;
    case HOLT_SIGHT_VOUCHED:
      due_ms = holt_earlier(due_ms, holt__vouches_due_ms(replica, actor));
      break;
    case HOLT_SIGHT_CONNECTED:
      break;
    }
    if (holt_present(actor) && presence->held_ms > replica->decided_ms) {
      due_ms = holt_earlier(due_ms, presence->held_ms);
    }
    if (holt_present(actor) && !actor->shown &&
        holt__hidden_until_ms(replica, actor) > replica->mono_ms) {
      due_ms = holt_earlier(due_ms, holt__hidden_until_ms(replica, actor));
    }
  }
  return due_ms;
}

/*--------------------------------------------------------------------
 * Actors that are seen, and that are not */

/* We have caught up with a first peer: from now on what we register is not
 * EARLY, and a clock that ran ahead alone falls back. */
static void
first_met(struct holt_replica *replica, const struct holt_time *now)
{
  if (!replica->met) {
    replica->met = true;
    replica->met_ms = now->mono_ms;
    holt_clock_settle(&replica->clock, now->mono_ms, now->wall_ms);
  }
}

void
holt__actor_show(struct holt_replica *replica, struct holt_actor *actor,
                 const struct holt_time *now)
{
  const bool caught_up =
    !actor->dirty && actor->version >= actor->wanted_version;
  /* It is there now; not one that was, and may have moved on since. */
  const bool sure = holt_presence_of(actor)->sight == HOLT_SIGHT_VOUCHED ||
                    holt_way(actor) != NULL;
  if (!sure || actor->gone) {
    return;
  }
  if (caught_up && holt_connected(actor) &&
      holt__progress(replica, actor).caught_up) {
    first_met(replica, now);
  }
  /* What we hold of it is all it had when it came, so no ghosts come back with
   * it; or nothing yet, and its rows come in as they come. */
  const bool fresh = actor->cursor == 0 && actor->row_count == 0;
  const bool hides = holt_channel(replica) == NULL; /* See admission.c. */
  if (!actor->shown && now->mono_ms >= holt__hidden_until_ms(replica, actor) &&
      (!hides || actor->version >= holt_presence_of(actor)->admitted) &&
      (fresh || caught_up || holt_mutant(GHOSTS))) {
    holt_rows_show(&replica->rows, actor, true);
    if (hides) {
      holt_presence_of(actor)->admit_ms = 0;
    }
  }
}

void
holt__actor_end(struct holt_replica *replica, struct holt_actor *actor)
{
  holt_assert(actor != replica->self);

  holt__sight_absent(replica, actor, replica->mono_ms);
  holt__forwards_end(replica, NULL, actor);
  if (!replica->shares_departures) {
    release(replica, actor);
  } else if (!actor->ended) {
    actor->ended = true;
    holt_presence_of(actor)->release_ms =
      replica->mono_ms +
      HOLT_ENDED_INTERVALS * replica->tuning.vector_interval_ms +
      4 * replica->tuning.probe_ms;
  }
}

void
holt__free_gone_actors(struct holt_replica *replica, size_t *budget)
{
  struct holt_actor *next = replica->rows.actor_list;
  while (replica->gone_actors && *budget > 0) {
    struct holt_actor *const actor = next;
    if (actor == NULL) {
      replica->gone_actors = false;
      return;
    }
    next = actor->next;
    if (actor->gone) {
      while (actor->rows_head != 0 && *budget > 0) {
        holt_rows_remove(&replica->rows, actor->rows_head, HOLT_REASON_MEMBER);
        (*budget)--;
      }
      if (actor->rows_head == 0) {
        holt_kind_event(replica, HOLT_ACTOR_FREED, actor, NULL);
        holt_rows_actor_remove(&replica->rows, actor);
        *budget -= *budget > 0 ? 1 : 0;
      }
    }
  }
}

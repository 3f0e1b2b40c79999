/* SPDX-License-Identifier: Apache-2.0 */
/* Connects the map to a replica: its lifetime, its packets and its polling. */
#include "map/map_state.h"

void
holt__map_init(struct holt_replica *replica)
{
  struct holt_map *const map = holt_map_of(replica);
  holt_entries_init(&map->entries, replica->mem, replica->rows.seed);
  holt_buf_init(&map->frontier, replica->mem, 0);
  holt_buf_init(&map->scratch, replica->mem, 0);
  holt_buf_init(&map->saved, replica->mem, 0);
  holt_buf_init(&map->guesses.keys, replica->mem, 0);
  map->pull.due_ms = UINT64_MAX;
  replica->shares_departures = true;
}

bool
holt__map_drain(struct holt_replica *replica, size_t budget)
{
  struct holt_map *const map = holt_map_of(replica);
  struct holt_entries *const entries = &map->entries;
  holt_map_save_end(replica);
  for (; budget > 0 && map->merge.first != 0; budget--) {
    const uint32_t ref = map->merge.first;
    map->merge.first = holt_entry_at(entries, ref)->next;
    holt_entry_free(entries, ref);
  }
  for (; budget > 0 && map->drained < entries->context.count; budget--) {
    const uint32_t ref =
      holt_origin_at(&entries->context, map->drained + 1)->first;
    holt_entry_free(entries, ref);
    map->drained += ref == 0 ? 1 : 0;
  }
  return map->drained == entries->context.count;
}

void
holt__map_deinit(struct holt_replica *replica)
{
  struct holt_map *const map = holt_map_of(replica);
  holt_queue_drop(&map->log, replica->mem, map->log.end);
  holt_buf_deinit(&map->frontier);
  holt_buf_deinit(&map->scratch);
  holt_buf_deinit(&map->guesses.keys);
  holt_entries_deinit(&map->entries);
}

/* Entries keep their dots; later writes have a new origin. */
void
holt__map_renamed(struct holt_replica *replica)
{
  holt_map_of(replica)->self =
    holt_context_find(&holt_entries_of(replica)->context, replica->self->id);
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    holt_map_actor(actor)->applied = 0;
  }
}

/* A session streams only what is written from now on.  A snapshot brings the
 * rest, so a peer never replays entries that have since been removed. */
void
holt__map_event(struct holt_replica *replica, enum holt_sync_event event,
                struct holt_actor *actor, struct holt_peer *peer)
{
  (void)actor;
  struct holt_map *const map = holt_map_of(replica);
  if (event == HOLT_PEER_VECTOR_SENT) {
    holt_map_peer(peer)->status_due = true;
  } else if (event == HOLT_PEER_UNREADABLE && map->pull.peer == peer) {
    holt__pull_abandon(replica); /* The same chunk would be refused again. */
  } else if (event == HOLT_PEER_SESSION || event == HOLT_PEER_DROPPED) {
    struct holt_map_peer *const state = holt_map_peer(peer);
    peer->vector_asked = false;
    if (map->pull.peer == peer) {
      holt__pull_abandon(replica);
    } else if (map->pull.actor == peer->actor) {
      map->pull.reports = 0;
    }
    if (map->pull.actor == 0) {
      holt__merge_discard(map); /* An unfinished holt_map_load(). */
    }
    holt__push_end(replica, peer);
    holt__status_forget(replica, peer);
    holt_queue_drop(&state->inbox, replica->mem, state->inbox.end);
    *state = (struct holt_map_peer){ .sent = map->log.end,
                                     .consumed = map->log.end,
                                     .status_due = true };
    map->work = true;
  }
}

/*--------------------------------------------------------------------
 * Polling */

void
holt__map_poll(struct holt_replica *replica, const struct holt_time *now,
               size_t *budget)
{
  struct holt_map *const map = holt_map_of(replica);
  map->work = false;
  holt__snapshots_poll(map, budget);
  bool starved = holt__merge_poll(replica, budget) != 0;
  for (struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    starved = holt__inbox_apply(replica, peer, now, budget) != 0 || starved;
    holt__catch_up_poll(replica, peer);
    const struct holt_map_peer *const state = holt_map_peer(peer);
    if (!peer->up ||
        (now->mono_ms >= state->push.expires_ms &&
         state->reports >= state->push.reports + HOLT_IGNORED_REPORTS)) {
      holt__push_end(replica, peer);
    }
  }
  map->memory_ms = starved ? now->mono_ms + HOLT_BUSY_MS : 0;
  map->work = map->work || *budget == 0;
  holt__pull_poll(replica, now);
  holt__outbox_trim(replica);
}

uint64_t
holt__map_due_ms(const struct holt_replica *replica)
{
  const struct holt_map *const map = holt_map_of(replica);
  return holt_earlier(
    holt_earlier(map->pull.due_ms, holt__catch_up_due_ms(replica)),
    map->memory_ms != 0 ? map->memory_ms : UINT64_MAX);
}

/*--------------------------------------------------------------------
 * Packets */

static int
apply(struct holt_replica *replica, struct holt_message *message,
      struct holt_peer *peer, const struct holt_time *now, size_t budget)
{
  holt_map_of(replica)->work = true;
  switch (message->kind) {
  case HOLT_PACKET_MAP_STATUS:
    return holt__status_apply(replica, peer, message);
  case HOLT_PACKET_MAP_PULL:
    return holt__push_request(replica, peer, message);
  case HOLT_PACKET_MAP_CHUNK:
    return holt__pull_apply(replica, peer, message, now, &budget);
  default:
    break;
  }
  int rv = message->begun ? 0 : holt__inbox_add(replica, peer, message);
  message->begun = true;
  rv = rv != 0 ? rv : holt__inbox_apply(replica, peer, now, &budget);
  return rv == 0 && budget == 0 &&
             holt_queue_size(&holt_map_peer(peer)->inbox) > 0
           ? HOLT_MORE
           : rv;
}

static bool
wants_status(const struct holt_map *map, const struct holt_peer *peer)
{
  return holt_map_peer(peer)->status_due && !holt_map_is_merging(map);
}

static bool
wants_pull(const struct holt_map *map, const struct holt_peer *peer)
{
  return (map->pull.peer == peer && map->pull.request_due) ||
         holt_map_peer(peer)->pulled != 0;
}

static bool
wants(const struct holt_replica *replica, const struct holt_peer *peer)
{
  const struct holt_map *const map = holt_map_of(replica);
  return wants_pull(map, peer) || wants_status(map, peer) ||
         holt__outbox_wants(replica, peer) || holt__push_wants(replica, peer);
}

static bool
send_next(struct holt_replica *replica, struct holt_peer *peer,
          struct holt_effect *effect)
{
  const struct holt_map *const map = holt_map_of(replica);
  return (wants_pull(map, peer) && holt__pull_send(replica, peer, effect)) ||
         (holt__outbox_wants(replica, peer) &&
          holt__outbox_send(replica, peer, effect)) ||
         (wants_status(map, peer) &&
          holt__status_send(replica, peer, effect)) ||
         (holt__push_wants(replica, peer) &&
          holt__push_send(replica, peer, effect));
}

static void
undo(struct holt_replica *replica, struct holt_peer *peer)
{
  struct holt_map_peer *const state = holt_map_peer(peer);
  if (peer->last == LAST_MAP_DELTAS && state->sent_before >= state->consumed) {
    state->sent = state->sent_before;
    holt__window_undo(&state->window, state->sent, peer->last_bytes);
  } else if (peer->last == LAST_MAP_PULL) {
    holt_map_of(replica)->pull.request_due = true;
  } else if (peer->last == LAST_MAP_CHUNK &&
             state->push.previous >= state->push.chunks.start) {
    state->push.next = state->push.previous;
  } else {
    state->status_due = true;
  }
}

/*--------------------------------------------------------------------
 * Progress */

static uint64_t
version(const struct holt_replica *replica, uint64_t actor)
{
  return actor == replica->self->id
           ? holt_map_written(replica)
           : holt_context_seq(&holt_entries_of(replica)->context, actor);
}

static uint64_t
acked(const struct holt_actor *actor)
{
  return holt_map_actor(actor)->applied;
}

static bool
has_caught_up(const struct holt_replica *replica,
              const struct holt_actor *actor)
{
  const struct holt_peer *const source =
    holt_way(actor) != NULL
      ? holt_way(actor)
      : holt__peer_by_id(replica, holt_presence_of(actor)->follow);
  return source != NULL ? holt_map_peer(source)->synced > 0
                        : actor == replica->self || holt_map_actor(actor)->met;
}

static struct holt_progress
progress(const struct holt_replica *replica, const struct holt_actor *actor)
{
  const struct holt_map *const map = holt_map_of(replica);
  const uint32_t origin = holt_context_find(&map->entries.context, actor->id);
  const struct holt_peer *const peer = holt_way(actor);
  const struct holt_map_peer *const state =
    peer == NULL ? NULL : holt_map_peer(peer);
  return (struct holt_progress){
    .written = holt_map_actor(actor)->written,
    .entries =
      origin == 0 ? 0 : holt_origin_at(&map->entries.context, origin)->count,
    .inflight_bytes =
      state == NULL ? 0 : (size_t)(state->sent - state->consumed),
    .caught_up = has_caught_up(replica, actor),
    .pulling = map->pull.actor == actor->id,
    .pushing = state != NULL && state->push.wanted
  };
}

static bool
is_settled(const struct holt_replica *replica, const struct holt_peer *peer)
{
  const struct holt_map *const map = holt_map_of(replica);
  const struct holt_map_peer *const state = holt_map_peer(peer);
  return state->synced > 0 && state->oldest.number == 0 && !state->diverged &&
         state->digest == map->entries.context.digest &&
         state->consumed == map->log.end && !state->push.wanted &&
         holt_queue_size(&state->inbox) == 0 && map->pull.actor == 0 &&
         holt__acked(replica, peer) == holt_map_written(replica);
}

const struct holt_channel holt__map_channel = {
  .apply = apply,
  .wants = wants,
  .send = send_next,
  .undo = undo,
  .version = version,
  .acked = acked,
  .progress = progress,
  .digest = holt_map_digest,
  .is_settled = is_settled,
};

/* The members of a plain map have no rows. */
static int
row_received(struct holt_replica *replica, struct holt_actor *actor,
             const struct holt_row_spec *spec,
             const struct holt_row_place *place, const struct holt_time *now)
{
  (void)replica;
  (void)actor;
  (void)spec;
  (void)place;
  (void)now;
  return HOLT_ERR_MALFORMED;
}

const struct holt_kind_ops holt__map_kind = {
  .row_received = row_received,
  .event = holt__map_event,
  .wants_vector = holt__catch_up_wants,
  .vector = holt__catch_up_vector,
  .channel = &holt__map_channel,
};

/* SPDX-License-Identifier: Apache-2.0 */
/* Anti-entropy, receiving side: requests a snapshot from a peer that has a dot
 * which no stream will bring.  One transfer runs at a time. */
#include "map/map_state.h"
#include "sync/repair.h"

/* How long a stream that should bring a missing dot may stand still. */
#define PATIENCE_MS 250u

/* Origins that a request looks at, newest first, and how many it names.  The
 * entries of an origin that it leaves out are sent in full. */
#define REQUEST_STEPS 65536u
#define REQUEST_DOTS 2048u

static uint64_t
patience_ms(const struct holt_replica *replica)
{
  return holt_earlier(PATIENCE_MS, replica->tuning.vector_interval_ms);
}

/* The link on which an origin's deltas arrive, or NULL. */
static const struct holt_peer *
source_of(const struct holt_replica *replica, uint64_t origin)
{
  const struct holt_actor *const actor =
    holt_rows_actor(&replica->rows, origin);
  if (actor == NULL) {
    return NULL;
  }
  return holt_connected(actor)
           ? holt_way(actor)
           : holt__peer_by_id(replica, holt_presence_of(actor)->follow);
}

/* When to pull from this peer, or UINT64_MAX. */
static uint64_t
needed_ms(struct holt_replica *replica, struct holt_peer *peer,
          const struct holt_time *now)
{
  const struct holt_context *const context = &holt_entries_of(replica)->context;
  struct holt_map_peer *const state = holt_map_peer(peer);
  const struct holt_dot reported = holt__status_missing(replica, peer, now);
  const bool queued = holt_queue_size(&state->inbox) > 0;
  const struct holt_dot missing = queued ? state->blocker : reported;
  if (missing.seq == 0 || holt_context_has(context, missing)) {
    state->stuck_at.origin = 0;
    return state->diverged ? 0 : UINT64_MAX;
  }
  const struct holt_dot have = { missing.origin,
                                 holt_context_seq(context, missing.origin) };
  if (!holt_dot_equal(have, state->stuck_at)) {
    state->stuck_at = have;
    state->stuck_ms = now->mono_ms;
  }
  const struct holt_peer *const source = source_of(replica, missing.origin);
  if (source == NULL || (source == peer && (queued || state->oldest.flushed))) {
    return 0;
  }
  return state->stuck_ms + patience_ms(replica);
}

static uint64_t
stalls_ms(const struct holt_replica *replica)
{
  const struct holt_pull *const pull = &holt_map_of(replica)->pull;
  return pull->moved_ms +
         ((replica->tuning.vector_interval_ms + replica->tuning.probe_ms)
          << pull->stalls);
}

void
holt__pull_abandon(struct holt_replica *replica)
{
  struct holt_map *const map = holt_map_of(replica);
  holt_map_peer(map->pull.peer)->retry_ms =
    replica->mono_ms + replica->tuning.vector_interval_ms;
  holt_map_peer(map->pull.peer)->pulled = map->pull.token;
  map->pull.peer = NULL;
  map->pull.actor = 0;
  map->work = true;
  holt__merge_discard(map);
}

static void
begin(struct holt_replica *replica, struct holt_peer *peer)
{
  struct holt_map *const map = holt_map_of(replica);
  map->merge = (struct holt_merge){ .phase = HOLT_MERGE_STAGING };
  map->pull =
    (struct holt_pull){ .peer = peer,
                        .actor = peer->actor,
                        .token = map->pull.token + 1,
                        .since_ms = replica->mono_ms,
                        .moved_ms = replica->mono_ms,
                        .moved_reports = holt_map_peer(peer)->reports,
                        .resend_ms = replica->mono_ms + patience_ms(replica),
                        .stalls = map->pull.stalls,
                        .request_due = true,
                        .blocker = holt_map_peer(peer)->blocker,
                        .reports = holt_map_peer(peer)->reports };
  holt_map_peer(peer)->diverged = false;
  holt_map_peer(peer)->retry_ms = replica->mono_ms;
  replica->counters.repairs++;
}

/* A snapshot has every dot that its sender named before the request.  If one is
 * still missing, the sender invented it, and asking again would never end. */
static void
refuse_invented(struct holt_replica *replica, struct holt_peer *peer,
                const struct holt_time *now)
{
  const struct holt_map *const map = holt_map_of(replica);
  struct holt_map_peer *const state = holt_map_peer(peer);
  if (!holt_context_has(&map->entries.context, map->pull.blocker) ||
      (holt__status_missing(replica, peer, now).seq != 0 &&
       state->oldest.number <= map->pull.reports)) {
    holt__refuse(replica, peer, HOLT_ERR_MALFORMED);
    holt__status_forget(replica, peer);
    holt_queue_drop(&state->inbox, replica->mem, state->inbox.end);
    state->blocker.seq = 0;
    state->retry_ms = now->mono_ms + replica->tuning.vector_interval_ms;
  }
}

static void
merged(struct holt_replica *replica, const struct holt_time *now)
{
  struct holt_map *const map = holt_map_of(replica);
  struct holt_actor *const actor =
    holt_rows_actor(&replica->rows, map->pull.actor);
  map->pull.actor = 0;
  map->pull.stalls = 0;
  replica->counters.changes_received += map->merge.changes;
  holt__status_announce(replica);
  if (actor == NULL) {
    return;
  }
  actor->repaired = true;
  actor->repaired_changes = map->merge.changes;
  actor->repaired_ms = now->mono_ms - map->pull.since_ms;
  replica->news = true;
  map->work = true;
  if (holt_way(actor) != NULL) {
    refuse_invented(replica, holt_way(actor), now);
  }
}

/* Abandoning a transfer loses its progress, so a slow one goes on unless
 * another peer could take its place. */
static void
watch(struct holt_replica *replica, bool has_alternative)
{
  struct holt_pull *const pull = &holt_map_of(replica)->pull;
  const uint64_t now_ms = replica->mono_ms;
  const bool ignored =
    holt_map_peer(pull->peer)->reports >=
    pull->moved_reports + ((uint64_t)HOLT_STALL_INTERVALS << pull->stalls);
  if (now_ms >= stalls_ms(replica) && (has_alternative || ignored)) {
    replica->counters.stalls++;
    pull->stalls += pull->stalls < HOLT_STALL_DOUBLINGS_MAX ? 1 : 0;
    holt__pull_abandon(replica);
  } else if (now_ms >= pull->resend_ms) {
    pull->request_due = true;
    pull->resend = true;
    pull->resend_ms =
      now_ms + 1 +
      holt_earlier(now_ms - pull->moved_ms,
                   HOLT_STALL_INTERVALS * replica->tuning.vector_interval_ms);
  }
}

void
holt__pull_poll(struct holt_replica *replica, const struct holt_time *now)
{
  struct holt_map *const map = holt_map_of(replica);
  struct holt_pull *const pull = &map->pull;
  pull->due_ms = UINT64_MAX;
  if (holt_map_is_merging(map)) {
    return;
  }
  if (pull->peer == NULL && pull->actor != 0) {
    merged(replica, now);
  } else if (pull->peer != NULL && !pull->peer->up) {
    holt__pull_abandon(replica);
  }
  struct holt_peer *first = NULL;
  uint64_t first_ms = UINT64_MAX;
  for (struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    const uint64_t needed =
      peer->up ? needed_ms(replica, peer, now) : UINT64_MAX;
    const uint64_t retry_ms = holt_map_peer(peer)->retry_ms;
    const uint64_t at_ms = needed > retry_ms ? needed : retry_ms;
    if (at_ms < first_ms && peer != pull->peer) {
      first = peer;
      first_ms = at_ms;
    }
  }
  if (pull->peer != NULL) {
    watch(replica, first_ms <= now->mono_ms);
  }
  if (first != NULL && map->merge.phase == HOLT_MERGE_IDLE &&
      replica->goodbye == 0) {
    pull->due_ms = first_ms;
    if (first_ms <= now->mono_ms) {
      begin(replica, first);
    }
  }
  pull->due_ms = pull->peer != NULL ? pull->resend_ms : pull->due_ms;
}

static void
write_known(const struct holt_entries *entries, struct holt_buf *out)
{
  const struct holt_context *const context = &entries->context;
  const uint64_t most = holt_earlier(entries->index.count, REQUEST_DOTS);
  uint32_t origin = context->count;
  for (size_t count = 0;
       origin > 0 && count < most && context->count - origin < REQUEST_STEPS;
       origin--) {
    if (holt_origin_at(context, origin)->first != 0) {
      holt_dot_write(out, holt_context_last(context, origin));
      count++;
    }
  }
}

bool
holt__pull_send(struct holt_replica *replica, struct holt_peer *peer,
                struct holt_effect *effect)
{
  struct holt_map *const map = holt_map_of(replica);
  const uint64_t pulled = holt_map_peer(peer)->pulled;
  struct holt_map_packet request = { .token = pulled, .offset = INT64_MAX };
  if (pulled == 0) {
    request = (struct holt_map_packet){ .token = map->pull.token,
                                        .offset = map->merge.offset,
                                        .last = map->pull.resend };
  }
  holt_buf_clear(&replica->out);
  holt_map_packet_write(&replica->out, HOLT_PACKET_MAP_PULL, &request);
  if (request.offset == 0) {
    write_known(&map->entries, &replica->out);
  }
  if (!holt__send(replica, peer, effect, LAST_MAP_PULL, replica->mono_ms)) {
    return false;
  }
  if (pulled == 0) {
    map->pull.request_due = false;
    map->pull.resend = false;
  }
  holt_map_peer(peer)->pulled = 0;
  return true;
}

int
holt__pull_apply(struct holt_replica *replica, const struct holt_peer *peer,
                 struct holt_message *message, const struct holt_time *now,
                 size_t *budget)
{
  struct holt_map *const map = holt_map_of(replica);
  const struct holt_map_packet *const chunk = &message->u.map;
  if (map->pull.peer != peer || chunk->token != map->pull.token ||
      chunk->offset + message->at < map->merge.offset) {
    replica->counters.duplicates++;
    return 0;
  }
  const int rv = holt__merge_stage(replica, message, now, budget);
  if (rv == HOLT_ERR_GAP) {
    replica->counters.gaps++;
    if (map->pull.gap_at != map->merge.offset + 1) {
      map->pull.gap_at = map->merge.offset + 1;
      map->pull.request_due = true;
      map->pull.resend = true;
    }
    return 0;
  }
  map->pull.moved_ms = now->mono_ms;
  map->pull.moved_reports = holt_map_peer(peer)->reports;
  map->pull.resend_ms = now->mono_ms + patience_ms(replica);
  map->pull.request_due = true;
  if (rv < 0) {
    holt__pull_abandon(replica);
  } else if (holt_map_is_merging(map)) {
    map->pull.peer = NULL;
    holt_map_peer(peer)->pulled = map->pull.token;
  }
  return rv;
}

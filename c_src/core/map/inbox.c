/* SPDX-License-Identifier: Apache-2.0 */
/* Causal delivery: a peer's deltas wait here until their dependencies are in
 * the context.  The sender's window bounds how many. */
#include <string.h>

#include "base/mutant.h"
#include "map/map_state.h"

int
holt__inbox_add(struct holt_replica *replica, struct holt_peer *peer,
                const struct holt_message *message)
{
  struct holt_map_peer *const state = holt_map_peer(peer);
  const struct holt_reader deltas = holt_message_items(message);
  const size_t size = holt_read_left(&deltas);
  if (size == 0 || !holt_map_accepts(replica, &message->u.map)) {
    return HOLT_ERR_MALFORMED;
  }
  if (message->u.map.offset + size <= state->received) {
    replica->counters.duplicates++;
    return 0;
  }
  if (holt_queue_size(&state->inbox) > HOLT_LOG_BYTES_MAX) {
    return HOLT_ERR_LIMIT;
  }
  uint8_t *const at = holt_queue_push(&state->inbox, replica->mem, size);
  if (at == NULL) {
    return HOLT_ERR_NOMEM;
  }
  memcpy(at, deltas.at, size);
  state->received = message->u.map.offset + size;
  return 0;
}

/* A dependency that is not in the context, or no dot. */
static struct holt_dot
blocker_of(const struct holt_context *context,
           const struct holt_map_delta *delta, struct holt_dot previous)
{
  struct holt_reader dots;
  struct holt_dot dot = previous;
  holt_reader_init(&dots, delta->depends.bytes,
                   holt_mutant(NOT_CAUSAL) ? 0 : delta->depends.size);
  while (holt_context_has(context, dot)) {
    if (holt_read_left(&dots) == 0) {
      return (struct holt_dot){ 0, 0 };
    }
    dot = holt_dot_read(&dots);
  }
  return dot;
}

/* 0: the delta is done with.  HOLT_ERR_BUSY: it waits.  HOLT_ERR_NOMEM. */
static int
deliver(struct holt_replica *replica, struct holt_peer *peer,
        struct holt_map_delta *delta, const struct holt_time *now)
{
  const struct holt_context *const context = &holt_entries_of(replica)->context;
  const struct holt_actor *writer = NULL;
  if (delta->dot.origin == 0) {
    delta->dot.origin = peer->actor;
    writer = holt_rows_actor(&replica->rows, peer->actor);
  }
  const struct holt_dot previous = {
    delta->dot.origin, delta->dot.seq - (delta->anchored ? 2 : 1)
  };
  if (holt_context_seq(context, previous.origin) > previous.seq) {
    return 0; /* A snapshot or a relay has brought it. */
  }
  if (previous.origin == replica->self->id) {
    holt__refuse(replica, peer, HOLT_ERR_MALFORMED);
    return 0;
  }
  holt_map_peer(peer)->blocker = blocker_of(context, delta, previous);
  if (holt_map_peer(peer)->blocker.seq != 0) {
    return HOLT_ERR_BUSY;
  }
  /* Another member reaches the writer only through this one. */
  const bool relay = writer != NULL &&
                     holt_presence_of(writer)->relay != NULL &&
                     !holt_mutant(NOT_RELAYED);
  const int rv = holt__map_apply_delta(replica, delta, relay);
  if (rv == 0) {
    holt_clock_observe(&replica->clock, delta->payload.stamp, now->mono_ms,
                       now->wall_ms);
    replica->counters.changes_received++;
    replica->counters.forwarded += relay ? 1 : 0;
    replica->counters.forwarded_bytes += relay ? holt_map_delta_size(delta) : 0;
  }
  return rv;
}

int
holt__inbox_apply(struct holt_replica *replica, struct holt_peer *peer,
                  const struct holt_time *now, size_t *budget)
{
  struct holt_map *const map = holt_map_of(replica);
  struct holt_map_peer *const state = holt_map_peer(peer);
  struct holt_queue *const inbox = &state->inbox;
  if (holt_queue_size(inbox) == 0 || holt_map_is_merging(map) ||
      !holt_context_has(&map->entries.context, state->blocker)) {
    return 0;
  }
  state->blocker.seq = 0;
  while (holt_queue_size(inbox) > 0 && *budget > 0) {
    struct holt_reader reader = holt_queue_read(inbox, inbox->start);
    const uint8_t *const start = reader.at;
    struct holt_map_delta delta;
    holt_map_delta_read(&reader, &delta);
    const size_t size = (size_t)(reader.at - start);
    const int rv = deliver(replica, peer, &delta, now);
    if (rv != 0) {
      return rv == HOLT_ERR_BUSY ? 0 : rv;
    }
    holt_spend(budget, 1 + size / HOLT_UNIT_BYTES +
                         delta.depends.size /
                           ((size_t)HOLT_UNIT_STEPS * HOLT_DOT_BYTES_MAX));
    holt_queue_drop(inbox, replica->mem, inbox->start + size);
    state->status_due = true;
    map->work = true; /* Other peers' deltas may have waited for this one. */
  }
  return 0;
}

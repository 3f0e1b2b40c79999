/* SPDX-License-Identifier: Apache-2.0 */
/* The log of deltas that peers have yet to apply.
 *
 * All peers share one bounded log, and each costs a cursor.  Nothing is sent
 * twice: a peer that misses a delta sees the gap and pulls a snapshot. */
#include "map/map_state.h"
#include "sync/pipeline.h"

/* While the pipeline is full, less than this waits for an acknowledgement. */
#define HOLD_BYTES 8192u

void
holt__outbox_append(struct holt_replica *replica,
                    const struct holt_map_delta *delta)
{
  struct holt_queue *const log = &holt_map_of(replica)->log;
  if (holt_queue_size(log) > HOLT_LOG_BYTES_MAX) {
    holt_queue_drop(log, replica->mem, log->end - HOLT_LOG_BYTES_MAX);
  }
  uint8_t *const at =
    holt_queue_push(log, replica->mem, holt_map_delta_size(delta));
  if (at != NULL) {
    holt_map_delta_write(at, delta);
  } else {
    holt__status_announce(replica);
  }
}

void
holt__outbox_trim(struct holt_replica *replica)
{
  struct holt_queue *const log = &holt_map_of(replica)->log;
  uint64_t needed = log->end;
  for (const struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    if (peer->up && holt_map_peer(peer)->sent >= log->start) {
      needed = holt_earlier(needed, holt_map_peer(peer)->consumed);
    }
  }
  holt_queue_drop(log, replica->mem, needed);
}

static bool
has_room(const struct holt_replica *replica, const struct holt_peer *peer)
{
  const struct holt_map_peer *const state = holt_map_peer(peer);
  return peer->up && !peer->busy &&
         state->sent - state->consumed <
           holt_earlier(replica->tuning.window_bytes, HOLT_LOG_BYTES_MAX);
}

bool
holt__outbox_wants(const struct holt_replica *replica,
                   const struct holt_peer *peer)
{
  const struct holt_map_peer *const state = holt_map_peer(peer);
  const uint64_t unsent = holt_map_of(replica)->log.end - state->sent;
  return unsent > 0 && has_room(replica, peer) &&
         (holt__pipeline_has_room(peer, &state->window) ||
          unsent >= HOLD_BYTES);
}

/* Encodes deltas from *offset on, advances it, and returns their number. */
static size_t
encode(struct holt_replica *replica, uint64_t *offset)
{
  const struct holt_queue *const log = &holt_map_of(replica)->log;
  const struct holt_map_packet packet = { .offset = *offset };
  struct holt_reader reader = { .at = NULL };
  size_t count = 0;
  holt_buf_clear(&replica->out);
  holt_map_packet_write(&replica->out, HOLT_PACKET_MAP_DELTAS, &packet);
  for (; *offset < log->end && count < HOLT_SLICE_ITEMS; count++) {
    if (reader.at == reader.end) {
      reader = holt_queue_read(log, *offset);
    }
    const uint8_t *const delta = reader.at;
    (void)holt_read_bytes(&reader, (size_t)holt_read_varint(&reader));
    const size_t size = (size_t)(reader.at - delta);
    if (count > 0 &&
        replica->out.size + size > replica->tuning.message_bytes_max) {
      break;
    }
    (void)holt_buf_put(&replica->out, delta, size);
    *offset += size;
  }
  return count;
}

bool
holt__outbox_send(struct holt_replica *replica, struct holt_peer *peer,
                  struct holt_effect *effect)
{
  const struct holt_queue *const log = &holt_map_of(replica)->log;
  const uint64_t from = holt_map_peer(peer)->sent;
  if (from < log->start) {
    holt_map_peer(peer)->sent = log->end;
    holt_map_peer(peer)->status_due = true;
    return false;
  }
  uint64_t to = from;
  const size_t count = encode(replica, &to);
  if (!holt__send(replica, peer, effect, LAST_MAP_DELTAS, replica->mono_ms)) {
    return false;
  }
  for (struct holt_peer *other = replica->peers; other != NULL;
       other = other->next) {
    struct holt_map_peer *const state = holt_map_peer(other);
    if (state->sent == from && has_room(replica, other)) {
      if (other != peer) {
        holt__send_also(replica, other, effect, LAST_MAP_DELTAS);
      }
      state->sent_before = from;
      state->sent = to;
      other->last_bytes = replica->out.size;
      holt__pipeline_sent(&state->window, to, other->last_bytes,
                          replica->mono_ms);
      replica->counters.batches_sent++;
      replica->counters.changes_sent += count;
    }
  }
  effect->changes = count;
  return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Anti-entropy, sending side: streams a snapshot to the peer that requested it,
 * a window at a time.  Lost chunks are sent again, go-back-N. */
#include <string.h>

#include "map/map_state.h"
#include "sync/repair.h"

#define SIZE_BYTES 4u

static void
close_snapshot(struct holt_replica *replica, struct holt_push *push)
{
  if (push->snapshot != NULL) {
    holt__snapshot_close(holt_map_of(replica), push->snapshot);
  }
  push->snapshot = NULL;
  push->wanted = false;
  holt_context_deinit(&push->known);
}

void
holt__push_end(struct holt_replica *replica, struct holt_peer *peer)
{
  struct holt_push *const push = &holt_map_peer(peer)->push;
  if (push->expires_ms != 0) {
    close_snapshot(replica, push);
    holt_queue_drop(&push->chunks, replica->mem, push->chunks.end);
    *push = (struct holt_push){ .token = push->token };
  }
}

static uint64_t
expiry_ms(const struct holt_replica *replica)
{
  return replica->mono_ms + 1 + replica->tuning.probe_ms +
         HOLT_SERVE_INTERVALS * replica->tuning.vector_interval_ms;
}

static const uint8_t *
chunk_at(const struct holt_push *push, uint64_t offset, size_t *size)
{
  struct holt_reader reader = holt_queue_read(&push->chunks, offset);
  *size = holt_read_u32be(&reader);
  return reader.at;
}

static void
acknowledge(struct holt_replica *replica, struct holt_push *push,
            const struct holt_map_packet *request)
{
  struct holt_queue *const chunks = &push->chunks;
  while (holt_queue_size(chunks) > 0) {
    size_t size;
    (void)chunk_at(push, chunks->start, &size);
    if (push->acked + size > request->offset) {
      break;
    }
    push->acked += size;
    holt_queue_drop(chunks, replica->mem, chunks->start + SIZE_BYTES + size);
  }
  if (request->last || push->next < chunks->start) {
    push->next = chunks->start;
  }
}

int
holt__push_request(struct holt_replica *replica, struct holt_peer *peer,
                   const struct holt_message *message)
{
  const struct holt_map_packet *const request = &message->u.map;
  struct holt_push *const push = &holt_map_peer(peer)->push;
  if (request->token == push->token && push->expires_ms != 0) {
    acknowledge(replica, push, request);
    push->reports = holt_map_peer(peer)->reports;
    push->expires_ms = expiry_ms(replica);
    if (request->offset == INT64_MAX) {
      holt__push_end(replica, peer);
    }
  }
  if (request->offset > 0 || request->token <= push->token) {
    return 0;
  }
  holt__push_end(replica, peer);
  *push = (struct holt_push){ .wanted = true,
                              .reports = holt_map_peer(peer)->reports,
                              .token = request->token,
                              .expires_ms = expiry_ms(replica) };
  holt_context_init(&push->known, replica->mem, replica->rows.seed);
  struct holt_reader reader = holt_message_items(message);
  while (holt_read_left(&reader) > 0) {
    const struct holt_dot dot = holt_dot_read(&reader);
    const uint32_t origin = holt_context_intern(&push->known, dot.origin);
    if (origin != 0) { /* Otherwise its entries are sent in full. */
      holt_context_advance(&push->known, origin, dot.seq);
    }
  }
  replica->counters.repairs_served++;
  return 0;
}

bool
holt__push_wants(const struct holt_replica *replica,
                 const struct holt_peer *peer)
{
  const struct holt_push *const push = &holt_map_peer(peer)->push;
  if (push->next < push->chunks.end) {
    return true;
  }
  return push->wanted &&
         (push->snapshot == NULL
            ? holt__snapshot_may_open(holt_map_of(replica))
            : holt_queue_size(&push->chunks) < replica->tuning.window_bytes);
}

/* Encodes a chunk into replica->out and keeps a copy.  False: out of memory. */
static bool
encode(struct holt_replica *replica, struct holt_push *push)
{
  struct holt_buf *const out = &replica->out;
  if (push->snapshot == NULL) {
    push->snapshot = holt__snapshot_open(replica);
  }
  const int rv = holt__snapshot_read(replica, push->snapshot, &push->known,
                                     push->token, out);
  uint8_t *const at = rv < 0 ? NULL
                             : holt_queue_push(&push->chunks, replica->mem,
                                               SIZE_BYTES + out->size);
  if (at != NULL) {
    holt_be_write(at, SIZE_BYTES, out->size);
    memcpy(at + SIZE_BYTES, out->data, out->size);
  }
  if (rv == 0) {
    close_snapshot(replica, push);
  }
  return at != NULL;
}

bool
holt__push_send(struct holt_replica *replica, struct holt_peer *peer,
                struct holt_effect *effect)
{
  struct holt_push *const push = &holt_map_peer(peer)->push;
  if (push->next < push->chunks.end) {
    size_t size;
    const uint8_t *const chunk = chunk_at(push, push->next, &size);
    holt_buf_clear(&replica->out);
    (void)holt_buf_put(&replica->out, chunk, size);
  } else if (!encode(replica, push)) {
    /* If nothing has been sent, the repeated request may start over. */
    push->token -= push->chunks.end == 0 ? 1 : 0;
    holt__push_end(replica, peer);
    return false;
  }
  if (!holt__send(replica, peer, effect, LAST_MAP_CHUNK, replica->mono_ms)) {
    return false;
  }
  push->previous = push->next;
  push->next += SIZE_BYTES + replica->out.size;
  return true;
}

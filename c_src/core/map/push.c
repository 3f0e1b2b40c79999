/* SPDX-License-Identifier: Apache-2.0 */
/* Anti-entropy, sending side: streams a snapshot to the peer that requested it,
 * a window at a time. */
#include "map/map_state.h"
#include "sync/repair.h"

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
    holt_buf_deinit(&push->chunk);
    *push = (struct holt_push){ .token = push->token };
  }
}

static uint64_t
expiry_ms(const struct holt_replica *replica)
{
  return replica->mono_ms + 1 + replica->tuning.probe_ms +
         HOLT_SERVE_INTERVALS * replica->tuning.vector_interval_ms;
}

int
holt__push_request(struct holt_replica *replica, struct holt_peer *peer,
                   const struct holt_message *message)
{
  const struct holt_map_packet *const request = &message->u.map;
  struct holt_push *const push = &holt_map_peer(peer)->push;
  if (request->offset > 0 || request->token == push->token) {
    if (push->wanted && request->token == push->token &&
        request->offset > push->acked) {
      push->acked = request->offset;
      push->expires_ms = expiry_ms(replica);
    }
    return 0;
  }
  holt__push_end(replica, peer);
  *push = (struct holt_push){ .wanted = true,
                              .token = request->token,
                              .expires_ms = expiry_ms(replica) };
  holt_context_init(&push->known, replica->mem, replica->rows.seed);
  holt_buf_init(&push->chunk, replica->mem, 0);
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
  if (push->unsent || !push->wanted) {
    return push->unsent;
  }
  return push->snapshot == NULL
           ? holt__snapshot_may_open(holt_map_of(replica))
           : holt_until(push->snapshot->offset, push->acked) <
               replica->tuning.window_bytes;
}

bool
holt__push_send(struct holt_replica *replica, struct holt_peer *peer,
                struct holt_effect *effect)
{
  struct holt_push *const push = &holt_map_peer(peer)->push;
  if (!push->unsent) {
    if (push->snapshot == NULL) {
      push->snapshot = holt__snapshot_open(replica);
    }
    const int rv = holt__snapshot_read(replica, push->snapshot, &push->known,
                                       push->token, &push->chunk);
    if (rv != HOLT_MORE) {
      close_snapshot(replica, push);
    }
    if (rv < 0) {
      return false; /* The peer times out and asks again. */
    }
  }
  /* A chunk cannot be encoded twice, so it is kept in case the link is busy. */
  holt_buf_clear(&replica->out);
  (void)holt_buf_put(&replica->out, push->chunk.data, push->chunk.size);
  push->unsent =
    !holt__send(replica, peer, effect, LAST_MAP_CHUNK, replica->mono_ms);
  return !push->unsent;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Decides how many small deltas may be in flight to a peer.
 *
 * Further changes wait for an acknowledgement and leave together, which saves
 * packets under load.  The wait lasts up to a round trip, so the limit grows
 * with the distance: a peer that answers within a millisecond gets one delta at
 * a time, and a distant one up to HOLT_INFLIGHT_MAX.  No timer is involved.
 *
 * The distance is the shortest recent round trip.  A mean would also grow with
 * the peer's load, and a busy peer needs fewer packets, not more. */
#include "sync/pipeline.h"

bool
holt__pipeline_has_room(const struct holt_peer *peer,
                        const struct holt_window *window)
{
  return window->count < HOLT_INFLIGHT_MAX &&
         window->count <= peer->trip_ms * HOLT_DELTAS_PER_MS;
}

void
holt__pipeline_sent(struct holt_window *window, uint64_t mark, size_t bytes,
                    uint64_t now_ms)
{
  holt__window_sent(window, mark, bytes);
  window->messages[window->count - 1].sent_ms = now_ms;
}

static void
note_trip(struct holt_peer *peer, uint64_t sent_ms, uint64_t now_ms)
{
  const uint64_t trip_ms = holt_until(now_ms, sent_ms);
  const bool is_stale = now_ms >= peer->trip_until_ms ||
                        sent_ms >= peer->acked_at_ms + HOLT_TRIP_PAUSE_MS;
  peer->acked_at_ms = now_ms;
  if (trip_ms <= peer->trip_ms || is_stale) {
    peer->trip_ms = trip_ms;
    peer->trip_until_ms = now_ms + HOLT_TRIP_KEPT_MS;
  }
}

void
holt__pipeline_acked(struct holt_peer *peer, struct holt_window *window,
                     uint64_t mark, uint64_t now_ms)
{
  for (uint32_t i = 0; i < window->count && window->messages[i].mark <= mark;
       i++) {
    note_trip(peer, window->messages[i].sent_ms, now_ms);
  }
  holt__window_acked(window, mark);
}

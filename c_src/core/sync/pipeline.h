/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HOLT_SYNC_PIPELINE_H
#define HOLT_SYNC_PIPELINE_H

#include "sync/sync.h"

/* Deltas in flight for each whole millisecond of a round trip, besides the
 * first one. */
#define HOLT_DELTAS_PER_MS 8u

/* A longer round trip replaces the known one only at this age, or after such a
 * pause in the traffic, when no queue can have caused it. */
#define HOLT_TRIP_KEPT_MS 30000u
#define HOLT_TRIP_PAUSE_MS 1000u

/* Returns whether a small delta may follow those in a window of this peer. */
bool holt__pipeline_has_room(const struct holt_peer *peer,
                             const struct holt_window *window);

/* Like holt__window_sent() and holt__window_acked(), and they measure the
 * peer's round trip. */
void holt__pipeline_sent(struct holt_window *window, uint64_t mark,
                         size_t bytes, uint64_t now_ms);
void holt__pipeline_acked(struct holt_peer *peer, struct holt_window *window,
                          uint64_t mark, uint64_t now_ms);

#endif /* HOLT_SYNC_PIPELINE_H */

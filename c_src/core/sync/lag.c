/* SPDX-License-Identifier: Apache-2.0 */
/* For how long has a peer lacked something of ours?
 *
 * When each change was made is written down nowhere.  But each peer has a mark,
 * our version at some moment: once that is acknowledged, whatever the peer
 * still lacks was made after that moment, and the next mark is set.
 *
 *     changes    1 2 3 4 5 6 7 8 9 10 11            acknowledged: 7
 *                      |         |     |
 *                    mark,     mark   now           it lacks 8, which is not
 *                    passed                         older than the mark at 4
 *
 * So under steady traffic the answer is at most about twice the truth, which is
 * then the time of an acknowledgement; and of a peer that has stopped it is
 * exact but for that.
 *
 * Cost:    a few words for each peer, a few comparisons at each poll. */
#include "sync/sync.h"

static void
mark(const struct holt_replica *replica, struct holt_lag *lag, uint64_t now_ms)
{
  lag->mark_seq = holt__version(replica, replica->self);
  lag->mark_ms = now_ms;
  lag->mark_bytes = replica->bytes_put;
}

void
holt__lag_look(const struct holt_replica *replica, struct holt_peer *peer,
               uint64_t now_ms)
{
  struct holt_lag *const lag = &peer->lag;
  const bool was_behind = lag->behind;
  lag->behind =
    holt__acked(replica, peer) < holt__version(replica, replica->self);
  if (lag->behind && was_behind && holt__acked(replica, peer) < lag->mark_seq) {
    return;
  }
  /* A change after a pause is noticed at once, whenever the pause began. */
  lag->since_ms = was_behind ? lag->mark_ms : now_ms;
  lag->since_bytes = lag->mark_bytes;
  mark(replica, lag, now_ms);
}

uint64_t
holt__lag_ms(const struct holt_peer *peer, uint64_t now_ms)
{
  const struct holt_lag *const lag = &peer->lag;
  return lag->behind && now_ms > lag->since_ms ? now_ms - lag->since_ms : 0;
}

uint64_t
holt__lag_bytes(const struct holt_replica *replica,
                const struct holt_peer *peer)
{
  return holt__acked(replica, peer) < holt__version(replica, replica->self)
           ? replica->bytes_put - peer->lag.since_bytes
           : 0;
}

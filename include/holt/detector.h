/* SPDX-License-Identifier: Apache-2.0 */
/* Failure detector: finds nodes that have gone silent on an open connection.
 *
 * A host has one detector for all its replicas, and one contact per connected
 * node.  Like a replica, the detector does no input or output:
 *
 *     a heartbeat arrives   holt_detector_heard()
 *     the timer fires       holt_detector_tick(); then, for each contact:
 *                             if holt_detector_is_overdue():
 *                               holt_detector_traffic()
 *                             send a heartbeat, if the tick has asked for it
 *                           restart the timer with holt_detector_sleep()
 *
 * The host passes a silent node to holt_replica_peer_silent(), and to
 * holt_replica_peer_up() when it is alive again.  It leaves the connection
 * open.
 *
 * Any traffic is a sign of life, because large messages delay the heartbeats
 * behind them.  Silence is measured on a clock that stops while the host does
 * not run, so a host that wakes from a pause accuses no other node.
 *
 * Memory: the host owns the structs, and may copy them.  Fields are private.
 */
#ifndef HOLT_DETECTOR_H
#define HOLT_DETECTOR_H

#include <stdint.h>

#include <holt/error.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The default time after which a node is silent, and its range. */
#define HOLT_SILENCE_MS 8000u
#define HOLT_SILENCE_MS_MIN 100u
#define HOLT_SILENCE_MS_MAX 3600000u

enum holt_contact_state {
  HOLT_CONTACT_ALIVE,
  HOLT_CONTACT_SUSPECT, /* After half of silence_ms: give it no new work. */
  HOLT_CONTACT_SILENT
};

struct holt_detector {
  uint64_t silence_ms;
  uint64_t tick_ms; /* The host's time at the last tick, */
  uint64_t due_ms;  /* and when the next one should come. */
  uint64_t beat_ms; /* When the next heartbeats are due. */
  uint64_t ran_ms;  /* The clock without pauses, at the last tick. */
  uint64_t woke_ms; /* That clock at the end of the last pause. */
};

struct holt_contact {
  uint64_t heard_ms;   /* On the detector's clock without pauses. */
  uint64_t ping_ms;    /* The next ping is not due before this time. */
  uint64_t traffic;    /* The last reading of the host's counter. */
  uint64_t silence_ms; /* The node's own setting; 0 before its heartbeat. */
  enum holt_contact_state state;
  bool sampled; /* There has been a reading since the last heartbeat. */
};

HOLT_API void holt_detector_init(struct holt_detector *detector,
                                 uint64_t silence_ms, uint64_t now_ms);

/* Begins to watch a node, which counts as alive now. */
HOLT_API void holt_detector_watch(const struct holt_detector *detector,
                                  struct holt_contact *contact,
                                  uint64_t now_ms);

/* Records a heartbeat, which carries its sender's silence_ms. */
HOLT_API void holt_detector_heard(const struct holt_detector *detector,
                                  struct holt_contact *contact,
                                  uint64_t silence_ms, uint64_t now_ms);

/* Advances the clock.  Returns true if heartbeats are due to all nodes. */
HOLT_API bool holt_detector_tick(struct holt_detector *detector,
                                 uint64_t now_ms);

/* Returns true if the node's heartbeat is missing at this tick. */
HOLT_API bool holt_detector_is_overdue(const struct holt_detector *detector,
                                       const struct holt_contact *contact);

/* Updates the state of an overdue node.  traffic is a counter that changes
 * whenever something arrives from it.  Returns true if the host should send a
 * ping: a request that even a node without a detector answers. */
HOLT_API bool holt_detector_traffic(const struct holt_detector *detector,
                                    struct holt_contact *contact,
                                    uint64_t traffic);

/* Ends a tick, and returns the milliseconds until the next one.  any_overdue
 * says whether a contact was overdue. */
HOLT_API uint64_t holt_detector_sleep(struct holt_detector *detector,
                                      bool any_overdue);

HOLT_API enum holt_contact_state holt_contact_state(
  const struct holt_contact *contact);

/* Returns how much later than this host a silent node may notice the silence.
 * A node that has never sent a heartbeat notices only that the connection
 * closes, which takes at most close_ms. */
HOLT_API uint64_t holt_detector_lag_ms(const struct holt_detector *detector,
                                       const struct holt_contact *contact,
                                       uint64_t close_ms);

#ifdef __cplusplus
}
#endif

#endif /* HOLT_DETECTOR_H */

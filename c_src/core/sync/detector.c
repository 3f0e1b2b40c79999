/* SPDX-License-Identifier: Apache-2.0 */
/* The node-level failure detector.  All times are fractions of silence_ms. */
#include <holt/detector.h>

#include "base/mutant.h"

static uint64_t
within_range(uint64_t silence_ms)
{
  if (silence_ms < HOLT_SILENCE_MS_MIN) {
    return HOLT_SILENCE_MS_MIN;
  }
  return silence_ms < HOLT_SILENCE_MS_MAX ? silence_ms : HOLT_SILENCE_MS_MAX;
}

/* Between two heartbeats. */
static uint64_t
interval_ms(uint64_t silence_ms)
{
  return silence_ms / 5;
}

/* Between two ticks while a heartbeat is missing. */
static uint64_t
step_ms(uint64_t silence_ms)
{
  return silence_ms / 40;
}

/* The clock without pauses.  It stops at the time when a tick is due. */
static uint64_t
running_ms(const struct holt_detector *detector, uint64_t now_ms)
{
  const uint64_t until_ms =
    now_ms < detector->due_ms || holt_mutant(PAUSE_COUNTED) ? now_ms
                                                            : detector->due_ms;
  return detector->ran_ms +
         (until_ms > detector->tick_ms ? until_ms - detector->tick_ms : 0);
}

static uint64_t
quiet_ms(const struct holt_detector *detector,
         const struct holt_contact *contact)
{
  return detector->ran_ms > contact->heard_ms
           ? detector->ran_ms - contact->heard_ms
           : 0;
}

void
holt_detector_init(struct holt_detector *detector, uint64_t silence_ms,
                   uint64_t now_ms)
{
  *detector = (struct holt_detector){ .silence_ms = within_range(silence_ms),
                                      .tick_ms = now_ms,
                                      .due_ms = now_ms,
                                      .beat_ms = now_ms };
}

void
holt_detector_watch(const struct holt_detector *detector,
                    struct holt_contact *contact, uint64_t now_ms)
{
  *contact = (struct holt_contact){ .heard_ms = running_ms(detector, now_ms) };
}

void
holt_detector_heard(const struct holt_detector *detector,
                    struct holt_contact *contact, uint64_t silence_ms,
                    uint64_t now_ms)
{
  holt_detector_watch(detector, contact, now_ms);
  contact->silence_ms = within_range(silence_ms);
}

bool
holt_detector_tick(struct holt_detector *detector, uint64_t now_ms)
{
  const uint64_t between_ms = interval_ms(detector->silence_ms);
  /* A timer that is slightly late is normal, and must not slow the clock. */
  const bool paused = now_ms > detector->due_ms + between_ms / 2;
  detector->due_ms = paused ? detector->due_ms : now_ms;
  detector->ran_ms = running_ms(detector, now_ms);
  detector->tick_ms = now_ms;
  if (paused && !holt_mutant(PAUSE_COUNTED)) {
    detector->woke_ms = detector->ran_ms;
  }
  if (now_ms < detector->beat_ms) {
    return false;
  }
  detector->beat_ms = now_ms + between_ms;
  return true;
}

bool
holt_detector_is_overdue(const struct holt_detector *detector,
                         const struct holt_contact *contact)
{
  const uint64_t silence_ms = detector->silence_ms;
  return contact->sampled || quiet_ms(detector, contact) >=
                               interval_ms(silence_ms) + step_ms(silence_ms);
}

bool
holt_detector_traffic(const struct holt_detector *detector,
                      struct holt_contact *contact, uint64_t traffic)
{
  const uint64_t silence_ms = detector->silence_ms;
  if (contact->sampled && traffic != contact->traffic &&
      !holt_mutant(TRAFFIC_IGNORED)) {
    contact->heard_ms = detector->ran_ms;
    contact->state = HOLT_CONTACT_ALIVE;
  }
  contact->sampled = true;
  contact->traffic = traffic;

  /* After a pause, input may still be waiting to be read. */
  const uint64_t awake_ms = detector->ran_ms - detector->woke_ms;
  const uint64_t quiet = quiet_ms(detector, contact);
  if (quiet >= silence_ms && awake_ms >= silence_ms / 4) {
    contact->state = HOLT_CONTACT_SILENT;
  } else if (quiet >= silence_ms / 2 && awake_ms >= step_ms(silence_ms) &&
             contact->state == HOLT_CONTACT_ALIVE) {
    contact->state = HOLT_CONTACT_SUSPECT;
  }

  if (quiet < interval_ms(silence_ms) || detector->ran_ms < contact->ping_ms ||
      holt_mutant(NEVER_PINGS)) {
    return false;
  }
  contact->ping_ms = detector->ran_ms + interval_ms(silence_ms);
  return true;
}

uint64_t
holt_detector_sleep(struct holt_detector *detector, bool any_overdue)
{
  const uint64_t silence_ms = detector->silence_ms;
  const uint64_t next_ms =
    detector->tick_ms +
    (any_overdue ? step_ms(silence_ms) : (interval_ms(silence_ms) + 1) / 2);
  detector->due_ms = next_ms < detector->beat_ms ? next_ms : detector->beat_ms;
  return detector->due_ms - detector->tick_ms;
}

enum holt_contact_state
holt_contact_state(const struct holt_contact *contact)
{
  return contact->state;
}

/* This host may have missed the node's last traffic, which it reads only once a
 * heartbeat is overdue.  And if only one direction fails, TCP may deliver one
 * more heartbeat to the node. */
uint64_t
holt_detector_lag_ms(const struct holt_detector *detector,
                     const struct holt_contact *contact, uint64_t close_ms)
{
  const uint64_t ours_ms = detector->silence_ms;
  const uint64_t missed_ms = interval_ms(ours_ms) * 3 / 2 + step_ms(ours_ms);
  const uint64_t theirs_ms =
    contact->silence_ms != 0
      ? contact->silence_ms + step_ms(contact->silence_ms)
      : close_ms;
  const uint64_t late_ms = missed_ms + interval_ms(ours_ms) + theirs_ms;
  return late_ms > ours_ms ? late_ms - ours_ms : 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The host admits a member before its names become visible.
 *
 * A member that returns from a netsplit may run stale copies of supervised
 * children.  Only the host can know, since the supervisor is another replica.
 * The member's rows are replicated meanwhile, but hidden. */
#include "base/mutant.h"
#include "sync/liveness.h"

void
holt_replica_require_admission(struct holt_replica *replica, uint64_t limit_ms)
{
  replica->admission_ms = limit_ms;
}

/* An unknown member may have joined the other side during the netsplit.  But to
 * a replica that is joining, the whole cluster is unknown. */
static bool
may_come_from_a_netsplit(const struct holt_replica *replica,
                         const struct holt_actor *actor, uint64_t now_ms)
{
  const enum holt_news said = holt_presence_of(actor)->said;
  if (said == HOLT_NEWS_NONE) {
    return replica->met &&
           now_ms >= replica->met_ms + replica->tuning.vector_interval_ms;
  }
  return said == HOLT_NEWS_ABSENT;
}

void
holt__admission_begin(struct holt_replica *replica, struct holt_actor *actor,
                      uint64_t now_ms)
{
  holt_presence_of(actor)->admitted = 0;
  if (replica->admission_ms != 0 &&
      may_come_from_a_netsplit(replica, actor, now_ms)) {
    holt_presence_of(actor)->admit_ms = now_ms + replica->admission_ms;
  }
}

uint64_t
holt__hidden_until_ms(const struct holt_actor *actor)
{
  const struct holt_presence *const presence = holt_presence_of(actor);
  const bool has_written = actor->wanted_version != 0 || actor->row_count != 0;
  return has_written && presence->admit_ms > presence->hold_ms
           ? presence->admit_ms
           : presence->hold_ms;
}

uint64_t
holt_replica_admission(const struct holt_replica *replica, uint64_t id)
{
  const struct holt_actor *const actor = holt_rows_actor(&replica->rows, id);
  if (actor == NULL || actor->shown || !holt_present(actor)) {
    return 0;
  }
  return holt_presence_of(actor)->admit_ms;
}

void
holt_replica_admit(struct holt_replica *replica, const struct holt_time *now,
                   uint64_t id, uint64_t ticket, uint64_t version)
{
  const uint64_t current = holt_replica_admission(replica, id);
  if (current == 0 || (ticket != current && !holt_mutant(ANY_TICKET))) {
    return;
  }
  struct holt_actor *const actor = holt_rows_actor(&replica->rows, id);
  holt_presence_of(actor)->admit_ms = 0;
  /* Not in wanted_version, which a hello that is on its way would lower. */
  holt_presence_of(actor)->admitted = version;
  holt__actor_show(replica, actor, now);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A host that admits returning members late, twice, with outdated tickets or
 * never.  The other checks of the model hold for such a host too. */
#include <inttypes.h>

#include "sim_core.h"

#define ADMIT_PERCENT 10u
#define OUTDATED_PERCENT 30u

static void
admit(struct sim *sim, unsigned at, struct sim_log *log)
{
  struct sim_admission *const admission = &log->seen[at].admission;
  const uint64_t ticket = sim_percent(sim, OUTDATED_PERCENT)
                            ? admission->outdated
                            : admission->ticket;
  const struct holt_time now = sim_time(sim, at);
  sim_trace(sim, "n%u admits n%u with ticket %" PRIu64, at, log->node, ticket);
  if (ticket == admission->ticket) {
    admission->outdated = ticket;
    admission->ticket = 0;
    admission->version = log->version;
    sim->total.admissions++;
  }
  holt_replica_admit(sim->nodes[at].replica, &now, log->actor, ticket,
                     log->version);
}

void
sim_admission_act(struct sim *sim, unsigned at)
{
  for (struct sim_log *log = sim->logs; log != NULL; log = log->next) {
    const struct sim_seen *const seen = &log->seen[at];
    if (seen->life == sim->nodes[at].log->actor &&
        seen->admission.ticket != 0 && sim_percent(sim, ADMIT_PERCENT)) {
      admit(sim, at, log);
      sim_touched(sim, at);
    }
  }
}

/* A copy without rows has no stale name to show. */
static void
check_shown(struct sim *sim, unsigned at, const struct sim_copy *copy,
            const struct sim_log *log)
{
  const struct sim_admission *const admission = &log->seen[at].admission;
  if (copy->row_count == 0) {
    return;
  }
  if (sim_time(sim, at).mono_ms < admission->ticket) {
    sim_fail(sim, "n%u shows n%u before its admission", at, log->node);
  } else if (copy->version < admission->version) {
    sim_fail(sim, "n%u shows n%u at %" PRIu64 ", admitted at %" PRIu64, at,
             log->node, copy->version, admission->version);
  }
}

void
sim_admission_look(struct sim *sim, unsigned at, const struct sim_copy *copy,
                   struct sim_log *log)
{
  struct sim_admission *const admission = &log->seen[at].admission;
  if (log->seen[at].appears) {
    check_shown(sim, at, copy, log);
  }
  const uint64_t ticket =
    holt_replica_admission(sim->nodes[at].replica, copy->id);
  if (admission->ticket != 0 && admission->ticket != ticket) {
    admission->outdated = admission->ticket;
  }
  if (copy->shown || !copy->present) {
    admission->version = 0;
  }
  admission->ticket = ticket;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Local processes, and changes to the rows of the local actor. */
#include "base/invariant.h"
#include "base/mutant.h"
#include "sync/sync.h"

/*--------------------------------------------------------------------
 * Local processes */

int
holt_replica_owner_add(struct holt_replica *replica, uint32_t id,
                       uint32_t serial, uint64_t host)
{
  holt_assert(host != 0);

  uint32_t local = holt_rows_local(&replica->rows, id, serial);
  if (local != 0) {
    return holt_local_at(&replica->rows, local)->dead ? HOLT_ERR_DEAD
                                                      : HOLT_ERR_EXISTS;
  }
  return holt_rows_local_add(&replica->rows, id, serial, host, &local);
}

bool
holt_replica_owner_forget(struct holt_replica *replica, uint32_t id,
                          uint32_t serial)
{
  const uint32_t ref = holt_rows_local(&replica->rows, id, serial);
  if (ref == 0 || holt_local_at(&replica->rows, ref)->dead) {
    return true;
  }
  if (holt_local_at(&replica->rows, ref)->rows != 0) {
    return false;
  }
  holt_rows_local_remove(&replica->rows, ref);
  return true;
}

void
holt_replica_owner_dead(struct holt_replica *replica, uint32_t id,
                        uint32_t serial)
{
  const uint32_t ref = holt_rows_local(&replica->rows, id, serial);
  if (ref != 0) {
    struct holt_local *const local = holt_local_at(&replica->rows, ref);
    if (!local->dead) {
      local->dead = true;
      local->next_dead = replica->dead_owners;
      replica->dead_owners = ref;
    }
  }
}

/*--------------------------------------------------------------------
 * Own rows */

static void
own_moved_to(struct holt_replica *replica, uint64_t seq)
{
  replica->self->version = seq;
  replica->self->cursor = seq;
}

void
holt__own_put(struct holt_replica *replica, const struct holt_row_spec *spec)
{
  replica->bytes_put += spec->key_size + spec->value_size;
  own_moved_to(replica, spec->seq);
}

void
holt__own_remove(struct holt_replica *replica, uint32_t ref,
                 enum holt_reason why)
{
  const struct holt_row *const row = holt_row_at(&replica->rows, ref);
  holt_assert(holt_row_actor(&replica->rows, row) == replica->self);

  const uint64_t seq = replica->self->version + 1;
  holt_deaths_append(&replica->deaths, seq, holt_row_birth(row), why);
  holt_rows_remove(&replica->rows, ref, why);
  own_moved_to(replica, seq);
}

void
holt__free_dead_owners(struct holt_replica *replica, size_t *budget)
{
  while (replica->dead_owners != 0 && *budget > 0) {
    const uint32_t ref = replica->dead_owners;
    struct holt_local *const local = holt_local_at(&replica->rows, ref);
    while (local->rows != 0 && *budget > 0) {
      if (holt_mutant(SLICE_BY_KEY)) {
        const uint32_t winner =
          holt_rows_winner_beside(&replica->rows, local->rows);
        if (winner != 0 &&
            holt_row_actor(&replica->rows,
                           holt_row_at(&replica->rows, winner)) ==
              replica->self) {
          holt__own_remove(replica, winner, HOLT_REASON_DOWN);
        }
      }
      if (local->rows == 0) {
        break;
      }
      holt__own_remove(replica, local->rows, HOLT_REASON_DOWN);
      (*budget)--;
    }
    if (local->rows == 0) {
      replica->dead_owners = local->next_dead;
      holt_rows_local_remove(&replica->rows, ref);
      *budget -= *budget > 0 ? 1 : 0;
    }
  }
}

bool
holt_replica_reap(struct holt_replica *replica)
{
  size_t budget = HOLT_SLICE_ROWS;
  holt__free_dead_owners(replica, &budget);
  return replica->dead_owners != 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Writes to the registry: local registrations, and those of peers. */
#include "base/mutant.h"
#include "registry/registry_state.h"

/* The processes of our rows of this key that hold it, or held it, are known to
 * be dead: make an end of those rows now. */
static void
own_remove_dead(struct holt_replica *replica, const uint8_t *key,
                size_t key_size)
{
  struct holt_walk walk = { .active = false };
  holt_walk_start(
    &replica->rows, &walk,
    holt_rows_first_of(&replica->rows, key, key_size, replica->self),
    HOLT_WALK_KEY);
  while (walk.at != 0) {
    const uint32_t ref = walk.at;
    const struct holt_row *const row = holt_row_at(&replica->rows, ref);
    if (holt_row_actor(&replica->rows, row) != replica->self ||
        (row->birth_flags & HOLT_ROW_STANDBY) != 0) {
      break;
    }
    if (holt_row_local(&replica->rows, row)->dead) {
      /* The walk moves on. */
      holt__own_remove(replica, ref, HOLT_REASON_DOWN);
    } else {
      holt_walk_next(&replica->rows, &walk);
    }
  }
  holt_walk_stop(&replica->rows, &walk);
}

/* May it take the place of the holder?  Where the rules differ, who keeps the
 * oldest cannot outrank who keeps the newest. */
static int
replace_check(const struct holt_replica *replica,
              const struct holt_registration *registration,
              const struct holt_row *holder)
{
  if ((registration->flags & HOLT_REGISTER_STANDBY) != 0) {
    return HOLT_ERR_UNSUPPORTED;
  }
  if (holder == NULL) {
    return HOLT_ERR_NOT_FOUND;
  }
  const struct holt_actor *const actor = holt_row_actor(&replica->rows, holder);
  if (actor->id != registration->replaces_actor ||
      holt_row_birth(holder) != registration->replaces_birth) {
    return HOLT_ERR_EXISTS;
  }
  const bool outranked = (holder->birth_flags & HOLT_ROW_STANDBY) != 0 ||
                         !holt_rule_outranks(actor->rule, replica->self->rule);
  if (!outranked) {
    return HOLT_ERR_POLICY;
  }
  /* Nothing outranks the ends of time, which only a broken peer stamps. */
  return holder->stamp == 0 || holder->stamp >= HOLT_STAMP_MAX ? HOLT_ERR_LIMIT
                                                               : 0;
}

/* May this be registered?  holder is who has the key, or NULL. */
static int
register_check(const struct holt_replica *replica,
               const struct holt_registration *registration,
               const struct holt_row *holder)
{
  const uint32_t ref =
    holt_rows_local(&replica->rows, registration->id, registration->serial);
  if (ref == 0) {
    return HOLT_ERR_NOT_FOUND;
  }
  if (holt_local_at(&replica->rows, ref)->dead) {
    return HOLT_ERR_DEAD;
  }
  if (registration->value_size > replica->tuning.value_bytes_max) {
    return HOLT_ERR_TOO_LARGE;
  }
  if (replica->rows.kind != HOLT_KIND_UNIQUE) {
    return 0;
  }
  if ((registration->flags & HOLT_REGISTER_REPLACES) != 0) {
    return replace_check(replica, registration, holder);
  }
  const bool standby = (registration->flags & HOLT_REGISTER_STANDBY) != 0;
  return holder != NULL && !standby ? HOLT_ERR_EXISTS : 0;
}

/* What the row says of itself.  One that takes another's place is as early as
 * that: no node makes more of a name by handing it on. */
static uint8_t
register_flags(const struct holt_replica *replica,
               const struct holt_registration *registration,
               const struct holt_row *replaced)
{
  if (replica->rows.kind != HOLT_KIND_UNIQUE) {
    return 0;
  }
  uint8_t flags = 0;
  if ((registration->flags & HOLT_REGISTER_STANDBY) != 0) {
    flags |= HOLT_ROW_STANDBY;
  }
  if (replaced != NULL) {
    flags |= HOLT_ROW_REPLACES;
  }
  const bool early = replaced != NULL
                       ? (replaced->birth_flags & HOLT_ROW_EARLY) != 0
                       : !replica->met;
  if (early && !holt_mutant(MARK_IGNORED)) {
    flags |= HOLT_ROW_EARLY;
  }
  return flags;
}

/* The stamp of a new row: now; or, for one that takes another's place, one that
 * outranks it. */
static uint64_t
register_stamp(struct holt_replica *replica, const struct holt_time *now,
               const struct holt_row *replaced, uint8_t flags)
{
  if (replaced != NULL && ((flags & HOLT_ROW_EARLY) != 0 ||
                           replica->self->rule == HOLT_RULE_OLDEST)) {
    return replaced->stamp - 1;
  }
  const uint64_t stamp =
    holt_clock_tick(&replica->clock, now->mono_ms, now->wall_ms);
  return replaced != NULL && stamp <= replaced->stamp ? replaced->stamp + 1
                                                      : stamp;
}

/* The latest stamp of the absent members' rows of this key, or 0. */
static uint64_t
hidden_stamp(struct holt_rows *rows, const struct holt_row_spec *spec)
{
  struct holt_walk walk = { .active = false };
  uint64_t latest = 0;
  holt_walk_start(rows, &walk, holt_rows_first(rows, spec->key, spec->key_size),
                  HOLT_WALK_KEY);
  while (walk.at != 0) {
    const struct holt_row *const row = holt_row_at(rows, walk.at);
    if (!holt_row_actor(rows, row)->shown && row->stamp > latest) {
      latest = row->stamp;
    }
    holt_walk_leap(rows, &walk);
  }
  holt_walk_stop(rows, &walk);
  return latest;
}

/* Expresses a rank in the stamp and flags of a plain row, which is all that
 * peers compare.  Under every rule, early rows rank by age. */
static void
apply_rank(struct holt_replica *replica, struct holt_rank rank,
           struct holt_row_spec *spec)
{
  const bool keeps_oldest = replica->self->rule == HOLT_RULE_OLDEST;
  if (rank.type == HOLT_RANK_EPOCH && keeps_oldest) {
    /* The first minutes of 1970, and earlier for each later epoch.  A first
     * start is no successor of a hidden row, which therefore stays older. */
    const uint64_t hidden =
      rank.number == 1 ? hidden_stamp(&replica->rows, spec) : 0;
    spec->stamp = hidden != 0 ? holt_earlier(spec->stamp, hidden + 1)
                              : (UINT64_C(1) << 32) - (uint32_t)rank.number;
  } else if (rank.type == HOLT_RANK_AGE || rank.type == HOLT_RANK_FIRST) {
    if (rank.number != 0) {
      spec->stamp = holt_earlier(spec->stamp, rank.number);
    }
    /* A first start beside a hidden row follows a child that has ended. */
    if (!keeps_oldest && (rank.type == HOLT_RANK_AGE ||
                          hidden_stamp(&replica->rows, spec) == 0)) {
      spec->flags |= HOLT_ROW_EARLY;
    }
  }
}

int
holt_replica_register(struct holt_replica *replica, const struct holt_time *now,
                      const struct holt_registration *registration,
                      uint64_t *birth)
{
  const struct holt_rank plain = { .type = HOLT_RANK_PLAIN };
  return holt_replica_register_ranked(replica, now, registration, plain, birth);
}

int
holt_replica_register_ranked(struct holt_replica *replica,
                             const struct holt_time *now,
                             const struct holt_registration *registration,
                             struct holt_rank rank, uint64_t *birth)
{
  const uint32_t winner =
    replica->rows.kind != HOLT_KIND_UNIQUE
      ? 0
      : holt_rows_winner(&replica->rows, registration->key,
                         registration->key_size);
  const struct holt_row *const holder =
    winner == 0 ? NULL : holt_row_at(&replica->rows, winner);
  int rv = register_check(replica, registration, holder);
  if (rv != 0) {
    return rv;
  }
  const bool replaces =
    (registration->flags & HOLT_REGISTER_REPLACES) != 0 && holder != NULL;
  const struct holt_row *const replaced = replaces ? holder : NULL;
  const uint8_t flags = register_flags(replica, registration, replaced);
  const uint64_t seq = replica->self->version + 1;
  struct holt_row_spec spec = {
    .seq = seq,
    .birth = seq,
    .stamp = register_stamp(replica, now, replaced, flags),
    .key = registration->key,
    .key_size = registration->key_size,
    .value = registration->value,
    .value_size = registration->value_size,
    .owner_id = registration->id,
    .owner_serial = registration->serial,
    .flags = flags,
    .replaces_actor = replaces ? registration->replaces_actor : 0,
    .replaces_birth = replaces ? registration->replaces_birth : 0
  };
  if (replica->rows.kind == HOLT_KIND_UNIQUE && registration->flags == 0) {
    apply_rank(replica, rank, &spec);
  }
  uint32_t row;
  rv = holt_rows_put(&replica->rows, replica->self, &spec, &row);
  if (rv != 0) {
    return rv;
  }
  holt__own_put(replica, &spec);
  /* After the birth, so that nobody ever sees the name without a holder. */
  if (replaces && registration->replaces_actor == replica->self->id) {
    holt__own_remove(replica,
                     holt_rows_born(&replica->rows, replica->self,
                                    registration->replaces_birth),
                     HOLT_REASON_GIVEN_AWAY);
  }
  if (replica->rows.kind == HOLT_KIND_UNIQUE &&
      holt_row_shared(&replica->rows, holt_row_at(&replica->rows, row))) {
    own_remove_dead(replica, spec.key, spec.key_size);
    holt__contest_look(replica, row);
  }
  if (birth != NULL) {
    *birth = seq;
  }
  return 0;
}

/* Our row of this birth, of a process that is not known to be dead, or 0. */
static uint32_t
own_born(const struct holt_replica *replica, uint64_t birth)
{
  const uint32_t ref = holt_rows_born(&replica->rows, replica->self, birth);
  const bool alive =
    ref != 0 &&
    !holt_row_local(&replica->rows, holt_row_at(&replica->rows, ref))->dead;
  return alive ? ref : 0;
}

/* Whether a row with the fields `next` would rank as `row` does.  Where the
 * newest wins, a row that is not early already beats its predecessors. */
static bool
has_rank(const struct holt_replica *replica, const struct holt_row *row,
         const struct holt_row_spec *next)
{
  const bool early = (next->flags & HOLT_ROW_EARLY) != 0;
  if (replica->self->rule == HOLT_RULE_OLDEST) {
    return row->stamp == next->stamp;
  }
  return early == ((row->birth_flags & HOLT_ROW_EARLY) != 0) &&
         (!early || row->stamp == next->stamp);
}

int
holt_replica_rerank(struct holt_replica *replica, const struct holt_time *now,
                    uint64_t birth, struct holt_rank rank)
{
  struct holt_rows *const rows = &replica->rows;
  const uint32_t old = own_born(replica, birth);
  if (old == 0) {
    return HOLT_ERR_NOT_FOUND;
  }
  struct holt_row_spec spec;
  holt_row_spec_of(rows, holt_row_at(rows, old), &spec);
  if (rows->kind != HOLT_KIND_UNIQUE || (spec.flags & HOLT_ROW_STANDBY) != 0) {
    return 0;
  }
  spec.seq = replica->self->version + 1;
  spec.birth = spec.seq;
  spec.stamp = holt_clock_tick(&replica->clock, now->mono_ms, now->wall_ms);
  spec.flags = HOLT_ROW_REPLACES | (replica->met ? 0 : HOLT_ROW_EARLY);
  spec.replaces_actor = replica->self->id;
  spec.replaces_birth = birth;
  apply_rank(replica, rank, &spec);
  if (has_rank(replica, holt_row_at(rows, old), &spec)) {
    return 0;
  }
  uint32_t row;
  const int rv = holt_rows_put(rows, replica->self, &spec, &row);
  if (rv == 0) {
    holt__own_put(replica, &spec);
    holt__own_remove(replica, old, HOLT_REASON_GIVEN_AWAY);
    holt__key_settle(replica, row);
  }
  return rv;
}

static int
take_away(struct holt_replica *replica, uint64_t birth, enum holt_reason why,
          uint64_t *seq)
{
  const uint32_t row = own_born(replica, birth);
  if (row == 0) {
    return HOLT_ERR_NOT_FOUND;
  }
  holt__own_remove(replica, row, why);
  *seq = replica->self->version;
  return 0;
}

int
holt_replica_unregister(struct holt_replica *replica, uint64_t birth,
                        uint64_t *seq)
{
  return take_away(replica, birth, HOLT_REASON_USER, seq);
}

int
holt_replica_drop(struct holt_replica *replica, uint64_t birth, uint64_t *seq)
{
  return take_away(replica, birth, HOLT_REASON_CONFLICT, seq);
}

int
holt_replica_update(struct holt_replica *replica, uint64_t birth, uint64_t *seq,
                    const uint8_t *value, size_t value_size)
{
  uint32_t ref = own_born(replica, birth);
  if (ref == 0) {
    return HOLT_ERR_NOT_FOUND;
  }
  const struct holt_row *const row = holt_row_at(&replica->rows, ref);
  if (holt_row_seq(row) != *seq) {
    return HOLT_ERR_STALE;
  }
  if (value_size > replica->tuning.value_bytes_max) {
    return HOLT_ERR_TOO_LARGE;
  }
  struct holt_row_spec spec;
  holt_row_spec_of(&replica->rows, row, &spec);
  spec.seq = replica->self->version + 1;
  spec.value = value;
  spec.value_size = value_size;
  const int rv = holt_rows_put(&replica->rows, replica->self, &spec, &ref);
  if (rv == 0) {
    holt__own_put(replica, &spec);
    *seq = spec.seq;
  }
  return rv;
}

/*--------------------------------------------------------------------
 * Rows from peers */

/* Of a process's rows under one key, drop_replaced() looks at so many. */
#define REPLACED_MAX 16u

/* Rows of a repair come in the order of their seq, so a stale one before this
 * row has been passed over.  If its process has registered the duplicate key
 * again, it goes now: a subscriber that heard of its removal after the new row
 * would drop the process. */
static void
drop_replaced(struct holt_replica *replica, const struct holt_actor *actor,
              const struct holt_row_spec *spec)
{
  struct holt_rows *const rows = &replica->rows;
  uint32_t ref = holt_rows_member(rows, spec->key, spec->key_size, actor,
                                  spec->owner_id, spec->owner_serial);
  for (unsigned i = 0; ref != 0 && i < REPLACED_MAX; i++) {
    const struct holt_row *const row = holt_row_at(rows, ref);
    const uint32_t next =
      holt_rows_member_next(rows, ref, spec->key, spec->key_size);
    if (holt_row_stale(rows, row) && holt_row_seq(row) < spec->seq &&
        holt_row_birth(row) != spec->birth) {
      holt_rows_remove(rows, ref, HOLT_REASON_UNKNOWN);
    }
    ref = next;
  }
}

static int
row_received(struct holt_replica *replica, struct holt_actor *actor,
             const struct holt_row_spec *spec,
             const struct holt_row_place *place, const struct holt_time *now)
{
  if (actor->torn && replica->rows.kind == HOLT_KIND_DUPLICATE) {
    drop_replaced(replica, actor, spec);
  }
  uint32_t ref;
  const int rv = holt__row_store(replica, actor, spec, place, now, &ref);
  if (rv == 0 && actor->shown && replica->rows.kind == HOLT_KIND_UNIQUE &&
      holt_row_shared(&replica->rows, holt_row_at(&replica->rows, ref))) {
    holt__key_settle(replica, ref);
  }
  return rv;
}

const struct holt_kind_ops holt__registry_kind = {
  .row_received = row_received,
  .row_leaving = holt__contest_look,
};

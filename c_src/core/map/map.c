/* SPDX-License-Identifier: Apache-2.0 */
/* Entries: put, taken away, read; and rows of ours that others have killed. */
#include "base/mutant.h"
#include "map/map_state.h"
#include "store/rows_state.h"

/* Rows of a map have no process; in the store they are those of this one. */
#define NOBODY_ID 0u
#define NOBODY_SERIAL 0u
#define NOBODY_HOST 1u

static const struct holt_map_hooks *
hooks(const struct holt_replica *replica)
{
  return holt_kind(replica)->extension;
}

bool
holt__map_is_internal(const struct holt_replica *replica,
                      const struct holt_map_row *map_row)
{
  return hooks(replica) != NULL && hooks(replica)->is_internal(map_row);
}

void
holt__map_init(struct holt_replica *replica)
{
  holt_buf_init(&holt_map_of(replica)->out, replica->mem, 0);
  replica->keeps_rows = true;
  replica->rows.on_change = holt__map_changed;
}

void
holt__map_deinit(struct holt_replica *replica)
{
  holt_walk_stop(&replica->rows, &holt_map_of(replica)->walk);
  holt_buf_deinit(&holt_map_of(replica)->out);
  holt__killers_deinit(replica);
}

/*--------------------------------------------------------------------
 * Writing */

static bool
is_own(const struct holt_replica *replica, const struct holt_row *row)
{
  return holt_row_actor(&replica->rows, row) == replica->self;
}

/* What a row of ours has to kill, so that nothing is left of what is under the
 * key now: the entries of others; those that we have taken over, since others
 * may have, too; and what our rows that it replaces have killed.  Our own
 * entries we write over, or remove. */
static bool
gather(void *user, const struct holt_row *row,
       const struct holt_map_row *map_row)
{
  struct holt_replica *const replica = user;
  struct holt_buf *const out = &holt_map_of(replica)->out;
  const bool own = is_own(replica, row);
  if (map_row->has_value && (!own || map_row->adopted)) {
    const struct holt_root dot = { .actor =
                                     holt_row_actor(&replica->rows, row)->id,
                                   .birth = holt_row_seq(row) };
    holt__envelope_kill(out,
                        holt_mutant(ADOPTED_LIVES) ? &dot : &map_row->root);
  }
  if (own && (row->birth_flags & HOLT_ROW_DONE) == 0 &&
      !holt_mutant(KILL_NOT_INHERITED)) {
    for (size_t i = 0; i < map_row->kill_count; i++) {
      const struct holt_root root = holt__map_kill(map_row, i);
      holt__envelope_kill(out, &root);
    }
  }
  return true;
}

int
holt__map_write(struct holt_replica *replica, const struct holt_time *now,
                struct holt_row_spec *spec)
{
  const struct holt_buf *const out = &holt_map_of(replica)->out;
  const bool waits = holt__envelope_waits(out);
  uint32_t local = holt_rows_local(&replica->rows, NOBODY_ID, NOBODY_SERIAL);
  int rv = local != 0 ? 0
                      : holt_rows_local_add(&replica->rows, NOBODY_ID,
                                            NOBODY_SERIAL, NOBODY_HOST, &local);
  if (rv == 0 && waits) {
    rv = holt__killers_reserve(replica);
  }
  if (rv == 0 && hooks(replica) != NULL) {
    rv = hooks(replica)->reserve(replica, spec->key_size);
  }
  if (rv != 0) {
    return rv;
  }
  spec->seq = replica->self->version + 1;
  spec->birth = spec->birth != 0 ? spec->birth : spec->seq;
  spec->stamp = spec->stamp != 0 ? spec->stamp
                                 : holt_clock_tick(&replica->clock,
                                                   now->mono_ms, now->wall_ms);
  spec->value = out->data;
  spec->value_size = out->size;
  spec->owner_id = NOBODY_ID;
  spec->owner_serial = NOBODY_SERIAL;
  uint32_t row;
  rv = holt_rows_put(&replica->rows, replica->self, spec, &row);
  if (rv != 0) {
    return rv;
  }
  holt__own_put(replica, spec);
  if (waits) {
    holt__killers_add(replica, row);
  }
  return 0;
}

/* Our first row of a key, or 0. */
static uint32_t
own_first(const struct holt_replica *replica, const uint8_t *key,
          size_t key_size)
{
  return holt_rows_first_of(&replica->rows, key, key_size, replica->self);
}

/* Write over our first row of the key, if there is one: who has that exchanges
 * it in one step, and never sees the key as it was before, or without a value.
 */
static int
write_over(struct holt_replica *replica, const struct holt_time *now,
           const uint8_t *key, size_t key_size, uint64_t stamp)
{
  const uint32_t first = own_first(replica, key, key_size);
  struct holt_row_spec spec = { .key = key,
                                .key_size = key_size,
                                .stamp = stamp };
  if (first != 0 && !holt_mutant(PUT_ANEW)) {
    spec.birth = holt_row_birth(holt_row_at(&replica->rows, first));
  }
  return holt__map_write(replica, now, &spec);
}

/* Remove our rows of a key, but for the one with this seq. */
static void
remove_others(struct holt_replica *replica, const uint8_t *key, size_t key_size,
              uint64_t seq)
{
  struct holt_rows *const rows = &replica->rows;
  struct holt_walk walk = { .active = false };
  holt_walk_start(rows, &walk, own_first(replica, key, key_size),
                  HOLT_WALK_KEY);
  while (walk.at != 0) {
    const uint32_t ref = walk.at;
    const struct holt_row *const row = holt_row_at(rows, ref);
    if (!is_own(replica, row)) {
      break;
    }
    if (holt_row_seq(row) == seq) {
      holt_walk_next(rows, &walk);
    } else {
      /* The walk moves on. */
      holt__own_remove(replica, ref, HOLT_REASON_USER);
    }
  }
  holt_walk_stop(rows, &walk);
}

bool
holt__map_key_find(const struct holt_replica *replica, const uint8_t *key,
                   size_t key_size, struct holt_map_key *found)
{
  const uint32_t row = holt_rows_first(&replica->rows, key, key_size);
  if (row != 0) {
    *found = holt__map_key_of(&replica->rows, holt_row_at(&replica->rows, row));
  }
  return row != 0;
}

int
holt__map_put(struct holt_replica *replica, const struct holt_time *now,
              const struct holt_map_entry *entry)
{
  static const uint8_t empty[1];
  struct holt_buf *const out = &holt_map_of(replica)->out;
  struct holt_map_key rows;
  const bool had =
    holt__map_key_find(replica, entry->key, entry->key_size, &rows);
  holt__envelope_begin(out, NULL);
  if (had) {
    (void)holt__map_each(&rows, gather, replica);
  }
  if (entry->claim != NULL) {
    holt__envelope_claim(out, entry->claim);
  }
  int rv = holt__envelope_end(
    out, entry->value_size == 0 ? empty : entry->value, entry->value_size);
  if (rv == 0) {
    rv = write_over(replica, now, entry->key, entry->key_size, entry->stamp);
  }
  if (rv == 0 && had) {
    remove_others(replica, entry->key, entry->key_size, replica->self->version);
  }
  return rv;
}

int
holt_map_put(struct holt_replica *replica, const struct holt_time *now,
             const uint8_t *key, size_t key_size, const uint8_t *value,
             size_t value_size)
{
  const struct holt_map_entry entry = { .key = key,
                                        .key_size = key_size,
                                        .value = value,
                                        .value_size = value_size };
  return value_size > replica->tuning.value_bytes_max
           ? HOLT_ERR_TOO_LARGE
           : holt__map_put(replica, now, &entry);
}

int
holt_map_delete(struct holt_replica *replica, const struct holt_time *now,
                const uint8_t *key, size_t key_size)
{
  struct holt_buf *const out = &holt_map_of(replica)->out;
  struct holt_map_key rows;
  struct holt_map_row first;
  const struct holt_row *row;
  if (!holt__map_key_find(replica, key, key_size, &rows) ||
      !holt__map_first(&rows, &first, &row)) {
    return HOLT_ERR_NOT_FOUND;
  }
  holt__envelope_begin(out, NULL);
  (void)holt__map_each(&rows, gather, replica);
  int rv = holt__envelope_end(out, NULL, 0);
  uint64_t seq = 0;
  if (rv == 0 && holt__envelope_kill_count(out) > 0) {
    rv = write_over(replica, now, key, key_size, 0);
    seq = replica->self->version;
  }
  if (rv == 0) {
    remove_others(replica, key, key_size, seq);
  }
  return rv;
}

/*--------------------------------------------------------------------
 * Reading */

static void
view_of(const struct holt_replica *replica, const struct holt_row *row,
        const struct holt_map_row *map_row, struct holt_view *view)
{
  holt_row_view(&replica->rows, row, view);
  view->actor = map_row->root.actor;
  view->birth = map_row->root.birth;
  view->value = map_row->value;
  view->value_size = map_row->value_size;
  view->local = false; /* No process has it. */
  view->host = 0;
}

bool
holt_map_get(const struct holt_replica *replica, const uint8_t *key,
             size_t key_size, struct holt_view *view)
{
  struct holt_map_key rows;
  struct holt_map_row first;
  const struct holt_row *row;
  if (!holt__map_key_find(replica, key, key_size, &rows) ||
      !holt__map_first(&rows, &first, &row)) {
    return false;
  }
  view_of(replica, row, &first, view);
  return true;
}

size_t
holt_map_count(const struct holt_replica *replica)
{
  return holt_map_of(replica)->count;
}

struct scan {
  const struct holt_replica *replica;
  holt_view_fn visit;
  void *user;
};

static bool
scan_visit(void *user, uint32_t ref)
{
  const struct scan *const scan = user;
  const struct holt_rows *const rows = &scan->replica->rows;
  const struct holt_map_key key =
    holt__map_key_of(rows, holt_row_at(rows, ref));
  struct holt_map_row first;
  const struct holt_row *row;
  if (!holt__map_first(&key, &first, &row) ||
      holt__map_is_internal(scan->replica, &first)) {
    return true;
  }
  struct holt_view view;
  view_of(scan->replica, row, &first, &view);
  return scan->visit(scan->user, &view);
}

uint64_t
holt_map_scan(const struct holt_replica *replica, uint64_t cursor,
              holt_view_fn visit, void *user)
{
  struct scan scan = { .replica = replica, .visit = visit, .user = user };
  return holt_rows_scan(&replica->rows, cursor, scan_visit, &scan);
}

void
holt_map_info(const struct holt_replica *replica, struct holt_map_info *info)
{
  const struct holt_map *const map = holt_map_of(replica);
  *info = (struct holt_map_info){ .kills = map->killers.count,
                                  .ended = map->ended,
                                  .rounds = map->rounds,
                                  .adopted = map->adopted };
}

/*--------------------------------------------------------------------
 * What has changed: who was read before, and who is now? */

/* A view of one of two readings of a key; one that has changed in place has its
 * key in the store. */
static bool
read_as(const struct holt_replica *replica, const struct holt_map_key *key,
        const struct holt_row *stored, struct holt_map_row *first,
        struct holt_view *view)
{
  const struct holt_row *row;
  if (!holt__map_first(key, first, &row)) {
    return false;
  }
  view_of(replica, row, first, view);
  view->key = holt_row_key(&replica->rows, stored, &view->key_size);
  return true;
}

void
holt__map_changed(void *user, const struct holt_rows_change *from)
{
  struct holt_replica *const replica = user;
  if (from->actor != NULL) {
    return; /* Members come and go, and entries stay. */
  }
  const struct holt_row *const stored =
    from->now != NULL ? from->now : from->before;
  if (hooks(replica) != NULL &&
      hooks(replica)->internal_changed(replica, from)) {
    return;
  }
  const struct holt_map_key as_is = holt__map_key_of(&replica->rows, stored);
  struct holt_map_key other = as_is;
  other.changed = stored;
  other.as = from->type == HOLT_CHANGE_UPDATED ? from->before : NULL;
  const bool goes = from->type == HOLT_CHANGE_UNREGISTERED;

  struct holt_change change = { .reason = from->reason };
  struct holt_map_row before;
  struct holt_map_row now;
  change.had =
    read_as(replica, goes ? &as_is : &other, stored, &before, &change.before);
  const bool has =
    read_as(replica, goes ? &other : &as_is, stored, &now, &change.now);
  holt_map_of(replica)->count += has ? 1 : 0;
  holt_map_of(replica)->count -= change.had ? 1 : 0;
  if ((!has && !change.had) ||
      (has && change.had && holt_root_equal(&before.root, &now.root))) {
    return;
  }
  if (hooks(replica) != NULL) {
    hooks(replica)->changed(replica, stored, change.had ? &before : NULL,
                            has ? &now : NULL);
  }
  if (replica->watch == NULL) {
    return;
  }
  change.type = !has         ? HOLT_CHANGE_UNREGISTERED
                : change.had ? HOLT_CHANGE_UPDATED
                             : HOLT_CHANGE_REGISTERED;
  replica->watch(replica->watch_user, &change);
}

/*--------------------------------------------------------------------
 * What others have killed */

/* Write our row anew, so that it kills what it did, and nothing else; with what
 * it has, under another claim, or without a value (NULL). */
static int
rewrite(struct holt_replica *replica, uint32_t ref,
        const struct holt_map_row *map_row, const struct holt_claim *claim)
{
  struct holt_rows *const rows = &replica->rows;
  const struct holt_row *const row = holt_row_at(rows, ref);
  struct holt_buf *const out = &holt_map_of(replica)->out;
  holt__envelope_begin(out, map_row->adopted && claim != NULL ? &map_row->root
                                                              : NULL);
  for (size_t i = 0; i < map_row->kill_count; i++) {
    const struct holt_root root = holt__map_kill(map_row, i);
    holt__envelope_kill(out, &root);
  }
  if (claim != NULL) {
    holt__envelope_claim(out, claim);
  }
  if (holt__envelope_end(out, claim != NULL ? map_row->value : NULL,
                         map_row->value_size) != 0) {
    return HOLT_ERR_NOMEM;
  }
  struct holt_row_spec spec;
  holt_row_spec_of(rows, row, &spec);
  spec.seq = replica->self->version + 1;
  spec.value = out->data;
  spec.value_size = out->size;
  const int rv = holt_rows_put(rows, replica->self, &spec, &ref);
  if (rv == 0) {
    holt__own_put(replica, &spec);
  }
  return rv;
}

int
holt__map_drop_value(struct holt_replica *replica, uint32_t ref)
{
  const struct holt_row *const row = holt_row_at(&replica->rows, ref);
  struct holt_map_row map_row;
  holt__map_read(&replica->rows, row, &map_row);
  if (map_row.kill_count == 0 || (row->birth_flags & HOLT_ROW_DONE) != 0) {
    holt__own_remove(replica, ref, HOLT_REASON_USER);
    return 0;
  }
  return rewrite(replica, ref, &map_row, NULL);
}

/* Another claim is read instead of ours, which stays for a while.  It must not
 * stand up against who follows that one, and is not confirmed any more. */
static int
yield(struct holt_replica *replica, uint32_t ref,
      const struct holt_map_key *key, const struct holt_map_row *own)
{
  struct holt_map_row first;
  const struct holt_row *read;
  if ((own->claim.standing & HOLT_CLAIM_CONFIRMED) == 0 ||
      holt_claim_ended(&own->claim) || !holt__map_first(key, &first, &read) ||
      holt_root_equal(&first.root, &own->root)) {
    return 0;
  }
  struct holt_claim claim = own->claim;
  claim.standing &= ~HOLT_CLAIM_CONFIRMED;
  return rewrite(replica, ref, own, &claim);
}

struct rival {
  const struct holt_replica *replica;
  struct holt_root root;
  const struct holt_actor *but; /* Who does not count; or NULL. */
};

static bool
is_not_held(void *user, const struct holt_row *row,
            const struct holt_map_row *map_row)
{
  const struct rival *const rival = user;
  const struct holt_actor *const actor =
    holt_row_actor(&rival->replica->rows, row);
  return !map_row->has_value ||
         !holt_root_equal(&map_row->root, &rival->root) ||
         !holt_is_member(actor) || actor == rival->but;
}

bool
holt__map_is_held(const struct holt_replica *replica,
                  const struct holt_map_key *key, const struct holt_root *root,
                  const struct holt_actor *but)
{
  struct rival rival = { .replica = replica, .root = *root, .but = but };
  return !holt__map_each(key, is_not_held, &rival);
}

/* Another row has the same root, and goes before ours. */
static bool
gives_way(void *user, const struct holt_row *row,
          const struct holt_map_row *map_row)
{
  const struct rival *const rival = user;
  const struct holt_actor *const actor =
    holt_row_actor(&rival->replica->rows, row);
  const bool before = !map_row->adopted || actor->id < rival->replica->self->id;
  return actor == rival->replica->self || !holt_is_member(actor) ||
         !map_row->has_value || !before ||
         !holt_root_equal(&map_row->root, &rival->root);
}

struct holt_root
holt__map_gives_way(const struct holt_replica *replica,
                    const struct holt_row *row)
{
  static const struct holt_root none;
  struct holt_map_row own;
  struct holt_map_row first;
  const struct holt_row *read;
  holt__map_read(&replica->rows, row, &own);
  const struct holt_map_key key = holt__map_key_of(&replica->rows, row);
  struct rival rival = { .replica = replica, .root = own.root };
  if (own.has_value && holt__map_is_killed(&key, &own.root)) {
    return own.root;
  }
  if (!own.has_value || holt__map_is_internal(replica, &own) ||
      !holt__map_first(&key, &first, &read)) {
    return none;
  }
  const bool twice = own.adopted && !holt_mutant(ADOPTED_TWICE) &&
                     !holt__map_each(&key, gives_way, &rival);
  const bool outranked = !holt_root_equal(&first.root, &own.root) &&
                         holt__map_is_held(replica, &key, &first.root, NULL);
  return twice || outranked ? first.root : none;
}

static bool
kills_none(void *user, const struct holt_row *row,
           const struct holt_map_row *map_row)
{
  (void)user;
  (void)row;
  return map_row->kill_count == 0;
}

static bool
is_killed(const struct holt_map_key *key, const struct holt_root *root)
{
  return holt_mutant(PUT_LOST) ? !holt__map_each(key, kills_none, NULL)
                               : holt__map_is_killed(key, root);
}

/* What we have inherited is killed, and the row that it came from may still be
 * on its way to somebody.  He must not learn that ours has gone before he
 * learns why, so ours becomes a kill, too. */
static int
pass_kill_on(struct holt_replica *replica, const struct holt_row *row,
             const struct holt_map_row *own)
{
  struct holt_buf *const out = &holt_map_of(replica)->out;
  struct holt_row_spec spec = { .birth = holt_row_birth(row),
                                .stamp = row->stamp };
  spec.key = holt_row_key(&replica->rows, row, &spec.key_size);
  holt__envelope_begin(out, NULL);
  (void)gather(replica, row, own);
  const int rv = holt__envelope_end(out, NULL, 0);
  return rv != 0 ? rv : holt__map_write(replica, NULL, &spec);
}

/* Another value is read in the place of ours, which is killed.  Ours stays for
 * a round: who heard that it has gone before he has the other would read
 * nothing.  But not when who has killed it is out of reach, and might give us
 * up and forget the kill. */
static bool
is_replaced(const struct holt_replica *replica, const struct holt_map_key *key)
{
  struct holt_map_row first;
  const struct holt_row *read;
  return holt__map_first(key, &first, &read) &&
         holt_connected(holt_row_actor(&replica->rows, read)) &&
         !holt_mutant(REPLACED_AT_ONCE);
}

/* What the others have under the key of this row makes ours go. */
static int
settle_key(struct holt_replica *replica, uint32_t ref)
{
  struct holt_rows *const rows = &replica->rows;
  const uint32_t first = holt_rows_first_of_beside(rows, ref, replica->self);
  struct holt_walk walk = { .active = false };
  int rv = 0;
  holt_walk_start(rows, &walk, first, HOLT_WALK_KEY);
  while (rv == 0 && walk.at != 0) {
    const uint32_t at = walk.at;
    const struct holt_row *const row = holt_row_at(rows, at);
    if (!is_own(replica, row)) {
      break;
    }
    holt_walk_next(rows, &walk);
    const struct holt_map_key key = holt__map_key_of(rows, row);
    struct holt_map_row own;
    holt__map_read(rows, row, &own);
    const bool goes = (row->birth_flags & HOLT_ROW_WAITS) == 0 &&
                      holt__map_gives_way(replica, row).birth != 0;
    const bool killed = own.has_value && is_killed(&key, &own.root);
    const bool at_once = killed && !is_replaced(replica, &key);
    if (killed && hooks(replica) != NULL &&
        hooks(replica)->survives(replica, &key, &own)) {
      rv = hooks(replica)->rewrite(replica, row, &own);
    } else if (at_once && own.adopted && holt_map_of(replica)->ended > 0) {
      rv = pass_kill_on(replica, row, &own);
    } else if (at_once || (goes && holt_mutant(WAY_AT_ONCE))) {
      rv = holt__map_drop_value(replica, at);
    } else {
      rv = goes ? holt__killers_reserve(replica) : 0;
      if (rv == 0 && goes) {
        holt__killers_add(replica, at);
      }
      rv = rv == 0 ? yield(replica, at, &key, &own) : rv;
    }
  }
  holt_walk_stop(rows, &walk);
  return rv;
}

void
holt__map_settle_key(void *user, uint32_t row)
{
  struct holt_replica *const replica = user;
  if (settle_key(replica, row) != 0) {
    replica->memory_at_ms = replica->mono_ms + HOLT_BUSY_MS;
  }
}

static bool
is_not_born_so(void *user, const struct holt_row *row,
               const struct holt_map_row *map_row)
{
  const struct rival *const rival = user;
  return map_row->adopted || !map_row->has_value ||
         holt_row_actor(&rival->replica->rows, row)->id != rival->root.actor ||
         !holt_root_equal(&map_row->root, &rival->root);
}

static bool
is_no_later_tombstone(void *user, const struct holt_row *row,
                      const struct holt_map_row *map_row)
{
  const struct rival *const rival = user;
  return map_row->has_value ||
         holt_row_actor(&rival->replica->rows, row)->id != rival->root.actor ||
         holt_row_birth(row) > rival->root.birth ||
         holt_row_seq(row) <= rival->root.birth;
}

/* Somebody has inherited from one who lives, perhaps us, what that one has
 * removed: we have all that it had done by then, and not this.  In a copy
 * between two versions, the tombstone written over the put shows the same. */
static bool
is_removed(const struct holt_replica *replica, const struct holt_map_key *key,
           const struct holt_map_row *heir)
{
  struct rival rival = { .replica = replica, .root = heir->root };
  const struct holt_actor *const from =
    heir->adopted ? holt_rows_actor(&replica->rows, heir->root.actor) : NULL;
  return from != NULL && holt_is_member(from) &&
         ((!from->torn && from->version >= heir->root.birth) ||
          !holt__map_each(key, is_no_later_tombstone, &rival)) &&
         holt__map_each(key, is_not_born_so, &rival);
}

/* Whoever has this row has not heard that it is gone: now it is killed. */
static int
settle_gone(struct holt_replica *replica, uint32_t ref, bool gone,
            const struct holt_time *now)
{
  const struct holt_row *const row = holt_row_at(&replica->rows, ref);
  const struct holt_map_key key = holt__map_key_of(&replica->rows, row);
  struct holt_map_row map_row;
  holt__map_read(&replica->rows, row, &map_row);
  /* An heir may have taken it away only because another one has it, too. */
  gone = gone && !map_row.adopted;
  if (!map_row.has_value || !(gone || is_removed(replica, &key, &map_row)) ||
      holt__map_is_killed(&key, &map_row.root)) {
    return 0;
  }
  struct holt_buf *const out = &holt_map_of(replica)->out;
  holt__envelope_begin(out, NULL);
  holt__envelope_kill(out, &map_row.root);
  const int rv = holt__envelope_end(out, NULL, 0);
  struct holt_row_spec spec = { .stamp = row->stamp };
  spec.key = holt_row_key(&replica->rows, row, &spec.key_size);
  return rv != 0 ? rv : holt__map_write(replica, now, &spec);
}

int
holt__map_receive(struct holt_replica *replica, struct holt_actor *actor,
                  const struct holt_row_spec *spec,
                  const struct holt_row_place *place,
                  const struct holt_time *now)
{
  if (!holt_is_envelope(spec->value, spec->value_size)) {
    return HOLT_ERR_MALFORMED;
  }
  const bool gone = holt__heirs_know_gone(replica, actor, spec);
  uint32_t ref;
  int rv = hooks(replica) != NULL
             ? hooks(replica)->reserve(replica, spec->key_size)
             : 0;
  rv = rv != 0 ? rv : holt__row_store(replica, actor, spec, place, now, &ref);
  if (rv != 0) {
    return rv;
  }
  holt_note_seq(actor, spec->seq);
  rv = settle_gone(replica, ref, gone, now);
  return rv != 0 ? rv : settle_key(replica, ref);
}

static int
row_received(struct holt_replica *replica, struct holt_actor *actor,
             const struct holt_row_spec *spec,
             const struct holt_row_place *place, const struct holt_time *now)
{
  if (holt__is_weight_key(spec->key, spec->key_size) ||
      holt__has_claim(spec->value, spec->value_size)) {
    return HOLT_ERR_MALFORMED;
  }
  return holt__map_receive(replica, actor, spec, place, now);
}

const struct holt_kind_ops holt__map_kind = {
  .row_received = row_received,
  .event = holt__heirs_event,
  .vector = holt__round_vector,
  .copy_listed = holt__heirs_told,
  .is_outdated = holt__heirs_know_more,
  .is_partial = holt__is_partial,
  .release = holt__heirs_forget,
};

/* SPDX-License-Identifier: Apache-2.0 */
/* Records of children: who runs what.  children_state.h tells the story. */
#include "base/mutant.h"
#include "children/children_state.h"
#include "store/rows_state.h"

void
holt__children_init(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  children->notices.end = &children->notices.first;
  children->taken.end = &children->taken.first;
  replica->forgets_by_majority = holt_has_children(replica);
  children->quorate = true;
  children->ring_at_ms = 0;
  children->retry_ms = UINT64_MAX;
  holt_buf_init(&children->ring, replica->mem, 0);
}

void
holt__children_deinit(struct holt_replica *replica)
{
  holt__duties_deinit(replica);
  holt_buf_deinit(&holt_children_of(replica)->ring);
  holt_walk_stop(&replica->rows, &holt_children_of(replica)->walk);
}

void
holt__children_renamed(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  children->here = 0;
  children->ring_at_ms = 0;
  children->hearing_end_ms = 0; /* Nobody acknowledges those rows. */
  holt__vacancy_found(replica, 0);
  holt__duties_look(replica, HOLT_SAY_NEWS);
}

/*--------------------------------------------------------------------
 * Reading */

static bool
is_ours(const struct holt_replica *replica, const struct holt_claim *claim)
{
  return !holt_claim_ended(claim) && claim->owner == replica->self->id;
}

/* But for id and value. */
static struct holt_child
child_of(const struct holt_replica *replica, const struct holt_claim *claim)
{
  const struct holt_actor *const actor =
    holt_rows_actor(&replica->rows, claim->owner);
  return (struct holt_child){ .owner = claim->owner,
                              .member = actor != NULL ? &actor->member : NULL,
                              .generation = claim->generation,
                              .epoch = claim->standing & HOLT_CLAIM_EPOCH,
                              .ended = holt_claim_ended(claim),
                              .confirmed =
                                (claim->standing & HOLT_CLAIM_CONFIRMED) != 0,
                              .here = is_ours(replica, claim),
                              .present =
                                holt__is_there(replica, claim->owner) };
}

void
holt_child_of_view(const struct holt_replica *replica,
                   const struct holt_view *view, struct holt_child *child)
{
  const struct holt_claim claim = holt__claim_before(view->value);
  *child = child_of(replica, &claim);
  child->id = view->key;
  child->id_size = view->key_size;
  child->value = view->value;
  child->value_size = view->value_size;
}

bool
holt_child_get(const struct holt_replica *replica, const uint8_t *id,
               size_t id_size, struct holt_child *child)
{
  struct holt_view view;
  if (!holt_map_get(replica, id, id_size, &view)) {
    return false;
  }
  holt_child_of_view(replica, &view, child);
  return true;
}

void
holt_children_count(const struct holt_replica *replica, size_t *known,
                    size_t *here)
{
  *known = holt_children_of(replica)->known;
  *here = holt_children_of(replica)->here;
}

void
holt_children_balance(struct holt_replica *replica, bool active)
{
  holt_children_of(replica)->balance = active;
  holt__duties_look(replica, HOLT_SAY_NEWS);
}

/*--------------------------------------------------------------------
 * Changes */

/* The host does what it tells us of; unless it should not. */
static bool
is_known_to_host(const struct holt_replica *replica, bool ours)
{
  const struct holt_children *const children = holt_children_of(replica);
  return children->hushed &&
         !(ours && (!children->quorate || holt__weight_of(replica->self) == 0));
}

static void
child_changed(struct holt_replica *replica, const struct holt_row *row,
              const struct holt_map_row *before, const struct holt_map_row *now)
{
  struct holt_children *const children = holt_children_of(replica);
  const bool lived = before != NULL && !holt_claim_ended(&before->claim);
  const bool lives = now != NULL && !holt_claim_ended(&now->claim);
  const bool was = lived && before->claim.owner == replica->self->id;
  const bool is = lives && now->claim.owner == replica->self->id;
  children->known += lives ? 1 : 0;
  children->known -= lived ? 1 : 0;
  children->here += is ? 1 : 0;
  children->here -= was ? 1 : 0;
  /* Somebody may give us what we run: then the host has to say so again. */
  const bool given = is && now->root.actor != replica->self->id;
  if ((was != is || given) && !is_known_to_host(replica, is) &&
      !holt_mutant(DUTY_LOST)) {
    size_t size;
    const uint8_t *const id = holt_row_key(&replica->rows, row, &size);
    holt__notice_add(replica, id, size, HOLT_CAUSE_CHANGED);
  }
  if (lives && !is && !holt__is_there(replica, now->claim.owner)) {
    holt__vacancy_found(replica, now->claim.owner);
    if (holt__vacancy_of(replica, now->claim.owner)->turns > 0) {
      holt__duties_look(replica, HOLT_SAY_NEWS);
    }
  }
}

/*--------------------------------------------------------------------
 * Writing */

static int
put(struct holt_replica *replica, const struct holt_time *now,
    const struct holt_child *child, const struct holt_claim *claim,
    uint64_t stamp)
{
  const struct holt_map_entry entry = { .key = child->id,
                                        .key_size = child->id_size,
                                        .value = child->value,
                                        .value_size = child->value_size,
                                        .claim = claim,
                                        .stamp = stamp };
  const int rv = holt__map_put(replica, now, &entry);
  if (rv == 0 && is_ours(replica, claim) &&
      (claim->standing & HOLT_CLAIM_CONFIRMED) == 0) {
    holt__standing_claimed(replica);
  }
  return rv;
}

struct search {
  uint32_t generation;
  uint32_t epoch;
};

static bool
epoch_visit(void *user, const struct holt_row *row,
            const struct holt_map_row *map_row)
{
  struct search *const search = user;
  const uint32_t epoch = map_row->claim.standing & HOLT_CLAIM_EPOCH;
  (void)row;
  if (map_row->claim.generation == search->generation &&
      epoch > search->epoch) {
    search->epoch = epoch;
  }
  return true;
}

/* The claim of who runs a child next, in the same generation: later than all
 * there are, those that are not read among them. */
static struct holt_claim
next_claim(const struct holt_replica *replica, const struct holt_child *child,
           uint64_t owner)
{
  struct search search = { .generation = child->generation };
  struct holt_map_key key;
  if (holt__map_key_find(replica, child->id, child->id_size, &key)) {
    (void)holt__map_each(&key, epoch_visit, &search);
  }
  const bool last = search.epoch == HOLT_CLAIM_EPOCH || holt_mutant(NOT_LATER);
  return (struct holt_claim){ .generation = child->generation,
                              .standing = search.epoch + (last ? 0 : 1),
                              .owner = owner };
}

int
holt__child_take(struct holt_replica *replica, const struct holt_time *now,
                 const struct holt_child *child)
{
  const struct holt_claim claim = next_claim(replica, child, replica->self->id);
  return put(replica, now, child, &claim, 0);
}

/* A child begins with this: where nobody has been met who could know better it
 * is not confirmed yet. */
static struct holt_claim
first_claim(const struct holt_replica *replica, uint32_t generation)
{
  return (struct holt_claim){ .generation = generation,
                              .standing =
                                1 | (replica->met ? HOLT_CLAIM_CONFIRMED : 0),
                              .owner = replica->self->id };
}

/* The host says that it runs here. */
static int
run(struct holt_replica *replica, const struct holt_time *now,
    const struct holt_child *child, bool anew)
{
  struct holt_view view;
  const bool known = holt_map_get(replica, child->id, child->id_size, &view);
  struct holt_claim claim = { .generation = 0 };
  if (known) {
    claim = holt__claim_before(view.value);
  }
  const bool gone = !known || holt_claim_ended(&claim);
  if (gone && !anew && !holt_mutant(RISEN)) {
    return HOLT_ERR_NOT_FOUND;
  }
  if (gone) {
    const uint32_t next = claim.generation + 1;
    claim = first_claim(replica, next > 0 ? next : claim.generation);
    return put(replica, now, child, &claim, 0);
  }
  if (is_ours(replica, &claim)) {
    return put(replica, now, child, &claim, view.stamp);
  }
  if (holt__is_there(replica, claim.owner)) {
    return HOLT_ERR_EXISTS;
  }
  struct holt_child taken = *child;
  taken.generation = claim.generation;
  return holt__child_take(replica, now, &taken);
}

int
holt_child_run(struct holt_replica *replica, const struct holt_time *now,
               const uint8_t *id, size_t id_size, const uint8_t *value,
               size_t value_size, bool anew, uint64_t *seq)
{
  if (value_size > replica->tuning.value_bytes_max) {
    return HOLT_ERR_TOO_LARGE;
  }
  const struct holt_child child = { .id = id,
                                    .id_size = id_size,
                                    .value = value,
                                    .value_size = value_size };
  holt_children_of(replica)->hushed = true;
  const int rv = run(replica, now, &child, anew);
  holt_children_of(replica)->hushed = false;
  *seq = replica->self->version;
  return rv;
}

/* May we say what becomes of it? */
static int
find_free(const struct holt_replica *replica, const uint8_t *id, size_t id_size,
          struct holt_child *child)
{
  if (!holt_child_get(replica, id, id_size, child) || child->ended) {
    return HOLT_ERR_NOT_FOUND;
  }
  return !child->here && child->present ? HOLT_ERR_EXISTS : 0;
}

static int
put_hushed(struct holt_replica *replica, const struct holt_time *now,
           const struct holt_child *child, const struct holt_claim *claim,
           uint64_t *seq)
{
  holt_children_of(replica)->hushed = true;
  const int rv = put(replica, now, child, claim, 0);
  holt_children_of(replica)->hushed = false;
  *seq = replica->self->version;
  return rv;
}

int
holt_child_end(struct holt_replica *replica, const struct holt_time *now,
               const uint8_t *id, size_t id_size, uint64_t *seq)
{
  struct holt_child child;
  const int rv = find_free(replica, id, id_size, &child);
  if (rv != 0) {
    return rv;
  }
  if (holt_mutant(END_FORGOTTEN)) {
    *seq = replica->self->version + 1;
    return holt_map_delete(replica, now, id, id_size);
  }
  child.value_size = 0; /* Nobody needs it any more. */
  struct holt_claim claim = next_claim(replica, &child, child.owner);
  claim.standing |= HOLT_CLAIM_ENDED;
  return put_hushed(replica, now, &child, &claim, seq);
}

int
holt_child_give(struct holt_replica *replica, const struct holt_time *now,
                const uint8_t *id, size_t id_size, uint64_t to, uint64_t *seq)
{
  struct holt_child child;
  const int rv = find_free(replica, id, id_size, &child);
  if (rv != 0) {
    return rv;
  }
  const struct holt_claim claim = next_claim(
    replica, &child, to != 0 ? to : holt__line_other(replica, id, id_size));
  return put_hushed(replica, now, &child, &claim, seq);
}

/*--------------------------------------------------------------------
 * Insisting */

/* Whether a local claim outranks the one that has superseded it. */
static bool
child_stands(const struct holt_replica *replica, const struct holt_map_key *key,
             const struct holt_map_row *own)
{
  struct holt_map_row first;
  const struct holt_row *row;
  if (own->claim.generation == 0 || !is_ours(replica, &own->claim) ||
      holt_mutant(EVICTED)) {
    return false;
  }
  /* Or who has killed it has given way since, and what he gave way to is yet to
   * come.  It is not that the child has ended: that would be read. */
  return !holt__map_first(key, &first, &row) ||
         holt__claim_outranks(&own->claim, &first.claim);
}

bool
holt__child_runs_there(const struct holt_replica *replica,
                       const struct holt_row *row,
                       const struct holt_map_row *map_row)
{
  const struct holt_actor *const actor = holt_row_actor(&replica->rows, row);
  return actor != replica->self && map_row->has_value &&
         map_row->claim.owner == actor->id &&
         holt__is_there(replica, actor->id);
}

static bool
is_no_runner(void *user, const struct holt_row *row,
             const struct holt_map_row *map_row)
{
  return !holt__child_runs_there(user, row, map_row) ||
         holt_claim_ended(&map_row->claim);
}

bool
holt__gift_is_disputed(struct holt_replica *replica,
                       const struct holt_child *child)
{
  struct holt_map_key key;
  struct holt_map_row first;
  const struct holt_row *row;
  return holt__map_key_find(replica, child->id, child->id_size, &key) &&
         holt__map_first(&key, &first, &row) &&
         first.root.actor != replica->self->id &&
         !holt__map_each(&key, is_no_runner, replica);
}

int
holt__child_insist(struct holt_replica *replica, const struct holt_row *row,
                   const struct holt_map_row *own)
{
  struct holt_child child = { .value = own->value,
                              .value_size = own->value_size };
  child.id = holt_row_key(&replica->rows, row, &child.id_size);
  return put(replica, NULL, &child, &own->claim, own->stamp);
}

/*--------------------------------------------------------------------
 * The interface to replication and the map */

/* An entry with a value is either a weight or a claim. */
static int
row_received(struct holt_replica *replica, struct holt_actor *actor,
             const struct holt_row_spec *spec,
             const struct holt_row_place *place, const struct holt_time *now)
{
  if (holt__has_value(spec->value, spec->value_size) &&
      holt__is_weight_key(spec->key, spec->key_size) ==
        holt__has_claim(spec->value, spec->value_size)) {
    return HOLT_ERR_MALFORMED;
  }
  return holt__map_receive(replica, actor, spec, place, now);
}

static void
on_event(struct holt_replica *replica, enum holt_sync_event event,
         struct holt_actor *actor, struct holt_peer *peer)
{
  holt__heirs_event(replica, event, actor, peer);
  if (event == HOLT_PEER_SESSION) {
    holt_children_peer(peer)->heard = false;
  } else if (event == HOLT_PEER_ACKED) {
    holt__hearing_ack(replica, peer);
  } else if (event == HOLT_PEER_DROPPED) {
    for (actor = replica->rows.actor_list; actor != NULL; actor = actor->next) {
      holt_links_remove(&holt_children_actor(actor)->told, peer);
    }
  }
}

static void
on_vector(struct holt_replica *replica, const struct holt_message *message,
          struct holt_peer *peer)
{
  holt__round_vector(replica, message, peer);
  holt__vacancy_vector(replica, message, peer);
  holt__standing_vector(replica, message, peer);
}

static bool
release(struct holt_replica *replica, const struct holt_actor *actor)
{
  const bool released = holt__heirs_forget(replica, actor);
  if (released && holt_children_actor(actor)->vacancy.waits) {
    holt__vacancy_found(replica, 0); /* Nobody knows the owner now. */
  }
  return released;
}

static const struct holt_map_hooks map_hooks = {
  .reserve = holt__notice_reserve,
  .changed = child_changed,
  .is_internal = holt__is_weight,
  .internal_changed = holt__weight_changed,
  .survives = child_stands,
  .rewrite = holt__child_insist,
};

const struct holt_kind_ops holt__children_kind = {
  .row_received = row_received,
  .event = on_event,
  .wants_vector = holt__standing_wants,
  .vector = on_vector,
  .copy_listed = holt__heirs_told,
  .is_outdated = holt__heirs_know_more,
  .is_partial = holt__is_partial,
  .release = release,
  .extension = &map_hooks,
};

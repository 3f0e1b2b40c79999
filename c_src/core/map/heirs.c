/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of members that will not be back: map_state.h tells the story.
 *
 * Who inherits writes a row for each that is read, and for each that kills what
 * is still there.  The others look at the same rows, and see whether that has
 * been done.  So whoever goes on to the next step has seen for himself that
 * nothing gets lost by it. */
#include "base/mutant.h"
#include "map/map_state.h"
#include "sync/repair.h"

/*--------------------------------------------------------------------
 * Steps */

static void
step(struct holt_replica *replica, struct holt_actor *actor,
     enum holt_ending ending)
{
  holt_map_actor(actor)->ending = ending;
  holt_map_actor(actor)->ending_round = holt__round_next(holt_map_of(replica));
}

/* Somebody may have all of it: ask for some time. */
static void
wait_for_whole(const struct holt_replica *replica, struct holt_actor *actor)
{
  holt_map_actor(actor)->partial_at_ms =
    replica->mono_ms +
    HOLT_STALL_INTERVALS * replica->tuning.vector_interval_ms;
}

bool
holt__heirs_know_more(const struct holt_actor *actor, uint64_t version)
{
  const uint64_t cursor = actor->torn ? 0 : actor->cursor;
  if (holt_map_actor(actor)->retold) {
    return version < holt_map_actor(actor)->elsewhere;
  }
  return !holt_mutant(COPY_GOES_BACK) &&
         (version < actor->seq_max || version < cursor);
}

void
holt__heirs_offered(struct holt_replica *replica, struct holt_actor *actor,
                    uint64_t version)
{
  struct holt_map_actor *const state = holt_map_actor(actor);
  state->offered = version > state->offered ? version : state->offered;
  if (actor->dirty && version > 0 && !holt__heirs_know_more(actor, version)) {
    wait_for_whole(replica, actor);
  }
}

/* One that is away told us of something when it went, and was cut short. */
static bool
is_part(const struct holt_actor *actor)
{
  return actor->dirty && !holt_map_actor(actor)->retold &&
         !holt_present(actor) && holt_map_actor(actor)->ending < HOLT_FINAL &&
         !holt_mutant(PART_KEPT);
}

bool
holt__heirs_know_gone(const struct holt_replica *replica,
                      const struct holt_actor *actor,
                      const struct holt_row_spec *spec)
{
  if (!holt_map_actor(actor)->goes_back) {
    return false;
  }
  const uint32_t ref = holt_rows_born(&replica->rows, actor, spec->birth);
  if (ref == 0) {
    return spec->birth <= actor->whole;
  }
  const struct holt_row *const row = holt_row_at(&replica->rows, ref);
  struct holt_map_row ours;
  holt__map_read(&replica->rows, row, &ours);
  return holt_row_seq(row) > spec->seq && !ours.has_value;
}

void
holt__heirs_told(struct holt_replica *replica, struct holt_actor *actor,
                 uint64_t version)
{
  struct holt_map_actor *const state = holt_map_actor(actor);
  state->elsewhere = version > state->elsewhere ? version : state->elsewhere;
  if (is_part(actor) && version > 0 && !holt__heirs_know_more(actor, version)) {
    wait_for_whole(replica, actor);
  }
}

/* The membership has changed, so more complete copies may appear. */
static void
heirs_hold(struct holt_replica *replica)
{
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor->dirty && holt_map_actor(actor)->ending < HOLT_FINAL) {
      holt_map_actor(actor)->retold = false;
      holt_map_actor(actor)->elsewhere = 0;
      wait_for_whole(replica, actor);
    }
  }
}

uint64_t
holt__heirs_due_ms(const struct holt_replica *replica)
{
  uint64_t due_ms = UINT64_MAX;
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    const bool ended = !holt_is_member(actor) && actor->dirty && !actor->gone;
    if ((ended || is_part(actor)) &&
        holt_map_actor(actor)->partial_at_ms > replica->mono_ms) {
      due_ms = holt_earlier(due_ms, holt_map_actor(actor)->partial_at_ms);
    }
  }
  return due_ms;
}

static void
walk_end(struct holt_replica *replica, const struct holt_actor *from)
{
  struct holt_map *const map = holt_map_of(replica);
  if (map->from == from) {
    holt_walk_stop(&replica->rows, &map->walk);
    map->from = NULL;
  }
}

static void
heirs_ended(struct holt_replica *replica, struct holt_actor *actor)
{
  if (!actor->ended) {
    walk_end(replica, actor);
    step(replica, actor, HOLT_ENDED);
    wait_for_whole(replica, actor);
    actor->ended = true;
    holt_map_actor(actor)->turn = 0;
    holt_map_of(replica)->ended++;
    holt_map_of(replica)->news = true;
  }
}

static void
heirs_lives(struct holt_replica *replica, struct holt_actor *actor)
{
  struct holt_map_actor *const state = holt_map_actor(actor);
  if (actor->gone) {
    state->ending_round = 0; /* Once it is forgotten it may come anew. */
    replica->gone_actors = true;
  }
  if ((!actor->ended && !state->retold) || actor->gone) {
    return;
  }
  walk_end(replica, actor);
  holt_map_of(replica)->ended -= actor->ended ? 1u : 0u;
  state->ending = HOLT_LIVES;
  actor->ended = false;
  state->retold = false;
  /* What we have inherited from it is its own again. */
  holt_rows_settle_all(&replica->rows, actor);
}

void
holt__heirs_event(struct holt_replica *replica, enum holt_sync_event event,
                  struct holt_actor *actor, struct holt_peer *peer)
{
  (void)peer;
  switch (event) {
  case HOLT_ACTOR_LOST:
    /* Local entries that it has replaced stop waiting for a round. */
    holt_rows_settle_all(&replica->rows, actor);
    break;
  case HOLT_ACTOR_ENDED:
    heirs_ended(replica, actor);
    break;
  case HOLT_ACTOR_ALIVE:
    heirs_lives(replica, actor);
    break;
  case HOLT_ACTOR_ABSENT:
  case HOLT_REPAIR_BEGUN:
  case HOLT_PEER_SESSION:
    heirs_hold(replica);
    break;
  case HOLT_REPAIR_SWEEPING:
    /* A row that is swept may not have been deleted. */
    holt_map_actor(actor)->goes_back = false;
    break;
  case HOLT_REPAIR_DONE:
    holt_map_actor(actor)->retold = false;
    holt_map_actor(actor)->goes_back = false;
    break;
  case HOLT_PEER_ACKED:
  case HOLT_PEER_DROPPED:
    break;
  }
}

bool
holt__heirs_forget(struct holt_replica *replica, const struct holt_actor *actor)
{
  if (holt_map_actor(actor)->ending_round == 0) {
    holt_map_of(replica)->ended--;
    return true;
  }
  return false;
}

void
holt__heirs_round(struct holt_replica *replica)
{
  struct holt_map *const map = holt_map_of(replica);
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (!actor->ended || holt_map_actor(actor)->ending_round > map->rounds) {
      continue;
    }
    if (holt_map_actor(actor)->ending == HOLT_ENDED ||
        (holt_map_actor(actor)->ending < HOLT_OVER &&
         actor->version != holt_map_actor(actor)->last_version)) {
      holt_map_actor(actor)->last_version = actor->version;
      holt_map_actor(actor)->ending = HOLT_FINAL;
      walk_end(replica, actor);
    } else if (holt_map_actor(actor)->ending == HOLT_INHERITED) {
      step(replica, actor, HOLT_OVER);
      holt__serves_end(replica, NULL, actor);
      holt__repairs_end(replica, NULL, actor);
      actor->gone = true;
      replica->gone_actors = true;
    } else if (holt_map_actor(actor)->ending == HOLT_OVER &&
               !holt_map_actor(actor)->listed && actor->rows_head == 0) {
      holt_map_actor(actor)->ending_round =
        0; /* Nobody will tell of it any more. */
      replica->gone_actors = true;
    }
  }
  map->inheriting = map->ended > 0;
}

/*--------------------------------------------------------------------
 * Inheriting */

/* The heir is the least of those present.  What it has not seen, since only
 * some of the last words came, the next one has to write, and so on.  Have all
 * before us, or all others, had their turn?  All see the same ones here, or no
 * round would have ended; should they not, two inherit, and one gives way. */
static bool
is_turn(const struct holt_replica *replica, const struct holt_actor *from,
        bool of_all)
{
  unsigned others = 0;
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    const bool counts =
      of_all ? actor != replica->self : actor->id < replica->self->id;
    others += counts && holt_is_member(actor) && holt_present(actor) ? 1 : 0;
  }
  return others <= holt_map_actor(from)->turn || holt_mutant(ADOPTED_TWICE);
}

struct look {
  const struct holt_replica *replica;
  const struct holt_root *root;
};

static bool
is_not_killed_by_members(void *user, const struct holt_row *row,
                         const struct holt_map_row *map_row)
{
  const struct look *const look = user;
  const struct holt_actor *const actor =
    holt_row_actor(&look->replica->rows, row);
  /* What we have in part, of one who is away, others may never get. */
  return !holt__map_kills(map_row, look->root) || !holt_is_member(actor) ||
         (actor->dirty && !holt_present(actor)) ||
         actor == holt_map_of(look->replica)->from;
}

static bool
is_not_there(void *user, const struct holt_row *row,
             const struct holt_map_row *map_row)
{
  const struct look *const look = user;
  (void)row;
  return !map_row->has_value || !holt_root_covers(look->root, &map_row->root);
}

static bool
none_is(const struct holt_replica *replica, const struct holt_map_key *key,
        const struct holt_root *root, holt_map_row_fn is_not)
{
  struct look look = { .replica = replica, .root = root };
  return holt__map_each(key, is_not, &look);
}

/* Some member has to write this row anew: it is there, not killed, and no
 * other member has it. */
static bool
wants_value(const struct holt_replica *replica, const struct holt_map_key *key,
            const struct holt_map_row *old)
{
  return old->has_value && !holt__map_is_killed(key, &old->root) &&
         !holt__map_is_held(replica, key, &old->root,
                            holt_map_of(replica)->from);
}

/* Or has to kill this, that it has killed: it is there, or may be, elsewhere,
 * among the rows of another of the dead, or of one whom we do not know yet. */
static bool
wants_kill(const struct holt_replica *replica, const struct holt_map_key *key,
           const struct holt_root *root)
{
  return (holt_map_of(replica)->ended > 1 ||
          holt_rows_actor(&replica->rows, root->actor) == NULL ||
          !none_is(replica, key, root, is_not_there)) &&
         none_is(replica, key, root, is_not_killed_by_members);
}

/* What is left to be inherited of this row, if anything is. */
static int
inherit(struct holt_replica *replica, const struct holt_time *now,
        const struct holt_row *row, bool heir)
{
  struct holt_map *const map = holt_map_of(replica);
  struct holt_rows *const rows = &replica->rows;
  struct holt_buf *const out = &map->out;
  struct holt_map_row old;
  holt__map_read(rows, row, &old);
  const struct holt_map_key key = holt__map_key_of(rows, row);
  const bool value =
    wants_value(replica, &key, &old) && !holt__map_is_internal(replica, &old);
  holt__envelope_begin(out, value ? &old.root : NULL);
  for (size_t i = 0; i < old.kill_count; i++) {
    const struct holt_root root = holt__map_kill(&old, i);
    if (wants_kill(replica, &key, &root)) {
      holt__envelope_kill(out, &root);
    }
  }
  if (value && is_part(map->from) && old.root.birth > 1) {
    /* What it was put over comes again with the version of the others. */
    const struct holt_root earlier = { .actor = old.root.actor,
                                       .birth = old.root.birth - 1 };
    holt__envelope_kill(out, &earlier);
  }
  if (value && old.claim.generation > 0) {
    holt__envelope_claim(out, &old.claim);
  }
  int rv = holt__envelope_end(out, value ? old.value : NULL, old.value_size);
  if (rv != 0 || (!value && holt__envelope_kill_count(out) == 0)) {
    return rv;
  }
  if (!heir) {
    map->missing++;
    return 0;
  }
  struct holt_row_spec spec = { .stamp = old.stamp };
  spec.key = holt_row_key(rows, row, &spec.key_size);
  rv = holt__map_write(replica, now, &spec);
  if (rv == 0 && value) {
    map->adopted++;
    /* It may be older than what we have there, or newer. */
    holt__map_settle_key(replica,
                         holt_rows_born(rows, replica->self, spec.birth));
  }
  return rv;
}

static bool
is_anybody(const struct holt_replica *replica)
{
  const struct holt_peer *peer = replica->peers;
  while (peer != NULL && !peer->up) {
    peer = peer->next;
  }
  return peer != NULL;
}

/* Its rows are to be looked at now. */
static bool
is_due(const struct holt_replica *replica, const struct holt_actor *actor)
{
  const struct holt_map_actor *const state = holt_map_actor(actor);
  return state->ending == HOLT_FINAL
           ? state->ending_round <= holt_map_of(replica)->rounds
           : is_part(actor) && state->partial_at_ms <= replica->mono_ms &&
               is_anybody(replica);
}

static struct holt_actor *
next_from(const struct holt_replica *replica)
{
  struct holt_actor *actor = replica->rows.actor_list;
  while (actor != NULL && !is_due(replica, actor)) {
    actor = actor->next;
  }
  return actor;
}

bool
holt__heirs_wait(const struct holt_replica *replica)
{
  return holt_map_of(replica)->from == NULL && next_from(replica) != NULL;
}

/* The next row.  Of a member that we have in part, others know better what they
 * have: what none of them inherits had been taken away. */
static void
look_at_next(struct holt_replica *replica, const struct holt_time *now)
{
  struct holt_map *const map = holt_map_of(replica);
  const struct holt_actor *const from = map->from;
  const struct holt_row *const row = holt_row_at(&replica->rows, map->walk.at);
  const bool part = is_part(from);
  const uint64_t others =
    part ? holt_map_actor(from)->elsewhere : holt_map_actor(from)->offered;
  const bool known = from->dirty && holt_row_seq(row) <= others;
  holt_walk_next(&replica->rows, &map->walk);
  if (known && (part || is_turn(replica, from, true))) {
    return;
  }
  const bool heir = part || (!known && is_turn(replica, from, false));
  if (inherit(replica, now, row, heir) != 0) {
    map->missing++; /* After the next round, then. */
  }
}

/* That was the last one. */
static void
look_end(struct holt_replica *replica)
{
  struct holt_actor *const from = holt_map_of(replica)->from;
  const bool missing = holt_map_of(replica)->missing > 0;
  walk_end(replica, from);
  if (holt_map_actor(from)->ending == HOLT_FINAL) {
    holt_map_actor(from)->turn += missing ? 1 : 0;
    step(replica, from, missing ? HOLT_FINAL : HOLT_INHERITED);
    return;
  }
  wait_for_whole(replica, from);
  if (!missing) {
    holt_map_actor(from)->retold = true;
    holt_map_actor(from)->goes_back = true;
    from->torn = true;
    from->version = 0; /* Any that others have will do. */
  }
}

bool
holt__heirs_poll(struct holt_replica *replica, const struct holt_time *now,
                 size_t *budget)
{
  struct holt_map *const map = holt_map_of(replica);
  for (; *budget > 0; --*budget) {
    if (map->from != NULL && holt_map_actor(map->from)->ending != HOLT_FINAL &&
        !is_part(map->from)) {
      walk_end(replica, map->from); /* All of it has come. */
    }
    if (map->from == NULL) {
      map->from = next_from(replica);
      if (map->from == NULL) {
        return false;
      }
      map->missing = 0;
      holt_walk_start(&replica->rows, &map->walk, map->from->rows_head,
                      HOLT_WALK_SEQ);
    }
    if (map->walk.at != 0) {
      look_at_next(replica, now);
    } else {
      look_end(replica);
    }
  }
  return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of members that will not be back: map_state.h tells the story.
 *
 * Who inherits writes a row for each that is read, and for each that kills what
 * is still there.  The others look at the same rows, and see whether that has
 * been done.  So whoever goes on to the next step has seen for himself that
 * nothing gets lost by it. */
#include "base/invariant.h"
#include "state.h"

/*--------------------------------------------------------------------
 * Steps */

static void
step(struct holt_replica *replica, struct holt_actor *actor,
     enum holt_ending ending)
{
  actor->ending = ending;
  actor->ending_round = holt__round_next(&replica->map);
}

/* Somebody may have all of it: ask for some time. */
static void
wait_for_whole(const struct holt_replica *replica, struct holt_actor *actor)
{
  actor->partial_at_ms =
    replica->mono_ms +
    HOLT_STALL_INTERVALS * replica->tuning.vector_interval_ms;
}

bool
holt__heirs_know_more(const struct holt_replica *replica,
                      const struct holt_actor *actor, uint64_t version)
{
  const uint64_t cursor = actor->torn ? 0 : actor->cursor;
  if (actor->retold) {
    return version < actor->elsewhere;
  }
  return holt_is_map(replica) && !holt_mutant(COPY_GOES_BACK) &&
         (version < actor->seq_max || version < cursor);
}

void
holt__heirs_offered(struct holt_replica *replica, struct holt_actor *actor,
                    uint64_t version)
{
  actor->offered = version > actor->offered ? version : actor->offered;
  if (actor->dirty && version > 0 &&
      !holt__heirs_know_more(replica, actor, version)) {
    wait_for_whole(replica, actor);
  }
}

/* One that is away told us of something when it went, and was cut short. */
static bool
is_part(const struct holt_actor *actor)
{
  return actor->dirty && !actor->retold && !holt_present(actor) &&
         actor->ending < HOLT_FINAL && !holt_mutant(PART_KEPT);
}

bool
holt__heirs_know_gone(const struct holt_replica *replica,
                      const struct holt_actor *actor,
                      const struct holt_row_spec *spec)
{
  if (!actor->goes_back) {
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
  actor->elsewhere = version > actor->elsewhere ? version : actor->elsewhere;
  if (is_part(actor) && version > 0 &&
      !holt__heirs_know_more(replica, actor, version)) {
    wait_for_whole(replica, actor);
  }
}

void
holt__heirs_hold(struct holt_replica *replica)
{
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor->dirty && actor->ending < HOLT_FINAL) {
      actor->retold = false;
      actor->elsewhere = 0;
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
    if ((ended || is_part(actor)) && actor->partial_at_ms > replica->mono_ms) {
      due_ms = holt_earlier(due_ms, actor->partial_at_ms);
    }
  }
  return due_ms;
}

static void
walk_end(struct holt_replica *replica, const struct holt_actor *from)
{
  if (replica->map.from == from) {
    holt_walk_stop(&replica->rows, &replica->map.walk);
    replica->map.from = NULL;
  }
}

void
holt__heirs_ended(struct holt_replica *replica, struct holt_actor *actor)
{
  if (actor->ending == HOLT_LIVES) {
    walk_end(replica, actor);
    step(replica, actor, HOLT_ENDED);
    wait_for_whole(replica, actor);
    actor->turn = 0;
    replica->map.ended++;
    replica->map.news = true;
  }
}

void
holt__heirs_lives(struct holt_replica *replica, struct holt_actor *actor)
{
  if (actor->gone && holt_is_map(replica)) {
    actor->ending_round = 0; /* Once it is forgotten it may come anew. */
    replica->gone_actors = true;
  }
  if ((actor->ending == HOLT_LIVES && !actor->retold) || actor->gone) {
    return;
  }
  walk_end(replica, actor);
  replica->map.ended -= actor->ending == HOLT_LIVES ? 0u : 1u;
  actor->ending = HOLT_LIVES;
  actor->retold = false;
  /* What we have inherited from it is its own again. */
  holt_rows_settle_all(&replica->rows, actor);
}

bool
holt__heirs_forget(struct holt_replica *replica, const struct holt_actor *actor)
{
  if (!holt_is_map(replica) || actor->ending_round == 0) {
    replica->map.ended -= holt_is_map(replica) ? 1u : 0u;
    return true;
  }
  return false;
}

void
holt__heirs_round(struct holt_replica *replica)
{
  struct holt_map *const map = &replica->map;
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor->ending == HOLT_LIVES || actor->ending_round > map->rounds) {
      continue;
    }
    if (actor->ending == HOLT_ENDED ||
        (actor->ending < HOLT_OVER && actor->version != actor->last_version)) {
      actor->last_version = actor->version;
      actor->ending = HOLT_FINAL;
      walk_end(replica, actor);
    } else if (actor->ending == HOLT_INHERITED) {
      step(replica, actor, HOLT_OVER);
      holt__serves_end(replica, NULL, actor);
      holt__repairs_end(replica, NULL, actor);
      actor->gone = true;
      replica->gone_actors = true;
    } else if (actor->ending == HOLT_OVER && !actor->listed &&
               actor->rows_head == 0) {
      actor->ending_round = 0; /* Nobody will tell of it any more. */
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
  return others <= from->turn || holt_mutant(ADOPTED_TWICE);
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
         actor == look->replica->map.from;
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
         !holt__map_is_held(replica, key, &old->root, replica->map.from);
}

/* Or has to kill this, that it has killed: it is there, or may be, elsewhere,
 * among the rows of another of the dead, or of one whom we do not know yet. */
static bool
wants_kill(const struct holt_replica *replica, const struct holt_map_key *key,
           const struct holt_root *root)
{
  return (replica->map.ended > 1 ||
          holt_rows_actor(&replica->rows, root->actor) == NULL ||
          !none_is(replica, key, root, is_not_there)) &&
         none_is(replica, key, root, is_not_killed_by_members);
}

/* What is left to be inherited of this row, if anything is. */
static int
inherit(struct holt_replica *replica, const struct holt_time *now,
        const struct holt_row *row, bool heir)
{
  struct holt_rows *const rows = &replica->rows;
  struct holt_buf *const out = &replica->map.out;
  struct holt_map_row old;
  holt__map_read(rows, row, &old);
  const struct holt_map_key key = holt__map_key_of(rows, row);
  const bool value =
    wants_value(replica, &key, &old) && !holt__is_weight(replica, &old);
  holt__envelope_begin(out, value ? &old.root : NULL);
  for (size_t i = 0; i < old.kill_count; i++) {
    const struct holt_root root = holt__map_kill(&old, i);
    if (wants_kill(replica, &key, &root)) {
      holt__envelope_kill(out, &root);
    }
  }
  if (value && is_part(replica->map.from) && old.root.birth > 1) {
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
    replica->map.missing++;
    return 0;
  }
  struct holt_row_spec spec = { .stamp = old.stamp };
  spec.key = holt_row_key(rows, row, &spec.key_size);
  rv = holt__map_write(replica, now, &spec);
  if (rv == 0 && value) {
    replica->map.adopted++;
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
  return actor->ending == HOLT_FINAL
           ? actor->ending_round <= replica->map.rounds
           : is_part(actor) && actor->partial_at_ms <= replica->mono_ms &&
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
  return replica->map.from == NULL && next_from(replica) != NULL;
}

/* The next row.  Of a member that we have in part, others know better what they
 * have: what none of them inherits had been taken away. */
static void
look_at_next(struct holt_replica *replica, const struct holt_time *now)
{
  struct holt_map *const map = &replica->map;
  const struct holt_actor *const from = map->from;
  const struct holt_row *const row = holt_row_at(&replica->rows, map->walk.at);
  const bool part = is_part(from);
  const uint64_t others = part ? from->elsewhere : from->offered;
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
  struct holt_actor *const from = replica->map.from;
  const bool missing = replica->map.missing > 0;
  walk_end(replica, from);
  if (from->ending == HOLT_FINAL) {
    from->turn += missing ? 1 : 0;
    step(replica, from, missing ? HOLT_FINAL : HOLT_INHERITED);
    return;
  }
  wait_for_whole(replica, from);
  if (!missing) {
    from->retold = true;
    from->goes_back = true;
    from->torn = true;
    from->version = 0; /* Any that others have will do. */
  }
}

bool
holt__heirs_poll(struct holt_replica *replica, const struct holt_time *now,
                 size_t *budget)
{
  struct holt_map *const map = &replica->map;
  for (; *budget > 0; --*budget) {
    if (map->from != NULL && map->from->ending != HOLT_FINAL &&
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

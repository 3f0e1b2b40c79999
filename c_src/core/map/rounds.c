/* SPDX-License-Identifier: Apache-2.0 */
/* Rounds: do all members have what we had?  map_state.h tells what for.
 *
 *     begin    note the version of each member; nobody is level
 *     vector   whoever has all of them, or newer ones, is level
 *     end      all who live are: what was gone here then is gone everywhere;
 *              and we have what they had when they were level
 *
 * Of a member that will not be back all have to have the very same version, the
 * last there is; so a round begins anew when ours turns out not to be.
 *
 * After each round those of our rows that kill are looked at: first whether all
 * that they kill is gone here, and, if so, whether a round has ended since.  So
 * are those that say that a child has ended, which go when nothing else is left
 * under their key: erased too early, who had not heard of the end would start
 * the child again. */
#include "base/invariant.h"
#include "base/mutant.h"
#include "map/map_state.h"
#include "store/rows_state.h"

/* In one block. */
#define KILLERS_BLOCK 255u

/* A row of ours that kills, or that is to go because of another. */
struct holt_killer {
  uint64_t birth;
  uint64_t seq;   /* As it was looked at last: it may kill more now. */
  uint64_t round; /* Its victims were gone here before this one; 0: not yet. */
  struct holt_root to; /* To whom it gives way; or none. */
};

struct holt_killers_block {
  struct holt_killers_block *next;
  uint32_t start;
  uint32_t end;
  struct holt_killer killers[KILLERS_BLOCK];
};

/*--------------------------------------------------------------------
 * The queue */

int
holt__killers_reserve(struct holt_replica *replica)
{
  struct holt_killers *const killers = &holt_map_of(replica)->killers;
  const bool has_room =
    killers->last != NULL && killers->last->end < KILLERS_BLOCK;
  if (!has_room && killers->spare == NULL) {
    killers->spare = holt_mem_zalloc(replica->mem, sizeof *killers->spare);
  }
  return has_room || killers->spare != NULL ? 0 : HOLT_ERR_NOMEM;
}

static void
push(struct holt_killers *killers, const struct holt_killer *killer)
{
  if (killers->last == NULL || killers->last->end == KILLERS_BLOCK) {
    struct holt_killers_block *const block = killers->spare;
    holt_assert(block != NULL);
    killers->spare = NULL;
    block->next = NULL;
    block->start = 0;
    block->end = 0;
    if (killers->last != NULL) {
      killers->last->next = block;
    } else {
      killers->first = block;
    }
    killers->last = block;
  }
  killers->last->killers[killers->last->end++] = *killer;
  killers->count++;
}

static struct holt_killer
pop(struct holt_replica *replica)
{
  struct holt_killers *const killers = &holt_map_of(replica)->killers;
  struct holt_killers_block *const block = killers->first;
  const struct holt_killer killer = block->killers[block->start++];
  killers->count--;
  if (block->start == block->end) {
    killers->first = block->next;
    killers->last = killers->first == NULL ? NULL : killers->last;
    if (killers->spare == NULL) {
      killers->spare = block;
    } else {
      holt_mem_free(replica->mem, block, sizeof *block);
    }
  }
  return killer;
}

void
holt__killers_add(struct holt_replica *replica, uint32_t ref)
{
  struct holt_row *const row = holt_row_at(&replica->rows, ref);
  row->birth_flags &= ~(uint64_t)HOLT_ROW_DONE;
  if ((row->birth_flags & HOLT_ROW_WAITS) == 0) {
    const struct holt_killer killer = { .birth = holt_row_birth(row) };
    row->birth_flags |= HOLT_ROW_WAITS;
    push(&holt_map_of(replica)->killers, &killer);
  }
  holt_map_of(replica)->news = true;
}

void
holt__killers_deinit(struct holt_replica *replica)
{
  struct holt_killers *const killers = &holt_map_of(replica)->killers;
  while (killers->first != NULL) {
    struct holt_killers_block *const block = killers->first;
    killers->first = block->next;
    holt_mem_free(replica->mem, block, sizeof *block);
  }
  if (killers->spare != NULL) {
    holt_mem_free(replica->mem, killers->spare, sizeof *killers->spare);
  }
  *killers = (struct holt_killers){ .count = 0 };
}

/*--------------------------------------------------------------------
 * Rounds */

uint64_t
holt__round_next(const struct holt_map *map)
{
  return map->rounds + (map->running ? 2u : 1u);
}

bool
holt__is_partial(const struct holt_replica *replica,
                 const struct holt_actor *actor)
{
  return actor->dirty && !actor->gone && !holt_is_member(actor) &&
         replica->mono_ms >= holt_map_actor(actor)->partial_at_ms;
}

static void
begin(struct holt_replica *replica)
{
  holt_map_of(replica)->running = true;
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    holt_map_actor(actor)->round_version = actor->gone ? 0 : actor->version + 1;
    holt_map_actor(actor)->listed = false;
    holt_map_actor(actor)->offered = 0;
  }
  for (struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    holt_map_peer(peer)->level = false;
  }
}

/* One that will not be back has moved on: we had not got all of it. */
static bool
has_moved(const struct holt_replica *replica)
{
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    const bool comes = actor->dirty && !holt__is_partial(replica, actor);
    if (!actor->gone && actor->ended &&
        (comes || actor->version + 1 != holt_map_actor(actor)->round_version)) {
      return true;
    }
  }
  return false;
}

static bool
are_level(const struct holt_replica *replica)
{
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    const struct holt_peer *const peer = holt_way(actor);
    if (actor != replica->self && holt_is_member(actor) &&
        (peer == NULL || !holt_map_peer(peer)->level)) {
      return false;
    }
  }
  return true;
}

/* What they had done by the time they had all this has come here, too.  So
 * whatever still comes was done by who had it. */
static bool
has_caught_up(const struct holt_replica *replica)
{
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (!actor->ended && actor->version < holt_map_actor(actor)->offered) {
      return holt_mutant(ROUND_DEAF);
    }
  }
  return true;
}

static void
end_if_level(struct holt_replica *replica)
{
  struct holt_map *const map = holt_map_of(replica);
  if (map->running && has_moved(replica)) {
    begin(replica);
  }
  if (!map->running || !are_level(replica) || !has_caught_up(replica) ||
      has_moved(replica)) {
    return;
  }
  map->running = false;
  map->rounds++;
  map->round_at_ms = replica->mono_ms + replica->tuning.vector_interval_ms;
  map->unlooked = map->killers.count;
  holt__heirs_round(replica);
}

/* Does the peer have what we had of this one? */
static bool
has_item(struct holt_replica *replica, struct holt_actor *actor,
         const struct holt_vector_item *item, bool was_level)
{
  struct holt_map_actor *const state = holt_map_actor(actor);
  if (item->version > 0 || !item->ended || item->partial) {
    state->listed = true;
  }
  if (actor->gone) {
    return true;
  }
  if (!actor->ended) {
    if (!was_level && item->version > state->offered) {
      state->offered = item->version;
    }
    return item->version + 1 >= state->round_version;
  }
  holt__heirs_offered(replica, actor, item->version);
  return (item->ended && item->version == 0) ||
         holt__is_partial(replica, actor) ||
         item->version + 1 == state->round_version;
}

/* A vector has to tell of each member.  And of the dead whose rows we offer, if
 * it has room for them: its sender asks for those, and they must not be on the
 * way to him while all others forget what has killed them. */
static bool
is_expected(const struct holt_actor *actor, const struct holt_vector *vector)
{
  const bool offered = !actor->gone && !actor->dirty && actor->version > 0;
  const bool room = vector->count < HOLT_VECTOR_ITEMS_MAX;
  return holt_map_actor(actor)->round_version != 0 &&
         (holt_is_member(actor) || (offered && room));
}

static size_t
expected_count(const struct holt_replica *replica,
               const struct holt_vector *vector)
{
  size_t count = 0;
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    count += is_expected(actor, vector) ? 1 : 0;
  }
  return count;
}

/* Who has rows of one whom we do not know is to inherit them first: what we had
 * killed of those must stay so.  While we inherit ourselves no kill is
 * forgotten, and nobody waits for the other. */
static bool
is_past(const struct holt_replica *replica, const struct holt_vector_item *item)
{
  return item->version == 0 &&
         (!item->partial || holt_map_of(replica)->ended > 0);
}

void
holt__round_vector(struct holt_replica *replica,
                   const struct holt_message *message, struct holt_peer *peer)
{
  if (!holt_map_of(replica)->running) {
    return;
  }
  if (has_moved(replica)) {
    begin(replica);
  }
  bool level = true;
  size_t expected = 0;
  size_t offset = message->items_offset;
  for (size_t i = 0; i < message->u.vector.count; i++) {
    struct holt_vector_item item;
    holt_message_vector(message, &offset, &item);
    struct holt_actor *const actor =
      holt_rows_actor(&replica->rows, item.actor);
    if (actor == NULL) {
      level = level && is_past(replica, &item);
    } else {
      level =
        has_item(replica, actor, &item, holt_map_peer(peer)->level) && level;
      expected += is_expected(actor, &message->u.vector) ? 1 : 0;
    }
  }
  holt_map_peer(peer)->level =
    level && expected == expected_count(replica, &message->u.vector);
  end_if_level(replica);
}

/*--------------------------------------------------------------------
 * Rows that kill */

static bool
is_no_victim(void *user, const struct holt_row *row,
             const struct holt_map_row *map_row)
{
  const struct holt_map_row *const killer = user;
  (void)row;
  const bool outlived = holt_claim_ended(&killer->claim) &&
                        !holt_root_equal(&killer->root, &map_row->root);
  return !map_row->has_value ||
         !(outlived || holt__map_kills(killer, &map_row->root));
}

/* Something that it kills may still be shown somewhere, if it does not: here,
 * or where rows of the dead, inherited ones among them, are not freed yet. */
static bool
has_victims(const struct holt_replica *replica, const struct holt_row *row)
{
  const struct holt_map_key key = holt__map_key_of(&replica->rows, row);
  struct holt_map_row killer;
  holt__map_read(&replica->rows, row, &killer);
  const bool inherited =
    holt_map_of(replica)->ended > 0 && !holt_mutant(DEAD_ARE_PAST);
  return inherited || !holt__map_each(&key, is_no_victim, &killer);
}

/* The row is to go, or to be done with killing.  Not before all have what we
 * had when that was known. */
static bool
is_early(const struct holt_replica *replica, struct holt_killer *killer,
         const struct holt_row *row, const struct holt_root *to)
{
  const bool waits = to->birth == 0 && has_victims(replica, row);
  if (waits || killer->round == 0 || !holt_root_equal(&killer->to, to) ||
      killer->seq != holt_row_seq(row)) {
    killer->seq = holt_row_seq(row);
    killer->to = *to;
    killer->round = waits ? 0 : holt__round_next(holt_map_of(replica));
    return true;
  }
  return holt_map_of(replica)->rounds < killer->round;
}

/* False: it need not be looked at any more. */
static bool
look_at(struct holt_replica *replica, struct holt_killer *killer)
{
  const uint32_t ref =
    holt_rows_born(&replica->rows, replica->self, killer->birth);
  if (ref == 0) {
    return false; /* Another row has taken its place, and its kills. */
  }
  struct holt_row *const row = holt_row_at(&replica->rows, ref);
  const struct holt_root to = holt__map_gives_way(replica, row);
  if (is_early(replica, killer, row, &to) && !holt_mutant(KILL_EARLY)) {
    return true;
  }
  if (to.birth != 0) {
    (void)holt__map_drop_value(replica, ref);
    return true;
  }
  struct holt_map_row map_row;
  holt__map_read(&replica->rows, row, &map_row);
  if (map_row.has_value && !holt_claim_ended(&map_row.claim)) {
    row->birth_flags &= ~(uint64_t)HOLT_ROW_WAITS;
    row->birth_flags |= HOLT_ROW_DONE;
  } else {
    holt__own_remove(replica, ref, HOLT_REASON_USER);
  }
  return false;
}

static void
look_at_some(struct holt_replica *replica, size_t *budget)
{
  struct holt_map *const map = holt_map_of(replica);
  for (; map->unlooked > 0 && *budget > 0; --*budget) {
    if (holt__killers_reserve(replica) != 0) {
      map->unlooked = 0; /* After the next round, then. */
      return;
    }
    map->unlooked--;
    struct holt_killer killer = pop(replica);
    if (look_at(replica, &killer)) {
      push(&map->killers, &killer);
    }
  }
}

/*--------------------------------------------------------------------
 * When */

static bool
looks(const struct holt_map *map)
{
  return map->unlooked > 0 || map->inheriting;
}

static bool
wants_round(const struct holt_map *map)
{
  return !map->running && !looks(map) &&
         (map->killers.count > 0 || map->ended > 0);
}

bool
holt__rounds_wait(const struct holt_replica *replica)
{
  return holt_map_of(replica)->news || looks(holt_map_of(replica));
}

uint64_t
holt__rounds_due_ms(const struct holt_replica *replica)
{
  const uint64_t due_ms = wants_round(holt_map_of(replica))
                            ? holt_map_of(replica)->round_at_ms
                            : UINT64_MAX;
  return holt_earlier(due_ms, holt__heirs_due_ms(replica));
}

void
holt__rounds_poll(struct holt_replica *replica, const struct holt_time *now,
                  size_t *budget)
{
  struct holt_map *const map = holt_map_of(replica);
  map->news = false;
  look_at_some(replica, budget);
  map->inheriting = map->inheriting || holt__heirs_wait(replica);
  if (map->inheriting && *budget > 0) {
    map->inheriting = holt__heirs_poll(replica, now, budget);
  }
  if (wants_round(map) && now->mono_ms >= map->round_at_ms) {
    begin(replica);
  }
  /* With nobody else there, it is over at once. */
  end_if_level(replica);
}

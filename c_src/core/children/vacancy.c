/* SPDX-License-Identifier: Apache-2.0 */
/* Whose children are free, and who is in line for them.
 *
 * One who is gone leaves a *vacancy*: all records that name him.  It opens when
 * we have all that anybody here knows of him, or a child that had ended would
 * come back; then to one more of those in line each takeover_ms:
 *
 *     suspect    absent    level          + takeover_ms
 *        |---------|---------|-------------------|-----------
 *          nobody     nobody    the first in line   the second, too
 *
 * Who stands in line, and where, is said by a ring of those who are there. */
#include <holt/key.h>

#include "base/mutant.h"
#include "base/varint.h"
#include "children/children_state.h"

/*--------------------------------------------------------------------
 * The ring */

/* Of each who is there: the actor, and the member's name as it is in Erlang,
 * {Name, Node}, with its size. */
static int
put_names(const struct holt_replica *replica, struct holt_buf *names,
          uint32_t *count)
{
  struct holt_key key;
  holt_key_init(&key, replica->mem, HOLT_KEY_BYTES_LIMIT);
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (holt_children_actor(actor)->there) {
      const struct holt_member *const member = &actor->member;
      holt_key_reset(&key);
      (void)holt_key_tuple(&key, 2);
      (void)holt_key_atom(&key, member->name, member->name_size);
      (void)holt_key_atom(&key, member->node, member->node_size);
      (void)holt_buf_put_u64be(names, actor->id);
      (void)holt_buf_put_u16be(names, (uint16_t)holt_key_size(&key));
      (void)holt_buf_put(names, holt_key_bytes(&key), holt_key_size(&key));
      ++*count;
    }
  }
  const int rv = key.error;
  holt_key_deinit(&key);
  return rv != 0 ? rv : names->error;
}

#define NAME_HEAD 10u

static void
members_of(const struct holt_replica *replica, const struct holt_buf *names,
           struct holt_ring_member *members)
{
  for (size_t at = 0; at < names->size; members++) {
    const uint8_t *const name = names->data + at + NAME_HEAD;
    const size_t size = (size_t)(name[-2] << 8 | name[-1]);
    const struct holt_actor *const actor =
      holt_rows_actor(&replica->rows, holt_be_read(name - NAME_HEAD, 8));
    *members =
      (struct holt_ring_member){ .name = name,
                                 .name_size = size,
                                 .weight = holt__weight_of(replica, actor) };
    at += NAME_HEAD + size;
  }
}

static void
line_begin(struct holt_vacancy *vacancy, uint64_t now_ms)
{
  vacancy->turns = 0;
  vacancy->since_ms = vacancy->since_ms > now_ms ? vacancy->since_ms : now_ms;
}

/* Others stand in line now, or nobody could take over so far: the first one
 * begins, and not all who have had to wait. */
static void
lines_begin(struct holt_replica *replica)
{
  line_begin(&holt_children_of(replica)->nobody, replica->mono_ms);
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    line_begin(&holt_children_actor(actor)->vacancy, replica->mono_ms);
  }
}

/* We have had the time to hear all that there is. */
static uint64_t
level_at_ms(const struct holt_replica *replica)
{
  return replica->mono_ms +
         HOLT_LEVEL_INTERVALS * replica->tuning.vector_interval_ms;
}

/* Without memory the old one stands for a while. */
static void
ring_make(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  struct holt_buf names;
  uint32_t count = 0;
  children->ring_at_ms = replica->mono_ms + HOLT_BUSY_MS;
  holt_buf_init(&names, replica->mem, 0);
  int rv = put_names(replica, &names, &count);
  struct holt_ring_member *const members =
    rv == 0 ? holt_mem_zalloc(replica->mem, count * sizeof *members) : NULL;
  const size_t slots = (size_t)count * HOLT_RING_SLOT_BYTES;
  struct holt_buf *const ring = &children->ring;
  if (members != NULL &&
      holt_buf_reserve(ring, slots + (size_t)count * 8) == 0) {
    members_of(replica, &names, members);
    holt_buf_clear(ring);
    ring->size = slots;
    holt_ring_build(members, count, ring->data);
    for (uint32_t i = 0; i < count; i++) {
      (void)holt_buf_put(ring, members[i].name - NAME_HEAD, 8);
    }
    children->ring_count = count;
    children->ring_at_ms = UINT64_MAX;
    children->steady_ms = level_at_ms(replica);
    lines_begin(replica);
    holt__standing_anew(replica);
    holt__duties_look(replica, HOLT_SAY_NEWS);
  }
  ring->error = 0;
  if (members != NULL) {
    holt_mem_free(replica->mem, members, count * sizeof *members);
  }
  holt_buf_deinit(&names);
}

static struct holt_ring
ring_of(const struct holt_replica *replica)
{
  return (struct holt_ring){ .slots = holt_children_of(replica)->ring.data,
                             .count = holt_children_of(replica)->ring_count };
}

static uint64_t
actor_at(const struct holt_replica *replica, uint32_t place)
{
  const struct holt_children *const children = holt_children_of(replica);
  return holt_be_read(children->ring.data +
                        (size_t)children->ring_count * HOLT_RING_SLOT_BYTES +
                        (size_t)place * 8,
                      8);
}

/*--------------------------------------------------------------------
 * Lines */

size_t
holt_child_line(const struct holt_replica *replica, const uint8_t *id,
                size_t id_size, const struct holt_member **members, size_t max)
{
  struct holt_ring_claim line[HOLT_LINE_MAX];
  const struct holt_ring ring = ring_of(replica);
  const uint32_t count =
    holt_ring_owners(&ring, id, id_size, line,
                     max < HOLT_LINE_MAX ? (uint32_t)max : HOLT_LINE_MAX);
  size_t known = 0;
  for (uint32_t i = 0; i < count; i++) {
    const struct holt_actor *const actor =
      holt_rows_actor(&replica->rows, actor_at(replica, line[i].member));
    if (actor != NULL) {
      members[known++] = &actor->member;
    }
  }
  return known;
}

/* We are among the first so many. */
static bool
is_among(const struct holt_replica *replica, const uint8_t *id, size_t id_size,
         uint64_t first)
{
  struct holt_ring_claim line[HOLT_LINE_MAX];
  const struct holt_ring ring = ring_of(replica);
  const uint32_t max = first < HOLT_LINE_MAX ? (uint32_t)first : HOLT_LINE_MAX;
  const uint32_t count = holt_ring_owners(&ring, id, id_size, line, max);
  for (uint32_t i = 0; i < count; i++) {
    if (actor_at(replica, line[i].member) == replica->self->id) {
      return true;
    }
  }
  return first > HOLT_LINE_MAX;
}

bool
holt__line_is_ours(const struct holt_replica *replica, const uint8_t *id,
                   size_t id_size)
{
  return is_among(replica, id, id_size, 1);
}

uint64_t
holt__line_other(const struct holt_replica *replica, const uint8_t *id,
                 size_t id_size)
{
  struct holt_ring_claim line[2];
  const struct holt_ring ring = ring_of(replica);
  const uint32_t count = holt_ring_owners(&ring, id, id_size, line, 2);
  for (uint32_t i = 0; i < count; i++) {
    const uint64_t actor = actor_at(replica, line[i].member);
    if (actor != replica->self->id) {
      return actor;
    }
  }
  return 0;
}

/*--------------------------------------------------------------------
 * Who is there */

static bool
is_there(const struct holt_actor *actor)
{
  return holt_is_member(actor) && holt_present(actor);
}

bool
holt__is_there(const struct holt_replica *replica, uint64_t owner)
{
  const struct holt_actor *const actor = holt_rows_actor(&replica->rows, owner);
  return actor != NULL && is_there(actor);
}

struct holt_vacancy *
holt__vacancy_of(struct holt_replica *replica, uint64_t owner)
{
  struct holt_actor *const actor = holt_rows_actor(&replica->rows, owner);
  return actor == NULL ? &holt_children_of(replica)->nobody
                       : &holt_children_actor(actor)->vacancy;
}

/* Who was cut off, and is gone by now, may have taken it from somebody who runs
 * it and has not had the time to insist.  So the line begins anew, later. */
void
holt__vacancy_found(struct holt_replica *replica, uint64_t owner)
{
  struct holt_vacancy *const vacancy = holt__vacancy_of(replica, owner);
  if (!vacancy->waits) {
    vacancy->since_ms = replica->mono_ms + holt__takeover_ms(replica);
    vacancy->level_ms = level_at_ms(replica);
    vacancy->turns = 0;
    vacancy->waits = true;
  }
  vacancy->found = true;
}

/* Whom we do not know may be there all the same, and be seen in a moment. */
bool
holt__is_our_turn(struct holt_replica *replica, uint64_t owner,
                  const uint8_t *id, size_t id_size)
{
  const struct holt_vacancy *const vacancy = holt__vacancy_of(replica, owner);
  const bool strange =
    vacancy == &holt_children_of(replica)->nobody && owner != 0;
  const uint64_t turns =
    vacancy->turns - (strange && vacancy->turns > 0 ? 1 : 0);
  if (holt_mutant(TAKEN_EARLY)) {
    return holt__weight_of(replica, replica->self) > 0;
  }
  return turns > 0 && holt__weight_of(replica, replica->self) > 0 &&
         is_among(replica, id, id_size, turns);
}

/*--------------------------------------------------------------------
 * Being level */

/* The peer gets nothing more from this actor, so its next status covers all
 * that it will ever have from it. */
static void
note_lost(const struct holt_actor *actor, const struct holt_peer *peer)
{
  if (!holt_links_has(&holt_children_actor(actor)->told, peer)) {
    holt_links_add(&holt_children_actor(actor)->told, peer);
    holt_children_peer(peer)->lost_at = holt_map_peer(peer)->reports + 1;
  }
}

void
holt__vacancy_vector(struct holt_replica *replica,
                     const struct holt_message *message,
                     const struct holt_peer *peer)
{
  const uint64_t vector = ++holt_children_of(replica)->vectors;
  size_t offset = message->items_offset;
  for (size_t i = 0; i < message->u.vector.count; i++) {
    struct holt_vector_item item;
    holt_message_vector(message, &offset, &item);
    struct holt_actor *const actor =
      holt_rows_actor(&replica->rows, item.actor);
    if (actor == NULL) {
      continue;
    }
    holt_children_actor(actor)->vector = vector;
    if (item.connected) {
      holt_links_remove(&holt_children_actor(actor)->told,
                        peer); /* There may be more. */
    } else if (holt_presence_of(actor)->sight <= HOLT_SIGHT_SUSPECT) {
      note_lost(actor, peer);
    }
  }
  for (struct holt_actor *actor = replica->rows.actor_list;
       actor != NULL && message->u.vector.count < HOLT_VECTOR_ITEMS_MAX;
       actor = actor->next) {
    if (holt_children_actor(actor)->vector != vector) {
      note_lost(actor, peer); /* It has never heard of it. */
    }
  }
}

static bool
all_have_told(const struct holt_replica *replica,
              const struct holt_actor *actor)
{
  for (const struct holt_peer *peer = replica->peers; peer != NULL;
       peer = peer->next) {
    if (peer->up &&
        (!holt_links_has(&holt_children_actor(actor)->told, peer) ||
         holt_map_peer(peer)->synced < holt_children_peer(peer)->lost_at)) {
      return false;
    }
  }
  return !holt_map_is_merging(holt_map_of(replica));
}

bool
holt__lost_are_level(const struct holt_replica *replica)
{
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    const bool lost =
      actor != replica->self && !holt_connected(actor) && !actor->gone;
    const bool lately =
      holt_children_actor(actor)->there ||
      replica->mono_ms < holt_children_actor(actor)->vacancy.level_ms;
    if (lost && lately && !all_have_told(replica, actor)) {
      return false;
    }
  }
  return true;
}

/* We have what those who are there had when they came: perhaps they have taken
 * over what seems to be free. */
static bool
has_caught_up(const struct holt_replica *replica)
{
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (actor != replica->self && holt_connected(actor) &&
        (actor->torn || actor->version < actor->wanted_version ||
         (holt_way(actor) != NULL &&
          holt_map_peer(holt_way(actor))->synced == 0))) {
      return false;
    }
  }
  return true;
}

/*--------------------------------------------------------------------
 * Turns */

uint64_t
holt__takeover_ms(const struct holt_replica *replica)
{
  const uint64_t tuned_ms = replica->tuning.takeover_ms;
  return tuned_ms > 0 ? tuned_ms : 1;
}

/* More of those in line may take over what there is: look for it. */
static void
vacancy_look(struct holt_replica *replica, struct holt_vacancy *vacancy,
             const struct holt_actor *actor)
{
  const uint64_t now_ms = replica->mono_ms;
  if (!vacancy->waits || now_ms < vacancy->since_ms) {
    return;
  }
  const bool level = holt_children_of(replica)->caught_up &&
                     (actor == NULL || all_have_told(replica, actor));
  const bool open = vacancy->turns > 0 || level ||
                    now_ms >= vacancy->level_ms || holt_mutant(UNLEVEL);
  const uint64_t turns =
    1 + (now_ms - vacancy->since_ms) / holt__takeover_ms(replica);
  if (open && vacancy->turns == 0) {
    line_begin(vacancy, now_ms); /* Nobody could take over so far. */
    vacancy->turns = 1;
    holt__duties_look(replica, HOLT_SAY_NEWS);
  } else if (open && turns > vacancy->turns) {
    vacancy->turns = turns;
    holt__duties_look(replica, HOLT_SAY_NEWS);
  }
}

/* A silent member that has lost the quorum stops its children when it notices.
 * It gets probe_ms to ask its peers, and takeover_ms to stop them. */
static void
hold_for_silent(const struct holt_replica *replica,
                const struct holt_actor *actor)
{
  const struct holt_presence *const presence = holt_presence_of(actor);
  const uint64_t noticed_ms =
    presence->silent_ms != 0 ? presence->silent_ms : presence->reported_ms;
  struct holt_vacancy *const vacancy = &holt_children_actor(actor)->vacancy;
  const uint64_t stopped_ms =
    noticed_ms + replica->tuning.probe_ms + holt__takeover_ms(replica);
  if (holt_children_of(replica)->quorum != 0 && noticed_ms != 0 &&
      holt_is_member(actor) && !presence->paused &&
      replica->mono_ms < stopped_ms && !holt_mutant(NOT_HELD)) {
    line_begin(vacancy, stopped_ms);
  }
}

/* One whose connections have closed stops them when its questions are settled:
 * sync/question.h. */
static void
hold_for_questions(const struct holt_replica *replica,
                   const struct holt_actor *actor)
{
  const struct holt_presence *const presence = holt_presence_of(actor);
  if (replica->quorum_bond != HOLT_BOND_NONE && holt_is_member(actor) &&
      !presence->paused && replica->mono_ms < presence->stopped_ms) {
    line_begin(&holt_children_actor(actor)->vacancy, presence->stopped_ms);
  }
}

static uint64_t
due_ms(const struct holt_replica *replica, const struct holt_vacancy *vacancy)
{
  if (!vacancy->waits) {
    return UINT64_MAX;
  }
  if (vacancy->turns > 0) {
    return vacancy->since_ms + vacancy->turns * holt__takeover_ms(replica);
  }
  return replica->mono_ms < vacancy->since_ms ? vacancy->since_ms
                                              : vacancy->level_ms;
}

uint64_t
holt__vacancies_due_ms(const struct holt_replica *replica)
{
  uint64_t at_ms =
    holt_earlier(holt_children_of(replica)->ring_at_ms,
                 due_ms(replica, &holt_children_of(replica)->nobody));
  for (const struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (!holt_children_actor(actor)->there) {
      at_ms = holt_earlier(
        at_ms, due_ms(replica, &holt_children_actor(actor)->vacancy));
    }
  }
  return at_ms;
}

/* One has come or gone.  One that has been away for as long as we know of it
 * may only not have been asked yet. */
static void
actor_look(struct holt_replica *replica, struct holt_actor *actor)
{
  struct holt_children_actor *const state = holt_children_actor(actor);
  if (holt_presence_of(actor)->sight > HOLT_SIGHT_SUSPECT) {
    holt_links_clear(&state->told);
  }
  if (state->known && state->there == is_there(actor)) {
    return;
  }
  const uint64_t wait_ms = state->known ? 0 : holt__takeover_ms(replica);
  if (state->was_absent && is_there(actor)) {
    holt__settling_returned(replica);
  }
  if (state->there && holt_is_member(actor)) {
    holt__rank_noticed(replica, state->map.applied);
  }
  state->known = true;
  state->there = is_there(actor);
  state->was_absent = state->was_absent || !state->there;
  state->vacancy =
    (struct holt_vacancy){ .since_ms = replica->mono_ms + wait_ms,
                           .level_ms = level_at_ms(replica),
                           .waits = !state->there };
  holt_children_of(replica)->ring_at_ms = 0;
}

static bool
has_suspects(const struct holt_replica *replica)
{
  for (const struct holt_actor *actor = replica->rows.actor_list;
       actor != nullptr; actor = actor->next) {
    if (holt_is_member(actor) &&
        holt_presence_of(actor)->sight == HOLT_SIGHT_SUSPECT) {
      return !holt_mutant(GIVEN_TO_SUSPECT);
    }
  }
  return false;
}

static bool
has_quorum(const struct holt_replica *replica, uint32_t quorum)
{
  struct holt_census census;
  if (quorum == 0) {
    return true;
  }
  if (quorum == HOLT_QUORUM_MAJORITY) {
    return holt__has_majority(replica);
  }
  holt_replica_census(replica, &census);
  return census.present >= quorum;
}

/* The peer that restores the quorum may reach the members that are absent here.
 * So their vacancies wait for its vector, however old they are. */
static void
levels_begin(struct holt_replica *replica)
{
  for (struct holt_actor *actor = replica->rows.actor_list; actor != nullptr;
       actor = actor->next) {
    holt_children_actor(actor)->vacancy.level_ms = level_at_ms(replica);
  }
}

/* Whoever has too few with him runs nothing.  When there are enough again
 * others may run what was his: he begins when most have said what they know, or
 * nobody else has come for a while. */
static void
look_at_quorum(struct holt_replica *replica)
{
  struct holt_children *const children = holt_children_of(replica);
  const bool quorate = has_quorum(replica, children->quorum);
  if (quorate != children->quorate) {
    children->quorate = quorate;
    children->returned = holt_map_written(replica);
    children->returning =
      quorate && holt_map_written(replica) > 0 && !holt_mutant(DEAF_RETURN);
    lines_begin(replica);
    levels_begin(replica);
    holt__standing_claimed(replica); /* All are asked. */
    holt__duties_look(replica, HOLT_SAY_OURS);
  }
  if (children->returning &&
      ((children->agreed > 0 &&
        holt__answered_by_all(replica) >= children->returned) ||
       replica->mono_ms >= children->steady_ms)) {
    children->returning = false;
    holt__duties_look(replica, HOLT_SAY_OURS);
  }
}

void
holt__vacancies_look(struct holt_replica *replica, const struct holt_time *now)
{
  struct holt_children *const children = holt_children_of(replica);
  replica->mono_ms = now->mono_ms;
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    actor_look(replica, actor);
  }
  if (now->mono_ms >= children->ring_at_ms) {
    ring_make(replica);
  }
  if (children->minority) {
    children->minority_stamp = replica->clock.last;
  }
  children->minority = !holt__has_majority(replica);
  holt__settling_look(replica);
  if (children->minority && !holt__may_forget_voters(replica)) {
    replica->forgets_since_ms = UINT64_MAX;
  } else if (replica->forgets_since_ms == UINT64_MAX) {
    replica->forgets_since_ms = now->mono_ms;
  }
  look_at_quorum(replica);
  if ((children->returning || children->minority) &&
      now->mono_ms < children->steady_ms) {
    children->retry_ms = holt_earlier(children->retry_ms, children->steady_ms);
  }
  const bool caught_up = has_caught_up(replica);
  const bool suspects = has_suspects(replica);
  if ((caught_up && !children->caught_up) ||
      (!suspects && children->suspects)) {
    holt__duties_look(replica, HOLT_SAY_NEWS); /* Some may have to move. */
  }
  children->caught_up = caught_up;
  children->suspects = suspects;
  vacancy_look(replica, &children->nobody, NULL);
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    if (!holt_children_actor(actor)->there) {
      hold_for_silent(replica, actor);
      hold_for_questions(replica, actor);
      vacancy_look(replica, &holt_children_actor(actor)->vacancy, actor);
    }
  }
}

/*--------------------------------------------------------------------
 * Quorum */

void
holt_children_quorum(struct holt_replica *replica, uint32_t quorum)
{
  holt_children_of(replica)->quorum = quorum;
  replica->needs_quorum = quorum > 1;
  holt_replica_bind_to_quorum(replica,
                              quorum != 0 ? HOLT_BOND_STOPS : HOLT_BOND_NONE);
}

bool
holt_children_has_quorum(const struct holt_replica *replica)
{
  return has_quorum(replica, holt_children_of(replica)->quorum);
}

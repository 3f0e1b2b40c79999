/* SPDX-License-Identifier: Apache-2.0 */
/* Who is in a group: the rows of a key that has many.
 *
 * A group may have a million members, and who asks wants ten of them, or those
 * of this node, or to know where they are.  So nothing here looks at a row that
 * it does not hand out: each actor's are in a cell of their own, which is
 * counted, and left out as a whole where its actor is not seen. */
#include "registry/registry_state.h"
#include "store/rows_state.h"
#include "sync/presence.h"

/* The rows of one actor under a key: the first, and how many. */
struct part {
  const struct holt_actor *actor;
  uint32_t first;
  size_t count;
};

/* Where to go on after this cell; a row that is alone is all there is. */
static uint32_t
part_at(const struct holt_rows *rows, uint32_t key_ref, uint32_t at,
        struct part *part)
{
  if (!holt__is_entry(rows, key_ref)) {
    *part =
      (struct part){ .actor = holt_row_actor(rows, holt_row_at(rows, key_ref)),
                     .first = key_ref,
                     .count = 1 };
    return 0;
  }
  const struct holt_cell *const cell = holt__cell_at(rows, at);
  *part = (struct part){ .actor = holt__cell_actor(rows, cell),
                         .first = cell->first_row,
                         .count = cell->row_count };
  return cell->entry_next;
}

/* Where to begin with part_at(). */
static uint32_t
first_part(const struct holt_rows *rows, uint32_t key_ref)
{
  return holt__is_entry(rows, key_ref)
           ? holt__entry_at(rows, key_ref)->first_cell
           : key_ref;
}

/* The next row of the same actor under the same key, or 0. */
static uint32_t
part_next(const struct holt_row *row)
{
  return holt__row_listed(row) ? row->link[HOLT_LINK_NEXT] : 0;
}

/* False: the visit has ended. */
static bool
part_visit(const struct holt_replica *replica, const struct part *part,
           holt_view_fn visit, void *user)
{
  const struct holt_rows *const rows = &replica->rows;
  for (uint32_t ref = part->first; ref != 0;) {
    const struct holt_row *const row = holt_row_at(rows, ref);
    ref = part_next(row);
    if (holt_row_visible(rows, row)) {
      struct holt_view view;
      holt_row_view(&replica->rows, row, &view);
      if (!visit(user, &view)) {
        return false;
      }
    }
  }
  return true;
}

size_t
holt_replica_members(const struct holt_replica *replica, const uint8_t *key,
                     size_t key_size, bool own, holt_view_fn visit, void *user)
{
  const struct holt_rows *const rows = &replica->rows;
  const uint32_t key_ref = holt__key_lookup(rows, key, key_size);
  size_t count = 0;
  uint32_t at = key_ref == 0 ? 0 : first_part(rows, key_ref);
  while (at != 0) {
    struct part part;
    at = part_at(rows, key_ref, at, &part);
    if (part.actor->shown && (!own || part.actor == replica->self)) {
      count += part.count;
      if (visit != NULL && !part_visit(replica, &part, visit, user)) {
        visit = NULL;
      }
    }
  }
  return count;
}

/* The shown part with the least actor id that is at least this one.  Cells come
 * and go between two slices, so their own order would not do. */
static bool
part_from(const struct holt_replica *replica, uint32_t key_ref, bool own,
          uint64_t id, struct part *least)
{
  const struct holt_rows *const rows = &replica->rows;
  least->actor = NULL;
  uint32_t at = key_ref == 0 ? 0 : first_part(rows, key_ref);
  while (at != 0) {
    struct part part;
    at = part_at(rows, key_ref, at, &part);
    if (part.actor->shown && (!own || part.actor == replica->self) &&
        part.actor->id >= id &&
        (least->actor == NULL || part.actor->id < least->actor->id)) {
      *least = part;
    }
  }
  return least->actor != NULL;
}

static void
slice_begin(struct holt_slice *slice, const struct holt_actor *actor)
{
  slice->actor = actor->id;
  slice->birth_max = actor->birth_max;
  slice->is_first = 1;
  slice->count = 0;
}

/* Sets part->first to the row after the last one of the slice that is still
 * there.  Rows keep their order, so none that follows it has been passed. */
static bool
slice_resume(const struct holt_rows *rows, struct holt_slice *slice,
             struct part *part)
{
  for (; slice->count > 0; slice->count--) {
    const uint64_t birth = slice->births[slice->count - 1];
    const uint32_t ref = holt_rows_born(rows, part->actor, birth);
    if (ref != 0) {
      part->first = part_next(holt_row_at(rows, ref));
      slice->is_first = 0;
      slice->count = 0;
      return true;
    }
  }
  return slice->is_first != 0;
}

/* False: the slice has ended before the part. */
static bool
slice_fill(const struct holt_rows *rows, struct holt_slice *slice, uint32_t ref,
           size_t *steps, holt_view_fn visit, void *user)
{
  while (ref != 0) {
    const struct holt_row *const row = holt_row_at(rows, ref);
    if (holt_row_birth(row) > slice->birth_max) {
      return true;
    }
    if (*steps == 0) {
      return false;
    }
    if (holt_row_visible(rows, row)) {
      struct holt_view view;
      holt_row_view(rows, row, &view);
      if (!visit(user, &view)) {
        return false;
      }
    }
    --*steps;
    slice->births[slice->count++] = holt_row_birth(row);
    ref = part_next(row);
  }
  return true;
}

int
holt_replica_members_slice(const struct holt_replica *replica,
                           const uint8_t *key, size_t key_size, bool own,
                           struct holt_slice *slice, holt_view_fn visit,
                           void *user)
{
  const struct holt_rows *const rows = &replica->rows;
  const uint32_t key_ref = holt__key_lookup(rows, key, key_size);
  size_t steps = HOLT_LISTING_ROWS;
  struct part part;
  uint64_t id = slice->actor;
  while (part_from(replica, key_ref, own, id, &part)) {
    if (part.actor->id != slice->actor) {
      slice_begin(slice, part.actor);
    } else if (!slice_resume(rows, slice, &part)) {
      return HOLT_ERR_NOT_FOUND;
    }
    if (!slice_fill(rows, slice, part.first, &steps, visit, user)) {
      return 1;
    }
    if (own || slice->actor == UINT64_MAX) {
      break;
    }
    id = slice->actor + 1;
  }
  return 0;
}

size_t
holt_replica_member_rows(const struct holt_replica *replica, const uint8_t *key,
                         size_t key_size, const struct holt_process *process,
                         struct holt_view *views, size_t max)
{
  const struct holt_rows *const rows = &replica->rows;
  size_t count = 0;
  size_t steps = 0;
  for (const struct holt_actor *actor = rows->actor_list; actor != NULL;
       actor = actor->next) {
    uint32_t ref = 0;
    if (actor->shown && holt__is_at_home(actor, process)) {
      ref = holt_rows_member(rows, key, key_size, actor, process->id,
                             process->serial);
    }
    for (; ref != 0; ref = holt_rows_member_next(rows, ref, key, key_size)) {
      if (steps++ == max) {
        return max + 1;
      }
      if (holt_row_visible(rows, holt_row_at(rows, ref))) {
        holt_row_view(rows, holt_row_at(rows, ref), &views[count++]);
      }
    }
  }
  return count;
}

void
holt_replica_spread(const struct holt_replica *replica, const uint8_t *key,
                    size_t key_size, holt_spread_fn visit, void *user)
{
  const struct holt_rows *const rows = &replica->rows;
  const uint32_t key_ref = holt__key_lookup(rows, key, key_size);
  uint32_t at = key_ref == 0 ? 0 : first_part(rows, key_ref);
  while (at != 0) {
    struct part part;
    at = part_at(rows, key_ref, at, &part);
    if (part.actor->shown) {
      visit(user, &part.actor->member, part.actor == replica->self, part.count);
    }
  }
}

static bool
shows_rows(const struct holt_rows *rows, uint32_t key_ref,
           const struct holt_actor *actor)
{
  if (key_ref == 0 || !actor->shown) {
    return false;
  }
  return holt__is_entry(rows, key_ref)
           ? holt__cell_find(rows, key_ref, actor->slot) != 0
           : holt_row_actor(rows, holt_row_at(rows, key_ref)) == actor;
}

static bool
is_present_member(const struct holt_actor *actor)
{
  return holt_is_member(actor) && holt_present(actor);
}

/* A member that has restarted can have several actors.  The first present one
 * stands for it, unless one of them shows rows. */
static bool
stands_for_rest(const struct holt_replica *replica, uint32_t key_ref,
                const struct holt_actor *actor)
{
  const struct holt_rows *const rows = &replica->rows;
  const struct holt_actor *first = NULL;
  for (const struct holt_actor *life = holt_rows_life(rows, &actor->member);
       life != NULL; life = holt_rows_life_next(rows, life)) {
    if (life == replica->self || shows_rows(rows, key_ref, life)) {
      return false;
    }
    if (first == NULL && is_present_member(life)) {
      first = life;
    }
  }
  return first == actor;
}

void
holt_replica_spread_rest(const struct holt_replica *replica, const uint8_t *key,
                         size_t key_size, holt_spread_fn visit, void *user)
{
  const struct holt_rows *const rows = &replica->rows;
  const uint32_t key_ref = holt__key_lookup(rows, key, key_size);
  for (const struct holt_actor *actor = rows->actor_list; actor != NULL;
       actor = actor->next) {
    if (actor != replica->self && is_present_member(actor) &&
        stands_for_rest(replica, key_ref, actor)) {
      visit(user, &actor->member, false, 0);
    }
  }
}

bool
holt_replica_member_afar(const struct holt_replica *replica, const uint8_t *key,
                         size_t key_size, const struct holt_process *process,
                         struct holt_view *view)
{
  const struct holt_rows *const rows = &replica->rows;
  if (rows->kind != HOLT_KIND_DUPLICATE) {
    return false;
  }
  for (const struct holt_actor *actor = rows->actor_list; actor != NULL;
       actor = actor->next) {
    if (actor != replica->self && actor->shown &&
        holt__is_at_home(actor, process)) {
      const uint32_t ref = holt_rows_member(rows, key, key_size, actor,
                                            process->id, process->serial);
      if (ref != 0) {
        holt_row_view(&replica->rows, holt_row_at(rows, ref), view);
        return true;
      }
    }
  }
  return false;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Who is in a group: the rows of a key that has many.
 *
 * A group may have a million members, and who asks wants ten of them, or those
 * of this node, or to know where they are.  So nothing here looks at a row that
 * it does not hand out: each actor's are in a cell of their own, which is
 * counted, and left out as a whole where its actor is not seen. */
#include "registry/registry_state.h"
#include "store/rows_state.h"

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

/* False: the visit has ended. */
static bool
part_visit(const struct holt_replica *replica, const struct part *part,
           holt_view_fn visit, void *user)
{
  const struct holt_rows *const rows = &replica->rows;
  for (uint32_t ref = part->first; ref != 0;) {
    const struct holt_row *const row = holt_row_at(rows, ref);
    ref = holt__row_listed(row) ? row->link[HOLT_LINK_NEXT] : 0;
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

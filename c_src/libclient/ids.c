/* SPDX-License-Identifier: Apache-2.0 */
#include "ids.h"

#include <search.h>

/* The keys of the tree are the ids themselves, not pointers to them. */
static const void *
as_key(uint32_t id)
{
  return (const void *)(uintptr_t)id;
}

static int
compare(const void *left, const void *right)
{
  return ((uintptr_t)left > (uintptr_t)right) -
         ((uintptr_t)left < (uintptr_t)right);
}

bool
holt__ids_add(struct ids *ids, uint32_t id)
{
  const bool ok = tsearch(as_key(id), &ids->root, compare) != NULL;
  ids->count += ok ? 1 : 0;
  return ok;
}

bool
holt__ids_has(const struct ids *ids, uint32_t id)
{
  return tfind(as_key(id), &ids->root, compare) != NULL;
}

bool
holt__ids_take(struct ids *ids, uint32_t id)
{
  const bool found = holt__ids_has(ids, id);
  (void)tdelete(as_key(id), &ids->root, compare);
  ids->count -= found ? 1 : 0;
  return found;
}

uint32_t
holt__ids_take_any(struct ids *ids)
{
  const uint32_t id =
    ids->root != NULL ? (uint32_t)(uintptr_t) * (const void **)ids->root : 0;
  (void)holt__ids_take(ids, id);
  return id;
}

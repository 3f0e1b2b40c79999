/* SPDX-License-Identifier: Apache-2.0 */
#include "monitors.h"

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
holt__monitors_add(holt_client *client, uint32_t id)
{
  return tsearch(as_key(id), &client->monitors, compare) != NULL;
}

bool
holt__monitors_has(const holt_client *client, uint32_t id)
{
  return tfind(as_key(id), &client->monitors, compare) != NULL;
}

bool
holt__monitors_take(holt_client *client, uint32_t id)
{
  const bool found = holt__monitors_has(client, id);
  (void)tdelete(as_key(id), &client->monitors, compare);
  return found;
}

void
holt__monitors_clear(holt_client *client)
{
  while (client->monitors != NULL) {
    const void *const root_key = *(const void **)client->monitors;
    (void)tdelete(root_key, &client->monitors, compare);
  }
}

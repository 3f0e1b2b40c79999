/* SPDX-License-Identifier: Apache-2.0 */
#include "base/policy.h"

#include <stddef.h>
#include <string.h>

#include <holt/children.h>

static const struct {
  const char *name;
  uint64_t policy;
} policies[] = {
  { "unique", HOLT_POLICY_UNIQUE_KEEP_NEWEST },
  { "duplicate", HOLT_POLICY_DUPLICATE },
  { "group", HOLT_POLICY_GROUP },
  { "map", HOLT_POLICY_MAP },
  { "children", HOLT_POLICY_CHILDREN },
};

#define POLICIES (sizeof policies / sizeof policies[0])

uint64_t
policy_of(const char *name)
{
  for (size_t i = 0; i < POLICIES; i++) {
    if (strcmp(policies[i].name, name) == 0) {
      return policies[i].policy;
    }
  }
  return 0;
}

bool
policy_is_unique(uint64_t policy)
{
  return (policy & 0xffu) == (HOLT_POLICY_UNIQUE_KEEP_NEWEST & 0xffu);
}

const char *
policy_name(uint64_t policy)
{
  size_t i = 0;
  while (!policy_is_unique(policy) && i + 1 < POLICIES &&
         policies[i].policy != policy) {
    i++;
  }
  return policies[i].name;
}

uint64_t
policy_matching(uint64_t theirs)
{
  /* The daemon cannot run a conflict function.  As a member that keeps the
   * oldest, it yields to the members that can. */
  if (theirs == HOLT_POLICY_UNIQUE_KEEP_OLDEST ||
      theirs == HOLT_POLICY_UNIQUE_CUSTOM) {
    return HOLT_POLICY_UNIQUE_KEEP_OLDEST;
  }
  return policy_of(policy_name(theirs)) == theirs ? theirs : 0;
}

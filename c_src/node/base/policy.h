/* SPDX-License-Identifier: Apache-2.0 */
/* Policies by the names that options and answers have for them: whether a key
 * has one holder, or any number, and whether a process may have it twice; or
 * whether there are no holders, but entries of a map, or children. */
#ifndef HOLT_NODE_POLICY_H
#define HOLT_NODE_POLICY_H

#include <stdint.h>

/* All names, as text for people. */
#define POLICY_NAMES "unique, duplicate, group, map, children"

/* HOLT_POLICY_ of a name; 0: there is no such name. */
uint64_t policy_of(const char *name);

/* Returns whether keys are unique, under any conflict rule. */
bool policy_is_unique(uint64_t policy);

/* The name of a policy that policy_of() has given. */
const char *policy_name(uint64_t policy);

/* Returns the daemon's policy for a peer's policy, or 0 if it is unknown. */
uint64_t policy_matching(uint64_t theirs);

#endif /* HOLT_NODE_POLICY_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Groups the daemon's instances into what the user has declared.
 *
 *     entity type      NAME, NAME.processes, NAME.groups and maybe NAME.state
 *     names instance   NAME, NAME.processes, NAME.groups
 *     registry         NAME and maybe NAME.meta
 *     singleton        NAME.singleton, or with a store NAME.lease
 *
 * Nothing is cached: a kind changes as the daemon learns the types of parts.
 *
 * Cost:    O(instances + members) for each function.
 * Threads: that of the loop.
 */
#ifndef HOLT_NODE_DECLARED_H
#define HOLT_NODE_DECLARED_H

#include "api/commands.h"
#include "parts.h"
#include "text/text.h"

enum declared_kind {
  DECLARED_UNKNOWN,
  DECLARED_REGISTRY,
  DECLARED_GROUP_SCOPE,
  DECLARED_MAP,
  DECLARED_SUPERVISOR,
  DECLARED_NAMES,
  DECLARED_ENTITY_TYPE,
  DECLARED_SINGLETON
};

struct declared {
  enum declared_kind kind;
  struct term_slice name; /* Not a term, and not terminated. */
  struct instance *main;
  struct instance *supervisor; /* The one that places processes, or NULL. */
  struct instance *groups;     /* Or NULL. */
  struct instance *states;     /* Of entities, or NULL. */
  struct instance *parts[1 + PARTS_COUNT]; /* The first is main. */
  size_t parts_count;
};

struct declared_words {
  const char *atom;    /* entity_type */
  const char *text;    /* entity type */
  const char *content; /* The heading of what main holds. */
};

/* Returns the declaration that a listed instance is, or is a part of. */
struct declared declared_of(const struct commands *commands,
                            const struct instance *instance);

/* Returns the instance of this name, or else that of the singleton of this
 * name, or else NULL. */
struct instance *declared_find(const struct commands *commands,
                               struct term_slice name);

const struct declared_words *declared_words(const struct declared *declared);

/* Appends the name as users write it. */
void declared_show_name(const struct declared *declared, struct text *name);

/* Returns the first part that is not ready, or else main. */
const struct instance *declared_worst_part(const struct commands *commands,
                                           const struct declared *declared);

/* Returns the number of BEAM nodes that are present. */
size_t declared_nodes(const struct declared *declared);

/* Appends a phrase such as "12 active" or "running on app@host". */
void declared_summarize(const struct declared *declared, struct text *summary);

#endif /* HOLT_NODE_DECLARED_H */

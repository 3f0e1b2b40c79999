/* SPDX-License-Identifier: Apache-2.0 */
/* The names of instances and of their parts.
 *
 * A registry, a names instance or an entity instance NAME keeps some of its
 * data in further instances, each called NAME and a suffix.  A singleton NAME
 * has one instance with a suffix, and none without. */
#ifndef HOLT_PARTS_H
#define HOLT_PARTS_H

#include <stddef.h>

#define PARTS_COUNT 4u
#define PARTS_PROCESSES ".processes"
#define PARTS_GROUPS ".groups"
#define PARTS_STATE ".state"
#define PARTS_META ".meta"

#define PARTS_OF_SINGLETONS 2u
#define PARTS_SINGLETON ".singleton"
#define PARTS_LEASE ".lease"

/* Enough for any atom, and its terminator. */
#define PARTS_NAME_BYTES 1021u

extern const char *const parts_suffixes[PARTS_COUNT];
extern const char *const parts_singleton_suffixes[PARTS_OF_SINGLETONS];

/* Returns whether the name ends in one of parts_suffixes. */
bool parts_is_part(const char *name);

/* Returns the name as users write it: without "Elixir.", or else Holt for the
 * default instance. */
const char *parts_short_name(const char *name);

/* Translates Holt and Elixir.Holt, with or without a suffix, to holt_default.
 * Returns name itself if it is neither, or else buffer. */
const char *parts_unalias(const char *name, char buffer[PARTS_NAME_BYTES]);

#endif /* HOLT_PARTS_H */

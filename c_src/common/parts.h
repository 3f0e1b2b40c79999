/* SPDX-License-Identifier: Apache-2.0 */
/* The names of instances and of their parts.
 *
 * A registry, a names instance or an entity instance NAME keeps some of its
 * data in further instances, each called NAME and a suffix. */
#ifndef HOLT_PARTS_H
#define HOLT_PARTS_H

#include <stdbool.h>
#include <stddef.h>

#define PARTS_COUNT 4u
#define PARTS_PROCESSES ".processes"
#define PARTS_GROUPS ".groups"

/* Enough for any atom, and its terminator. */
#define PARTS_NAME_BYTES 1021u

extern const char *const parts_suffixes[PARTS_COUNT];

/* Returns whether the name ends in one of the suffixes. */
bool parts_is_part(const char *name);

/* Translates Holt and Elixir.Holt, with or without a suffix, to holt_default.
 * Returns name itself if it is neither, or else buffer. */
const char *parts_unalias(const char *name, char buffer[PARTS_NAME_BYTES]);

#endif /* HOLT_PARTS_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Five replicas on the sides of a netsplit, for tests of the voter set. */
#ifndef HOLT_TEST_SIDES_H
#define HOLT_TEST_SIDES_H

#include "support/maps.h"

/* The first `met` ends form a cluster; the others are alone. */
void sides_begin(struct maps *f, uint64_t policy, unsigned met);

/* Links exactly the ends with the same letter, as in "aabbc"; then waits. */
void sides_set(struct maps *f, const char *sides, uint64_t wait_ms);

/* The end counts this many present voters, of this many. */
bool sides_votes(const struct maps *f, unsigned at, size_t present,
                 size_t known);

/* The ends with a 'y', as in "yynnn", have the majority, and no others. */
bool sides_quorate(const struct maps *f, const char *expected);

void sides_forget_after(struct maps *f, uint64_t after_ms);

#endif /* HOLT_TEST_SIDES_H */

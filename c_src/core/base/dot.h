/* SPDX-License-Identifier: Apache-2.0 */
/* A dot names one event for ever: the seq-th write of an origin.  An origin is
 * the actor id of one incarnation of a member. */
#ifndef HOLT_CORE_DOT_H
#define HOLT_CORE_DOT_H

#include <stdint.h>

#include "base/hash.h"

struct holt_dot {
  uint64_t origin;
  uint64_t seq; /* From 1; 0: no dot. */
};

static inline bool
holt_dot_equal(struct holt_dot left, struct holt_dot right)
{
  return left.seq == right.seq && left.origin == right.origin;
}

/* An arbitrary total order, for breaking ties. */
static inline bool
holt_dot_greater(struct holt_dot left, struct holt_dot right)
{
  return left.origin != right.origin ? left.origin > right.origin
                                     : left.seq > right.seq;
}

/* Digests are sums of these, so the seed is part of the wire protocol. */
static inline uint64_t
holt_dot_hash(struct holt_dot dot)
{
  static const struct holt_hash_seed seed = { .k0 =
                                                UINT64_C(0x686f6c742d646f74),
                                              .k1 = 0 };
  return dot.seq == 0 ? 0 : holt_hash_mix2(&seed, dot.origin, dot.seq);
}

#endif /* HOLT_CORE_DOT_H */

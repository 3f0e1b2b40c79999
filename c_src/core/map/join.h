/* SPDX-License-Identifier: Apache-2.0 */
/* The join of an observed-remove map.
 *
 * Almeida, Shoker, Baquero: Delta State Replicated Data Types (2018), "Causal
 * delta-CRDTs".  The map is Causal<DotMap<Key, DotFun<Value>>>.  A DotMap joins
 * key by key, so this file joins the dot stores s and s' of one key under the
 * causal contexts c and c':
 *
 *     (s, c) join (s', c') = ((s & s') | (s - c') | (s' - c),  c | c')
 *
 * A dot is unseen, then live, then removed: in the context, but not in the
 * store.  The join takes the later state, so nothing needs a tombstone.
 * holt_context_advance() computes c | c'.
 *
 * One rule is added for children.  An element may name an anchor, an earlier
 * dot of the same key, and is live only while that anchor is.  Removing the
 * anchor thus also removes concurrent elements: termination beats takeover. */
#ifndef HOLT_CORE_JOIN_H
#define HOLT_CORE_JOIN_H

#include "map/context.h"

struct holt_element {
  struct holt_dot dot;
  struct holt_dot anchor; /* Or no dot. */
  uint32_t value;         /* Opaque, and a function of the dot. */
};

/* A state or a delta, restricted to one key.  Its context is the union of the
 * store's dots, a version vector and a cloud of single dots. */
struct holt_causal {
  const struct holt_element *store;
  size_t store_count;
  const struct holt_context *vector; /* Or NULL. */
  const struct holt_dot *cloud;
  size_t cloud_count;
};

/* Writes the joined store to out, which has room for both stores, and returns
 * its size.  The function is pure.  Elements keep their order, left first. */
size_t holt_join(const struct holt_causal *left,
                 const struct holt_causal *right, struct holt_element *out);

#endif /* HOLT_CORE_JOIN_H */

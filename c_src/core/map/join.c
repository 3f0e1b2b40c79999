/* SPDX-License-Identifier: Apache-2.0 */
#include "map/join.h"

#include "base/mutant.h"

static const struct holt_element *
find(const struct holt_causal *state, struct holt_dot dot)
{
  for (size_t i = 0; i < state->store_count; i++) {
    if (holt_dot_equal(state->store[i].dot, dot)) {
      return &state->store[i];
    }
  }
  return NULL;
}

/* dot is in c - s. */
static bool
has_removed(const struct holt_causal *state, struct holt_dot dot)
{
  bool seen = state->vector != NULL && holt_context_has(state->vector, dot);
  for (size_t i = 0; i < state->cloud_count && !seen; i++) {
    seen = holt_dot_equal(state->cloud[i], dot) || holt_mutant(REMOVE_WINS);
  }
  return seen && find(state, dot) == NULL;
}

/* Keeps the elements that need no anchor, or whose anchor is live. */
static size_t
drop_unanchored(struct holt_element *store, size_t count)
{
  const struct holt_causal all = { .store = store, .store_count = count };
  size_t kept = 0;
  for (size_t i = 0; i < count; i++) {
    /* Compacting in place loses no anchor, because anchors are all kept. */
    const struct holt_element *const anchor =
      store[i].anchor.seq == 0 ? &store[i] : find(&all, store[i].anchor);
    if ((anchor != NULL && anchor->anchor.seq == 0) ||
        holt_mutant(TAKEOVER_WINS)) {
      store[kept++] = store[i];
    }
  }
  return kept;
}

size_t
holt_join(const struct holt_causal *left, const struct holt_causal *right,
          struct holt_element *out)
{
  size_t count = 0;
  /* (s & s') | (s - c') */
  for (size_t i = 0; i < left->store_count; i++) {
    if (!has_removed(right, left->store[i].dot)) {
      out[count++] = left->store[i];
    }
  }
  /* s' - c */
  for (size_t i = 0; i < right->store_count; i++) {
    const struct holt_dot dot = right->store[i].dot;
    if (find(left, dot) == NULL &&
        (!has_removed(left, dot) || holt_mutant(CONTEXT_IGNORED))) {
      out[count++] = right->store[i];
    }
  }
  return drop_unanchored(out, count);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "support/sides.h"

#include <CUnit/CUnit.h>

void
sides_begin(struct maps *f, uint64_t policy, unsigned met)
{
  pair_begin(&f->pair, &f->heap, policy, PAIR_ENDS, met);
  pair_wait(&f->pair, 1000);
}

void
sides_set(struct maps *f, const char *sides, uint64_t wait_ms)
{
  for (unsigned i = 0; i < PAIR_ENDS; i++) {
    for (unsigned j = 0; j < i; j++) {
      if (sides[i] != sides[j]) {
        pair_disconnect(&f->pair, i, j);
      } else if (pair_peer(&f->pair, i, j) == NULL) {
        CU_ASSERT_EQUAL(pair_connect(&f->pair, i, j), 0);
      }
    }
  }
  pair_wait(&f->pair, wait_ms);
}

bool
sides_votes(const struct maps *f, unsigned at, size_t present, size_t known)
{
  struct holt_census votes;
  holt_replica_votes(f->pair.replica[at], &votes);
  return votes.present == present && votes.known == known;
}

bool
sides_quorate(const struct maps *f, const char *expected)
{
  bool all = true;
  for (unsigned at = 0; expected[at] != '\0'; at++) {
    all =
      all && holt__has_majority(f->pair.replica[at]) == (expected[at] == 'y');
  }
  return all;
}

void
sides_forget_after(struct maps *f, uint64_t after_ms)
{
  for (unsigned at = 0; at < PAIR_ENDS; at++) {
    f->pair.replica[at]->tuning.forget_after_ms = after_ms;
  }
}

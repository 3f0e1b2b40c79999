/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/saved.h"

/* End 0 has 40 keys, of which the others have overwritten 30 and deleted 5. */
static void
begin(struct maps *f, struct maps_changes *changes)
{
  maps_init_apart(f, 3);
  maps_write_range(f, 1, 0, 40, "old");
  saved_copy(f->pair.replica[1], f->pair.replica[0]);
  maps_write_range(f, 1, 0, 30, "new");
  maps_write_range(f, 1, 30, 35, NULL);
  saved_copy(f->pair.replica[1], f->pair.replica[2]);
  maps_watch(f, 0, changes);
  CU_ASSERT_EQUAL(pair_link(&f->pair), 0);
}

static void
end(struct maps *f, const struct maps_changes *changes)
{
  pair_wait(&f->pair, 6000);
  CU_ASSERT(changes->added == 0 && changes->updated == 30 &&
            changes->removed == 5);
  CU_ASSERT(maps_converged(f, 35));
  maps_deinit(f);
}

/* Chunks are numbered from 1. */
struct loss {
  unsigned first;
  unsigned last;
  bool happened;
};

static bool
loses_chunks(struct pair *pair, unsigned from, unsigned to,
             const struct holt_effect *effect)
{
  (void)from;
  (void)to;
  struct loss *const loss = pair->user;
  const unsigned number = pair->sent[HOLT_PACKET_MAP_CHUNK];
  const bool lost = effect->bytes[0] == HOLT_PACKET_MAP_CHUNK &&
                    number >= loss->first && number <= loss->last;
  loss->happened = loss->happened || lost;
  return lost;
}

/* Returns false if the snapshot has fewer chunks. */
static bool
interrupt(unsigned chunk, bool sender_dies)
{
  struct maps f;
  struct maps_changes changes;
  struct loss loss = { chunk, sender_dies ? UINT32_MAX : chunk, false };
  begin(&f, &changes);
  const uint64_t digest = holt_map_digest(f.pair.replica[0]);
  f.pair.budget = 1;
  f.pair.filter = loses_chunks;
  f.pair.user = &loss;
  pair_run(&f.pair);
  f.pair.filter = NULL;
  if (sender_dies) {
    maps_kill(&f, 1);
    pair_wait(&f.pair, 3000);
    CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
    CU_ASSERT_EQUAL(holt_map_digest(f.pair.replica[0]) == digest,
                    loss.happened);
  } else {
    pair_wait(&f.pair, 500);
    CU_ASSERT(maps_converged(&f, 35));
    CU_ASSERT_EQUAL(holt_map_of(f.pair.replica[0])->pull.token, 1);
  }
  end(&f, &changes);
  return loss.happened;
}

static void
sender_dies_at_every_chunk(void)
{
  unsigned chunk = 1;
  while (interrupt(chunk, true)) {
    chunk++;
  }
  CU_ASSERT(chunk > 5);
}

static void
any_lost_chunk_is_sent_again(void)
{
  unsigned chunk = 1;
  while (interrupt(chunk, false)) {
    chunk++;
  }
  CU_ASSERT(chunk > 5);
}

/* Either that one allocation fails, or all do for a while. */
static void
memory_runs_out_at_every_allocation(void)
{
  bool failed = true;
  unsigned run = 0;
  for (; failed; run++) {
    struct maps f;
    struct maps_changes changes;
    begin(&f, &changes);
    f.heap.fail_at = f.heap.requests + 1 + run / 2;
    f.heap.fail_after = run % 2 == 1;
    pair_wait(&f.pair, 100);
    failed = f.heap.failed;
    f.heap.fail_at = 0;
    end(&f, &changes);
  }
  CU_ASSERT(run > 40);
}

static void
stalled_pull_moves_to_another_peer(void)
{
  struct maps f;
  struct maps_changes changes;
  maps_init_apart(&f, 3);
  maps_write_range(&f, 1, 0, 20, "1");
  saved_copy(f.pair.replica[1], f.pair.replica[0]);
  maps_watch(&f, 2, &changes);
  f.pair.filter = pair_loses_second_to_third;
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 1, 2), 0);
  pair_run(&f.pair);
  CU_ASSERT_EQUAL(pair_connect(&f.pair, 0, 2), 0);
  pair_wait(&f.pair, 2000);
  CU_ASSERT_EQUAL(pair_counters(&f.pair, 2).stalls, 1);
  CU_ASSERT(changes.added == 20 && maps_converged(&f, 20));
  maps_deinit(&f);
}

void test_pull_suite(void);

void
test_pull_suite(void)
{
  CU_pSuite suite = CU_add_suite("pull", NULL, NULL);
  CU_ADD_TEST(suite, sender_dies_at_every_chunk);
  CU_ADD_TEST(suite, any_lost_chunk_is_sent_again);
  CU_ADD_TEST(suite, memory_runs_out_at_every_allocation);
  CU_ADD_TEST(suite, stalled_pull_moves_to_another_peer);
}

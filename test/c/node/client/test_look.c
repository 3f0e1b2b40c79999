/* SPDX-License-Identifier: Apache-2.0 */
/* What the daemon tells of its members, as rows, and what has changed between
 * two looks. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <CUnit/CUnit.h>

#include "api/describe.h"
#include "look.h"
#include "support/side.h"

static const struct client nobody = { .node = "holtd@x" };

/* As b sees it at some time. */
static void
take(struct look *look, struct pair *pair, uint64_t at_ms)
{
  struct term_writer writer;
  term_writer_init(&writer, &pair->b.heap.mem, 0);
  describe_instance(&writer, &pair->b.commands, pair->b.instance);
  CU_ASSERT_EQUAL(writer.error, 0);
  const struct holt_etf_reader answer = term_reader(term_writer_slice(&writer));
  look_read(look, &nobody, &answer, false, at_ms);
  term_writer_deinit(&writer);
}

static bool
is(const struct text *text, const char *expected)
{
  return text->size == strlen(expected) &&
         memcmp(text->bytes, expected, text->size) == 0;
}

static void
members_are_rows(void)
{
  struct pair pair;
  struct look look = { .rows = NULL };
  pair_init(&pair, HOLT_POLICY_DUPLICATE);
  for (uint32_t id = 1; id <= 5; id++) {
    side_take(&pair.a, "room", id);
  }
  UNTIL(&pair.net, holt_replica_count_entries(side_replica(&pair.b)) == 5);
  take(&look, &pair, 1000);
  CU_ASSERT_EQUAL_FATAL(look.count, 2);
  const struct look_row *const a = &look.rows[0];
  const struct look_row *const b = &look.rows[1];
  CU_ASSERT(is(&a->instance, "names") && is(&a->name, "names"));
  CU_ASSERT(is(&a->node, SIDE_A) && is(&b->node, SIDE_B));
  CU_ASSERT_STRING_EQUAL(a->state, "present");
  CU_ASSERT_EQUAL(a->rows, 5);
  CU_ASSERT_EQUAL(a->lag, 0);
  CU_ASSERT(!a->has_memory && b->has_memory && b->memory_bytes > 1000);
  CU_ASSERT(!a->has_rate);
  look_deinit(&look);
  /* And when it has gone for a while. */
  holt_replica_goodbye(side_replica(&pair.a), HOLT_GOODBYE_PAUSED);
  UNTIL(&pair.net, holt_replica_count_entries(side_replica(&pair.b)) == 0);
  take(&look, &pair, 1000);
  CU_ASSERT_STRING_EQUAL(look.rows[0].state, "paused");
  CU_ASSERT_EQUAL(look.rows[0].rows, 5);
  look_deinit(&look);
  pair_deinit(&pair);
}

static void
rates_are_of_two_looks(void)
{
  struct pair pair;
  struct look before = { .rows = NULL };
  struct look now = { .rows = NULL };
  pair_init(&pair, HOLT_POLICY_DUPLICATE);
  side_take(&pair.a, "room", 1);
  UNTIL(&pair.net, holt_replica_count_entries(side_replica(&pair.b)) == 1);
  look_compare(&before, &now);
  take(&before, &pair, 1000);
  for (uint32_t id = 2; id <= 51; id++) {
    side_take(&pair.a, "room", id);
  }
  UNTIL(&pair.net, holt_replica_count_entries(side_replica(&pair.b)) == 51);
  take(&now, &pair, 1500);
  look_compare(&now, &before);
  CU_ASSERT(now.rows[0].has_rate && now.rows[1].has_rate);
  CU_ASSERT_DOUBLE_EQUAL(now.rows[0].rate, 100, 0.001);
  CU_ASSERT_DOUBLE_EQUAL(now.rows[1].rate, 0, 0.001);
  /* Another life of the member has not changed anything yet. */
  before.rows[0].actor++;
  look_compare(&now, &before);
  CU_ASSERT(!now.rows[0].has_rate && now.rows[1].has_rate);
  look_deinit(&before);
  look_deinit(&now);
  pair_deinit(&pair);
}

void test_look_suite(void);

void
test_look_suite(void)
{
  CU_pSuite suite = CU_add_suite("look", NULL, NULL);
  CU_ADD_TEST(suite, members_are_rows);
  CU_ADD_TEST(suite, rates_are_of_two_looks);
}

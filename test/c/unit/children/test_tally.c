/* SPDX-License-Identifier: Apache-2.0 */
#include <CUnit/CUnit.h>

#include "support/hosts.h"

/* More than there is room for. */
#define CLASSES 600u

/* A value is a small tuple of two small integers, which make the class. */
static struct holt_summary
summarize(const uint8_t *value, size_t size)
{
  return (struct holt_summary){ .class_id = (uint64_t)value[4] << 8 | value[6],
                                .offset = (uint32_t)size };
}

static void
run_as(struct hosts *f, unsigned child, unsigned class_id)
{
  uint8_t id[64];
  const size_t size = hosts_id(child, id);
  const uint8_t value[] = {
    131, 104, 2, 97, (uint8_t)(class_id >> 8), 97, (uint8_t)class_id
  };
  const struct holt_time now = pair_time(&f->pair, 0);
  uint64_t seq;
  CU_ASSERT_EQUAL(holt_child_run(f->pair.replica[0], &now, id, size, value,
                                 sizeof value, true, &seq),
                  0);
}

static void
count_class(void *user, const struct holt_child_tally *tally)
{
  size_t *const counts = user;
  CU_ASSERT(tally->here && tally->present);
  counts[tally->class_id] += tally->count;
}

/* A class may get its tally while some of its records are in none. */
static void
tallies_are_exact_or_refused(void)
{
  struct hosts f;
  size_t counts[CLASSES] = { 0 };
  hosts_init(&f, 1, 1);
  struct holt_replica *const replica = f.pair.replica[0];
  holt_children_summarize(replica, summarize);
  for (unsigned child = 0; child < CLASSES; child++) {
    run_as(&f, child, child);
  }
  CU_ASSERT_FALSE(holt_children_tallies(replica, count_class, counts));
  for (unsigned child = 0; child < CLASSES - 1; child++) {
    run_as(&f, child, CLASSES - 1);
  }
  CU_ASSERT_FALSE(holt_children_tallies(replica, count_class, counts));
  for (unsigned child = 0; child < CLASSES; child++) {
    run_as(&f, child, child % 2);
  }
  CU_ASSERT_TRUE(holt_children_tallies(replica, count_class, counts));
  CU_ASSERT_EQUAL(counts[0], CLASSES / 2);
  CU_ASSERT_EQUAL(counts[1], CLASSES / 2);
  CU_ASSERT_EQUAL(counts[CLASSES - 1], 0);

  struct holt_child child;
  CU_ASSERT_TRUE_FATAL(hosts_get(&f, 0, 7, &child));
  CU_ASSERT_EQUAL(holt_child_summary(&child).class_id, 1);
  CU_ASSERT_EQUAL(holt_child_summary(&child).offset, child.value_size);
  hosts_deinit(&f);
}

void test_tally_suite(void);

void
test_tally_suite(void)
{
  CU_pSuite suite = CU_add_suite("tally", NULL, NULL);
  CU_ADD_TEST(suite, tallies_are_exact_or_refused);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "dist/ref.h"

#include <string.h>

#include <CUnit/CUnit.h>

#include "support/net.h"

#define COUNT(array) (sizeof(array) / sizeof(array)[0])

static const uint32_t owners[] = { REF_MONITORS, REF_COMMANDS, 16384,
                                   65535,        65536,        65537,
                                   1u << 31,     UINT32_MAX };

static uint64_t
read_as(const struct term_writer *ref, const struct dist *dist, uint32_t owner)
{
  struct holt_etf_reader reader = term_reader(term_writer_slice(ref));
  return ref_read(&reader, dist, owner);
}

static void
only_the_owner_reads_a_number(void)
{
  static const uint64_t numbers[] = {
    1, (1u << 18) - 1, 1u << 18, UINT32_MAX, UINT64_C(1) << 32, REF_NUMBER_MAX
  };
  struct net net;
  struct net_node a;
  struct net_node b;
  struct term_writer ref;
  net_init(&net);
  net_node_begin(&net, &a, "a@127.0.0.1");
  net_node_begin(&net, &b, "b@127.0.0.1");
  term_writer_init(&ref, &a.heap.mem, 0);
  for (size_t i = 0; i < COUNT(owners) * COUNT(numbers); i++) {
    const uint32_t owner = owners[i % COUNT(owners)];
    const uint64_t number = numbers[i / COUNT(owners)];
    term_writer_clear(&ref);
    ref_put(&ref, a.dist, owner, number);
    for (size_t j = 0; j < COUNT(owners); j++) {
      CU_ASSERT_EQUAL(read_as(&ref, a.dist, owners[j]),
                      owners[j] == owner ? number : 0);
    }
    CU_ASSERT_EQUAL(read_as(&ref, b.dist, owner), 0);
  }

  /* The excess of the first word must not count towards the second. */
  static const uint32_t words[] = { 1u << 18, 0, REF_MONITORS };
  const char *const node = dist_name(a.dist);
  term_writer_clear(&ref);
  term_put_reference(&ref, term_slice(node, strlen(node)),
                     dist_creation(a.dist), words, 3);
  CU_ASSERT_EQUAL(read_as(&ref, a.dist, REF_MONITORS), 0);

  term_writer_deinit(&ref);
  net_node_stop(&net, &a);
  net_node_stop(&net, &b);
  net_deinit(&net);
}

void test_ref_suite(void);

void
test_ref_suite(void)
{
  CU_pSuite suite = CU_add_suite("ref", NULL, NULL);
  CU_ADD_TEST(suite, only_the_owner_reads_a_number);
}

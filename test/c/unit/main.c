/* SPDX-License-Identifier: Apache-2.0 */
/* Runs every unit test of the core, or the suites named as arguments.
 *
 * One suite per source file: test_<noun>.c defines test_<noun>_suite(), which
 * registers its cases with CUnit.  A new file adds its noun to the list below
 * and nothing else.
 */
#include <stdio.h>
#include <string.h>

#include <CUnit/Basic.h>

#define SUITES(XX)                                                             \
  XX(error)                                                                    \
  XX(mem)                                                                      \
  XX(varint)                                                                   \
  XX(buf)                                                                      \
  XX(hash)                                                                     \
  XX(ring)                                                                     \
  XX(slab)                                                                     \
  XX(index)                                                                    \
  XX(etf)                                                                      \
  XX(explain)                                                                  \
  XX(key)                                                                      \
  XX(key_check)                                                                \
  XX(liveset)                                                                  \
  XX(twin)                                                                     \
  XX(clock)                                                                    \
  XX(deaths)                                                                   \
  XX(rows)                                                                     \
  XX(keys)                                                                     \
  XX(cells)                                                                    \
  XX(told)                                                                     \
  XX(census)                                                                   \
  XX(groups)                                                                   \
  XX(owners)                                                                   \
  XX(actors)                                                                   \
  XX(walks)                                                                    \
  XX(packet)                                                                   \
  XX(delta)                                                                    \
  XX(own)                                                                      \
  XX(names)                                                                    \
  XX(replica)                                                                  \
  XX(view)                                                                     \
  XX(contest)                                                                  \
  XX(peer)                                                                     \
  XX(sync)                                                                     \
  XX(stream)                                                                   \
  XX(vector)                                                                   \
  XX(detector)                                                                 \
  XX(rest)                                                                     \
  XX(pipeline)                                                                 \
  XX(linger)                                                                   \
  XX(lag)                                                                      \
  XX(metrics)                                                                  \
  XX(news)                                                                     \
  XX(serve)                                                                    \
  XX(ask)                                                                      \
  XX(vouch)                                                                    \
  XX(liveness)                                                                 \
  XX(question)                                                                 \
  XX(admission)                                                                \
  XX(settled)                                                                  \
  XX(repair)                                                                   \
  XX(forward)                                                                  \
  XX(follow)                                                                   \
  XX(map)                                                                      \
  XX(channel)                                                                  \
  XX(queue)                                                                    \
  XX(join)                                                                     \
  XX(context)                                                                  \
  XX(entries)                                                                  \
  XX(frontier)                                                                 \
  XX(update)                                                                   \
  XX(guess)                                                                    \
  XX(snapshot)                                                                 \
  XX(merge)                                                                    \
  XX(save)                                                                     \
  XX(pull)                                                                     \
  XX(push)                                                                     \
  XX(outbox)                                                                   \
  XX(inbox)                                                                    \
  XX(status)                                                                   \
  XX(catch_up)                                                                 \
  XX(map_packet)                                                               \
  XX(children)                                                                 \
  XX(duties)                                                                   \
  XX(vacancy)                                                                  \
  XX(hearing)                                                                  \
  XX(attributes)                                                               \
  XX(standing)                                                                 \
  XX(exposure)                                                                 \
  XX(settling)                                                                 \
  XX(marks)                                                                    \
  XX(rank)                                                                     \
  XX(tally)                                                                    \
  XX(waking)                                                                   \
  XX(voters)                                                                   \
  XX(voters_packet)                                                            \
  XX(seating)                                                                  \
  XX(reconfig)                                                                 \
  XX(voter_reports)                                                            \
  XX(hostile)

#define SUITE_DECLARE(noun) void test_##noun##_suite(void);
SUITES(SUITE_DECLARE)
#undef SUITE_DECLARE

static bool
is_selected(const char *suite, int argc, char **argv)
{
  for (int i = 1; i < argc; i++) {
    if (strcmp(argv[i], suite) == 0) {
      return true;
    }
  }
  return argc == 1;
}

int
main(int argc, char **argv)
{
  if (CU_initialize_registry() != CUE_SUCCESS) {
    fprintf(stderr, "CUnit: %s\n", CU_get_error_msg());
    return 2;
  }
#define SUITE_ADD(noun)                                                        \
  if (is_selected(#noun, argc, argv)) {                                        \
    test_##noun##_suite();                                                     \
  }
  SUITES(SUITE_ADD)
#undef SUITE_ADD
  if (CU_get_error() != CUE_SUCCESS) {
    fprintf(stderr, "CUnit: %s\n", CU_get_error_msg());
    CU_cleanup_registry();
    return 2;
  }
  CU_basic_set_mode(CU_BRM_VERBOSE);
  CU_basic_run_tests();
  const unsigned ran = CU_get_number_of_tests_run();
  const unsigned failed =
    CU_get_number_of_tests_failed() + CU_get_number_of_suites_failed();
  CU_cleanup_registry();
  return ran > 0 && failed == 0 ? 0 : 1;
}

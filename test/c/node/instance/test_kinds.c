/* SPDX-License-Identifier: Apache-2.0 */
/* What a daemon holds that no process has: entries of maps, and children. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <CUnit/CUnit.h>

#include <holt/children.h>

#include "config/option_value.h"
#include "support/side.h"

#define GET "h\x03\x77\x03get" ATOM_NAMES
#define LIST "h\x03\x77\x04list" ATOM_NAMES "t\x00\x00\x00\x00"
#define COUNT                                                                  \
  "h\x02\x77\x05"                                                              \
  "count" ATOM_NAMES
#define EXPLAIN                                                                \
  "h\x03\x77\x07"                                                              \
  "explain" ATOM_NAMES
#define LOOKUP "h\x03\x77\x06lookup" ATOM_NAMES
#define WATCH                                                                  \
  "h\x03\x77\x05watch" ATOM_NAMES "\x77\x03"                                   \
  "all"

/* The key, as the core has it. */
static const uint8_t room[] = { 119, 4, 'r', 'o', 'o', 'm' };

/* The next answer, or message, has this. */
static void
hears(const struct asker *asker, const char *what, size_t what_size)
{
  size_t size;
  uint8_t *const bytes = asker_hear(asker, &size);
  CU_ASSERT_PTR_NOT_NULL_FATAL(bytes);
  CU_ASSERT(bytes_have(bytes, size, what, what_size));
  free(bytes);
}
#define HEARS(asker, text) hears(asker, text, sizeof(text) - 1)
#define ANSWERS(asker, request, text)                                          \
  do {                                                                         \
    ASK(asker, request);                                                       \
    HEARS(asker, text);                                                        \
  } while (0)

static void
options_say_what_is_held(void)
{
  struct options options = { .instances_count = 0 };
  CU_ASSERT_PTR_NULL(option_set(&options, OPTION_INSTANCE, "my_map"));
  CU_ASSERT_PTR_NULL(option_check(OPTION_KEYS, "map"));
  CU_ASSERT_PTR_NULL(option_set(&options, OPTION_KEYS, "map"));
  CU_ASSERT_PTR_NULL(option_set(&options, OPTION_INSTANCE, "my_sup"));
  CU_ASSERT_PTR_NULL(option_check(OPTION_OPTION, "keys=children"));
  CU_ASSERT_PTR_NULL(option_set(&options, OPTION_OPTION, "keys=children"));
  CU_ASSERT_EQUAL_FATAL(options.instances_count, 2);
  CU_ASSERT_EQUAL(options.instances[0].policy, HOLT_POLICY_MAP);
  CU_ASSERT_EQUAL(options.instances[1].policy, HOLT_POLICY_CHILDREN);
  CU_ASSERT_PTR_NOT_NULL(option_check(OPTION_KEYS, "maps"));
  CU_ASSERT_PTR_NOT_NULL(option_check(OPTION_KEYS, ""));
  options_deinit(&options);
}

/*--------------------------------------------------------------------
 * Maps */

static void
put(struct side *side, uint8_t number)
{
  const uint8_t value[] = { 131, 97, number };
  const struct holt_time now = instance_now(side->instance);
  CU_ASSERT_EQUAL(holt_map_put(side_replica(side), &now, room, sizeof room,
                               value, sizeof value),
                  0);
}

static void
entries_are_told(void)
{
  struct pair pair;
  struct asker z;
  pair_init(&pair, HOLT_POLICY_MAP);
  asker_init(&z, &pair.net, &pair.b, SIDE_Z);
  ANSWERS(&z, GET ATOM_ROOM,
          "jw\x05"
          "error");
  ANSWERS(&z, WATCH, "\x77\x02ok");
  put(&pair.a, 7);
  HEARS(&z, "t\x00\x00\x00\x03\x77\x04type\x77\x03put\x77\x03key" ATOM_ROOM
            "\x77\x05valuea\x07j");
  ANSWERS(&z, GET ATOM_ROOM, "h\x02\x77\x02oka\x07");
  ANSWERS(&z, LIST,
          "h\x02" ATOM_ROOM "a\x07jw\x04"
          "done");
  ANSWERS(&z, COUNT, "ja\x01");
  put(&pair.a, 8);
  HEARS(&z, "\x77\x05valuea\x08\x77\x08previousa\x07j");
  /* Whoever has put it is gone, and the entry is not. */
  (void)instance_goodbye(pair.a.instance);
  UNTIL(&pair.net, instance_said_goodbye(pair.a.instance));
  ANSWERS(&z, GET ATOM_ROOM, "h\x02\x77\x02oka\x08");
  const struct holt_time now = instance_now(pair.b.instance);
  CU_ASSERT_EQUAL(
    holt_map_delete(side_replica(&pair.b), &now, room, sizeof room), 0);
  HEARS(&z, "t\x00\x00\x00\x03\x77\x04type\x77\x07"
            "deleted\x77\x03key" ATOM_ROOM "\x77\x08previousa\x08j");
  ANSWERS(&z, LIST,
          "h\x02jw\x04"
          "done");
  close(z.fd);
  pair_deinit(&pair);
}

/* Each question is for what there is an answer about. */
static void
others_are_refused(void)
{
  static const struct {
    uint64_t policy;
    const char *get;
    const char *lookup;
  } kinds[] = { { HOLT_POLICY_MAP, NULL, "a_map" },
                { HOLT_POLICY_CHILDREN, "not_a_map", "a_supervisor" },
                { HOLT_POLICY_DUPLICATE, "not_a_map", NULL } };
  for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
    struct pair pair;
    struct asker z;
    pair_init(&pair, kinds[i].policy);
    asker_init(&z, &pair.net, &pair.b, SIDE_Z);
    if (kinds[i].get != NULL) {
      REFUSES(&z, GET ATOM_ROOM, kinds[i].get);
    }
    if (kinds[i].lookup != NULL) {
      REFUSES(&z, LOOKUP ATOM_ROOM, kinds[i].lookup);
    }
    close(z.fd);
    pair_deinit(&pair);
  }
}

/*--------------------------------------------------------------------
 * Children */

/* {Pid, m, f, []}, of a process of a. */
#define CHILD_PID                                                              \
  "X\x77\x0b" SIDE_A "\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x01"
#define CHILD                                                                  \
  "\x83h\x04" CHILD_PID "\x77\x01m\x77\x01"                                    \
  "fj"

static void
run(struct side *side)
{
  static const char value[] = CHILD;
  const struct holt_time now = instance_now(side->instance);
  uint64_t seq;
  CU_ASSERT_EQUAL(holt_child_run(side_replica(side), &now, room, sizeof room,
                                 (const uint8_t *)value, sizeof value - 1, true,
                                 &seq),
                  0);
}

static size_t
here(const struct side *side)
{
  size_t known;
  size_t count;
  holt_children_count(side_replica(side), &known, &count);
  return count;
}

/* One of the two would run children: a, if it weighs something. */
static void
weigh(struct side *side, uint32_t weight)
{
  const struct holt_time now = instance_now(side->instance);
  CU_ASSERT_EQUAL(holt_children_weigh(side_replica(side), &now, weight), 0);
}

static void
children_are_told(void)
{
  struct pair pair;
  struct asker z;
  pair_init(&pair, HOLT_POLICY_CHILDREN);
  asker_init(&z, &pair.net, &pair.b, SIDE_Z);
  weigh(&pair.a, 1);
  run(&pair.a);
  UNTIL(&pair.net, instance_count(pair.b.instance) == 1);
  ANSWERS(&z, LIST,
          "h\x04" ATOM_ROOM "\x77\x07running\x77\x0b" SIDE_A CHILD_PID);
  ANSWERS(&z, EXPLAIN ATOM_ROOM, "\x77\x05state\x77\x07running");
  ANSWERS(&z, EXPLAIN "\x77\x03pub", "jj");
  /* Nobody is left who would go on with it: it waits for somebody. */
  (void)instance_goodbye(pair.a.instance);
  UNTIL(&pair.net, instance_said_goodbye(pair.a.instance));
  struct holt_child child = { .present = true };
  UNTIL(&pair.net,
        holt_child_get(side_replica(&pair.b), room, sizeof room, &child) &&
          !child.present);
  ANSWERS(&z, LIST, "h\x04" ATOM_ROOM "\x77\x07waiting");
  ANSWERS(&z, COUNT, "ja\x01");
  CU_ASSERT_EQUAL(here(&pair.b), 0);
  close(z.fd);
  pair_deinit(&pair);
}

/* Somebody did not know yet that a daemon runs none. */
static void
children_are_passed_on(void)
{
  struct pair pair;
  pair_init(&pair, HOLT_POLICY_CHILDREN);
  weigh(&pair.a, 1);
  run(&pair.b);
  CU_ASSERT_EQUAL(here(&pair.b), 1);
  UNTIL(&pair.net, here(&pair.a) == 1 && here(&pair.b) == 0);
  pair_deinit(&pair);
}

void test_kinds_suite(void);

void
test_kinds_suite(void)
{
  CU_pSuite suite = CU_add_suite("kinds", NULL, NULL);
  CU_ADD_TEST(suite, options_say_what_is_held);
  CU_ADD_TEST(suite, entries_are_told);
  CU_ADD_TEST(suite, others_are_refused);
  CU_ADD_TEST(suite, children_are_told);
  CU_ADD_TEST(suite, children_are_passed_on);
}

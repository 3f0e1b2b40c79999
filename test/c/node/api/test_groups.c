/* SPDX-License-Identifier: Apache-2.0 */
/* What is said of groups to who asks: which there are, who is in one, how many.
 */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <CUnit/CUnit.h>

#include "base/term.h"
#include "dist/control.h"
#include "support/side.h"

#define ROOM_MEMBERS 1000u

#define GROUPS "\x77\x06groups" ATOM_NAMES
#define MEMBERS "\x77\x0dgroup_members" ATOM_NAMES
#define COUNT "\x77\x0bgroup_count" ATOM_NAMES
#define LIST "\x77\x04list" ATOM_NAMES

#define NO_OPTIONS "t\x00\x00\x00\x00"
#define OPTION(name, size, value) "t\x00\x00\x00\x01\x77" size name value
#define NODE(name) "\x77\x0b" name

/* Of a process, and its metadata. */
#define MEMBER(node) "h\x02X" NODE(node)

/* Two nodes: one of 1,000 is a in "room", ten of b; one of each in "hall". */
static void
scope_init(struct pair *pair, struct asker *asker)
{
  pair_init(pair, HOLT_POLICY_DUPLICATE);
  for (uint32_t id = 1; id <= ROOM_MEMBERS; id++) {
    side_take(&pair->a, "room", id);
  }
  side_take(&pair->a, "hall", 1);
  for (uint32_t id = 1; id <= 10; id++) {
    side_take(&pair->b, "room", id);
  }
  side_take(&pair->b, "hall", 1);
  UNTIL(&pair->net, holt_replica_count_entries(side_replica(&pair->b)) ==
                      ROOM_MEMBERS + 12);
  asker_init(asker, &pair->net, &pair->b, SIDE_Z);
}

static void
scope_deinit(struct pair *pair, const struct asker *asker)
{
  close(asker->fd);
  UNTIL(&pair->net, pair->b.commands.lookups.count == 0);
  pair_deinit(pair);
}

/* The next answer: what is behind the tag in it.  The caller frees *bytes. */
static struct term_slice
hear(const struct asker *asker, uint8_t **bytes)
{
  size_t size;
  struct control control;
  struct term_slice answer = term_slice(NULL, 0);
  *bytes = asker_hear(asker, &size);
  CU_ASSERT_PTR_NOT_NULL_FATAL(*bytes);
  CU_ASSERT_FATAL(control_read(term_slice(*bytes, size), &control) == 0);
  struct holt_etf_reader reader = term_reader(control.payload);
  CU_ASSERT(term_read_tuple(&reader, 2) && term_read_nil(&reader) &&
            term_read_term(&reader, &answer));
  return answer;
}

static void
answers(const struct asker *asker, const char *what, size_t what_size)
{
  uint8_t *bytes;
  CU_ASSERT(term_slice_equal(hear(asker, &bytes), term_slice(what, what_size)));
  free(bytes);
}
#define ANSWERS(asker, request, text)                                          \
  do {                                                                         \
    ASK(asker, request);                                                       \
    answers(asker, text, sizeof(text) - 1);                                    \
  } while (0)

/* How many there are in a list, all of which begin so. */
static uint32_t
count_elements(struct holt_etf_reader *reader, struct term_slice begin)
{
  uint32_t count = 0;
  CU_ASSERT(term_read_list(reader, &count));
  bool all = true;
  for (uint32_t i = 0; i < count && all; i++) {
    struct term_slice element = term_slice(NULL, 0);
    all = term_read_term(reader, &element) && element.size > begin.size &&
          memcmp(element.bytes, begin.bytes, begin.size) == 0;
  }
  CU_ASSERT(all);
  CU_ASSERT(count == 0 || term_read_nil(reader));
  return count;
}

static uint32_t
hear_list(const struct asker *asker, const char *begin, size_t begin_size)
{
  uint8_t *bytes;
  struct holt_etf_reader reader = term_reader(hear(asker, &bytes));
  const uint32_t count = count_elements(&reader, term_slice(begin, begin_size));
  free(bytes);
  return count;
}
#define HEAR_LIST(asker, text) hear_list(asker, text, sizeof(text) - 1)

static void
groups_are_listed(void)
{
  struct pair pair;
  struct asker z;
  scope_init(&pair, &z);
  size_t size;
  ASK(&z, "h\x02" GROUPS);
  uint8_t *bytes = asker_hear(&z, &size);
  CU_ASSERT(HAS(bytes, size, "l\x00\x00\x00\x02\x77\x04"));
  CU_ASSERT(HAS(bytes, size, ATOM_ROOM));
  CU_ASSERT(HAS(bytes, size, "\x77\x04hall"));
  free(bytes);
  ASK(&z, "h\x03" GROUPS NO_OPTIONS);
  bytes = asker_hear(&z, &size);
  CU_ASSERT(HAS(bytes, size, "h\x02l\x00\x00\x00\x02h\x02"));
  CU_ASSERT(HAS(bytes, size, "h\x02" ATOM_ROOM "b\x00\x00\x03\xf2"));
  CU_ASSERT(HAS(bytes, size, "h\x02\x77\x04halla\x02"));
  CU_ASSERT(HAS(bytes, size,
                "j\x77\x04"
                "done"));
  free(bytes);
  scope_deinit(&pair, &z);
}

/* All, or so many, or those of a node. */
static void
members_are_listed(void)
{
  struct pair pair;
  struct asker z;
  scope_init(&pair, &z);
  ASK(&z, "h\x03" MEMBERS ATOM_ROOM);
  CU_ASSERT_EQUAL(HEAR_LIST(&z, "h\x02X"), ROOM_MEMBERS + 10);
  ASK(&z, "h\x04" MEMBERS ATOM_ROOM NO_OPTIONS);
  CU_ASSERT_EQUAL(HEAR_LIST(&z, "h\x02X"), ROOM_MEMBERS + 10);
  ASK(&z, "h\x04" MEMBERS ATOM_ROOM OPTION("limit", "\x05", "a\x07"));
  CU_ASSERT_EQUAL(HEAR_LIST(&z, "h\x02X"), 7);
  ASK(&z,
      "h\x04" MEMBERS ATOM_ROOM OPTION("limit", "\x05", "b\x00\x01\x00\x00"));
  CU_ASSERT_EQUAL(HEAR_LIST(&z, "h\x02X"), ROOM_MEMBERS + 10);
  ASK(&z, "h\x04" MEMBERS ATOM_ROOM OPTION("node", "\x04", NODE(SIDE_B)));
  CU_ASSERT_EQUAL(HEAR_LIST(&z, MEMBER(SIDE_B)), 10);
  ASK(&z, "h\x04" MEMBERS ATOM_ROOM OPTION("node", "\x04", NODE(SIDE_A)));
  CU_ASSERT_EQUAL(HEAR_LIST(&z, MEMBER(SIDE_A)), ROOM_MEMBERS);
  ANSWERS(&z, "h\x04" MEMBERS ATOM_ROOM OPTION("node", "\x04", NODE(SIDE_Z)),
          "j");
  ANSWERS(&z, "h\x03" MEMBERS "\x77\x03pub", "j");
  scope_deinit(&pair, &z);
}

#define CROWD 20000u
#define QUESTIONS 40u

/* Somebody asks again and again for much, and does not read: one answer is made
 * at a time, nothing is dropped, and in the end all have come. */
static void
large_answers_wait_for_each_other(void)
{
  struct pair pair;
  struct asker z;
  pair_init(&pair, HOLT_POLICY_GROUP);
  for (uint32_t id = 1; id <= CROWD; id++) {
    side_take(&pair.b, "room", id);
  }
  asker_init(&z, &pair.net, &pair.b, SIDE_Z);
  const size_t before = pair.b.heap.mem.bytes;
  size_t most = before;
  for (unsigned i = 0; i < QUESTIONS; i++) {
    ASK(&z, "h\x03" MEMBERS ATOM_ROOM);
  }
  for (unsigned i = 0; i < 400; i++) {
    CU_ASSERT(net_turn(&pair.net));
    most = pair.b.heap.mem.bytes > most ? pair.b.heap.mem.bytes : most;
  }
  CU_ASSERT(most - before < QUESTIONS * 3 * LOOKUP_BYTES_SMALL + (6u << 20));
  for (unsigned i = 0; i < QUESTIONS; i++) {
    CU_ASSERT_EQUAL(HEAR_LIST(&z, "h\x02X"), CROWD);
  }
  scope_deinit(&pair, &z);
}

static void
groups_are_counted(void)
{
  struct pair pair;
  struct asker z;
  scope_init(&pair, &z);
  ANSWERS(&z, "h\x02" COUNT, "a\x02");
  ANSWERS(&z, "h\x03" COUNT ATOM_ROOM, "b\x00\x00\x03\xf2");
  ANSWERS(&z, "h\x03" COUNT "\x77\x03pub", "a\x00");
  ANSWERS(&z, "h\x04" COUNT ATOM_ROOM NODE(SIDE_A), "b\x00\x00\x03\xe8");
  ANSWERS(&z, "h\x04" COUNT ATOM_ROOM NODE(SIDE_B), "a\x0a");
  ANSWERS(&z, "h\x04" COUNT ATOM_ROOM NODE(SIDE_Z), "a\x00");
  /* Who has gone is in none. */
  (void)instance_goodbye(pair.a.instance);
  UNTIL(&pair.net, holt_replica_count_entries(side_replica(&pair.b)) == 11);
  ANSWERS(&z, "h\x03" COUNT ATOM_ROOM, "a\x0a");
  ANSWERS(&z, "h\x04" COUNT ATOM_ROOM NODE(SIDE_A), "a\x00");
  scope_deinit(&pair, &z);
}

/* All that the pages of a list have. */
static uint32_t
read_pages(const struct asker *asker, const char *command, uint8_t limit)
{
  struct heap heap;
  struct term_writer writer;
  uint64_t from = 0;
  uint32_t count = 0;
  heap_init(&heap);
  term_writer_init(&writer, &heap.mem, 0);
  do {
    uint8_t *bytes;
    term_writer_clear(&writer);
    term_put_tuple(&writer, 3);
    term_put_atom(&writer, command);
    term_put_atom(&writer, "names");
    term_put_map(&writer, 2);
    term_put_atom(&writer, "limit");
    term_put_uint(&writer, limit);
    term_put_atom(&writer, "from");
    term_put_uint(&writer, from);
    asker_ask(asker, (const char *)writer.data, writer.size);
    struct holt_etf_reader reader = term_reader(hear(asker, &bytes));
    CU_ASSERT(term_read_tuple(&reader, 2));
    const uint32_t more = count_elements(&reader, term_slice("h", 1));
    CU_ASSERT(more < limit + 100u);
    count += more;
    from = 0;
    CU_ASSERT(term_read_uint(&reader, &from) ||
              term_read_atom_is(&reader, "done"));
    free(bytes);
  } while (from != 0);
  term_writer_deinit(&writer);
  heap_deinit(&heap);
  return count;
}

/* Each membership is on one page of the list, each group on one of theirs. */
static void
pages_go_on(void)
{
  struct pair pair;
  struct asker z;
  scope_init(&pair, &z);
  CU_ASSERT_EQUAL(read_pages(&z, "list", 10), ROOM_MEMBERS + 12);
  CU_ASSERT_EQUAL(read_pages(&z, "list", 200), ROOM_MEMBERS + 12);
  for (uint32_t id = 1; id <= 100; id++) {
    const char name[] = { 'a', (char)('0' + id / 10), (char)('0' + id % 10),
                          0 };
    side_take(&pair.b, name, id);
  }
  CU_ASSERT_EQUAL(read_pages(&z, "groups", 1), 102);
  CU_ASSERT_EQUAL(read_pages(&z, "groups", 50), 102);
  scope_deinit(&pair, &z);
}

static void
wrong_requests_are_refused(void)
{
  struct pair pair;
  struct asker z;
  scope_init(&pair, &z);
  REFUSES(&z, "h\x03" GROUPS "j", "bad_option");
  REFUSES(&z, "h\x03" GROUPS OPTION("limit", "\x05", "a\x00"), "bad_option");
  REFUSES(&z, "h\x04" MEMBERS ATOM_ROOM "j", "bad_option");
  REFUSES(&z, "h\x04" MEMBERS ATOM_ROOM OPTION("limit", "\x05", "a\x00"),
          "bad_option");
  REFUSES(&z, "h\x04" MEMBERS ATOM_ROOM OPTION("node", "\x04", "a\x01"),
          "bad_option");
  REFUSES(&z, "h\x04" MEMBERS ATOM_ROOM OPTION("nodes", "\x05", NODE(SIDE_A)),
          "bad_option");
  REFUSES(&z, "h\x04" COUNT ATOM_ROOM "a\x01", "unknown_request");
  /* A fun. */
  REFUSES(&z,
          "h\x03" MEMBERS "q\x77\x01m\x77\x01"
          "fa\x00",
          "bad_key");
  REFUSES(&z,
          "h\x03" COUNT "q\x77\x01m\x77\x01"
          "fa\x00",
          "bad_key");
  REFUSES(&z, "h\x02\x77\x06groups\x77\x05other", "no_instance");
  scope_deinit(&pair, &z);
}

/* Where keys are unique there are none. */
static void
names_are_no_groups(void)
{
  struct pair pair;
  struct asker z;
  pair_init(&pair, HOLT_POLICY_UNIQUE_KEEP_NEWEST);
  asker_init(&z, &pair.net, &pair.b, SIDE_Z);
  REFUSES(&z, "h\x02" GROUPS, "no_groups");
  REFUSES(&z, "h\x03" GROUPS NO_OPTIONS, "no_groups");
  REFUSES(&z, "h\x03" MEMBERS ATOM_ROOM, "no_groups");
  REFUSES(&z, "h\x04" MEMBERS ATOM_ROOM NO_OPTIONS, "no_groups");
  REFUSES(&z, "h\x02" COUNT, "no_groups");
  REFUSES(&z, "h\x03" COUNT ATOM_ROOM, "no_groups");
  scope_deinit(&pair, &z);
}

void test_groups_suite(void);

void
test_groups_suite(void)
{
  CU_pSuite suite = CU_add_suite("groups", NULL, NULL);
  CU_ADD_TEST(suite, groups_are_listed);
  CU_ADD_TEST(suite, members_are_listed);
  CU_ADD_TEST(suite, large_answers_wait_for_each_other);
  CU_ADD_TEST(suite, groups_are_counted);
  CU_ADD_TEST(suite, pages_go_on);
  CU_ADD_TEST(suite, wrong_requests_are_refused);
  CU_ADD_TEST(suite, names_are_no_groups);
}

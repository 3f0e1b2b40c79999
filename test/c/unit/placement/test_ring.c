/* SPDX-License-Identifier: Apache-2.0 */
#include <holt/ring.h>

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <CUnit/CUnit.h>

#include "prng.h"

enum {
  MEMBERS_MAX = 64,
  NAME_BYTES = 24
};

/* Members n0, n1, ... as atoms, and the ring of them.  Must not be moved. */
struct fixture {
  struct holt_ring ring;
  struct holt_ring_member members[MEMBERS_MAX];
  uint8_t slots[MEMBERS_MAX * HOLT_RING_SLOT_BYTES];
  char names[MEMBERS_MAX][NAME_BYTES];
};

/* Text as a key: an atom (119) or a binary (109). */
static size_t
name_write(char *bytes, char tag, const char *format, unsigned number)
{
  char text[NAME_BYTES - 5];
  const int size = snprintf(text, sizeof text, format, number);
  const size_t head = tag == 109 ? 5 : 2;
  memset(bytes, 0, head);
  bytes[0] = tag;
  bytes[head - 1] = (char)size;
  memcpy(bytes + head, text, (size_t)size);
  return head + (size_t)size;
}

static void
fixture_add(struct fixture *f, unsigned number, uint32_t weight)
{
  char *const name = f->names[f->ring.count];
  f->members[f->ring.count++] = (struct holt_ring_member){
    .name_size = name_write(name, 119, "n%u@host", number),
    .name = (const uint8_t *)name,
    .weight = weight,
    .number = number,
  };
}

static void
fixture_build(struct fixture *f)
{
  holt_ring_build(f->members, f->ring.count, f->slots);
  f->ring.slots = f->slots;
}

/* Members 0 to count - 1, but for one; each weighs base + step * number. */
static void
fixture_init(struct fixture *f, unsigned count, unsigned without, uint32_t base,
             uint32_t step)
{
  f->ring.count = 0;
  for (unsigned i = 0; i < count; i++) {
    if (i != without) {
      fixture_add(f, i, base + step * i);
    }
  }
  fixture_build(f);
}

enum {
  ALL = MEMBERS_MAX /* fixture_init() without nobody. */
};

/* The number of the member at this place. */
static unsigned
number_of(const struct fixture *f, uint32_t place)
{
  return place < f->ring.count ? f->members[place].number : ALL;
}

static unsigned
owner_of(const struct fixture *f, unsigned key)
{
  char bytes[NAME_BYTES];
  const size_t size = name_write(bytes, 109, "key %u", key);
  return number_of(f, holt_ring_owner(&f->ring, bytes, size));
}

/* Who stands in line for the key, by numbers. */
static uint32_t
line_of(const struct fixture *f, unsigned key, unsigned *numbers, uint32_t max)
{
  char bytes[NAME_BYTES];
  const size_t size = name_write(bytes, 109, "key %u", key);
  struct holt_ring_claim owners[MEMBERS_MAX];
  const uint32_t count = holt_ring_owners(&f->ring, bytes, size, owners, max);
  for (uint32_t i = 0; i < count; i++) {
    numbers[i] = number_of(f, owners[i].member);
  }
  return count;
}

/* Equal members own equally much: no more than 1.05 of the mean. */
static void
equal_members_own_equally_much(void)
{
  struct fixture f;
  fixture_init(&f, 16, ALL, 1, 0);
  unsigned counts[ALL + 1] = { 0 };
  for (unsigned key = 0; key < 100000; key++) {
    counts[owner_of(&f, key)]++;
  }
  for (unsigned i = 0; i < 16; i++) {
    CU_ASSERT(counts[i] <= 6562 && counts[i] >= 5938);
  }
}

/* Each share is that of the weight, within five standard deviations. */
static void
shares_follow_weights(void)
{
  struct fixture f;
  const unsigned keys = 200000;
  for (uint32_t base = 0; base <= 1000; base += 500) {
    fixture_init(&f, 12, ALL, base, 7);
    const unsigned sum = 12 * base + 7 * 66;
    unsigned counts[ALL + 1] = { 0 };
    for (unsigned key = 0; key < keys; key++) {
      counts[owner_of(&f, key)]++;
    }
    for (unsigned i = 0; i < 12; i++) {
      const int64_t mean = (int64_t)keys * (base + 7 * i) / sum;
      const int64_t more = counts[i] - mean;
      CU_ASSERT(more * more <= 25 * mean);
    }
  }
}

/* A light member among heavy ones gets its little, and the greatest weights
 * there are do not overflow. */
static void
extreme_weights_are_exact(void)
{
  struct fixture f = { .ring.count = 0 };
  fixture_add(&f, 0, UINT32_MAX);
  fixture_add(&f, 1, UINT32_MAX);
  fixture_add(&f, 2, UINT32_MAX / 1000);
  fixture_add(&f, 3, 1);
  fixture_build(&f);
  unsigned counts[ALL + 1] = { 0 };
  for (unsigned key = 0; key < 400000; key++) {
    counts[owner_of(&f, key)]++;
  }
  CU_ASSERT(counts[0] > 198000 && counts[1] > 198000);
  CU_ASSERT(counts[2] > 130 && counts[2] < 270);
  CU_ASSERT_EQUAL(counts[3], 0);
}

/* When a member goes the others stay in line as they were, for every key; so
 * its keys, and no others, go to the second in line.  Read backwards that is
 * what happens when it comes. */
static void
members_that_go_leave_the_line_as_it_was(void)
{
  struct fixture all;
  struct fixture rest;
  for (uint32_t step = 0; step <= 3; step += 3) {
    fixture_init(&all, 9, ALL, 4, step);
    for (unsigned gone = 0; gone < 9; gone++) {
      fixture_init(&rest, 9, gone, 4, step);
      for (unsigned key = 0; key < 2000; key++) {
        unsigned before[9];
        unsigned after[9];
        CU_ASSERT_EQUAL_FATAL(line_of(&all, key, before, 9), 9);
        CU_ASSERT_EQUAL_FATAL(line_of(&rest, key, after, 9), 8);
        unsigned at = 0;
        for (unsigned i = 0; i < 9; i++) {
          at += before[i] != gone && before[i] == after[at];
        }
        CU_ASSERT_EQUAL(at, 8);
        CU_ASSERT_EQUAL(owner_of(&rest, key), after[0]);
      }
    }
  }
}

/* Who gets more weight takes keys from others, and nobody else does. */
static void
more_weight_only_takes(void)
{
  struct fixture before;
  struct fixture after = { .ring.count = 0 };
  fixture_init(&before, 8, ALL, 10, 1);
  for (unsigned i = 0; i < 8; i++) {
    fixture_add(&after, i, i == 3 ? 40 : 10 + i);
  }
  fixture_build(&after);
  unsigned taken = 0;
  for (unsigned key = 0; key < 20000; key++) {
    const unsigned owner = owner_of(&after, key);
    if (owner != owner_of(&before, key)) {
      CU_ASSERT_EQUAL(owner, 3);
      taken++;
    }
  }
  /* From 13/108 to 40/135 of the keys. */
  CU_ASSERT(taken > 3350 && taken < 3690);
}

/* However many are asked for, they are the first of the same line, each once,
 * and the first one is the owner. */
static void
owners_are_the_first_in_line(void)
{
  struct fixture f;
  fixture_init(&f, 40, ALL, 1, 2);
  for (unsigned key = 0; key < 500; key++) {
    unsigned line[MEMBERS_MAX];
    CU_ASSERT_EQUAL_FATAL(line_of(&f, key, line, MEMBERS_MAX), 40);
    CU_ASSERT_EQUAL(line[0], owner_of(&f, key));
    uint64_t seen = 0;
    for (unsigned i = 0; i < 40; i++) {
      seen |= UINT64_C(1) << line[i];
    }
    CU_ASSERT_EQUAL(seen, (UINT64_C(1) << 40) - 1);
    for (uint32_t max = 0; max <= 40; max += 1 + max / 2) {
      unsigned some[MEMBERS_MAX];
      CU_ASSERT_EQUAL(line_of(&f, key, some, max), max);
      CU_ASSERT_EQUAL(memcmp(some, line, max * sizeof *some), 0);
    }
  }
}

/* Asking each member gives the same owner as asking for the owner. */
static void
one_member_owns_each_key(void)
{
  struct fixture f;
  for (uint32_t step = 0; step < 3; step++) {
    fixture_init(&f, 20, ALL, 0, step);
    for (unsigned key = 0; key < 2000; key++) {
      char bytes[NAME_BYTES];
      const size_t size = name_write(bytes, 109, "key %u", key);
      const uint32_t owner = holt_ring_owner(&f.ring, bytes, size);
      for (uint32_t i = 0; i < 20; i++) {
        CU_ASSERT_EQUAL(holt_ring_owns(&f.ring, i, bytes, size), i == owner);
      }
    }
  }
}

/* The ring is the same, byte for byte, whatever order the members came in. */
static void
order_of_members_does_not_matter(void)
{
  struct fixture sorted;
  fixture_init(&sorted, 50, ALL, 1, 0);
  const uint64_t seed = prng_seed();
  struct prng prng;
  prng_init(&prng, seed);
  for (unsigned run = 0; run < 20; run++) {
    struct fixture f;
    fixture_init(&f, 50, ALL, 1, 0);
    for (unsigned i = 49; i > 0; i--) {
      const size_t other = prng_below(&prng, i + 1);
      const struct holt_ring_member member = f.members[i];
      f.members[i] = f.members[other];
      f.members[other] = member;
    }
    fixture_build(&f);
    if (memcmp(f.slots, sorted.slots, 50 * HOLT_RING_SLOT_BYTES) != 0) {
      fprintf(stderr, "SEED=%" PRIu64 " run %u\n", seed, run);
      CU_FAIL("another ring");
    }
  }
  CU_PASS("the same");
}

/* Nobody owns anything in a ring without members, or without weights; who has
 * no weight is not in line. */
static void
members_without_weight_own_nothing(void)
{
  struct fixture f;
  unsigned line[MEMBERS_MAX];
  fixture_init(&f, 0, ALL, 0, 0);
  CU_ASSERT_EQUAL(holt_ring_owner(&f.ring, "a\1", 2), HOLT_RING_NONE);
  CU_ASSERT_EQUAL(line_of(&f, 1, line, 3), 0);
  fixture_init(&f, 5, ALL, 0, 0);
  CU_ASSERT_EQUAL(holt_ring_owner(&f.ring, "a\1", 2), HOLT_RING_NONE);
  CU_ASSERT_EQUAL(line_of(&f, 1, line, 3), 0);
  CU_ASSERT_FALSE(holt_ring_owns(&f.ring, 0, "a\1", 2));
  fixture_init(&f, 3, ALL, 0, 1);
  for (unsigned key = 0; key < 100; key++) {
    CU_ASSERT_EQUAL(line_of(&f, key, line, 3), 2);
    CU_ASSERT(line[0] != 0 && line[1] != 0);
  }
}

/* Two members whose draws are always the same are still in one order. */
static void
equal_draws_go_to_the_first(void)
{
  const uint8_t
    slots[3 * HOLT_RING_SLOT_BYTES] = { [8] = 2, [20] = 1, [32] = 1 };
  const struct holt_ring ring = { slots, 3 };
  struct holt_ring_claim owners[3];
  CU_ASSERT_EQUAL(holt_ring_owner(&ring, "a\1", 2), 0);
  CU_ASSERT_EQUAL(holt_ring_owners(&ring, "a\1", 2, owners, 3), 3);
  for (uint32_t i = 0; i < 3; i++) {
    CU_ASSERT_EQUAL(owners[i].member, i);
    CU_ASSERT_EQUAL(holt_ring_owns(&ring, i, "a\1", 2), i == 0);
  }
}

/* What version 1 answers, for ever: nodes with other releases of holt, and
 * programs in other languages, rely on it. */
static void
version_1_answers_as_ever(void)
{
  static const struct {
    uint32_t step; /* Of the weights 1, 1 + step, ... */
    unsigned owners[16];
    uint64_t sum; /* Of 10,000 lines. */
  } golden[] = {
    { 0,
      { 4, 0, 2, 3, 1, 3, 0, 1, 4, 1, 1, 2, 0, 2, 0, 4 },
      UINT64_C(0x9bcb490e90d8faf6) },
    { 1,
      { 4, 4, 2, 3, 3, 3, 3, 4, 4, 4, 1, 2, 3, 2, 3, 4 },
      UINT64_C(0xa79a7f4624c7010a) },
  };
  CU_ASSERT_EQUAL(HOLT_RING_VERSION, 1);
  for (size_t i = 0; i < sizeof golden / sizeof golden[0]; i++) {
    struct fixture f;
    fixture_init(&f, 5, ALL, 1, golden[i].step);
    uint64_t sum = 0;
    for (unsigned key = 0; key < 10000; key++) {
      unsigned line[5];
      CU_ASSERT_EQUAL_FATAL(line_of(&f, key, line, 5), 5);
      CU_ASSERT(key >= 16 || line[0] == golden[i].owners[key]);
      for (unsigned place = 0; place < 5; place++) {
        sum = sum * 31 + line[place];
      }
    }
    CU_ASSERT_EQUAL(sum, golden[i].sum);
  }
}

void test_ring_suite(void);

void
test_ring_suite(void)
{
  CU_pSuite suite = CU_add_suite("ring", NULL, NULL);
  CU_ADD_TEST(suite, equal_members_own_equally_much);
  CU_ADD_TEST(suite, shares_follow_weights);
  CU_ADD_TEST(suite, extreme_weights_are_exact);
  CU_ADD_TEST(suite, members_that_go_leave_the_line_as_it_was);
  CU_ADD_TEST(suite, more_weight_only_takes);
  CU_ADD_TEST(suite, owners_are_the_first_in_line);
  CU_ADD_TEST(suite, one_member_owns_each_key);
  CU_ADD_TEST(suite, order_of_members_does_not_matter);
  CU_ADD_TEST(suite, members_without_weight_own_nothing);
  CU_ADD_TEST(suite, equal_draws_go_to_the_first);
  CU_ADD_TEST(suite, version_1_answers_as_ever);
}

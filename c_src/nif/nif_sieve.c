/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_sieve.h"

#include <holt/etf.h>

#include <string.h>

/* A test that needs more of a term than this passes. */
#define READ_BYTES_MAX 256u

#define VERSION_TAG 131u
#define COMPRESSED_TAG 80u
#define SMALL_INTEGER_TAG 97u
#define INTEGER_TAG 98u
#define SMALL_TUPLE_TAG 104u
#define LARGE_TUPLE_TAG 105u /* Also marks a wrapped value. */
#define SMALL_ATOM_UTF8_TAG 119u
#define ATOM_TAG 100u

enum test {
  TEST_ANY,
  TEST_TUPLE,
  TEST_ATOM,
  TEST_BINARY,
  TEST_RANGE
};

enum verdict {
  FAILS,
  HOLDS,
  UNKNOWN /* Neither this test nor a later one can be decided. */
};

static size_t
left(const struct holt_etf_reader *term)
{
  return (size_t)(term->end - term->at);
}

static int64_t
int32_at(const uint8_t *at)
{
  const uint32_t word = (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 |
                        (uint32_t)at[2] << 8 | at[3];
  return word <= INT32_MAX ? (int64_t)word : (int64_t)word - (INT64_C(1) << 32);
}

static enum verdict
skip(struct holt_etf_reader *term)
{
  return holt_etf_skip(term) == 0 ? HOLDS : UNKNOWN;
}

static enum verdict
is_tuple(struct holt_etf_reader *term, uint8_t arity)
{
  if (term->at[0] != SMALL_TUPLE_TAG) {
    return term->at[0] == LARGE_TUPLE_TAG || term->at[0] == COMPRESSED_TAG
             ? UNKNOWN
             : FAILS;
  }
  term->at += 2;
  return term->at[-1] == arity ? HOLDS : FAILS;
}

static enum verdict
has_bytes(struct holt_etf_reader *term, enum holt_etf_type type,
          const uint8_t *bytes, size_t size)
{
  /* The two forms in which OTP writes a short atom. */
  const size_t head = term->at[0] == SMALL_ATOM_UTF8_TAG            ? 2
                      : term->at[0] == ATOM_TAG && term->at[1] == 0 ? 3
                                                                    : 0;
  if (type == HOLT_ETF_ATOM && head != 0 && left(term) >= head + size) {
    const uint8_t *const name = term->at + head;
    term->at = name + size;
    return name[-1] == size && memcmp(name, bytes, size) == 0 ? HOLDS : FAILS;
  }
  struct holt_etf_token token;
  if (holt_etf_next(term, &token) != 0 || token.tag == LARGE_TUPLE_TAG) {
    return UNKNOWN;
  }
  return token.type == type && token.size == size &&
             (size == 0 || memcmp(token.bytes, bytes, size) == 0)
           ? HOLDS
           : FAILS;
}

/* Only integers of 32 bits are compared; any other term may be in range. */
static enum verdict
is_in_range(struct holt_etf_reader *term, const uint8_t *bounds)
{
  int64_t number;
  if (term->at[0] == SMALL_INTEGER_TAG) {
    number = term->at[1];
    term->at += 2;
  } else if (term->at[0] == INTEGER_TAG && left(term) >= 5) {
    number = int32_at(term->at + 1);
    term->at += 5;
  } else {
    return skip(term);
  }
  return number >= int32_at(bounds) && number <= int32_at(bounds + 4) ? HOLDS
                                                                      : FAILS;
}

/* Each test is a byte for its kind, a byte for its size, and its argument. */
static enum verdict
run(struct holt_etf_reader *term, const uint8_t *test)
{
  switch (test[0]) {
  case TEST_TUPLE:
    return test[1] == 1 ? is_tuple(term, test[2]) : UNKNOWN;
  case TEST_ATOM:
    return has_bytes(term, HOLT_ETF_ATOM, test + 2, test[1]);
  case TEST_BINARY:
    return has_bytes(term, HOLT_ETF_BINARY, test + 2, test[1]);
  case TEST_RANGE:
    return test[1] == 8 ? is_in_range(term, test + 2) : UNKNOWN;
  default:
    return skip(term);
  }
}

static bool
may_match(const uint8_t *tests, size_t tests_size, const uint8_t *bytes,
          size_t size)
{
  struct holt_etf_reader term;
  holt_etf_init(&term, bytes, size < READ_BYTES_MAX ? size : READ_BYTES_MAX);
  enum verdict verdict = HOLDS;
  for (size_t at = 0;
       verdict == HOLDS && left(&term) >= 2 && at + 2 <= tests_size &&
       at + 2 + tests[at + 1] <= tests_size;
       at += 2u + tests[at + 1]) {
    verdict = run(&term, tests + at);
  }
  return verdict != FAILS;
}

bool
nif_sieve_passes(const uint8_t *sieve, size_t size,
                 const struct holt_view *view)
{
  static const uint8_t undefined[] = {
    VERSION_TAG, SMALL_ATOM_UTF8_TAG, 9, 'u', 'n', 'd', 'e', 'f', 'i', 'n', 'e',
    'd'
  };
  const uint8_t *const value = view->value_size > 0 ? view->value : undefined;
  const size_t value_size =
    view->value_size > 0 ? view->value_size : sizeof undefined;
  while (size >= 2 && size - 2 >= (size_t)sieve[0] + sieve[1]) {
    const uint8_t *const tests = sieve + 2;
    if (may_match(tests, sieve[0], view->key, view->key_size) &&
        may_match(tests + sieve[0], sieve[1], value + 1, value_size - 1)) {
      return true;
    }
    size -= 2u + sieve[0] + sieve[1];
    sieve = tests + sieve[0] + sieve[1];
  }
  return false;
}

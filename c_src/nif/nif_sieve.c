/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_sieve.h"

#include <holt/etf.h>

#include <string.h>

#include "nif_atoms.h"

/* The most that holt_sieve:new/1 and holt_sieve:keys/1 make. */
#define SIEVE_BYTES_MAX 6144u
#define KEYS_MAX 8u

/* Each search for a field may read the whole term.  Later ones pass. */
#define SEARCHES_MAX 8u

/* As in nif_value.c. */
#define PERCENT_BYTES 512u

/* No more of a copied value is read.  The rest would need a dirty scheduler,
 * and on a busy host the way there takes longer than decoding the value. */
#define READ_BYTES_MAX 16384u

/* The sizes of a clause's three parts, and a test's kind and size. */
#define CLAUSE_HEAD 3u
#define TEST_HEAD 2u
/* A map's tag and number of pairs. */
#define MAP_HEAD 5u
/* A tag, and the longest size that can follow it. */
#define TOKEN_HEAD 5u

#define VERSION_TAG 131u
#define COMPRESSED_TAG 80u
#define SMALL_INTEGER_TAG 97u
#define INTEGER_TAG 98u
#define SMALL_TUPLE_TAG 104u
#define LARGE_TUPLE_TAG 105u /* Also marks a wrapped value. */
#define NIL_TAG 106u
#define LIST_TAG 108u
#define BINARY_TAG 109u
#define MAP_TAG 116u
#define SMALL_ATOM_UTF8_TAG 119u
#define ATOM_TAG 100u

enum test {
  TEST_ANY,
  TEST_TUPLE,
  TEST_ATOM,
  TEST_BINARY,
  TEST_RANGE,
  TEST_FIELD,
  TEST_PID,
  TEST_THIS_NODE,
  TEST_OTHER_NODE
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

/* The size of a common token, whose terms are added to *due, or 0.  It reads
 * TOKEN_HEAD bytes. */
static inline uint64_t
common_size(const uint8_t *at, uint64_t *due)
{
  if (at[0] == ATOM_TAG) {
    return 3u + 256u * at[1] + at[2];
  }
  if (at[0] == SMALL_ATOM_UTF8_TAG) {
    return 2u + at[1];
  }
  const uint64_t word = (uint32_t)int32_at(at + 1);
  switch (at[0]) {
  case SMALL_INTEGER_TAG:
    return 2;
  case INTEGER_TAG:
    return 5;
  case BINARY_TAG:
    return 5 + word;
  case SMALL_TUPLE_TAG:
    *due += at[1];
    return 2;
  case LIST_TAG:
    *due += word + 1;
    return 5;
  case MAP_TAG:
    *due += 2 * word;
    return 5;
  default:
    return at[0] == NIL_TAG ? 1 : 0;
  }
}

/* Stored terms have been checked, so this is faster than holt_etf_skip(). */
static inline enum verdict
skip(struct holt_etf_reader *term)
{
  const uint8_t *at = term->at;
  const uint8_t *const end = term->end;
  for (uint64_t due = 1; due > 0; due--) {
    const size_t rest = (size_t)(end - at);
    const uint64_t size = rest < TOKEN_HEAD ? 0 : common_size(at, &due);
    if (size > rest) {
      return UNKNOWN;
    }
    at += size;
    if (size == 0) {
      struct holt_etf_reader other = { .at = at, .end = end };
      if (holt_etf_skip(&other) != 0) {
        return UNKNOWN;
      }
      at = other.at;
    }
  }
  term->at = at;
  return HOLDS;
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
struct tests {
  const uint8_t *at;
  const uint8_t *end;
};

/* NULL: there is none left. */
static const uint8_t *
next_test(struct tests *tests)
{
  const uint8_t *const test = tests->at;
  const size_t size = (size_t)(tests->end - test);
  if (size < TEST_HEAD || size < TEST_HEAD + test[1]) {
    return NULL;
  }
  tests->at += TEST_HEAD + test[1];
  return test;
}

/* Steps over a map's key, and returns whether it is that of this test. */
static inline enum verdict
take_key(struct holt_etf_reader *term, const uint8_t *test)
{
  const uint8_t *const at = term->at;
  if (left(term) < TOKEN_HEAD) {
    return UNKNOWN;
  }
  const size_t head = at[0] == SMALL_ATOM_UTF8_TAG      ? 2
                      : at[0] == ATOM_TAG && at[1] == 0 ? 3
                                                        : 0;
  if (head != 0 && left(term) >= head + at[head - 1]) {
    const size_t size = at[head - 1];
    size_t same = 0;
    term->at += head + size;
    if (test[0] != TEST_ATOM || test[1] != size) {
      return FAILS;
    }
    /* Names are short, and memcmp() would be a call. */
    while (same < size && at[head + same] == test[TEST_HEAD + same]) {
      same++;
    }
    return same == size ? HOLDS : FAILS;
  }
  struct holt_etf_reader key = *term;
  const enum verdict found =
    has_bytes(&key, test[0] == TEST_ATOM ? HOLT_ETF_ATOM : HOLT_ETF_BINARY,
              test + TEST_HEAD, test[1]);
  return skip(term) == HOLDS ? found : UNKNOWN;
}

/* Moves the reader from a map to its value under the key of this test, and
 * sets *pair to that key. */
static enum verdict
find_field(struct holt_etf_reader *term, const uint8_t *test,
           const uint8_t **pair)
{
  if (term->at[0] != MAP_TAG) {
    return term->at[0] == LARGE_TUPLE_TAG || term->at[0] == COMPRESSED_TAG
             ? UNKNOWN
             : FAILS;
  }
  if (left(term) < MAP_HEAD) {
    return UNKNOWN;
  }
  uint32_t pairs = (uint32_t)int32_at(term->at + 1);
  term->at += MAP_HEAD;
  for (; pairs > 0; pairs--) {
    *pair = term->at;
    const enum verdict found = take_key(term, test);
    if (found != FAILS) {
      return found;
    }
    if (pairs > 1 && skip(term) != HOLDS) {
      return UNKNOWN;
    }
  }
  return FAILS;
}

static bool may_match(struct tests tests, struct holt_etf_reader term,
                      unsigned *searches);

/* The reader stays at the map, so later tests can follow an undecided one. */
static enum verdict
has_field(struct holt_etf_reader map, const uint8_t *test, unsigned *searches)
{
  struct tests tests = { test + TEST_HEAD, test + TEST_HEAD + test[1] };
  const uint8_t *const key = next_test(&tests);
  if (key == NULL || *searches == SEARCHES_MAX) {
    return HOLDS;
  }
  ++*searches;
  const uint8_t *pair;
  const enum verdict found = find_field(&map, key, &pair);
  return found == FAILS || (found == HOLDS && !may_match(tests, map, searches))
           ? FAILS
           : HOLDS;
}

static enum verdict
run(struct holt_etf_reader *term, const uint8_t *test, unsigned *searches)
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
  case TEST_FIELD:
    return has_field(*term, test, searches);
  default:
    return skip(term);
  }
}

static bool
may_match(struct tests tests, struct holt_etf_reader term, unsigned *searches)
{
  enum verdict verdict = HOLDS;
  while (verdict == HOLDS && left(&term) >= 2) {
    const uint8_t *const test = next_test(&tests);
    verdict = test == NULL ? UNKNOWN : run(&term, test, searches);
  }
  return verdict != FAILS;
}

/* A local process is on this node, whatever that was called when it came. */
static bool
pid_passes(const uint8_t *test, const struct holt_view *view)
{
  if (test[0] == TEST_PID) {
    return test[1] != 4 || (uint32_t)int32_at(test + TEST_HEAD) == view->id;
  }
  if (view->local) {
    return test[0] == TEST_THIS_NODE;
  }
  return view->node_size == test[1] &&
         memcmp(view->node, test + TEST_HEAD, test[1]) == 0;
}

static bool
may_hold(struct tests tests, const struct holt_view *view)
{
  const uint8_t *test = next_test(&tests);
  while (test != NULL && pid_passes(test, view)) {
    test = next_test(&tests);
  }
  return test == NULL;
}

struct clause {
  struct tests pid;
  struct tests key;
  struct tests value;
};

/* False: there is none left. */
static bool
next_clause(struct tests *sieve, struct clause *clause)
{
  const uint8_t *const head = sieve->at;
  const size_t size = (size_t)(sieve->end - head);
  if (size < CLAUSE_HEAD ||
      size - CLAUSE_HEAD < (size_t)head[0] + head[1] + head[2]) {
    return false;
  }
  const uint8_t *const pid = head + CLAUSE_HEAD;
  const uint8_t *const key = pid + head[0];
  const uint8_t *const value = key + head[1];
  sieve->at = value + head[2];
  *clause =
    (struct clause){ { pid, key }, { key, value }, { value, sieve->at } };
  return true;
}

static struct tests
tests_of(const ErlNifBinary *bytes)
{
  return (struct tests){ bytes->data, bytes->data + bytes->size };
}

static struct holt_etf_reader
reader_of(const uint8_t *bytes, size_t size, size_t size_max)
{
  return (struct holt_etf_reader){ .at = bytes,
                                   .end = bytes +
                                          (size < size_max ? size : size_max) };
}

/* The term in a stored value. */
static struct holt_etf_reader
value_of(const uint8_t *bytes, size_t size, size_t size_max)
{
  static const uint8_t undefined[] = {
    SMALL_ATOM_UTF8_TAG, 9, 'u', 'n', 'd', 'e', 'f', 'i', 'n', 'e', 'd'
  };
  return size > 0 ? reader_of(bytes + 1, size - 1, size_max)
                  : reader_of(undefined, sizeof undefined, size_max);
}

/*--------------------------------------------------------------------
 * Rows */

bool
nif_sieve_of(ErlNifEnv *env, ERL_NIF_TERM term, struct nif_sieve *sieve)
{
  int arity;
  const ERL_NIF_TERM *parts;
  if (enif_get_tuple(env, term, &arity, &parts) == 0 || arity != 3) {
    return false;
  }
  sieve->bare = parts[1] == nif_atoms.bare;
  sieve->small_only = parts[1] == nif_atoms.mixed;
  return (sieve->bare || sieve->small_only || parts[1] == nif_atoms.terms) &&
         enif_inspect_binary(env, parts[2], &sieve->tests) != 0 &&
         sieve->tests.size <= SIEVE_BYTES_MAX;
}

/* A test that needs more than these bytes of the value passes. */
static bool
row_passes(const struct nif_sieve *sieve, const struct holt_view *view,
           size_t value_bytes)
{
  const struct holt_etf_reader key =
    reader_of(view->key, view->key_size, SMALL_VALUE_BYTES);
  const struct holt_etf_reader value =
    value_of(view->value, view->value_size, value_bytes);
  struct tests clauses = tests_of(&sieve->tests);
  struct clause clause;
  unsigned searches = 0;
  while (next_clause(&clauses, &clause)) {
    if (may_hold(clause.pid, view) &&
        (clause.key.at == clause.key.end ||
         may_match(clause.key, key, &searches)) &&
        may_match(clause.value, value, &searches)) {
      return true;
    }
  }
  return false;
}

bool
nif_sieve_passes(const struct nif_sieve *sieve, struct nif_values *values,
                 const struct holt_view *view)
{
  if (sieve->tests.size <= CLAUSE_HEAD) {
    return true; /* It has no tests. */
  }
  if (!row_passes(sieve, view, SMALL_VALUE_BYTES)) {
    return false;
  }
  if (sieve->bare || view->value_size <= SMALL_VALUE_BYTES ||
      !nif_values_have_room(values, view->value_size) ||
      row_passes(sieve, view, SIZE_MAX)) {
    return true;
  }
  values->terms_size += view->value_size;
  return false;
}

/*--------------------------------------------------------------------
 * Copies of large values */

static void
report_read(ErlNifEnv *env, const struct holt_etf_reader *term)
{
  (void)enif_consume_timeslice(env, 1 + (int)(left(term) / PERCENT_BYTES));
}

static bool
arguments_of(ErlNifEnv *env, const ERL_NIF_TERM argv[], ErlNifBinary *value,
             ErlNifBinary *tests)
{
  return enif_inspect_binary(env, argv[0], value) != 0 &&
         enif_inspect_binary(env, argv[1], tests) != 0 &&
         tests->size <= SIEVE_BYTES_MAX;
}

/* may_match(ValueBin, Sieve) -> boolean(). */
ERL_NIF_TERM
nif_may_match(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ErlNifBinary value;
  ErlNifBinary sieve;
  if (!arguments_of(env, argv, &value, &sieve)) {
    return enif_make_badarg(env);
  }
  const struct holt_etf_reader term =
    value_of(value.data, value.size, READ_BYTES_MAX);
  struct tests clauses = tests_of(&sieve);
  struct clause clause;
  unsigned searches = 0;
  while (next_clause(&clauses, &clause)) {
    if (clause.value.at == clause.value.end) {
      return nif_atoms.is_true;
    }
    report_read(env, &term);
    if (may_match(clause.value, term, &searches)) {
      return nif_atoms.is_true;
    }
  }
  return nif_atoms.is_false;
}

/* Pairs of an encoded map. */
struct pairs {
  size_t count;
  size_t size;
  struct holt_etf_reader each[KEYS_MAX];
};

/* Adds the pair of this key, if the map has it.  False: that is not known. */
static bool
add_pair(struct pairs *pairs, struct holt_etf_reader term, const uint8_t *key)
{
  const uint8_t *start = NULL;
  const enum verdict found = find_field(&term, key, &start);
  if (found == FAILS) {
    return true;
  }
  if (found == UNKNOWN || skip(&term) != HOLDS || pairs->count == KEYS_MAX) {
    return false;
  }
  pairs->each[pairs->count++] =
    (struct holt_etf_reader){ .at = start, .end = term.at };
  pairs->size += (size_t)(term.at - start);
  return true;
}

static ERL_NIF_TERM
encoded_map(ErlNifEnv *env, const struct pairs *pairs)
{
  const uint8_t head[] = {
    VERSION_TAG, MAP_TAG, 0, 0, 0, (uint8_t)pairs->count
  };
  ERL_NIF_TERM map;
  uint8_t *at = enif_make_new_binary(env, sizeof head + pairs->size, &map);
  memcpy(at, head, sizeof head);
  at += sizeof head;
  for (size_t i = 0; i < pairs->count; i++) {
    memcpy(at, pairs->each[i].at, left(&pairs->each[i]));
    at += left(&pairs->each[i]);
  }
  return map;
}

/* with_fields(ValueBin, Keys) -> ValueBin. */
ERL_NIF_TERM
nif_with_fields(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ErlNifBinary value;
  ErlNifBinary bytes;
  if (!arguments_of(env, argv, &value, &bytes)) {
    return enif_make_badarg(env);
  }
  const struct holt_etf_reader map =
    value_of(value.data, value.size, READ_BYTES_MAX);
  if (left(&map) < MAP_HEAD || map.at[0] != MAP_TAG) {
    return argv[0];
  }
  struct tests keys = tests_of(&bytes);
  struct pairs pairs = { .count = 0 };
  for (const uint8_t *key = next_test(&keys); key != NULL;
       key = next_test(&keys)) {
    report_read(env, &map);
    if (!add_pair(&pairs, map, key)) {
      return argv[0];
    }
  }
  return encoded_map(env, &pairs);
}

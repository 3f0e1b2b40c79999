/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_encode.h"

#include <stdint.h>
#include <string.h>

#include <holt/etf.h>

#include "nif_atoms.h"
#include "nif_term.h"

constexpr size_t BUFFER_BYTES = 32768;
constexpr size_t PERCENT_BYTES = 2048;
/* Every part but a binary, or one that the VM encodes, fits into so many. */
constexpr size_t TOKEN_BYTES_MAX = 48;
constexpr unsigned DEPTH_MAX = 32;
/* Each part that the VM encodes takes about 0.1 microseconds. */
constexpr unsigned NEW_ATOMS_MAX = 1024;
/* For more pids, ports and references the other way is faster. */
constexpr unsigned HANDLES_MAX = 4;
/* The pairs of a larger map are encoded in an order that erl_nif does not
 * promise to show. */
constexpr size_t PAIRS_MAX = 32;
constexpr size_t KNOWN_ATOMS = 256;

enum tag : uint8_t {
  NEW_FLOAT_TAG = 70,
  SMALL_INTEGER_TAG = 97,
  INTEGER_TAG = 98,
  SMALL_TUPLE_TAG = 104,
  NIL_TAG = 106,
  STRING_TAG = 107,
  LIST_TAG = 108,
  BINARY_TAG = 109,
  SMALL_BIG_TAG = 110,
  MAP_TAG = 116,
  VERSION_TAG = 131
};

struct known_atom {
  ERL_NIF_TERM term; /* 0, which is no term: none. */
  uint8_t size;
  uint8_t bytes[39]; /* Copied whole, which is cheaper than to look. */
};

static thread_local struct known_atom known_atoms[KNOWN_ATOMS];

struct encoder {
  ErlNifEnv *env;
  const uint8_t *end;       /* Of the buffer. */
  struct known_atom *atoms; /* This thread's. */
  unsigned depth;
  unsigned new_atoms;
  unsigned handles;
};

/* What puts something takes the place where it goes, and returns the one behind
 * it, or nullptr: there is no room, or it is not usual. */

static bool
has_room(const struct encoder *encoder, const uint8_t *at, size_t size)
{
  return (size_t)(encoder->end - at) >= size;
}

static uint8_t *
put_number(uint8_t *at, uint64_t number, unsigned bytes)
{
  for (unsigned i = bytes; i > 0; i--) {
    *at++ = (uint8_t)(number >> (8 * (i - 1)));
  }
  return at;
}

static uint8_t *
put_head(uint8_t *at, enum tag tag, uint64_t number, unsigned bytes)
{
  *at = tag;
  return put_number(at + 1, number, bytes);
}

/*--------------------------------------------------------------------
 * Leaves */

static uint8_t *
put_integer(uint8_t *at, int64_t integer)
{
  if (integer >= 0 && integer <= UINT8_MAX) {
    return put_head(at, SMALL_INTEGER_TAG, (uint64_t)integer, 1);
  }
  if (integer >= INT32_MIN && integer <= INT32_MAX) {
    return put_head(at, INTEGER_TAG, (uint64_t)integer, 4);
  }
  uint8_t *const head = at;
  at += 3;
  uint64_t magnitude = integer < 0 ? 0 - (uint64_t)integer : (uint64_t)integer;
  for (; magnitude > 0; magnitude >>= 8) {
    *at++ = (uint8_t)magnitude;
  }
  head[0] = SMALL_BIG_TAG;
  head[1] = (uint8_t)(at - head - 3);
  head[2] = integer < 0;
  return at;
}

static uint8_t *
put_float(uint8_t *at, double real)
{
  constexpr uint64_t negative_zero = UINT64_C(1) << 63;
  uint64_t bits;
  memcpy(&bits, &real, sizeof bits);
  return bits == negative_zero ? nullptr : put_head(at, NEW_FLOAT_TAG, bits, 8);
}

static uint8_t *
put_bytes(const struct encoder *encoder, uint8_t *at, const uint8_t *bytes,
          size_t size)
{
  if (!has_room(encoder, at, size)) {
    return nullptr;
  }
  if (size > 0) {
    memcpy(at, bytes, size);
  }
  return at + size;
}

/* An atom, pid, port or reference, whose format depends on the release. */
static uint8_t *
put_by_vm(const struct encoder *encoder, uint8_t *at, ERL_NIF_TERM term)
{
  ErlNifBinary binary;
  if (enif_term_to_binary(encoder->env, term, &binary) == 0) {
    return nullptr;
  }
  uint8_t *const end =
    holt_etf_check(binary.data + 1, binary.size - 1) == 0
      ? put_bytes(encoder, at, binary.data + 1, binary.size - 1)
      : nullptr;
  enif_release_binary(&binary);
  return end;
}

/* An atom's word is its number above a tag of six bits. */
static struct known_atom *
place_of(const struct encoder *encoder, ERL_NIF_TERM term)
{
  return &encoder->atoms[(term >> 6) % KNOWN_ATOMS];
}

static uint8_t *
put_new_atom(struct encoder *encoder, uint8_t *at, ERL_NIF_TERM atom)
{
  struct known_atom *const known = place_of(encoder, atom);
  uint8_t *const end = put_by_vm(encoder, at, atom);
  if (end != nullptr && (size_t)(end - at) <= sizeof known->bytes) {
    known->term = atom;
    known->size = (uint8_t)(end - at);
    memcpy(known->bytes, at, known->size);
  }
  return end;
}

static uint8_t *
put_leaf(struct encoder *encoder, uint8_t *at, ERL_NIF_TERM term)
{
  ErlNifEnv *const env = encoder->env;
  double real;
  if (enif_is_empty_list(env, term) != 0) {
    *at = NIL_TAG;
    return at + 1;
  }
  if (enif_get_double(env, term, &real) != 0) {
    return put_float(at, real);
  }
  if (enif_is_atom(env, term) != 0) {
    return ++encoder->new_atoms <= NEW_ATOMS_MAX
             ? put_new_atom(encoder, at, term)
             : nullptr;
  }
  const bool is_handle = enif_is_pid(env, term) != 0 ||
                         enif_is_ref(env, term) != 0 ||
                         enif_is_port(env, term) != 0;
  return is_handle && ++encoder->handles <= HANDLES_MAX
           ? put_by_vm(encoder, at, term)
           : nullptr;
}

/*--------------------------------------------------------------------
 * Containers */

static uint8_t *put_other(struct encoder *encoder, uint8_t *at,
                          ERL_NIF_TERM term);

/* The commonest parts take no further call. */
static inline uint8_t *
put_term(struct encoder *encoder, uint8_t *at, ERL_NIF_TERM term)
{
  if (at == nullptr || !has_room(encoder, at, TOKEN_BYTES_MAX)) {
    return nullptr;
  }
  const struct known_atom *const known = place_of(encoder, term);
  if (known->term == term) {
    memcpy(at, known->bytes, sizeof known->bytes);
    return at + known->size;
  }
  ErlNifSInt64 integer;
  if (enif_get_int64(encoder->env, term, &integer) != 0) {
    return put_integer(at, integer);
  }
  if (encoder->depth == DEPTH_MAX) {
    return nullptr;
  }
  encoder->depth++;
  at = put_other(encoder, at, term);
  encoder->depth--;
  return at;
}

/* nullptr also if the list is not a proper one of bytes. */
static uint8_t *
put_string(const struct encoder *encoder, uint8_t *head, ERL_NIF_TERM list)
{
  uint8_t *at = head + 3;
  ERL_NIF_TERM element;
  unsigned byte;
  while (enif_get_list_cell(encoder->env, list, &element, &list) != 0) {
    if (at == encoder->end ||
        enif_get_uint(encoder->env, element, &byte) == 0 || byte > UINT8_MAX) {
      return nullptr;
    }
    *at++ = (uint8_t)byte;
  }
  (void)put_head(head, STRING_TAG, (uint64_t)(at - head - 3), 2);
  return enif_is_empty_list(encoder->env, list) != 0 ? at : nullptr;
}

static uint8_t *
put_list(struct encoder *encoder, uint8_t *head, ERL_NIF_TERM list)
{
  uint8_t *at = put_string(encoder, head, list);
  if (at != nullptr) {
    return at;
  }
  at = head + 5;
  uint64_t length = 0;
  ERL_NIF_TERM element;
  while (at != nullptr &&
         enif_get_list_cell(encoder->env, list, &element, &list) != 0) {
    at = put_term(encoder, at, element);
    length++;
  }
  (void)put_head(head, LIST_TAG, length, 4);
  return put_term(encoder, at, list);
}

static uint8_t *
put_tuple(struct encoder *encoder, uint8_t *at, const ERL_NIF_TERM *elements,
          int arity)
{
  if (arity > UINT8_MAX) {
    return nullptr;
  }
  at = put_head(at, SMALL_TUPLE_TAG, (uint64_t)arity, 1);
  for (int i = 0; i < arity && at != nullptr; i++) {
    at = put_term(encoder, at, elements[i]);
  }
  return at;
}

static uint8_t *
put_map(struct encoder *encoder, uint8_t *at, ERL_NIF_TERM map, size_t size)
{
  ErlNifEnv *const env = encoder->env;
  ErlNifMapIterator pairs;
  if (size > PAIRS_MAX ||
      enif_map_iterator_create(env, map, &pairs, ERL_NIF_MAP_ITERATOR_FIRST) ==
        0) {
    return nullptr;
  }
  at = put_head(at, MAP_TAG, size, 4);
  for (size_t i = 0; i < size && at != nullptr; i++) {
    ERL_NIF_TERM key;
    ERL_NIF_TERM value;
    (void)enif_map_iterator_get_pair(env, &pairs, &key, &value);
    at = put_term(encoder, put_term(encoder, at, key), value);
    (void)enif_map_iterator_next(env, &pairs);
  }
  enif_map_iterator_destroy(env, &pairs);
  return at;
}

/* Not a switch on enif_term_type(): see nif_term.c. */
static uint8_t *
put_other(struct encoder *encoder, uint8_t *at, ERL_NIF_TERM term)
{
  ErlNifEnv *const env = encoder->env;
  int arity;
  const ERL_NIF_TERM *elements;
  ErlNifBinary binary;
  size_t size;
  if (enif_get_tuple(env, term, &arity, &elements) != 0) {
    return put_tuple(encoder, at, elements, arity);
  }
  if (enif_inspect_binary(env, term, &binary) != 0) {
    at = put_head(at, BINARY_TAG, binary.size, 4);
    return put_bytes(encoder, at, binary.data, binary.size);
  }
  if (enif_get_map_size(env, term, &size) != 0) {
    return put_map(encoder, at, term, size);
  }
  return enif_is_list(env, term) != 0 && enif_is_empty_list(env, term) == 0
           ? put_list(encoder, at, term)
           : put_leaf(encoder, at, term);
}

ERL_NIF_TERM
nif_encode_usual(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  uint8_t buffer[BUFFER_BYTES];
  struct encoder encoder = { .env = env,
                             .end = buffer + sizeof buffer,
                             .atoms = known_atoms };
  buffer[0] = VERSION_TAG;
  const uint8_t *const end = put_term(&encoder, buffer + 1, argv[0]);
  const size_t size = end == nullptr ? sizeof buffer : (size_t)(end - buffer);
  if (size >= PERCENT_BYTES) {
    (void)enif_consume_timeslice(env, (int)(size / PERCENT_BYTES));
  }
  return end == nullptr ? nif_atoms.error : nif_binary(env, buffer, size);
}

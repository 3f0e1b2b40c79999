/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_plain.h"

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define ETF_SMALL_INTEGER 97u
#define ETF_INTEGER 98u
#define ETF_SMALL_TUPLE 104u
#define ETF_BINARY 109u
#define ETF_SMALL_BIG 110u
#define ETF_SMALL_ATOM_UTF8 119u

/* Tuples in tuples. */
#define PLAIN_DEPTH_MAX 4u

#define PLAIN_ATOMS 256u

/* The most that a number takes: tag, size, sign, magnitude. */
#define NUMBER_BYTES_MAX 11u

struct known_atom {
  ERL_NIF_TERM term; /* 0, which is no term: none. */
  uint8_t size;      /* Of what follows: tag, size, name. */
  uint8_t bytes[39]; /* Copied whole, which is cheaper than to look. */
};

static thread_local struct known_atom known_atoms[PLAIN_ATOMS];

struct plain {
  ErlNifEnv *env;
  const uint8_t *end;       /* Of the room for the key. */
  struct known_atom *atoms; /* This thread's. */
};

/* What puts something takes the place where it goes, and returns the one behind
 * it, or NULL: there is no room, or it is not plain. */

static bool
has_room(const struct plain *plain, const uint8_t *at, size_t size)
{
  return (size_t)(plain->end - at) >= size;
}

static uint8_t *
put_u32be(uint8_t *at, uint32_t value)
{
  at[0] = (uint8_t)(value >> 24);
  at[1] = (uint8_t)(value >> 16);
  at[2] = (uint8_t)(value >> 8);
  at[3] = (uint8_t)value;
  return at + 4;
}

/*--------------------------------------------------------------------
 * Atoms */

/* Remember an atom whose name is short, and the same in Latin-1 and UTF-8. */
static bool
atom_learn(ErlNifEnv *env, ERL_NIF_TERM term, struct known_atom *known)
{
  char name[sizeof known->bytes - 1];
  const int got = enif_get_atom(env, term, name, sizeof name, ERL_NIF_LATIN1);
  if (got <= 0) {
    return false;
  }
  const size_t size = (size_t)got - 1;
  uint8_t bits = 0;
  for (size_t i = 0; i < size; i++) {
    bits |= (uint8_t)name[i];
  }
  if (bits >= 0x80) {
    return false;
  }
  known->term = term;
  known->size = (uint8_t)(size + 2);
  known->bytes[0] = ETF_SMALL_ATOM_UTF8;
  known->bytes[1] = (uint8_t)size;
  memcpy(known->bytes + 2, name, size);
  return true;
}

static uint8_t *
put_atom(const struct plain *plain, uint8_t *at, const struct known_atom *known)
{
  if (!has_room(plain, at, sizeof known->bytes)) {
    return NULL;
  }
  memcpy(at, known->bytes, sizeof known->bytes);
  return at + known->size;
}

/*--------------------------------------------------------------------
 * Numbers and bytes */

static uint8_t *
put_integer(const struct plain *plain, uint8_t *at, int64_t value)
{
  if (!has_room(plain, at, NUMBER_BYTES_MAX)) {
    return NULL;
  }
  if (value >= 0 && value <= UINT8_MAX) {
    at[0] = ETF_SMALL_INTEGER;
    at[1] = (uint8_t)value;
    return at + 2;
  }
  if (value >= INT32_MIN && value <= INT32_MAX) {
    at[0] = ETF_INTEGER;
    return put_u32be(at + 1, (uint32_t)value);
  }
  uint8_t *const head = at;
  at += 3;
  uint64_t magnitude = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
  for (; magnitude > 0; magnitude >>= 8) {
    *at++ = (uint8_t)magnitude;
  }
  head[0] = ETF_SMALL_BIG;
  head[1] = (uint8_t)(at - head - 3);
  head[2] = value < 0;
  return at;
}

static uint8_t *
put_binary(const struct plain *plain, uint8_t *at, const ErlNifBinary *binary)
{
  if (binary->size > HOLT_KEY_INLINE_BYTES ||
      !has_room(plain, at, 5 + binary->size)) {
    return NULL;
  }
  at[0] = ETF_BINARY;
  at = put_u32be(at + 1, (uint32_t)binary->size);
  if (binary->size > 0) {
    memcpy(at, binary->data, binary->size);
  }
  return at + binary->size;
}

/*--------------------------------------------------------------------
 * Terms */

static inline uint8_t *put_term(const struct plain *plain, uint8_t *at,
                                ERL_NIF_TERM term, unsigned depth);

static uint8_t *
put_tuple(const struct plain *plain, uint8_t *at, const ERL_NIF_TERM *elements,
          int arity, unsigned depth)
{
  if (depth == PLAIN_DEPTH_MAX || arity > UINT8_MAX ||
      !has_room(plain, at, 2)) {
    return NULL;
  }
  at[0] = ETF_SMALL_TUPLE;
  at[1] = (uint8_t)arity;
  at += 2;
  for (int i = 0; i < arity && at != NULL; i++) {
    at = put_term(plain, at, elements[i], depth + 1);
  }
  return at;
}

/* Inline, so that a tuple takes one call, and not one for each element. */
__attribute__((always_inline)) static inline uint8_t *
put_term(const struct plain *plain, uint8_t *at, ERL_NIF_TERM term,
         unsigned depth)
{
  /* An atom's word is its number above a tag of six bits. */
  struct known_atom *const known = &plain->atoms[(term >> 6) % PLAIN_ATOMS];
  if (known->term == term) {
    return put_atom(plain, at, known);
  }
  ErlNifSInt64 value;
  if (enif_get_int64(plain->env, term, &value) != 0) {
    return put_integer(plain, at, value);
  }
  int arity;
  const ERL_NIF_TERM *elements;
  if (enif_get_tuple(plain->env, term, &arity, &elements) != 0) {
    return put_tuple(plain, at, elements, arity, depth);
  }
  ErlNifBinary binary;
  if (enif_inspect_binary(plain->env, term, &binary) != 0) {
    return put_binary(plain, at, &binary);
  }
  return atom_learn(plain->env, term, known) ? put_atom(plain, at, known)
                                             : NULL;
}

size_t
nif_plain_key(ErlNifEnv *env, ERL_NIF_TERM term, uint8_t *bytes)
{
  const struct plain plain = { .env = env,
                               .end = bytes + HOLT_KEY_INLINE_BYTES,
                               .atoms = known_atoms };
  const uint8_t *const at = put_term(&plain, bytes, term, 0);
  return at == NULL ? 0 : (size_t)(at - bytes);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_value.h"

#include <string.h>

#include <holt/etf.h>

#include "nif_atoms.h"
#include "nif_call.h"

#define ETF_VERSION 131u
#define ETF_NEW_FLOAT 70u

/* Each byte can be a token.  So many take at most 1 % of a time slice, and a
 * value of more than DIRTY_BYTES is checked on a dirty scheduler. */
#define PERCENT_BYTES 512u
#define DIRTY_BYTES 16384u

/* Whether the bytes of -0.0 occur anywhere, also inside a binary. */
static bool
has_negative_zero(const ErlNifBinary *value)
{
  static const uint8_t zero[] = { ETF_NEW_FLOAT, 0x80, 0, 0, 0, 0, 0, 0, 0 };
  const uint8_t *const end = value->data + value->size;
  const uint8_t *at = memchr(value->data, zero[0], value->size);
  while (at != NULL && (size_t)(end - at) >= sizeof zero) {
    if (memcmp(at, zero, sizeof zero) == 0) {
      return true;
    }
    at = memchr(at + 1, zero[0], (size_t)(end - at - 1));
  }
  return false;
}

ERL_NIF_TERM
nif_check_value(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  ErlNifBinary value;
  if (enif_inspect_binary(env, argv[0], &value) == 0) {
    return enif_make_badarg(env);
  }
  if (value.size >= PERCENT_BYTES && nif_on_normal_scheduler()) {
    if (value.size > DIRTY_BYTES) {
      return nif_go_dirty(env, "check_value", nif_check_value, argc, argv);
    }
    (void)enif_consume_timeslice(env, (int)(value.size / PERCENT_BYTES));
  }
  if (value.size == 0 || value.data[0] != ETF_VERSION ||
      holt_etf_check(value.data + 1, value.size - 1) != 0) {
    return nif_atoms.error;
  }
  return has_negative_zero(&value) ? nif_atoms.negative_zero : nif_atoms.ok;
}

ERL_NIF_TERM
nif_value_bytes_max(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  struct nif_instance *const instance = nif_instance_get(env, argv[0]);
  if (instance == nullptr) {
    return nif_invalid(env, nif_atoms.no_instance);
  }
  const size_t bytes = instance->tuning.value_bytes_max;
  nif_instance_put(instance);
  return enif_make_uint64(env, bytes);
}

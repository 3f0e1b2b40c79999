/* SPDX-License-Identifier: Apache-2.0 */
/* Rejects rows that a match specification cannot match, by their stored bytes.
 * src/base/holt_sieve.erl compiles the sieve and describes its format. */
#ifndef HOLT_NIF_SIEVE_H
#define HOLT_NIF_SIEVE_H

#include <stddef.h>
#include <stdint.h>

#include <erl_nif.h>
#include <holt/replica.h>

#include "nif_call.h"

struct nif_sieve {
  ErlNifBinary tests; /* Empty: none. */
  bool bare;          /* The values are not wanted. */
  bool small_only;    /* Only the small ones are wanted as terms. */
};

/* Reads {sieve, terms | mixed | bare, Bin}. */
bool nif_sieve_of(ErlNifEnv *env, ERL_NIF_TERM term, struct nif_sieve *sieve);

/* Returns false only if the row fails every clause.  It reads more than the
 * start of a value only if the call has room to decode it, and uses up that
 * room when it rejects the row. */
bool nif_sieve_passes(const struct nif_sieve *sieve, struct nif_values *values,
                      const struct holt_view *view);

ERL_NIF_TERM nif_may_match(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_with_fields(ErlNifEnv *env, int argc,
                             const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_SIEVE_H */

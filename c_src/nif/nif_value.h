/* SPDX-License-Identifier: Apache-2.0 */
/* What is checked of a value before it is written. */
#ifndef HOLT_NIF_VALUE_H
#define HOLT_NIF_VALUE_H

#include <erl_nif.h>

/* check_value(Bytes) -> ok | negative_zero | error. */
ERL_NIF_TERM nif_check_value(ErlNifEnv *env, int argc,
                             const ERL_NIF_TERM argv[]);

/* value_bytes_max(Name) -> Bytes | {invalid, no_instance}. */
ERL_NIF_TERM nif_value_bytes_max(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_VALUE_H */

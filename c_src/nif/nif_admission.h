/* SPDX-License-Identifier: Apache-2.0 */
/* The admission of members that may come from a netsplit. */
#ifndef HOLT_NIF_ADMISSION_H
#define HOLT_NIF_ADMISSION_H

#include <erl_nif.h>

ERL_NIF_TERM nif_require_admission(ErlNifEnv *env, int argc,
                                   const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_admission(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_admit(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_settled(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_ADMISSION_H */

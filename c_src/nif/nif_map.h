/* SPDX-License-Identifier: Apache-2.0 */
/* Entries of a map: what users call, in the calling process. */
#ifndef HOLT_NIF_MAP_H
#define HOLT_NIF_MAP_H

#include <erl_nif.h>

#include "nif_instance.h"

ERL_NIF_TERM nif_put(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_get(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_put_after(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_put_if_safe(ErlNifEnv *env, int argc,
                             const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_watch_writes(ErlNifEnv *env, int argc,
                              const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_are_writes_watched(ErlNifEnv *env, int argc,
                                    const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_find(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_newness(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_size_if_old(ErlNifEnv *env, int argc,
                             const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_delete(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_size(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_restoring(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_pairs(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);

/* Adds {lost_guesses, Keys, Count} to the effects if a map has any.  Locked. */
ERL_NIF_TERM nif_add_lost_guesses(ErlNifEnv *env, struct nif_instance *instance,
                                  ERL_NIF_TERM effects);

#endif /* HOLT_NIF_MAP_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* What a member needs to settle its children after a netsplit: the
 * supervisor's rounds and verdicts, and the marks of maps. */
#ifndef HOLT_NIF_SETTLING_H
#define HOLT_NIF_SETTLING_H

#include <erl_nif.h>

ERL_NIF_TERM nif_children_settle(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_settlement(ErlNifEnv *env, int argc,
                                     const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_verdict(ErlNifEnv *env, int argc,
                               const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_is_unsettled(ErlNifEnv *env, int argc,
                                    const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_catch_up(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_caught_up(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_map_mark(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_key_mark(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_has_missed(ErlNifEnv *env, int argc,
                            const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_stay_awake(ErlNifEnv *env, int argc,
                            const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_is_awake(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_hold_writes(ErlNifEnv *env, int argc,
                                      const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_SETTLING_H */

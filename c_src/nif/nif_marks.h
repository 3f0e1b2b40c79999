/* SPDX-License-Identifier: Apache-2.0 */
/* Revoked starts and dropped children (holt/children.h). */
#ifndef HOLT_NIF_MARKS_H
#define HOLT_NIF_MARKS_H

#include <erl_nif.h>

ERL_NIF_TERM nif_child_revoke(ErlNifEnv *env, int argc,
                              const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_end_revoked(ErlNifEnv *env, int argc,
                                   const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_note_drop(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_drop(ErlNifEnv *env, int argc,
                            const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_was_dropped(ErlNifEnv *env, int argc,
                                   const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_MARKS_H */

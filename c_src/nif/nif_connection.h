/* SPDX-License-Identifier: Apache-2.0 */
/* Tells in constant time, and without a lock, that a node is still connected.
 * Each lookup of a remote process asks that. */
#ifndef HOLT_NIF_CONNECTION_H
#define HOLT_NIF_CONNECTION_H

#include <erl_nif.h>

ERL_NIF_TERM nif_note_connection(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_has_connection(ErlNifEnv *env, int argc,
                                const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_CONNECTION_H */

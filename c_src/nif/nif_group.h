/* SPDX-License-Identifier: Apache-2.0 */
/* The many rows of a key: all of them, some, those of this member, or of one
 * process.  Where keys are duplicate.
 *
 * A large group is read one slice in each call, with the lock for reading, so
 * that neither a dirty scheduler nor another reader is waited for.
 *
 * Cost:    what is handed out; rows that nobody wants are not looked at.
 * Threads: as nif_call.h says.
 */
#ifndef HOLT_NIF_GROUP_H
#define HOLT_NIF_GROUP_H

#include <erl_nif.h>

#include "nif_call.h"

/* Ends a call that has begun, and returns the rows of its key, or `many` if
 * they need more than one slice. */
ERL_NIF_TERM nif_few_rows_answer(struct nif_call *call, bool terms);

/* Visits the rows of a process under the call's key, the oldest first, under
 * the lock.  False: they are more than a slice, and none was visited. */
bool nif_visit_few_of(const struct nif_call *call,
                      const struct holt_process *process, holt_view_fn visit,
                      void *user);

/* Functions of holt_nif. */
ERL_NIF_TERM nif_rows(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_rows_of(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_one_entry(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_has(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_spread(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_exited(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_GROUP_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Records of children: who runs what, and what is to be done here
 * (holt/children.h). */
#ifndef HOLT_NIF_CHILDREN_H
#define HOLT_NIF_CHILDREN_H

#include <erl_nif.h>
#include <holt/children.h>

#include "nif_call.h"
#include "nif_instance.h"

ERL_NIF_TERM nif_child_run(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_end(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_rank(ErlNifEnv *env, int argc,
                            const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_displaced(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_renew(ErlNifEnv *env, int argc,
                             const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_add(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_pass(ErlNifEnv *env, int argc,
                            const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_give(ErlNifEnv *env, int argc,
                            const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_get(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_line(ErlNifEnv *env, int argc,
                            const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_attend(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_next(ErlNifEnv *env, int argc,
                               const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_tune(ErlNifEnv *env, int argc,
                               const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_quorate(ErlNifEnv *env, int argc,
                                  const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_may_move(ErlNifEnv *env, int argc,
                                const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_child_origin(ErlNifEnv *env, int argc,
                              const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_members(ErlNifEnv *env, int argc,
                                  const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_owners(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_count(ErlNifEnv *env, int argc,
                                const ERL_NIF_TERM argv[]);

/* After a poll there may be something to do.  True: *process is to be told, for
 * it had nothing to do when it asked last.  Locked. */
bool nif_children_news(struct nif_instance *instance, ErlNifPid *process);

/* here | present | absent. */
ERL_NIF_TERM nif_child_owner_state(const struct holt_child *child);

/* Runs a scan of the supervisor argv[0] from the cursor argv[1], and returns as
 * nif_scan_answer() does. */
ERL_NIF_TERM nif_children_scan(ErlNifEnv *env, struct nif_scan *scan,
                               const char *name, nif_fn fn, int argc,
                               const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_CHILDREN_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* The failure detector as pure functions.  A detector and a contact are
 * binaries that the calling process keeps. */
#ifndef HOLT_NIF_DETECTOR_H
#define HOLT_NIF_DETECTOR_H

#include <erl_nif.h>

ERL_NIF_TERM nif_detector(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_detector_tick(ErlNifEnv *env, int argc,
                               const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_detector_sleep(ErlNifEnv *env, int argc,
                                const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_contact(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_contact_overdue(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_contact_traffic(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_contact_lag(ErlNifEnv *env, int argc,
                             const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_DETECTOR_H */

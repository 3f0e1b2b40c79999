/* SPDX-License-Identifier: Apache-2.0 */
/* Calls that are too long on purpose.  `make stalls` has to detect each one.
 *
 * Threads: any.
 */
#ifndef TIMED_PLANTED_H
#define TIMED_PLANTED_H

#include <erl_nif.h>

/* planted(loop | pages | copy | encode, Argument) -> term() */
ERL_NIF_TERM planted(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* Id and serial of a local process, without writing the pid down.
 *
 * The VM tells them only by term_to_binary, which is a third of all that a
 * registration does.  In OTP 25 on 64 bits they stand in the pid's own word:
 *
 *     | 32 bits: the VM's | 13 bits: serial | 15 bits: id | 4 bits: tag |
 *
 * Nobody promises that, so it is tried first, with a pid for each of these
 * bits.  Where the VM has it otherwise, it is asked each time.
 *
 * Cost:    a nanosecond; else some hundred.
 * Threads: any.
 */
#ifndef HOLT_NIF_LOCAL_H
#define HOLT_NIF_LOCAL_H

#include <stdbool.h>
#include <stdint.h>

#include <erl_nif.h>

struct nif_local {
  uint32_t id;
  uint32_t serial;
};

/* False: there is no memory. */
bool nif_local_of(ErlNifEnv *env, const ErlNifPid *pid, struct nif_local *out);

#endif /* HOLT_NIF_LOCAL_H */

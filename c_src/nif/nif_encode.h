/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes the usual values in one pass, which ends with its buffer.
 *
 * Any other value is counted (nif_size.h), encoded by the VM and then checked,
 * and that takes up to twice as long.  The bytes are the same either way, since
 * a write of an equal value is recognised by them.
 *
 * Cost:    at most a step or two per byte of the buffer.
 * Memory:  the buffer, on the stack.
 * Threads: any; each remembers the encodings of some atoms. */
#ifndef HOLT_NIF_ENCODE_H
#define HOLT_NIF_ENCODE_H

#include <erl_nif.h>

/* encode_usual(Term) -> Bytes | error.
 *
 * Bytes are those of term_to_binary/1, and pass check_value/1.  A usual term
 * has up to 32 KiB and few pids, and no fun, bitstring, -0.0, integer beyond 64
 * bits, map of over 32 pairs or native record. */
ERL_NIF_TERM nif_encode_usual(ErlNifEnv *env, int argc,
                              const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_ENCODE_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* The bytes of plain keys, faster than the builder of keys makes them.
 *
 * What most keys are - an atom, an integer, a binary, a small tuple of those -
 * has bytes that can be written down as one goes.  Only the name of an atom is
 * expensive to ask for, so each thread remembers those that it met last:
 *
 *     user  -- hash of its word -->  slot  -- the same? -->  77 04 "user"
 *
 * An atom is one word, the same for as long as the BEAM runs, and no other term
 * ever is that word.
 *
 * Cost:    some nanoseconds; O(bytes).
 * Memory:  PLAIN_ATOMS slots of 48 bytes a thread.
 * Threads: any; each has its own atoms.
 */
#ifndef HOLT_NIF_PLAIN_H
#define HOLT_NIF_PLAIN_H

#include <erl_nif.h>
#include <holt/key.h>

/* Write the term into HOLT_KEY_INLINE_BYTES bytes, and say how many it takes.
 * 0: it is not plain, or too long: the builder tells. */
size_t nif_plain_key(ErlNifEnv *env, ERL_NIF_TERM term, uint8_t *bytes);

#endif /* HOLT_NIF_PLAIN_H */

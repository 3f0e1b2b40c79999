/* SPDX-License-Identifier: Apache-2.0 */
/* Rejects rows that a match specification cannot match, by their stored bytes.
 * src/base/holt_sieve.erl compiles the sieve and describes its format. */
#ifndef HOLT_NIF_SIEVE_H
#define HOLT_NIF_SIEVE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <holt/replica.h>

/* Returns false only if the row fails every clause.  The cost is bounded by the
 * size of the sieve, whatever the size of the row. */
bool nif_sieve_passes(const uint8_t *sieve, size_t size,
                      const struct holt_view *view);

#endif /* HOLT_NIF_SIEVE_H */

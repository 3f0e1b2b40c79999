/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the work of each thread in the NIF, and converts it to time at fixed
 * prices.  A pause of the machine adds nothing to these counts.  The prices are
 * derived in docs/internals/testing.md.
 *
 * Threads: any.
 */
#ifndef TIMED_WORK_H
#define TIMED_WORK_H

#include <stdint.h>

struct work {
  uint64_t blocks; /* Basic blocks of instrumented code. */
  uint64_t faults; /* Page faults, in any code. */
  uint64_t bytes;  /* Copied, set, compared or freed by libc and the VM. */
  uint64_t coded;  /* Bytes of terms that the VM has encoded or decoded. */
};

/* Returns the work of the calling thread so far. */
struct work work_done(void);

/* Returns the work of the calling thread after work_done() returned `start`. */
struct work work_since(const struct work *start);

uint64_t work_cost_ns(const struct work *work);

#endif

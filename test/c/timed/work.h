/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the work of each thread in the NIF, and converts it to time at fixed
 * prices.  A pause of the machine adds nothing to these counts.
 *
 *     Work                                     Measured      Price
 *     a basic block of deliver, next or poll   3-6 ns        6 ns
 *     a basic block of another function        4-12 ns       6 ns
 *     a page fault                             2-3.2 us      3.2 us
 *     a byte that is copied or freed           0.06-0.1 ns   0.125 ns
 *     a byte that the VM encodes or decodes    3-6 ns        20 ns
 *
 * The other functions also have a separate limit, at 12 ns for a block.
 *
 * The measurements are from a loaded two-core AMD EPYC with gcc 12 and OTP 28.
 * Faults and bytes are timed in planted calls.  A block's time is a function's
 * CPU time without instrumentation, less its other costs, divided by its
 * blocks.  To get those times, run `make stalls COUNT_BLOCKS=`, which fails for
 * lack of blocks, and remove _build/native/timed before and after.
 *
 * Prices are means, so a call with many cache misses takes longer than its
 * cost.  Waits for locks and the allocator's upkeep are not counted.  Other VM
 * functions count only by their page faults, so add a wrapper to work.c when
 * you call one with unbounded input.  The workload has only unique names with
 * small keys and values.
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

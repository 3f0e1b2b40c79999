/* SPDX-License-Identifier: Apache-2.0 */
/* Included before the NIF's lock-free code: calls preempt() before each atomic
 * load, so that a test can run a writer at any point of a read. */
#ifndef HOLT_TEST_PREEMPT_H
#define HOLT_TEST_PREEMPT_H

#include <stdatomic.h>

/* Returns its argument, which is so evaluated before the writer runs. */
const void *preempt(const void *object);

#undef atomic_load
#undef atomic_load_explicit
#define atomic_load(object) (*(typeof(object))preempt(object))
#define atomic_load_explicit(object, order) atomic_load(object)

#endif /* HOLT_TEST_PREEMPT_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Child: what a daemon has to do with the children of a supervisor.
 *
 * It holds their records, so that they are there when all who run them are gone
 * at once, and runs none.  It says so to the others by its weight, 0; who has
 * not heard that yet may still give it one, which it passes on:
 *
 *     a: x is for d --> d: weight 0: x is for b --> b: starts x
 *
 * The value of a record is that of the Erlang hosts (holt_child.erl):
 * {State, Module, Function, Arguments}, and perhaps more.
 */
#ifndef HOLT_NODE_CHILD_H
#define HOLT_NODE_CHILD_H

#include <stdint.h>

#include <holt/children.h>

#include "base/term.h"

/* Records that are looked at in one piece of work. */
#define CHILD_RECORDS 128u

/* Once the replica has nothing to send: pass on what it has been given.  True:
 * there is more to do, after another poll.  Else *timeout_ms becomes less if
 * there will be something by then. */
bool child_pass_on(struct holt_replica *replica, const struct holt_time *now,
                   uint64_t *timeout_ms);

/* What becomes of it: running, restarting, quarantined, waiting or ended, as
 * holt_supervisor:explain/2 has it; and its process, a term, which is empty if
 * there is none. */
const char *child_state(const struct holt_child *child, struct term_slice *pid);
/* The process, or `undefined'. */
void child_put_pid(struct term_writer *writer, struct term_slice pid);

/* The values are the sizes of the tuples. */
enum child_detail {
  CHILD_BRIEF = 4,
  CHILD_MODULE = 5,
  CHILD_START = 6
};

/* {Id, State, Node | undefined, Pid | undefined[, Module[, {M, F, A}]]}. */
void child_put(struct term_writer *writer, const struct holt_child *child,
               enum child_detail detail);

/* Counts the children that have no process.  It stops after about `max'
 * records, and sets *seen to how many it has looked at. */
size_t child_count_down(const struct holt_replica *replica, size_t max,
                        size_t *seen);

#endif /* HOLT_NODE_CHILD_H */

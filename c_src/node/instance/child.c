/* SPDX-License-Identifier: Apache-2.0 */
#include "instance/child.h"

bool
child_pass_on(struct holt_replica *replica, const struct holt_time *now,
              uint64_t *timeout_ms)
{
  struct holt_task task;
  uint64_t seq;
  holt_children_next(replica, now, CHILD_RECORDS, &task);
  if (task.type == HOLT_TASK_MOVE &&
      holt_child_give(replica, now, task.child.id, task.child.id_size, 0,
                      &seq) == HOLT_ERR_NOMEM) {
    holt_children_review(replica); /* It comes again, a while later. */
  }
  if (task.timeout_ms < *timeout_ms) {
    *timeout_ms = task.timeout_ms;
  }
  return task.type != HOLT_TASK_NONE || task.more;
}

/* Reads an element of the record's value.  Returns false if there is none. */
static bool
read_element(const struct holt_child *child, uint32_t index,
             struct term_slice *element)
{
  if (child->value_size < 2) {
    return false;
  }
  struct holt_etf_reader reader =
    term_reader(term_slice(child->value + 1, child->value_size - 1));
  uint32_t arity;
  bool ok = term_read_tuple_any(&reader, &arity) && index < arity;
  for (uint32_t i = 0; ok && i <= index; i++) {
    ok = term_read_term(&reader, element);
  }
  return ok;
}

const char *
child_state(const struct holt_child *child, struct term_slice *pid)
{
  struct term_slice said;
  struct term_pid process;
  *pid = term_slice(NULL, 0);
  if (!child->present || child->here || !read_element(child, 0, &said)) {
    return "waiting";
  }
  if (term_is_pid(said, &process)) {
    *pid = said;
    return "running";
  }
  if (term_is_atom(said, "quarantined")) {
    return "quarantined";
  }
  return term_is_atom(said, "restarting") ? "restarting" : "waiting";
}

void
child_put_pid(struct term_writer *writer, struct term_slice pid)
{
  if (pid.size > 0) {
    term_put_slice(writer, pid);
  } else {
    term_put_atom(writer, "undefined");
  }
}

void
child_put(struct term_writer *writer, const struct holt_child *child,
          bool with_module)
{
  struct term_slice pid;
  struct term_slice module;
  term_put_tuple(writer, with_module ? 5 : 4);
  term_put_raw(writer, child->id, child->id_size);
  term_put_atom(writer, child_state(child, &pid));
  if (child->member != NULL) {
    term_put_atom_bytes(writer, child->member->node, child->member->node_size);
  } else {
    term_put_atom(writer, "undefined");
  }
  child_put_pid(writer, pid);
  if (with_module && read_element(child, 1, &module)) {
    term_put_slice(writer, module);
  } else if (with_module) {
    term_put_atom(writer, "undefined");
  }
}

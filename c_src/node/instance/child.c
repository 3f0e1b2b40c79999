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

static void
put_element(struct term_writer *writer, const struct holt_child *child,
            uint32_t index)
{
  struct term_slice element;
  if (read_element(child, index, &element)) {
    term_put_slice(writer, element);
  } else {
    term_put_atom(writer, "undefined");
  }
}

void
child_put(struct term_writer *writer, const struct holt_child *child,
          enum child_detail detail)
{
  struct term_slice pid;
  term_put_tuple(writer, detail);
  term_put_raw(writer, child->id, child->id_size);
  term_put_atom(writer, child_state(child, &pid));
  if (child->member != NULL) {
    term_put_atom_bytes(writer, child->member->node, child->member->node_size);
  } else {
    term_put_atom(writer, "undefined");
  }
  child_put_pid(writer, pid);
  if (detail >= CHILD_MODULE) {
    put_element(writer, child, 1);
  }
  if (detail >= CHILD_START) {
    term_put_tuple(writer, 3);
    for (uint32_t i = 1; i <= 3; i++) {
      put_element(writer, child, i);
    }
  }
}

struct down_count {
  const struct holt_replica *replica;
  size_t seen;
  size_t down;
};

static bool
count_if_down(void *user, const struct holt_view *view)
{
  struct down_count *const count = user;
  struct holt_child child;
  struct term_slice pid;
  holt_child_of_view(count->replica, view, &child);
  (void)child_state(&child, &pid);
  count->seen++;
  count->down += pid.size == 0 ? 1 : 0;
  return true;
}

size_t
child_count_down(const struct holt_replica *replica, size_t max, size_t *seen)
{
  struct down_count count = { .replica = replica };
  uint64_t from = 0;
  do {
    from = holt_map_scan(replica, from, count_if_down, &count);
  } while (from != 0 && count.seen < max);
  *seen = count.seen;
  return count.down;
}

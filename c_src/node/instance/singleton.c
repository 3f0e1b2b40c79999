/* SPDX-License-Identifier: Apache-2.0 */
#include "instance/singleton.h"

#include <string.h>

#include "instance/child.h"
#include "instance/view.h"
#include "parts.h"

/* Bounds the work on a user's supervisor that has the name of a singleton's. */
#define SCANS_MAX 1024u

struct term_slice
singleton_name(const struct instance *instance)
{
  const char *const name = instance_name(instance);
  const char *const suffix = strrchr(name, '.');
  const char *const keys = instance_keys(instance);
  const bool is_singleton =
    suffix != NULL &&
    ((strcmp(suffix, PARTS_SINGLETON) == 0 && strcmp(keys, "children") == 0) ||
     (strcmp(suffix, PARTS_LEASE) == 0 && strcmp(keys, "duplicate") == 0));
  return term_slice(name, is_singleton ? (size_t)(suffix - name) : 0);
}

struct search {
  const struct holt_replica *replica;
  struct singleton *singleton;
};

static bool
read_child(void *user, const struct holt_view *view)
{
  const struct search *const search = user;
  struct singleton *const singleton = search->singleton;
  struct holt_child child;
  struct term_slice pid;
  holt_child_of_view(search->replica, view, &child);
  singleton->id = term_slice(child.id, child.id_size);
  singleton->state = child_state(&child, &pid);
  if (pid.size > 0) {
    (void)term_is_pid(pid, &singleton->pid);
  }
  if (child.present && !child.here && child.member != NULL) {
    singleton->node = term_slice(child.member->node, child.member->node_size);
  }
  return false;
}

static void
find_child(const struct holt_replica *replica, struct singleton *singleton)
{
  struct search search = { replica, singleton };
  uint64_t cursor = 0;
  for (unsigned i = 0; i < SCANS_MAX && singleton->id.size == 0; i++) {
    cursor = holt_map_scan(replica, cursor, read_child, &search);
    if (cursor == 0) {
      break;
    }
  }
}

static uint64_t
token_of(const struct holt_view *view)
{
  uint64_t token = 0;
  if (view->value_size > 1) {
    struct holt_etf_reader reader =
      term_reader(term_slice(view->value + 1, view->value_size - 1));
    (void)term_read_uint(&reader, &token);
  }
  return token;
}

/* A node that has lost its lease may still show a process. */
static void
find_holder(const struct holt_replica *replica, struct singleton *singleton)
{
  static const uint8_t key[] = "\x77\x06holder";
  struct holt_explained rows[HOLT_EXPLAIN_ROWS_MAX];
  const size_t count = holt_replica_explain(replica, key, sizeof key - 1, rows,
                                            HOLT_EXPLAIN_ROWS_MAX);
  uint64_t newest = 0;
  for (size_t i = 0; i < count && i < HOLT_EXPLAIN_ROWS_MAX; i++) {
    const struct holt_view *const view = &rows[i].view;
    if (rows[i].visible && token_of(view) >= newest) {
      newest = token_of(view);
      singleton->state = "running";
      singleton->pid = view_pid(view);
      singleton->node = singleton->pid.node;
    }
  }
}

struct singleton
singleton_of(const struct instance *instance)
{
  struct singleton singleton = { .state = "waiting" };
  if (instance_kind(instance) == INSTANCE_CHILDREN) {
    find_child(instance_replica(instance), &singleton);
  } else {
    find_holder(instance_replica(instance), &singleton);
  }
  return singleton;
}

void
singleton_put_id(struct term_writer *writer, const struct instance *instance)
{
  const struct term_slice id = singleton_of(instance).id;
  const struct term_slice name = singleton_name(instance);
  if (id.size > 0) {
    term_put_slice(writer, id);
  } else {
    term_put_atom_bytes(writer, name.bytes, name.size);
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "api/placement.h"

#include <string.h>

#include <holt/children.h>

#include "api/health.h"
#include "instance/singleton.h"

#define NEXT_MAX 3u

struct members {
  struct term_writer *writer;
  uint32_t count;
};

static const char *
strategy_of(const struct declared *declared)
{
  if (declared->supervisor != NULL) {
    return settings_strategy(instance_settings(declared->supervisor));
  }
  return declared->kind == DECLARED_SINGLETON ? "lease" : "none";
}

static void
put_member(struct term_writer *writer, struct term_slice name,
           struct term_slice node)
{
  term_put_tuple(writer, 2);
  term_put_atom_bytes(writer, name.bytes, name.size);
  term_put_atom_bytes(writer, node.bytes, node.size);
}

static void
add_member(struct members *members, const struct holt_member *member,
           uint32_t weight)
{
  term_put_tuple(members->writer, 2);
  put_member(members->writer, term_slice(member->name, member->name_size),
             term_slice(member->node, member->node_size));
  term_put_uint(members->writer, weight);
  members->count++;
}

/* A daemon has the weight 0. */
static void
add_weighted(void *user, const struct holt_attributes *attributes)
{
  if (attributes->weight > 0 && !holt_actor_is_daemon(attributes->actor)) {
    add_member(user, attributes->member, attributes->weight);
  }
}

static void
add_contender(void *user, const struct holt_actor_info *actor)
{
  struct members *const members = user;
  if (!actor->self && actor->sight != HOLT_SIGHT_ABSENT &&
      !holt_actor_is_daemon(actor->actor)) {
    add_member(members, &actor->member, 1);
  }
}

static void
put_members(struct term_writer *writer, const struct declared *declared)
{
  struct members members = { .writer = writer };
  const size_t opened = term_open_list(writer);
  if (declared->supervisor != NULL) {
    holt_children_members(instance_replica(declared->supervisor), add_weighted,
                          &members);
  } else if (declared->kind == DECLARED_SINGLETON) {
    holt_replica_actors(instance_replica(declared->main), add_contender,
                        &members);
  }
  term_close_list(writer, opened, members.count);
}

void
placement_put(struct term_writer *writer, const struct declared *declared)
{
  const bool is_singleton = declared->kind == DECLARED_SINGLETON;
  term_put_map(writer, is_singleton ? 6 : 4);
  term_put_atom(writer, "kind");
  term_put_atom(writer, declared_words(declared)->atom);
  term_put_atom(writer, "name");
  term_put_atom_bytes(writer, declared->name.bytes, declared->name.size);
  term_put_atom(writer, "strategy");
  term_put_atom(writer, strategy_of(declared));
  term_put_atom(writer, "members");
  put_members(writer, declared);
  if (is_singleton) {
    const struct term_slice node = singleton_of(declared->main).node;
    term_put_atom(writer, "id");
    singleton_put_id(writer, declared->main);
    term_put_atom(writer, "node");
    if (node.size > 0) {
      term_put_atom_bytes(writer, node.bytes, node.size);
    } else {
      term_put_atom(writer, "undefined");
    }
  }
}

void
placement_put_next(struct term_writer *writer, const struct declared *declared,
                   struct term_slice key, struct term_slice node)
{
  const struct holt_member *line[NEXT_MAX];
  const size_t count =
    key.size > 0 && strcmp(strategy_of(declared), "hash") == 0
      ? holt_child_line(instance_replica(declared->supervisor), key.bytes,
                        key.size, line, NEXT_MAX)
      : 0;
  const size_t opened = term_open_list(writer);
  uint32_t written = 0;
  for (size_t i = 0; i < count; i++) {
    const struct term_slice other =
      term_slice(line[i]->node, line[i]->node_size);
    if (!term_slice_equal(other, node)) {
      put_member(writer, declared->name, other);
      written++;
    }
  }
  term_close_list(writer, opened, written);
}

void
placement_explain_singleton(struct term_writer *writer,
                            const struct declared *declared)
{
  const struct singleton singleton = singleton_of(declared->main);
  term_put_list(writer, 1);
  term_put_map(writer, 4);
  term_put_atom(writer, "state");
  term_put_atom(writer, singleton.state);
  term_put_atom(writer, "pid");
  if (singleton.pid.node.size > 0) {
    term_put_pid(writer, &singleton.pid);
  } else {
    term_put_atom(writer, "undefined");
  }
  term_put_atom(writer, "member");
  if (singleton.node.size > 0) {
    put_member(writer, declared->name, singleton.node);
  } else {
    term_put_atom(writer, "undefined");
  }
  term_put_atom(writer, "next");
  placement_put_next(writer, declared, singleton.id, singleton.node);
  term_put_nil(writer);
}

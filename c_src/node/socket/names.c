/* SPDX-License-Identifier: Apache-2.0 */
/* The names and group memberships of programs. */
#include <stdio.h>
#include <string.h>

#include "api/declared.h"
#include "api/lookup.h"
#include "base/log.h"
#include "instance/singleton.h"
#include "instance/view.h"
#include "parts.h"
#include "socket/state.h"

/* What a row costs besides its key and value. */
#define ROW_BYTES 128u

struct instance *
names_instance(const struct server *server, struct term_slice name)
{
  for (size_t i = 0; i < server->config.instances_count; i++) {
    if (term_slice_is(name, instance_name(server->config.instances[i]))) {
      return server->config.instances[i];
    }
  }
  return NULL;
}

int
names_key(struct holt_key *key, struct instance *instance,
          struct term_slice term)
{
  holt_key_init(key, instance_mem(instance), instance_key_bytes_max(instance));
  (void)holt_key_etf(key, term.bytes, term.size);
  return holt_key_finish(key);
}

/*--------------------------------------------------------------------
 * Changes */

static bool
add_row_bytes(void *user, const struct holt_view *view)
{
  *(size_t *)user += ROW_BYTES + view->key_size + view->value_size;
  return true;
}

static size_t
count_bytes_in(const struct program *program, const struct instance *instance)
{
  const struct dist *const dist = program->server->config.dist;
  const char *const node = dist_name(dist);
  const struct holt_process process = { .node = (const uint8_t *)node,
                                        .node_size = (uint16_t)strlen(node),
                                        .creation = dist_creation(dist),
                                        .id = program->id };
  struct holt_replica *const replica = instance_replica(instance);
  struct holt_tour *tour = NULL;
  size_t bytes = 0;
  if (instance_kind(instance) == INSTANCE_NAMES &&
      holt_tour_start_claims(replica, &process, &tour) == 0) {
    while (holt_tour_next(replica, tour, SIZE_MAX, add_row_bytes, &bytes)) {
    }
    holt_tour_stop(replica, tour);
  }
  return bytes;
}

static size_t
count_name_bytes(const struct program *program)
{
  const struct server_config *const config = &program->server->config;
  size_t bytes = 0;
  for (size_t i = 0; i < config->instances_count; i++) {
    bytes += count_bytes_in(program, config->instances[i]);
  }
  return bytes;
}

/* The keys of an entity type are ids, and their holder gets the entity's
 * requests.  The instance's own settings arrive before its data.  Members that
 * the daemon reaches only through another reveal the kind only through a part,
 * which may come later. */
bool
names_are_entity_ids(const struct server *server,
                     const struct instance *instance)
{
  return instance_is_typed(instance) && instance_is_unique(instance) &&
         (instance_settings(instance)->content == SETTINGS_ENTITIES ||
          declared_of(server->config.commands, instance).kind ==
            DECLARED_ENTITY_TYPE);
}

bool
names_have_supervisor(const struct server *server,
                      const struct instance *instance)
{
  char name[PARTS_NAME_BYTES + sizeof PARTS_PROCESSES];
  (void)snprintf(name, sizeof name, "%s" PARTS_PROCESSES,
                 instance_name(instance));
  const struct instance *const part =
    names_instance(server, term_slice(name, strlen(name)));
  return part != NULL && instance_kind(part) == INSTANCE_CHILDREN;
}

static void
drop_holders(struct server *server, const struct instance *type)
{
  list_each(link, &server->programs)
  {
    struct program *const program = list_thing(link, struct program, link);
    if (count_bytes_in(program, type) > 0) {
      program_drop(program, "it has a name in an entity type; use a registry "
                            "or a names instance");
    }
  }
}

void
server_review_names(struct server *server)
{
  for (size_t i = 0; i < server->config.instances_count; i++) {
    if (names_are_entity_ids(server, server->config.instances[i])) {
      drop_holders(server, server->config.instances[i]);
    }
  }
}

/* Rows go in many ways, so removals are not tracked.  Instead the rows are
 * counted again whenever twice the limit has been charged. */
static bool
charge(struct program *program, const struct holt_registration *row)
{
  const size_t size = ROW_BYTES + row->key_size + row->value_size;
  if (program->name_bytes > 2 * PROGRAM_NAME_BYTES_MAX) {
    program->name_bytes = count_name_bytes(program);
    if (program->name_bytes > PROGRAM_NAME_BYTES_MAX) {
      program_drop(program, "its names and values exceed 32 MiB");
    }
  }
  program->name_bytes += size;
  return program->exit_reason == NULL;
}

int
names_claim(struct program *program, struct instance *instance,
            struct holt_registration row, uint64_t *seq)
{
  struct holt_replica *const replica = instance_edit(instance);
  const struct holt_time now = instance_now(instance);
  struct holt_view view;
  if (names_are_entity_ids(program->server, instance)) {
    return HOLT_ERR_POLICY;
  }
  if (row.value_size > instance_value_bytes_max(instance)) {
    return HOLT_ERR_TOO_LARGE;
  }
  if (!charge(program, &row)) {
    return HOLT_ERR_DEAD;
  }
  if (instance_is_group(instance) &&
      holt_replica_member(replica, row.key, row.key_size, program->id, 0,
                          &view)) {
    *seq = view.seq;
    return term_slice_equal(term_slice(view.value, view.value_size),
                            term_slice(row.value, row.value_size))
             ? 0
             : holt_replica_update(replica, view.birth, seq, row.value,
                                   row.value_size);
  }
  if ((row.flags & HOLT_REGISTER_REPLACES) == 0 &&
      !instance_has_quorum(instance)) {
    return HOLT_ERR_BUSY;
  }
  row.id = program->id;
  const int rv = holt_replica_owner_add(replica, row.id, 0, row.id);
  return rv != 0 && rv != HOLT_ERR_EXISTS
           ? rv
           : holt_replica_register(replica, &now, &row, seq);
}

struct row_search {
  uint32_t id;
  uint64_t birth;
};

static bool
match_row(void *user, const struct holt_view *view)
{
  struct row_search *const search = user;
  if (view->id == search->id) {
    search->birth = view->birth;
  }
  return search->birth == 0;
}

/* Returns the birth of one of the program's rows under a unique key, or 0. */
static uint64_t
find_row(const struct program *program, const struct instance *instance,
         struct term_slice key)
{
  struct row_search search = { .id = program->id };
  (void)holt_replica_members(instance_replica(instance), key.bytes, key.size,
                             true, match_row, &search);
  return search.birth;
}

bool
names_has_row(const struct program *program, const struct instance *instance,
              struct term_slice key)
{
  return find_row(program, instance, key) != 0;
}

/* A standby that has been given the name has two rows. */
static bool
remove_unique(struct program *program, struct instance *instance,
              struct term_slice key)
{
  struct holt_replica *const replica = instance_edit(instance);
  uint64_t seq = 0;
  uint64_t birth = find_row(program, instance, key);
  while (birth != 0 && holt_replica_unregister(replica, birth, &seq) == 0) {
    birth = find_row(program, instance, key);
  }
  watchers_review_standby(program, instance, key);
  return seq != 0;
}

bool
names_remove(struct program *program, struct instance *instance,
             const struct holt_key *key)
{
  struct holt_replica *const replica = instance_edit(instance);
  const uint8_t *const bytes = holt_key_bytes(key);
  const size_t size = holt_key_size(key);
  struct holt_view view;
  uint64_t seq = 0;
  if (instance_is_unique(instance)) {
    return remove_unique(program, instance, term_slice(bytes, size));
  }
  while (holt_replica_member(replica, bytes, size, program->id, 0, &view) &&
         holt_replica_unregister(replica, view.birth, &seq) == 0) {
  }
  return seq != 0;
}

void
names_release(const struct program *program)
{
  const struct server_config *const config = &program->server->config;
  if (program->server->stopped || program->name_bytes == 0) {
    return;
  }
  for (size_t i = 0; i < config->instances_count; i++) {
    struct instance *const instance = config->instances[i];
    if (instance_is_typed(instance) &&
        instance_kind(instance) == INSTANCE_NAMES) {
      holt_replica_owner_dead(instance_edit(instance), program->id, 0);
    }
  }
}

void
server_name_lost(struct server *server, const struct instance *instance,
                 const struct holt_effect *effect)
{
  struct program *const program = program_by_id(server, effect->loser.id);
  if (program == NULL) {
    return;
  }
  if (!effect->replaced) {
    log_info("%s: C program <%u.0> lost a name conflict to a process on %.*s",
             instance_name(instance), program->id,
             (int)effect->winner.node_size, (const char *)effect->winner.node);
  }
  struct term_writer terms;
  term_writer_init(&terms, &server->mem, 0);
  term_put_text(&terms, instance_name(instance));
  view_put_pid(&terms, &effect->winner);
  term_put_raw(&terms, effect->loser.key, effect->loser.key_size);
  const struct term_slice all = term_writer_slice(&terms);
  if (terms.error == 0) {
    program_send(program, SOCKET_CONFLICT, 0, &all, 1);
  } else {
    program_drop(program, "the daemon has no memory for its messages");
  }
  term_writer_deinit(&terms);
  watchers_review_standby(
    program, instance, term_slice(effect->loser.key, effect->loser.key_size));
}

/*--------------------------------------------------------------------
 * Requests */

static bool
is_about_groups(enum socket_op op)
{
  return op == SOCKET_JOIN || op == SOCKET_LEAVE || op == SOCKET_PUBLISH ||
         op == SOCKET_MEMBERS || op == SOCKET_WATCH_GROUP;
}

/* The groups of a names instance are in a part of it. */
static struct instance *
scope_of(const struct server *server, struct instance *instance)
{
  char name[PARTS_NAME_BYTES + sizeof PARTS_GROUPS];
  (void)snprintf(name, sizeof name, "%s" PARTS_GROUPS, instance_name(instance));
  struct instance *const part =
    instance_is_typed(instance) && instance_is_unique(instance)
      ? names_instance(server, term_slice(name, strlen(name)))
      : NULL;
  return part != NULL ? part : instance;
}

/* Returns NULL, or the type of instance that the operation needs. */
static const char *
type_needed(const struct instance *instance, enum socket_op op)
{
  const bool has_names = instance_kind(instance) == INSTANCE_NAMES;
  if (is_about_groups(op)) {
    return has_names && !instance_is_unique(instance) ? NULL : "a group scope";
  }
  if (op == SOCKET_GET || op == SOCKET_ENTRIES) {
    return instance_kind(instance) == INSTANCE_MAP ? NULL : "a map";
  }
  if (op == SOCKET_ENTITY) {
    return instance_is_unique(instance) ? NULL : "an entity type";
  }
  if (op == SOCKET_REGISTER || op == SOCKET_UNREGISTER ||
      op == SOCKET_SET_VALUE) {
    return has_names && !instance_is_group(instance) ? NULL : "a registry";
  }
  return instance_is_unique(instance) ? NULL : "a registry with unique keys";
}

/* The daemon holds an instance of a singleton's name that no node ever
 * announces.  A registry of the same name has been announced by the time that
 * the singleton's part is loaded. */
static bool
is_singleton(const struct server *server, const struct instance *instance)
{
  char name[PARTS_NAME_BYTES + sizeof PARTS_SINGLETON];
  for (size_t i = 0; i < PARTS_OF_SINGLETONS && !instance_is_typed(instance);
       i++) {
    (void)snprintf(name, sizeof name, "%s%s", instance_name(instance),
                   parts_singleton_suffixes[i]);
    struct instance *const part =
      names_instance(server, term_slice(name, strlen(name)));
    if (part != NULL && singleton_name(part).size > 0 &&
        !instance_is_loading(part)) {
      return true;
    }
  }
  return false;
}

static bool
is_delivery(enum socket_op op)
{
  return op == SOCKET_CALL || op == SOCKET_SEND || op == SOCKET_ENTITY;
}

struct instance *
names_find(struct program *program, const struct request *request)
{
  char given[PARTS_NAME_BYTES];
  char buffer[PARTS_NAME_BYTES];
  memcpy(given, request->instance.bytes, request->instance.size);
  given[request->instance.size] = '\0';
  const char *const name = parts_unalias(given, buffer);
  struct instance *instance =
    names_instance(program->server, term_slice(name, strlen(name)));
  if (instance == NULL) {
    const bool is_alias =
      *name >= 'A' && *name <= 'Z' && strncmp(name, "Elixir.", 7) != 0;
    program_refuse(program, request->id, SOCKET_NO_INSTANCE,
                   "the daemon has no instance \"%s\"; %s%s", name,
                   is_alias ? "for the Elixir module, write Elixir."
                            : "start holtd with --instance ",
                   name);
    return NULL;
  }
  if (is_about_groups(request->op)) {
    struct instance *const scope = scope_of(program->server, instance);
    if (scope != instance && !instance_is_typed(scope) &&
        relay_ask_for_groups(program, request, instance)) {
      return NULL;
    }
    instance = scope;
  }
  if (is_delivery(request->op) && is_singleton(program->server, instance)) {
    program_refuse(program, request->id, SOCKET_BADARG,
                   "%s is a singleton; use holt_call() or holt_cast() with the "
                   "instance Holt, and the singleton's id as the key",
                   instance_name(instance));
    return NULL;
  }
  if (instance_is_loading(instance) && request->is_async) {
    return instance; /* The call waits in its lane, and is checked again. */
  }
  if (instance_is_loading(instance)) {
    program_refuse(program, request->id, SOCKET_NOT_READY,
                   "the daemon has not received %s from the cluster; check "
                   "its name, and see holt health",
                   instance_name(instance));
    return NULL;
  }
  const char *const needed = type_needed(instance, request->op);
  if (needed != NULL) {
    program_refuse(program, request->id, SOCKET_BADARG,
                   "%s has keys=%s; expected %s", instance_name(instance),
                   instance_keys(instance), needed);
    return NULL;
  }
  return instance;
}

struct instance *
names_open(struct program *program, const struct request *request,
           struct holt_key *key)
{
  struct instance *const instance = names_find(program, request);
  const int rv = instance != NULL ? names_key(key, instance, request->key) : 0;
  if (rv == 0) {
    return instance;
  }
  holt_key_deinit(key);
  if (rv == HOLT_ERR_TOO_LARGE) {
    program_refuse(program, request->id, SOCKET_BADARG,
                   "key is %zu bytes encoded; key_bytes_max is %zu",
                   request->key.size, instance_key_bytes_max(instance));
  } else {
    program_refuse(program, request->id, SOCKET_BADARG, "invalid key: %s",
                   view_key_error(rv));
  }
  return NULL;
}

void
names_refuse_unknown(struct program *program, uint32_t id,
                     const struct instance *instance)
{
  program_refuse(program, id, SOCKET_NOT_FOUND,
                 "no process is registered under this key in %s",
                 instance_name(instance));
}

bool
names_resolve(struct program *program, const struct request *request,
              struct term_writer *pid)
{
  struct holt_key key;
  struct holt_view view;
  struct instance *const instance = names_open(program, request, &key);
  if (instance == NULL) {
    return false;
  }
  const bool found =
    holt_replica_find(instance_replica(instance), holt_key_bytes(&key),
                      holt_key_size(&key), &view);
  holt_key_deinit(&key);
  if (found) {
    view_put_pid(pid, &view);
  } else {
    names_refuse_unknown(program, request->id, instance);
  }
  if (pid->error != 0) {
    program_refuse(program, request->id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
  }
  return found && pid->error == 0;
}

static void
refuse_not_held(struct program *program, uint32_t id,
                const struct instance *instance)
{
  program_refuse(program, id, SOCKET_NOT_FOUND,
                 "this program does not hold that key in %s",
                 instance_name(instance));
}

static int
set_value(struct program *program, struct instance *instance,
          const struct holt_registration *row)
{
  struct holt_replica *const replica = instance_edit(instance);
  struct holt_view view;
  const bool is_held =
    instance_is_unique(instance)
      ? holt_replica_find(replica, row->key, row->key_size, &view) &&
          view.local && view.id == program->id
      : holt_replica_member(replica, row->key, row->key_size, program->id, 0,
                            &view);
  if (!is_held) {
    return HOLT_ERR_NOT_FOUND;
  }
  if (row->value_size > instance_value_bytes_max(instance)) {
    return HOLT_ERR_TOO_LARGE;
  }
  return charge(program, row)
           ? holt_replica_update(replica, view.birth, &view.seq, row->value,
                                 row->value_size)
           : HOLT_ERR_DEAD;
}

static void
answer_claim(struct program *program, uint32_t id, struct instance *instance,
             const struct holt_registration *row, int error)
{
  struct holt_view holder;
  if (error == 0) {
    program_ok(program, id);
  } else if (error == HOLT_ERR_EXISTS &&
             holt_replica_find(instance_replica(instance), row->key,
                               row->key_size, &holder)) {
    program_refuse(program, id, SOCKET_TAKEN,
                   "this key is registered in %s by a process on %.*s",
                   instance_name(instance), (int)holder.node_size,
                   (const char *)holder.node);
  } else if (error == HOLT_ERR_NOT_FOUND) {
    refuse_not_held(program, id, instance);
  } else if (error == HOLT_ERR_POLICY) {
    program_refuse(program, id, SOCKET_BADARG,
                   "%s is an entity type, whose keys are the ids of its "
                   "entities; use a registry or a names instance",
                   instance_name(instance));
  } else if (error == HOLT_ERR_BUSY) {
    program_refuse(program, id, SOCKET_NO_QUORUM,
                   "%s has no quorum; see holt health",
                   instance_name(instance));
  } else if (error == HOLT_ERR_TOO_LARGE) {
    program_refuse(program, id, SOCKET_BADARG,
                   "value is %zu bytes encoded; value_bytes_max is %zu",
                   row->value_size, instance_value_bytes_max(instance));
  } else {
    program_refuse(program, id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
  }
}

static void
serve_claim(struct program *program, const struct request *request,
            struct instance *instance, const struct holt_key *key)
{
  struct term_writer value;
  uint64_t seq = 0;
  term_writer_init(&value, &program->server->mem, 0);
  if (!term_is_atom(request->value, "undefined")) {
    term_put_u8(&value, TERM_VERSION);
    term_put_slice(&value, request->value);
  }
  const struct holt_registration row = { .key = holt_key_bytes(key),
                                         .key_size = holt_key_size(key),
                                         .value = value.data,
                                         .value_size = value.size,
                                         .flags = request->op == SOCKET_STANDBY
                                                    ? HOLT_REGISTER_STANDBY
                                                    : 0 };
  int rv = value.error;
  if (rv == 0) {
    rv = request->op == SOCKET_SET_VALUE
           ? set_value(program, instance, &row)
           : names_claim(program, instance, row, &seq);
  }
  answer_claim(program, request->id, instance, &row, rv);
  term_writer_deinit(&value);
}

/* The review notifies a standby that has the name at once, and removes the
 * watcher of one that was refused. */
static void
serve_standby(struct program *program, const struct request *request,
              struct instance *instance, const struct holt_key *key)
{
  const struct term_slice name =
    term_slice(holt_key_bytes(key), holt_key_size(key));
  if (names_has_row(program, instance, name)) {
    program_refuse(
      program, request->id, SOCKET_TAKEN,
      "this program already holds that key in %s, or is a standby for it",
      instance_name(instance));
  } else if (watchers_add_standby(program, request->id, instance, name)) {
    serve_claim(program, request, instance, key);
    watchers_review_standby(program, instance, name);
  }
}

static void
serve_whereis(struct program *program, const struct request *request)
{
  struct term_writer pid;
  term_writer_init(&pid, &program->server->mem, 0);
  if (names_resolve(program, request, &pid)) {
    program_result(program, request->id, SOCKET_OK, term_writer_slice(&pid));
  }
  term_writer_deinit(&pid);
}

/* The result is {Pid, Value}. */
static void
serve_lookup(struct program *program, uint32_t id,
             const struct instance *instance, const struct holt_key *key)
{
  struct holt_view view;
  struct term_writer terms;
  if (!holt_replica_find(instance_replica(instance), holt_key_bytes(key),
                         holt_key_size(key), &view)) {
    names_refuse_unknown(program, id, instance);
    return;
  }
  term_writer_init(&terms, &program->server->mem, 0);
  term_put_tuple(&terms, 2);
  view_put_pid(&terms, &view);
  lookup_put_value(&terms, &view);
  if (terms.error == 0) {
    program_result(program, id, SOCKET_OK, term_writer_slice(&terms));
  } else {
    program_refuse(program, id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
  }
  term_writer_deinit(&terms);
}

void
names_request(struct program *program, const struct request *request)
{
  if (request->op == SOCKET_WHEREIS) {
    serve_whereis(program, request);
    return;
  }
  struct holt_key key;
  struct instance *const instance = names_open(program, request, &key);
  if (instance == NULL) {
    return;
  }
  if (request->op == SOCKET_REGISTER || request->op == SOCKET_JOIN ||
      request->op == SOCKET_SET_VALUE) {
    serve_claim(program, request, instance, &key);
  } else if (request->op == SOCKET_LOOKUP) {
    serve_lookup(program, request->id, instance, &key);
  } else if (request->op == SOCKET_STANDBY) {
    serve_standby(program, request, instance, &key);
  } else if (names_remove(program, instance, &key)) {
    program_ok(program, request->id);
  } else {
    refuse_not_held(program, request->id, instance);
  }
  holt_key_deinit(&key);
}

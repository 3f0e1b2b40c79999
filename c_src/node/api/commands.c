/* SPDX-License-Identifier: Apache-2.0 */
#include "api/commands.h"

#include <stdio.h>
#include <string.h>

#include <holt/key.h>
#include <holt/map.h>

#include "api/declared.h"
#include "api/describe.h"
#include "api/evict.h"
#include "api/health.h"
#include "api/measure.h"
#include "api/page.h"
#include "api/placement.h"
#include "base/log.h"
#include "instance/singleton.h"
#include "parts.h"
#include "text/text.h"

static const char known[] =
  "unknown request; expected {whereis, Inst, Key}, {lookup, Inst, Key}, "
  "{explain, Inst, Key}, {get, Map, Key}, {prefix, Inst, Binary}, {list, Inst, "
  "#{prefix, limit, from}}, {count, Inst}, {count, Inst, Node}, {groups, "
  "Scope}, {groups, Scope, #{prefix, limit, from}}, {group_members, Scope, "
  "Group}, {group_members, Scope, Group, #{limit, node}}, {group_count, "
  "Scope}, {group_count, Scope, Group}, {group_count, Scope, Group, Node}, "
  "{watch, Inst, all | {key, Key} | {prefix, Binary}}, {unwatch, Ref}, "
  "{members, Inst}, {members, Inst, all}, {peers, Inst}, {in_sync, Inst}, "
  "{health, Inst}, {info, Inst}, {evict, Inst, Node | absent}, "
  "{whereis, Singleton}, {explain, Singleton}, health, metrics, metrics_text, "
  "status, declared and info";

#define CALL_MS_MAX 3600000u

static const char untyped[] =
  "no node has announced that instance yet; see holt health";
static const char singleton_has_no_keys[] =
  "that is a singleton; leave out the key";

/* A command, on its way to its answer. */
struct call {
  struct commands *commands;
  const struct dist_message *message;
  struct term_slice from;
  struct term_writer *writer;
  struct instance *instance;
  struct holt_etf_reader reader; /* At the arguments after the instance. */
  bool later;                    /* Somebody else answers it. */
  uint64_t watch;                /* Begun by it; 0: none. */
};

static void
put_unknown(struct call *call)
{
  commands_put_error(call->writer, "unknown_request", known);
}

/*--------------------------------------------------------------------
 * Keys */

/* Read the key that comes next in the call.  False: it is none, and that is the
 * answer.  Otherwise holt_key_deinit() has to follow. */
static bool
read_key(struct call *call, struct holt_key *key)
{
  struct term_slice term;
  if (!term_read_term(&call->reader, &term)) {
    put_unknown(call);
    return false;
  }
  holt_key_init(key, call->commands->mem,
                instance_key_bytes_max(call->instance));
  (void)holt_key_etf(key, term.bytes, term.size);
  const int rv = holt_key_finish(key);
  if (rv != 0) {
    char too_large[128];
    (void)snprintf(too_large, sizeof too_large,
                   "key is %zu bytes encoded; key_bytes_max is %zu; raise "
                   "it with holtd's --option",
                   term.size, instance_key_bytes_max(call->instance));
    commands_put_error(call->writer, "bad_key",
                       rv == HOLT_ERR_TOO_LARGE ? too_large
                                                : view_key_error(rv));
    holt_key_deinit(key);
  }
  return rv == 0;
}

static void
answer_whereis(struct call *call)
{
  struct holt_key key;
  struct holt_view view;
  if (!instance_is_unique(call->instance)) {
    commands_put_error(call->writer, "not_unique",
                       "keys of this instance are not unique; use lookup");
  } else if (read_key(call, &key)) {
    if (holt_replica_find(instance_replica(call->instance),
                          holt_key_bytes(&key), holt_key_size(&key), &view)) {
      view_put_pid(call->writer, &view);
    } else {
      term_put_atom(call->writer, "undefined");
    }
    holt_key_deinit(&key);
  }
}

static void
lookup_one(struct call *call, const struct holt_key *key)
{
  struct holt_view view;
  if (holt_replica_find(instance_replica(call->instance), holt_key_bytes(key),
                        holt_key_size(key), &view)) {
    term_put_list(call->writer, 1);
    lookup_put(call->writer, &view);
  }
  term_put_nil(call->writer);
}

static void
put_error(struct call *call, int error)
{
  commands_put_error(call->writer, holt_error_name(error),
                     holt_error_text(error));
}

/* What a lookup answers, unless it cannot begin. */
static void
answer_later(struct call *call, struct lookup_request request)
{
  request.instance = call->instance;
  request.peer = call->message->peer;
  request.from = call->from;
  const int rv = lookup_start(&call->commands->lookups, &request);
  call->later = rv == 0;
  if (rv == HOLT_ERR_NOT_FOUND) {
    term_put_nil(call->writer);
  } else if (rv != 0) {
    put_error(call, rv);
  }
}

static struct lookup_request
lookup_of(const struct holt_key *key)
{
  return (struct lookup_request){ .kind = LOOKUP_KEY,
                                  .filter = term_slice(holt_key_bytes(key),
                                                       holt_key_size(key)) };
}

static void
answer_lookup(struct call *call)
{
  struct holt_key key;
  if (read_key(call, &key)) {
    if (instance_is_unique(call->instance)) {
      lookup_one(call, &key);
    } else {
      answer_later(call, lookup_of(&key));
    }
    holt_key_deinit(&key);
  }
}

static void
answer_explain(struct call *call)
{
  struct holt_key key;
  if (read_key(call, &key)) {
    if (instance_kind(call->instance) == INSTANCE_CHILDREN) {
      describe_child(call->writer, call->instance, holt_key_bytes(&key),
                     holt_key_size(&key));
    } else {
      describe_key(call->writer, call->commands, call->instance,
                   term_slice(holt_key_bytes(&key), holt_key_size(&key)));
    }
    holt_key_deinit(&key);
  }
}

/* As holt_crdt:get/2. */
static void
answer_get(struct call *call)
{
  struct holt_key key;
  struct holt_view view;
  if (read_key(call, &key)) {
    if (holt_map_get(instance_replica(call->instance), holt_key_bytes(&key),
                     holt_key_size(&key), &view)) {
      term_put_tuple(call->writer, 2);
      term_put_atom(call->writer, "ok");
      lookup_put_value(call->writer, &view);
    } else {
      term_put_atom(call->writer, "error");
    }
    holt_key_deinit(&key);
  }
}

static void
answer_prefix(struct call *call)
{
  struct term_slice prefix;
  if (term_read_binary(&call->reader, &prefix)) {
    answer_later(
      call, (struct lookup_request){ .kind = LOOKUP_PREFIX, .filter = prefix });
  } else {
    commands_put_error(call->writer, "bad_prefix",
                       "the prefix must be a binary");
  }
}

/*--------------------------------------------------------------------
 * Singletons, placement and requests to processes */

static void
answer_whereis_singleton(struct call *call)
{
  const struct term_pid pid = singleton_of(call->instance).pid;
  if (pid.node.size > 0) {
    term_put_pid(call->writer, &pid);
  } else {
    term_put_atom(call->writer, "undefined");
  }
}

static void
answer_explain_singleton(struct call *call)
{
  const struct declared declared = declared_of(call->commands, call->instance);
  placement_explain_singleton(call->writer, &declared);
}

static void
answer_placement(struct call *call)
{
  struct declared declared = declared_of(call->commands, call->instance);
  if (declared.main != call->instance) {
    declared.supervisor = NULL; /* A part has the plain ring of its members. */
  }
  if (declared.kind == DECLARED_REGISTRY &&
      instance_settings(declared.main)->content == SETTINGS_ENTITIES) {
    declared.kind = DECLARED_UNKNOWN; /* Its supervisor has yet to arrive. */
  }
  placement_put(call->writer, &declared);
}

static bool
read_timeout(struct call *call, uint64_t *timeout_ms)
{
  return term_read_uint(&call->reader, timeout_ms) &&
         *timeout_ms <= CALL_MS_MAX;
}

static void
put_bad_timeout(struct call *call)
{
  commands_put_error(call->writer, "bad_option",
                     "the timeout must be 0 to 3600000 milliseconds");
}

/* The reader is at the request. */
static void
deliver(struct call *call, struct term_slice key, bool is_cast)
{
  const struct declared declared = declared_of(call->commands, call->instance);
  struct calls_request request = { .dist = call->commands->dist,
                                   .caller = call->message->peer,
                                   .from = call->from,
                                   .declared = &declared,
                                   .key = key,
                                   .is_cast = is_cast };
  if (!term_read_term(&call->reader, &request.request) ||
      !read_timeout(call, &request.timeout_ms)) {
    put_bad_timeout(call);
  } else if (declared.main != call->instance) {
    commands_put_error(call->writer, "a_part",
                       "that is a part of another instance; leave out the "
                       "suffix");
  } else {
    call->later = calls_start(&call->commands->calls, &request, call->writer);
  }
}

static void
deliver_to_key(struct call *call, bool is_cast)
{
  struct holt_key key;
  if (!instance_is_typed(call->instance)) {
    commands_put_error(call->writer, "not_ready", untyped);
  } else if (singleton_name(call->instance).size > 0) {
    commands_put_error(call->writer, "a_singleton", singleton_has_no_keys);
  } else if (instance_kind(call->instance) == INSTANCE_NAMES &&
             !instance_is_unique(call->instance)) {
    commands_put_error(call->writer, "not_unique",
                       "keys of this instance are not unique, so a key names "
                       "no single process");
  } else if (read_key(call, &key)) {
    deliver(call, term_slice(holt_key_bytes(&key), holt_key_size(&key)),
            is_cast);
    holt_key_deinit(&key);
  }
}

static void
answer_claimants(struct call *call)
{
  const struct declared declared = declared_of(call->commands, call->instance);
  struct holt_key key;
  if (!read_key(call, &key)) {
    return;
  }
  struct calls_request request = { .dist = call->commands->dist,
                                   .caller = call->message->peer,
                                   .from = call->from,
                                   .declared = &declared,
                                   .key = term_slice(holt_key_bytes(&key),
                                                     holt_key_size(&key)),
                                   .asks_for_claimants = true };
  if (read_timeout(call, &request.timeout_ms)) {
    call->later = calls_start(&call->commands->calls, &request, call->writer);
  } else {
    put_bad_timeout(call);
  }
  holt_key_deinit(&key);
}

static void
answer_call(struct call *call)
{
  deliver_to_key(call, false);
}

static void
answer_cast(struct call *call)
{
  deliver_to_key(call, true);
}

static void
answer_call_singleton(struct call *call)
{
  deliver(call, term_slice(NULL, 0), false);
}

static void
answer_cast_singleton(struct call *call)
{
  deliver(call, term_slice(NULL, 0), true);
}

/*--------------------------------------------------------------------
 * Lists, and groups: keys that any number of processes may have */

static void
answer_page(struct call *call, bool groups)
{
  const struct page_request request = { .instance = call->instance,
                                        .turn = call->commands->turn,
                                        .groups = groups };
  if (!page_put(call->writer, &request, &call->reader)) {
    commands_put_error(
      call->writer, "bad_option",
      "invalid option; expected prefix (a binary), limit (1 to 10000), modules "
      "or start (a boolean) or from (the cursor of the previous page)");
  }
}

static void
answer_list(struct call *call)
{
  answer_page(call, false);
}

/* Turns from a names instance to the part that has its groups.  False: there
 * are none, and that is the answer. */
static bool
has_groups(struct call *call)
{
  char name[PARTS_NAME_BYTES + sizeof PARTS_GROUPS];
  (void)snprintf(name, sizeof name, "%s" PARTS_GROUPS,
                 instance_name(call->instance));
  struct instance *const part =
    declared_find(call->commands, term_slice(name, strlen(name)));
  if (instance_is_unique(call->instance) && part != NULL &&
      instance_is_group(part)) {
    call->instance = part;
  }
  if (instance_is_unique(call->instance)) {
    commands_put_error(
      call->writer, "no_groups",
      "keys of this instance are unique, so it has no groups; use list");
    return false;
  }
  return true;
}

static void
answer_groups(struct call *call)
{
  if (has_groups(call)) {
    answer_later(call, (struct lookup_request){ .kind = LOOKUP_GROUPS });
  }
}

static void
answer_groups_page(struct call *call)
{
  if (has_groups(call)) {
    answer_page(call, true);
  }
}

/* Of group_members; false: one of them is wrong. */
static bool
read_which(struct holt_etf_reader *reader, struct lookup_request *request)
{
  uint32_t pairs = 0;
  bool ok = term_read_map(reader, &pairs);
  for (uint32_t i = 0; i < pairs && ok; i++) {
    if (term_read_atom_is(reader, "limit")) {
      ok = term_read_uint(reader, &request->limit) && request->limit > 0;
    } else {
      ok = term_read_atom_is(reader, "node") &&
           term_read_atom(reader, &request->node);
    }
  }
  return ok;
}

static void
answer_group_members(struct call *call)
{
  struct holt_key key;
  if (has_groups(call) && read_key(call, &key)) {
    struct lookup_request request = lookup_of(&key);
    if (term_read_end(&call->reader) || read_which(&call->reader, &request)) {
      answer_later(call, request);
    } else {
      commands_put_error(call->writer, "bad_option",
                         "invalid option; group_members takes limit (1 or "
                         "more) and node (an atom)");
    }
    holt_key_deinit(&key);
  }
}

static void
answer_group_count(struct call *call)
{
  if (has_groups(call)) {
    term_put_uint(call->writer,
                  holt_replica_count(instance_replica(call->instance)));
  }
}

static void
answer_group_count_members(struct call *call)
{
  struct holt_key key;
  if (has_groups(call) && read_key(call, &key)) {
    struct term_slice node = term_slice(NULL, 0);
    if (term_read_end(&call->reader) || term_read_atom(&call->reader, &node)) {
      term_put_uint(call->writer,
                    holt_replica_count_key(
                      instance_replica(call->instance), holt_key_bytes(&key),
                      holt_key_size(&key), node.bytes, node.size));
    } else {
      put_unknown(call);
    }
    holt_key_deinit(&key);
  }
}

/*--------------------------------------------------------------------
 * Watching */

/* all | {key, Key} | {prefix, Binary}.  False: it is none, and that is the
 * answer.  key has to be deinited. */
static bool
read_filter(struct call *call, struct holt_key *key,
            struct watch_request *request)
{
  if (term_read_atom_is(&call->reader, "all")) {
    request->kind = WATCH_ALL;
    return true;
  }
  if (!term_read_tuple(&call->reader, 2)) {
    put_unknown(call);
    return false;
  }
  if (term_read_atom_is(&call->reader, "prefix")) {
    request->kind = WATCH_PREFIX;
    if (!term_read_binary(&call->reader, &request->filter)) {
      commands_put_error(call->writer, "bad_prefix",
                         "the prefix must be a binary");
      return false;
    }
    return true;
  }
  if (!term_read_atom_is(&call->reader, "key")) {
    put_unknown(call);
    return false;
  }
  request->kind = WATCH_KEY;
  if (!read_key(call, key)) {
    return false;
  }
  request->filter = term_slice(holt_key_bytes(key), holt_key_size(key));
  return true;
}

static void
answer_watch(struct call *call)
{
  struct commands *const commands = call->commands;
  struct watch_request request = { .dist = commands->dist,
                                   .instance = call->instance,
                                   .peer = call->message->peer };
  struct holt_etf_reader from = term_reader(call->from);
  struct term_pid pid;
  if (!term_read_tuple(&from, 2) || !term_read_term(&from, &request.pid) ||
      !term_is_pid(request.pid, &pid) || !dist_peer_owns(request.peer, &pid)) {
    commands_put_error(call->writer, "bad_caller",
                       "the subscriber must be a process on the calling node");
    return;
  }
  struct holt_key key;
  holt_key_init(&key, commands->mem, 0);
  if (read_filter(call, &key, &request)) {
    const int rv = watch_start(&commands->watches, &request, &call->watch);
    if (rv == 0) {
      term_put_tuple(call->writer, 2);
      term_put_atom(call->writer, "ok");
      watch_put_ref(call->writer, commands->dist, call->watch);
    } else {
      put_error(call, rv);
    }
  }
  holt_key_deinit(&key);
}

/* Without an instance: the reference knows it. */
static void
answer_unwatch(struct call *call)
{
  struct term_slice ref;
  const uint64_t number = term_read_term(&call->reader, &ref)
                            ? watch_number(call->commands->dist, ref)
                            : 0;
  if (number == 0) {
    commands_put_error(call->writer, "bad_reference",
                       "expected a reference that watch returned");
    return;
  }
  watch_stop(&call->commands->watches, call->message->peer, number);
  term_put_atom(call->writer, "ok");
}

/*--------------------------------------------------------------------
 * Numbers and maps */

static void
answer_count(struct call *call)
{
  term_put_uint(call->writer, instance_count(call->instance));
}

static void
answer_count_node(struct call *call)
{
  struct term_slice node;
  if (term_read_atom(&call->reader, &node)) {
    term_put_uint(call->writer,
                  holt_replica_count_node(instance_replica(call->instance),
                                          node.bytes, node.size));
  } else {
    put_unknown(call);
  }
}

static void
answer_members(struct call *call)
{
  describe_members(call->writer, call->instance);
}

static void
answer_members_which(struct call *call)
{
  if (term_read_atom_is(&call->reader, "all")) {
    describe_all_members(call->writer, call->instance);
  } else {
    put_unknown(call);
  }
}

static void
answer_peers(struct call *call)
{
  describe_peers(call->writer, call->instance);
}

static void
answer_in_sync(struct call *call)
{
  term_put_bool(call->writer,
                health_of(call->commands, call->instance).in_sync);
}

static void
answer_health(struct call *call)
{
  health_put(call->writer, call->commands, call->instance);
}

static void
answer_evict(struct call *call)
{
  struct term_slice which;
  if (term_read_atom(&call->reader, &which)) {
    evict_put(call->writer, call->commands, call->instance, which);
  } else {
    put_unknown(call);
  }
}

static void
answer_instance_info(struct call *call)
{
  describe_instance(call->writer, call->commands, call->instance);
}

/*--------------------------------------------------------------------
 * Calls */

#define OF_NAMES INSTANCE_NAMES
#define OF_MAPS INSTANCE_MAP
#define OF_CHILDREN INSTANCE_CHILDREN
#define OF_SINGLETONS 8u
#define OF_ALL (OF_NAMES | OF_MAPS | OF_CHILDREN)

struct command {
  const char *name;
  uint32_t arity;
  unsigned of; /* What it may be asked about. */
  void (*answer)(struct call *call);
};

static const struct command commands_known[] = {
  { "whereis", 3, OF_NAMES, answer_whereis },
  { "lookup", 3, OF_NAMES, answer_lookup },
  { "explain", 3, OF_NAMES | OF_CHILDREN, answer_explain },
  { "whereis", 2, OF_SINGLETONS, answer_whereis_singleton },
  { "explain", 2, OF_SINGLETONS, answer_explain_singleton },
  { "claimants", 4, OF_NAMES | OF_CHILDREN, answer_claimants },
  { "placement", 2, OF_ALL, answer_placement },
  { "call", 5, OF_NAMES | OF_CHILDREN, answer_call },
  { "cast", 5, OF_NAMES | OF_CHILDREN, answer_cast },
  { "call", 4, OF_SINGLETONS, answer_call_singleton },
  { "cast", 4, OF_SINGLETONS, answer_cast_singleton },
  { "get", 3, OF_MAPS, answer_get },
  { "prefix", 3, OF_NAMES, answer_prefix },
  { "list", 3, OF_ALL, answer_list },
  { "count", 2, OF_ALL, answer_count },
  { "count", 3, OF_NAMES, answer_count_node },
  { "watch", 3, OF_NAMES | OF_MAPS, answer_watch },
  { "members", 2, OF_ALL, answer_members },
  { "members", 3, OF_ALL, answer_members_which },
  { "peers", 2, OF_ALL, answer_peers },
  { "in_sync", 2, OF_ALL, answer_in_sync },
  { "health", 2, OF_ALL, answer_health },
  { "info", 2, OF_ALL, answer_instance_info },
  { "evict", 3, OF_ALL, answer_evict },
  { "groups", 2, OF_NAMES, answer_groups },
  { "groups", 3, OF_NAMES, answer_groups_page },
  { "group_members", 3, OF_NAMES, answer_group_members },
  { "group_members", 4, OF_NAMES, answer_group_members },
  { "group_count", 2, OF_NAMES, answer_group_count },
  { "group_count", 3, OF_NAMES, answer_group_count_members },
  { "group_count", 4, OF_NAMES, answer_group_count_members },
};
#define COMMANDS (sizeof commands_known / sizeof commands_known[0])

static void
put_no_instance(struct call *call, struct term_slice name)
{
  const struct commands *const commands = call->commands;
  const bool is_alias =
    name.size > 0 && name.bytes[0] >= 'A' && name.bytes[0] <= 'Z' &&
    (name.size < 7 || memcmp(name.bytes, "Elixir.", 7) != 0);
  struct text text = { .bytes = NULL };
  text_puts(&text, "this node does not hold that instance, only ");
  const size_t listed_at = text.size;
  for (size_t i = 0; i < commands->instances_count; i++) {
    const struct declared held = declared_of(commands, commands->instances[i]);
    if (held.main == commands->instances[i]) {
      text_puts(&text, text.size > listed_at ? ", " : "");
      text_put(&text, (const char *)held.name.bytes, held.name.size);
    }
  }
  text_puts(&text, "; start holtd with --instance ");
  text_puts(&text, is_alias ? "Elixir." : "");
  text_put_escaped(&text, name.bytes, name.size, TEXT_ERLANG);
  commands_put_error(call->writer, "no_instance", text.bytes);
  text_deinit(&text);
}

/* What is asked about all instances at once.  False: it is something else. */
static bool
answer_about_all(struct call *call, struct term_slice request)
{
  static const struct {
    const char *name;
    void (*put)(struct term_writer *writer, const struct commands *commands);
  } of_all[] = {
    { "info", describe_node },         { "status", describe_status },
    { "declared", describe_declared }, { "health", health_put_all },
    { "metrics", measure_put },        { "metrics_text", measure_put_text }
  };
  for (size_t i = 0; i < sizeof of_all / sizeof of_all[0]; i++) {
    if (term_is_atom(request, of_all[i].name)) {
      of_all[i].put(call->writer, call->commands);
      return true;
    }
  }
  return false;
}

/* By the words that the functions of the nodes have for it.  False: it is not
 * asked of such an instance, and that is the answer. */
static bool
is_for(struct call *call, const struct command *command)
{
  const enum instance_kind kind = instance_kind(call->instance);
  const bool is_singleton = singleton_name(call->instance).size > 0;
  if ((command->of & (kind | (is_singleton ? OF_SINGLETONS : 0))) != 0) {
    return true;
  }
  if (command->of == OF_SINGLETONS && !instance_is_typed(call->instance)) {
    commands_put_error(call->writer, "not_ready", untyped);
  } else if (command->of == OF_SINGLETONS) {
    /* The command `holt' expects this reason for a query without its key. */
    commands_put_error(call->writer,
                       command->arity == 2 ? "unknown_request" : "key_missing",
                       "an argument is missing: only a singleton needs no key");
  } else if (!instance_is_typed(call->instance)) {
    commands_put_error(call->writer, "not_a_map",
                       "no peer has announced the type of that instance yet; "
                       "wait, or give holtd --option keys=map");
  } else if (command->of == OF_MAPS) {
    commands_put_error(call->writer, "not_a_map",
                       "that instance is not a map; use lookup or list");
  } else if (kind == INSTANCE_MAP) {
    commands_put_error(call->writer, "a_map",
                       "that instance is a map; use get, list or watch");
  } else {
    commands_put_error(call->writer, "a_supervisor",
                       "that instance is a supervisor; use list or explain");
  }
  return false;
}

static bool
looks_up_key(const struct command *command)
{
  return command->answer == answer_whereis ||
         command->answer == answer_lookup || command->answer == answer_explain;
}

static void
answer(struct call *call, struct term_slice request)
{
  if (answer_about_all(call, request)) {
    return;
  }
  call->reader = term_reader(request);
  uint32_t arity = 0;
  const struct command *command = NULL;
  if (term_read_tuple(&call->reader, 2) &&
      term_read_atom_is(&call->reader, "unwatch")) {
    answer_unwatch(call);
    return;
  }
  call->reader = term_reader(request);
  if (term_read_tuple_any(&call->reader, &arity)) {
    for (size_t i = 0; i < COMMANDS && command == NULL; i++) {
      if (commands_known[i].arity == arity &&
          term_read_atom_is(&call->reader, commands_known[i].name)) {
        command = &commands_known[i];
      }
    }
  }
  struct term_slice name;
  if (command == NULL || !term_read_atom(&call->reader, &name)) {
    put_unknown(call);
    return;
  }
  call->instance = declared_find(call->commands, name);
  if (call->instance == NULL) {
    put_no_instance(call, name);
    return;
  }
  /* A request that names the singleton's part is about a plain instance. */
  if (looks_up_key(command) &&
      term_slice_equal(name, singleton_name(call->instance))) {
    commands_put_error(call->writer, "a_singleton", singleton_has_no_keys);
  } else if (is_for(call, command)) {
    command->answer(call);
  }
}

bool
commands_answer(struct commands *commands, const struct dist_message *message)
{
  struct call call = { .commands = commands, .message = message };
  struct holt_etf_reader reader = term_reader(message->payload);
  struct term_slice request;
  if (!term_read_tuple(&reader, 3) ||
      !(term_read_atom_is(&reader, "$gen_call") ||
        term_read_atom_is(&reader, "system")) ||
      !term_read_term(&reader, &call.from)) {
    return false;
  }
  const bool readable = term_read_term(&reader, &request);
  if (readable && !term_read_end(&reader)) {
    return false;
  }
  struct term_writer writer;
  term_writer_init(&writer, commands->mem, LOOKUP_BYTES_MAX);
  call.writer = &writer;
  if (readable) {
    answer(&call, request);
  } else {
    commands_put_error(&writer, "bad_key",
                       "a request cannot hold a native record or a fun");
  }
  const struct caller caller = { .peer = message->peer,
                                 .process = commands->process,
                                 .from = call.from };
  if (!call.later && !commands_reply(&caller, &writer) && call.watch != 0) {
    watch_stop(&commands->watches, message->peer, call.watch);
  }
  term_writer_deinit(&writer);
  return true;
}

/*--------------------------------------------------------------------
 * Begin and end */

void
commands_init(struct commands *commands)
{
  lookups_init(&commands->lookups, commands->loop, commands->turn,
               commands->mem, commands->process);
  watches_init(&commands->watches, commands->loop, commands->turn,
               commands->mem, commands->process);
  calls_init(&commands->calls, commands->loop, commands->mem,
             commands->process);
}

void
commands_peer_down(struct commands *commands, struct dist_peer *peer)
{
  lookups_forget(&commands->lookups, peer);
  watches_forget(&commands->watches, peer);
  calls_peer_down(&commands->calls, peer);
}

void
commands_monitor_down(struct commands *commands, struct dist_peer *peer,
                      uint64_t monitor, struct term_slice reason)
{
  calls_monitor_down(&commands->calls, peer, monitor, reason);
  watches_monitor_down(&commands->watches, peer, monitor);
}

void
commands_close(struct commands *commands)
{
  lookups_close(&commands->lookups);
  watches_close(&commands->watches);
  calls_close(&commands->calls);
}

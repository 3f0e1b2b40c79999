/* SPDX-License-Identifier: Apache-2.0 */
/* Looking names up. */
#include <string.h>

#include "nif_atoms.h"
#include "nif_call.h"
#include "nif_group.h"
#include "nif_names.h"
#include "nif_plain.h"
#include "nif_sieve.h"

/* Key, pid, value, `encoded'. */
#define ENTRY_PARTS_MAX 4

/*--------------------------------------------------------------------
 * One key */

/* The call, read-locked, if keys are unique; else *answer says why not. */
static bool
begin_unique(struct nif_call *call, ErlNifEnv *env, int argc,
             const ERL_NIF_TERM argv[], const char *name, nif_fn fn,
             ERL_NIF_TERM *answer)
{
  if (!nif_call_begin(call, env, NIF_NAMES, argc, argv, name, fn, answer)) {
    return false;
  }
  if (call->instance->duplicate) {
    nif_call_end(call);
    *answer = nif_invalid(env, nif_atoms.duplicate_keys);
    return false;
  }
  if (!nif_read_lock(call->instance)) {
    *answer = nif_call_closed(call);
    return false;
  }
  return true;
}

static void
end_reading(struct nif_call *call)
{
  nif_read_unlock(call->instance);
  nif_call_end(call);
}

/* The largest value that is kept as a term, beside its bytes. */
#define KEEP_VALUE_BYTES 256u

/* The pid of [{Pid, Value}]. */
static ERL_NIF_TERM
kept_pid(ErlNifEnv *env, ERL_NIF_TERM kept)
{
  ERL_NIF_TERM entry;
  ERL_NIF_TERM rest;
  int arity;
  const ERL_NIF_TERM *parts;
  return enif_get_list_cell(env, kept, &entry, &rest) != 0 &&
             enif_get_tuple(env, entry, &arity, &parts) != 0
           ? parts[0]
           : kept;
}

/* Keep the answer to the next lookup of this name, whose view has just been
 * found, if it has a place in the index.  The instance is locked. */
static void
keep(struct nif_call *call, const struct holt_view *view)
{
  struct nif_index *const index = call->instance->index;
  ErlNifEnv *const env = call->env;
  ERL_NIF_TERM parts[2];
  if (index == NULL || view->value_size > KEEP_VALUE_BYTES ||
      !nif_view_pid(env, view, &parts[0]) ||
      !nif_value_of(env, view->value, view->value_size, &parts[1])) {
    return;
  }
  struct nif_print print;
  nif_index_print(index, view->key, view->key_size, &print);
  nif_index_keep(
    index, &print,
    enif_make_list1(env, enif_make_tuple_from_array(env, parts, 2)));
}

/* False: it is no key, or not one for this scheduler. */
static bool
print_of(ErlNifEnv *env, const struct nif_instance *instance, ERL_NIF_TERM term,
         struct nif_print *print)
{
  uint8_t plain[HOLT_KEY_INLINE_BYTES];
  const size_t size = nif_plain_key(env, term, plain);
  if (size > 0) {
    nif_index_print(instance->index, plain, size, print);
    return size <= instance->tuning.key_bytes_max;
  }
  struct holt_mem mem;
  struct holt_key key;
  holt_mem_init(&mem, nif_resize, NULL, 0);
  holt_key_init(&key, &mem, instance->tuning.key_bytes_max);
  const bool good = nif_key_of(env, term, &key) == 0;
  if (good) {
    nif_index_print(instance->index, holt_key_bytes(&key), holt_key_size(&key),
                    print);
  }
  holt_key_deinit(&key);
  return good;
}

/* What the index says, as the answer of lookup/2 (whole) or of whereis/2. */
static ERL_NIF_TERM
index_answer(ErlNifEnv *env, const struct nif_index *index,
             const struct nif_print *print, bool whole)
{
  uint64_t host;
  ERL_NIF_TERM kept;
  enum nif_found found = nif_index_find(index, print, whole, &host, &kept);
  if (found == NIF_FOUND_LOCAL) {
    ErlNifPid pid = nif_pid_of_host(host);
    if (enif_is_process_alive(env, &pid) == 0) {
      found = NIF_FOUND_NOBODY;
    } else if (!whole) {
      return enif_make_pid(env, &pid);
    }
  }
  if (found == NIF_FOUND_NOBODY) {
    return whole ? enif_make_list(env, 0) : nif_atoms.undefined;
  }
  return found == NIF_FOUND_ASK || kept == 0
           ? 0
           : enif_make_copy(env, whole ? kept : kept_pid(env, kept));
}

/* The answer by the index alone, without a lock.  0: ask the replica. */
static ERL_NIF_TERM
peek(ErlNifEnv *env, const ERL_NIF_TERM argv[], bool whole)
{
  ERL_NIF_TERM answer = 0;
  struct nif_print print;
  struct nif_reader *reader;
  const struct nif_instance *const instance =
    nif_instance_peek(env, argv[0], &reader);
  if (instance != NULL && instance->index != NULL &&
      print_of(env, instance, argv[1], &print)) {
    answer = index_answer(env, instance->index, &print, whole);
  }
  if (reader != NULL) {
    nif_guard_end(reader);
  }
  return answer;
}

/* whereis(Name, Key) -> Pid | undefined | {invalid, Reason}. */
ERL_NIF_TERM
nif_whereis(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_call call;
  ERL_NIF_TERM answer = peek(env, argv, false);
  if (answer != 0 ||
      !begin_unique(&call, env, argc, argv, "whereis", nif_whereis, &answer)) {
    return answer;
  }
  struct holt_view view;
  struct nif_pid_parts parts;
  const bool found =
    nif_call_find(&call, &view) && nif_view_found(env, call.instance, &view);
  if (found) {
    nif_pid_parts_of(&view, &parts);
  }
  if (found && !view.local) {
    keep(&call, &view);
  }
  end_reading(&call);
  return found && nif_pid_make(env, &parts, &answer) ? answer
                                                     : nif_atoms.undefined;
}

/* What is found of a holder. */
struct found {
  bool yes;
  bool heavy; /* Its value is to be copied on a dirty scheduler. */
  struct nif_pid_parts parts;
  ERL_NIF_TERM value;
  uint64_t actor;
  uint64_t birth;
  uint64_t seq;
};

/* Under the lock. */
static void
find_holder(struct nif_call *call, struct found *found)
{
  struct holt_view view;
  found->heavy = false;
  found->yes = nif_call_find(call, &view) &&
               nif_view_found(call->env, call->instance, &view);
  if (!found->yes) {
    return;
  }
  found->heavy = nif_too_heavy(view.value_size);
  if (!found->heavy) {
    nif_pid_parts_of(&view, &found->parts);
    found->value = nif_binary(call->env, view.value, view.value_size);
    found->actor = view.actor;
    found->birth = view.birth;
    found->seq = view.seq;
  }
}

/* locate(Name, Key) ->
 *     {Pid, ValueBin, Actor, Birth, Seq} | none | {invalid, Reason}. */
ERL_NIF_TERM
nif_locate(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!begin_unique(&call, env, argc, argv, "locate", nif_locate, &answer)) {
    return answer;
  }
  struct found found;
  find_holder(&call, &found);
  end_reading(&call);
  if (found.heavy) {
    return nif_go_dirty(env, "locate", nif_locate, argc, argv);
  }
  ERL_NIF_TERM pid;
  if (!found.yes || !nif_pid_make(env, &found.parts, &pid)) {
    return nif_atoms.none;
  }
  return enif_make_tuple5(
    env, pid, found.value, enif_make_uint64(env, found.actor),
    enif_make_uint64(env, found.birth), enif_make_uint64(env, found.seq));
}

/* The heavy value of a unique key is read on a dirty scheduler. */
static ERL_NIF_TERM
lookup(ErlNifEnv *env, bool terms, const char *name, nif_fn fn, int argc,
       const ERL_NIF_TERM argv[])
{
  struct nif_call call;
  ERL_NIF_TERM answer = terms ? peek(env, argv, true) : 0;
  if (answer != 0 ||
      !nif_call_begin(&call, env, NIF_NAMES, argc, argv, name, fn, &answer)) {
    return answer;
  }
  if (call.instance->duplicate) {
    return nif_few_rows_answer(&call, terms);
  }
  if (!nif_read_lock(call.instance)) {
    return nif_call_closed(&call);
  }
  struct nif_list list;
  struct holt_view view;
  nif_list_init(&list, env, call.instance);
  list.values.terms = terms;
  if (nif_call_find(&call, &view)) {
    (void)nif_list_entry(&list, &view);
    if (terms && list.count > 0) {
      keep(&call, &view);
    }
  }
  end_reading(&call);
  return nif_list_answer(&list, list.heavy ? NIF_NEEDS_DIRTY : 0, name, fn,
                         argc, argv);
}

/* lookup(Name, Key) -> [{Pid, ValueBin}] | many | {invalid, Reason}. */
ERL_NIF_TERM
nif_lookup(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return lookup(env, false, "lookup", nif_lookup, argc, argv);
}

/* read(Name, Key) -> [{Pid, Value}] | {mixed, [{Pid, Value} |
 *     {Pid, ValueBin, encoded}]} | many | {invalid, Reason}. */
ERL_NIF_TERM
nif_read(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return lookup(env, true, "read", nif_read, argc, argv);
}

/* fetch(Name, Key, Pid) -> {ValueBin, Seq} | none | {invalid, Reason}. */
ERL_NIF_TERM
nif_fetch(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  ErlNifPid pid;
  if (enif_get_local_pid(env, argv[2], &pid) == 0) {
    return enif_make_badarg(env);
  }
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_NAMES, argc, argv, "fetch", nif_fetch,
                      &answer)) {
    return answer;
  }
  if (!nif_read_lock(call.instance)) {
    return nif_call_closed(&call);
  }
  struct holt_view view;
  const bool found = nif_call_find_own(&call, &pid, &view);
  const bool heavy = found && nif_too_heavy(view.value_size);
  answer = nif_atoms.none;
  if (found && !heavy) {
    answer = enif_make_tuple2(env, nif_binary(env, view.value, view.value_size),
                              enif_make_uint64(env, view.seq));
  }
  end_reading(&call);
  return heavy ? nif_go_dirty(env, "fetch", nif_fetch, argc, argv) : answer;
}

/* Whose entries are looked for, and where. */
struct entries {
  struct nif_list list;
  const struct holt_key *key;
  uint64_t host;
};

static bool
list_entry(void *user, const struct holt_view *view)
{
  struct entries *const entries = user;
  ErlNifEnv *const env = entries->list.env;
  const size_t key_size = holt_key_size(entries->key);
  if (!view->local || view->host != entries->host ||
      view->key_size != key_size ||
      memcmp(view->key, holt_key_bytes(entries->key), key_size) != 0 ||
      !nif_view_alive(env, view)) {
    return true;
  }
  if (!nif_list_room(&entries->list, view)) {
    return false;
  }
  nif_list_add(&entries->list,
               enif_make_tuple3(env,
                                nif_binary(env, view->value, view->value_size),
                                enif_make_uint64(env, view->birth),
                                enif_make_uint64(env, view->seq)));
  return true;
}

/* A process with more than a slice of rows under the key has all its rows
 * visited. */
static int
list_duplicates(const struct nif_call *call, const struct holt_process *process,
                struct entries *entries)
{
  if (!nif_read_lock(call->instance)) {
    return HOLT_ERR_NOT_FOUND;
  }
  const bool few = nif_visit_few_of(call, process, list_entry, entries);
  nif_read_unlock(call->instance);
  if (few) {
    return entries->list.heavy ? NIF_NEEDS_DIRTY : 0;
  }
  return nif_tour_process(&entries->list, call->instance, process, false,
                          list_entry, entries);
}

/* entries(Name, Key, Pid) -> [{ValueBin, Birth, Seq}] | {invalid, Reason}.
 *
 * Of duplicate keys there are more rows of the key than of the process, of
 * unique ones the other way round.  Many on a dirty scheduler. */
ERL_NIF_TERM
nif_entries(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  ErlNifPid pid;
  struct nif_process process;
  if (enif_get_local_pid(env, argv[2], &pid) == 0 ||
      !nif_process_of(env, argv[2], &process)) {
    return enif_make_badarg(env);
  }
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_NAMES, argc, argv, "entries", nif_entries,
                      &answer)) {
    return answer;
  }
  struct entries entries = { .key = &call.key, .host = nif_host_of(&pid) };
  nif_list_init(&entries.list, env, call.instance);
  const int rv = call.instance->duplicate
                   ? list_duplicates(&call, &process.process, &entries)
                   : nif_tour_key(&entries.list, &call, list_entry, &entries);
  nif_call_end(&call);
  return nif_list_answer(&entries.list, rv, "entries", nif_entries, argc, argv);
}

/* How many have the key, under the lock for reading; of a node, if that is not
 * NULL. */
static size_t
count_entries(const struct nif_call *call, const struct nif_atom_bytes *node)
{
  struct holt_view view;
  if (!call->instance->duplicate) {
    return nif_call_find(call, &view) &&
               nif_view_found(call->env, call->instance, &view)
             ? 1
             : 0;
  }
  return holt_replica_count_key(
    call->instance->replica, holt_key_bytes(&call->key),
    holt_key_size(&call->key), node != NULL ? node->bytes : NULL,
    node != NULL ? node->size : 0);
}

/* count_key(Name, Key[, Node]) -> N | {invalid, Reason}; Node: duplicate keys
 * only. */
ERL_NIF_TERM
nif_count_key(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_atom_bytes node;
  if (argc > 2 && !nif_atom_bytes_of(env, argv[2], &node)) {
    return enif_make_badarg(env);
  }
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_NAMES, argc, argv, "count_key",
                      nif_count_key, &answer)) {
    return answer;
  }
  if (!nif_read_lock(call.instance)) {
    return nif_call_closed(&call);
  }
  const size_t count = count_entries(&call, argc > 2 ? &node : NULL);
  end_reading(&call);
  return enif_make_uint64(env, count);
}

/*--------------------------------------------------------------------
 * Many names */

/* count(Name) -> N | {invalid, Reason}. */
ERL_NIF_TERM
nif_count(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  return nif_number_of(env, argv[0], NIF_NAMES, holt_replica_count_entries);
}

/* count_keys(Name) -> N | {invalid, Reason}: each once, whoever has it. */
ERL_NIF_TERM
nif_count_keys(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  return nif_number_of(env, argv[0], NIF_NAMES, holt_replica_count);
}

/* count_node(Name, Node) -> N | {invalid, Reason}. */
ERL_NIF_TERM
nif_count_node(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  struct nif_atom_bytes node;
  if (!nif_atom_bytes_of(env, argv[1], &node)) {
    return enif_make_badarg(env);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_read_begin_of(env, argv[0], NIF_NAMES, &answer);
  if (instance == NULL) {
    return answer;
  }
  answer = enif_make_uint64(
    env, holt_replica_count_node(instance->replica, node.bytes, node.size));
  nif_read_end(instance);
  return answer;
}

static bool
list_key(void *user, const struct holt_view *view)
{
  struct nif_list *const list = user;
  ERL_NIF_TERM key;
  if (nif_view_found(list->env, list->instance, view) &&
      nif_term_of(list->env, view->key, view->key_size, &key)) {
    nif_list_add(list, key);
  }
  return true;
}

static ERL_NIF_TERM
keys_of(ErlNifEnv *env, bool claims, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_process process;
  if (!nif_process_of(env, argv[1], &process)) {
    return enif_make_badarg(env);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_instance_of(env, argv[0], NIF_NAMES, &answer);
  if (instance == NULL) {
    return answer;
  }
  struct nif_list list;
  nif_list_init(&list, env, instance);
  const int rv = nif_tour_process(&list, instance, &process.process, claims,
                                  list_key, &list);
  nif_instance_put(instance);
  return claims ? nif_list_answer(&list, rv, "claimed_keys", nif_claimed_keys,
                                  argc, argv)
                : nif_list_answer(&list, rv, "keys", nif_keys, argc, argv);
}

/* keys(Name, Pid) -> [Key] | {invalid, Reason}.
 *
 * A process with more than TOUR_NAMES names is served on a dirty scheduler,
 * because the list alone takes longer to make than a normal one allows. */
ERL_NIF_TERM
nif_keys(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return keys_of(env, false, argc, argv);
}

/* claimed_keys(Name, Pid) also lists the keys that another process holds. */
ERL_NIF_TERM
nif_claimed_keys(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return keys_of(env, true, argc, argv);
}

/*--------------------------------------------------------------------
 * All names */

/* Which names a scan is for. */
struct scan {
  struct nif_scan base;
  bool all;
  bool keys;           /* Each once, alone. */
  bool bare;           /* Nobody looks at the values. */
  bool terms;          /* Somebody does. */
  ErlNifBinary prefix; /* Of a key that is a binary. */
  struct nif_sieve sieve;

  /* Entries of local processes that are not yet known to be alive. */
  size_t pending;
  ErlNifPid pids[SLICE_NAMES];
  ERL_NIF_TERM entries[SLICE_NAMES];
};

/* all | terms | bare | keys | {prefix | terms, Bin} |
 * {sieve, terms | bare | FieldsBin, Bin}. */
static bool
filter_of(ErlNifEnv *env, ERL_NIF_TERM term, struct scan *scan)
{
  int arity;
  const ERL_NIF_TERM *parts;
  if (nif_sieve_of(env, term, &scan->sieve)) {
    term = scan->sieve.bare ? nif_atoms.bare : nif_atoms.terms;
  } else if (enif_get_tuple(env, term, &arity, &parts) != 0) {
    if (arity != 2 || enif_inspect_binary(env, parts[1], &scan->prefix) == 0) {
      return false;
    }
    scan->terms = parts[0] == nif_atoms.terms;
    return scan->terms || parts[0] == nif_atoms.prefix;
  }
  scan->bare = term == nif_atoms.bare;
  scan->terms = term == nif_atoms.terms;
  scan->keys = term == nif_atoms.keys;
  scan->all = scan->bare || scan->terms || term == nif_atoms.all;
  return scan->all || scan->keys;
}

/* Each liveness check misses the cache twice.  In a loop of their own, the
 * processor overlaps several of them. */
static void
list_pending(struct scan *scan)
{
  struct nif_list *const list = &scan->base.list;
  int alive[SLICE_NAMES];
  const size_t count = scan->pending;
  for (size_t i = 0; i < count; i++) {
    alive[i] = enif_is_process_alive(list->env, &scan->pids[i]);
  }
  for (size_t i = 0; i < count; i++) {
    if (alive[i] != 0) {
      nif_list_add(list, scan->entries[i]);
    }
  }
  scan->pending = 0;
}

static void
list_if_alive(struct scan *scan, const struct holt_view *view,
              ERL_NIF_TERM entry)
{
  if (!view->local) {
    if (scan->base.list.instance->duplicate) {
      list_pending(scan); /* The entries of a key keep their order. */
    }
    nif_list_add(&scan->base.list, entry);
    return;
  }
  scan->pids[scan->pending] = nif_pid_of_host(view->host);
  scan->entries[scan->pending++] = entry;
  if (scan->pending == SLICE_NAMES) {
    list_pending(scan);
  }
}

static bool
list_name(void *user, const struct holt_view *view)
{
  struct scan *const scan = user;
  struct nif_list *const list = &scan->base.list;
  ErlNifEnv *const env = list->env;
  ERL_NIF_TERM parts[ENTRY_PARTS_MAX];
  if (!nif_sieve_passes(&scan->sieve, &list->values, view) ||
      (!view->local && !nif_view_found(env, list->instance, view))) {
    return true;
  }
  struct nif_trimmed trimmed;
  view = nif_sieve_trim(&scan->sieve, &list->values, view, &trimmed);
  if (!scan->bare && nif_scan_is_full(list, view)) {
    list->heavy = true;
    return true;
  }
  if (!nif_term_of(env, view->key, view->key_size, &parts[0]) ||
      !nif_view_pid(env, view, &parts[1])) {
    return true;
  }
  if (scan->bare) {
    parts[2] = nif_atoms.undefined;
    list_if_alive(scan, view, enif_make_tuple_from_array(env, parts, 3));
    return true;
  }
  list_if_alive(scan, view, nif_entry(env, &list->values, view, parts, 2));
  list->bytes += view->value_size;
  return true;
}

static bool
list_each_key(void *user, const struct holt_view *view)
{
  struct nif_list *const list = user;
  ERL_NIF_TERM key;
  if (nif_term_of(list->env, view->key, view->key_size, &key)) {
    nif_list_add(list, key);
  }
  return true;
}

static uint64_t
scan_step(struct nif_scan *base, uint64_t cursor)
{
  struct scan *const scan = (struct scan *)base;
  if (scan->keys) {
    return holt_replica_scan(base->list.instance->replica, cursor,
                             list_each_key, &base->list);
  }
  const uint8_t *const prefix =
    scan->prefix.size == 0 ? (const uint8_t *)"" : scan->prefix.data;
  const uint64_t next = holt_replica_scan_prefix(
    base->list.instance->replica, cursor, scan->all ? NULL : prefix,
    scan->all ? 0 : scan->prefix.size, list_name, scan);
  list_pending(scan);
  return next;
}

/* next(Name, Cursor, Filter) ->
 *     {[{Key, Pid, ValueBin}], NextCursor | done} | {invalid, Reason}; bare:
 *     undefined in the place of the value; keys: the key in the place of all;
 *     terms: the value, and the list or {mixed, List} as in read/2.
 *
 * From the cursor on, at a dirty scheduler, if there is a heavy value. */
ERL_NIF_TERM
nif_next(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  ErlNifUInt64 cursor;
  struct scan scan = { .all = false };
  if (enif_get_uint64(env, argv[1], &cursor) == 0 || cursor > UINT32_MAX ||
      !filter_of(env, argv[2], &scan)) {
    return enif_make_badarg(env);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_instance_of(env, argv[0], NIF_NAMES, &answer);
  if (instance == NULL) {
    return answer;
  }
  nif_list_init(&scan.base.list, env, instance);
  scan.base.list.values.terms = scan.terms;
  scan.base.list.values.small_only = scan.sieve.has_fields;
  scan.base.step = scan_step;
  answer =
    nif_scan_answer(&scan.base, instance, cursor, "next", nif_next, argc, argv);
  nif_instance_put(instance);
  return answer;
}

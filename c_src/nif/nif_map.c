/* SPDX-License-Identifier: Apache-2.0 */
/* Entries of a map.  Nobody has them, so there is nobody to watch or to ask
 * whether he lives: a put is the key, the lock, and the row. */
#include "nif_map.h"

#include <holt/map.h>

#include "nif_atoms.h"
#include "nif_call.h"

/* Key, value, `encoded'. */
#define PAIR_PARTS_MAX 3

/* For so long after an instance has opened, a read may wait for its peers. */
#define NEW_MS 5000u

/* Until then a copy of a process that has lost may be running on this node. */
static _Atomic(uint64_t) watched_until_ms;

/* Now, or as many milliseconds ago as argv[3] says. */
static bool
time_of_put(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[],
            struct holt_time *now)
{
  ErlNifUInt64 age_ms = 0;
  if (argc > 3 && enif_get_uint64(env, argv[3], &age_ms) == 0) {
    return false;
  }
  *now = nif_now(env);
  now->wall_ms -= age_ms < now->wall_ms ? age_ms : now->wall_ms;
  return true;
}

static ERL_NIF_TERM
term_of_put(const struct nif_call *call, size_t value_size, int rv)
{
  switch (rv) {
  case 0:
    return nif_atoms.ok;
  case HOLT_ERR_TOO_LARGE:
    return nif_too_large(call->env, value_size,
                         call->instance->tuning.value_bytes_max);
  case HOLT_ERR_LIMIT:
    return nif_invalid(call->env, nif_atoms.too_many_puts);
  default:
    return nif_invalid(call->env, nif_atoms.no_memory);
  }
}

/* Under the lock. */
static int
put_entry(const struct nif_call *call, const struct holt_time *now,
          ERL_NIF_TERM basis, const ErlNifBinary *value)
{
  const struct nif_instance *const instance = call->instance;
  const uint8_t *const key = holt_key_bytes(&call->key);
  const size_t key_size = holt_key_size(&call->key);
  if (basis != nif_atoms.read && basis != nif_atoms.maybe_read) {
    return holt_map_put(instance->replica, now, key, key_size, value->data,
                        value->size);
  }
  return holt_map_put_after_read(
    instance->replica, now, instance->opened.wall_ms,
    basis == nif_atoms.read ? HOLT_BASIS_READ : HOLT_BASIS_MAYBE_READ, key,
    key_size, value->data, value->size);
}

/* `again` is the NIF that repeats the call on a dirty scheduler. */
static ERL_NIF_TERM
put_at(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[],
       struct holt_time now, ERL_NIF_TERM basis, nif_fn again)
{
  ErlNifBinary value;
  if (enif_inspect_binary(env, argv[2], &value) == 0) {
    return enif_make_badarg(env);
  }
  if (nif_too_heavy(value.size)) {
    return nif_go_dirty(env, "put", again, argc, argv);
  }
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_MAP, argc, argv, "put", again, &answer)) {
    return answer;
  }
  if (!nif_lock_for_write(env, call.instance)) {
    return nif_call_closed(&call);
  }
  const int rv = put_entry(&call, &now, basis, &value);
  nif_unlock_wake(env, call.instance);
  answer = term_of_put(&call, value.size, rv);
  nif_call_end(&call);
  return answer;
}

/* put(Name, Key, ValueBin), put(Name, Key, ValueBin, AgeMs) ->
 *     ok | {error, {too_large, Bytes, Max}} | {invalid, Reason}. */
ERL_NIF_TERM
nif_put(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct holt_time now;
  return time_of_put(env, argc, argv, &now)
           ? put_at(env, argc, argv, now, nif_atoms.none, nif_put)
           : enif_make_badarg(env);
}

/* put_after(Name, Key, ValueBin, none | read | maybe_read) -> as put/3. */
ERL_NIF_TERM
nif_put_after(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return put_at(env, argc, argv, nif_now(env), argv[3], nif_put_after);
}

/* put_if_safe(Name, Key, ValueBin, Basis) -> unknown, or as put_after/4.
 *
 * One reading of the clock serves the checks and the timestamp.  A put that a
 * pause interrupts is therefore dated before it. */
ERL_NIF_TERM
nif_put_if_safe(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  const struct holt_time now = nif_now(env);
  return nif_is_awake_at(env, now.mono_ms) &&
             now.mono_ms >= atomic_load(&watched_until_ms)
           ? put_at(env, argc, argv, now, argv[3], nif_put_if_safe)
           : nif_atoms.unknown;
}

/* watch_writes(Ms) -> ok. */
ERL_NIF_TERM
nif_watch_writes(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  unsigned ms;
  if (enif_get_uint(env, argv[0], &ms) == 0) {
    return enif_make_badarg(env);
  }
  atomic_store(&watched_until_ms, nif_now(env).mono_ms + ms);
  return nif_atoms.ok;
}

/* are_writes_watched() -> boolean(). */
ERL_NIF_TERM
nif_are_writes_watched(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  (void)argv;
  const uint64_t until_ms = atomic_load(&watched_until_ms);
  return nif_boolean(until_ms != 0 && nif_now(env).mono_ms < until_ms);
}

static void
list_key(void *user, const uint8_t *key, size_t key_size)
{
  struct nif_list *const list = user;
  ERL_NIF_TERM term;
  if (nif_term_of(list->env, key, key_size, &term)) {
    nif_list_add(list, term);
  }
}

ERL_NIF_TERM
nif_add_lost_guesses(ErlNifEnv *env, struct nif_instance *instance,
                     ERL_NIF_TERM effects)
{
  if (instance->kind != NIF_MAP) {
    return effects;
  }
  struct nif_list keys;
  nif_list_init(&keys, env, instance);
  const size_t count =
    holt_map_take_lost_guesses(instance->replica, list_key, &keys);
  if (count == 0) {
    return effects;
  }
  const ERL_NIF_TERM effect =
    enif_make_tuple3(env, enif_make_atom(env, "lost_guesses"),
                     nif_list_in_order(&keys), enif_make_uint64(env, count));
  return enif_make_list_cell(env, effect, effects);
}

/* delete(Name, Key) -> ok | none | {invalid, Reason}. */
ERL_NIF_TERM
nif_delete(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_MAP, argc, argv, "delete", nif_delete,
                      &answer)) {
    return answer;
  }
  if (!nif_lock_for_write(env, call.instance)) {
    return nif_call_closed(&call);
  }
  const struct holt_time now = nif_now(env);
  const int rv =
    holt_map_delete(call.instance->replica, &now, holt_key_bytes(&call.key),
                    holt_key_size(&call.key));
  nif_unlock_wake(env, call.instance);
  answer =
    rv == HOLT_ERR_NOT_FOUND ? nif_atoms.none : term_of_put(&call, 0, rv);
  nif_call_end(&call);
  return answer;
}

/* size(Name) -> N | {invalid, Reason}. */
ERL_NIF_TERM
nif_size(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  return nif_number_of(env, argv[0], NIF_MAP, holt_map_count);
}

struct sources {
  size_t synced;
  size_t pending;
  size_t pending_daemons;
};

static void
count_source(void *user, const struct holt_actor_info *actor)
{
  struct sources *const sources = user;
  const bool call_only = holt_actor_is_call_only(actor->actor);
  if (!actor->self && actor->caught_up) {
    sources->synced += call_only ? 0 : 1;
  } else if (!actor->self && actor->sight == HOLT_SIGHT_CONNECTED) {
    sources->pending++;
    sources->pending_daemons +=
      holt_actor_is_daemon(actor->actor) && !call_only ? 1 : 0;
  }
}

/* A joiner needs its first copy from any member; a daemon may have more.  A
 * call-only member may be as new as the joiner, so its copy is not enough. */
static size_t
count_restoring(const struct holt_replica *replica)
{
  struct sources sources = { .synced = 0 };
  holt_replica_actors(replica, count_source, &sources);
  return sources.synced == 0 ? sources.pending : sources.pending_daemons;
}

/* restoring(Name) -> Members | {invalid, Reason}. */
ERL_NIF_TERM
nif_restoring(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  return nif_number_of(env, argv[0], NIF_MAP, count_restoring);
}

/* The flag spares later misses a reading of the clock. */
static uint64_t
new_for_ms(ErlNifEnv *env, struct nif_instance *instance)
{
  if (atomic_load_explicit(&instance->is_old, memory_order_relaxed)) {
    return 0;
  }
  const uint64_t age_ms = nif_now(env).mono_ms - instance->opened.mono_ms;
  if (age_ms < NEW_MS) {
    return NEW_MS - age_ms;
  }
  atomic_store_explicit(&instance->is_old, true, memory_order_relaxed);
  return 0;
}

/* See holt_nif:newness().  Under the lock. */
static ERL_NIF_TERM
newness(ErlNifEnv *env, struct nif_instance *instance)
{
  const uint64_t left_ms = new_for_ms(env, instance);
  if (left_ms > 0) {
    return enif_make_uint64(env, left_ms);
  }
  if (instance->kind != NIF_MAP) {
    return nif_atoms.alone;
  }
  if (holt_map_has_met(instance->replica)) {
    return nif_atoms.none;
  }
  return count_restoring(instance->replica) == 0 ? nif_atoms.alone
                                                 : enif_make_uint(env, 0);
}

/* newness(Name) -> Newness | {invalid, Reason}. */
ERL_NIF_TERM
nif_newness(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  struct nif_instance *const instance = nif_read_begin(env, argv[0]);
  if (instance == NULL) {
    return nif_invalid(env, nif_atoms.no_instance);
  }
  const ERL_NIF_TERM answer = newness(env, instance);
  nif_read_end(instance);
  return answer;
}

/* size_if_old(Name) -> {HasMet, N} | false | {invalid, Reason}. */
ERL_NIF_TERM
nif_size_if_old(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_read_begin_of(env, argv[0], NIF_MAP, &answer);
  if (instance == NULL) {
    return answer;
  }
  const struct holt_replica *const replica = instance->replica;
  answer = new_for_ms(env, instance) > 0
             ? nif_atoms.is_false
             : enif_make_tuple2(env, nif_boolean(holt_map_has_met(replica)),
                                enif_make_uint64(env, holt_map_count(replica)));
  nif_read_end(instance);
  return answer;
}

/* As in read/2, large values are left to the caller.  `again` is the NIF. */
static ERL_NIF_TERM
get_entry(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[], nif_fn again)
{
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_MAP, argc, argv, "get", again, &answer)) {
    return answer;
  }
  if (!nif_read_lock(call.instance)) {
    return nif_call_closed(&call);
  }
  struct holt_view view;
  struct nif_values values = { .terms = true };
  ERL_NIF_TERM parts[PAIR_PARTS_MAX];
  const bool found =
    holt_map_get(call.instance->replica, holt_key_bytes(&call.key),
                 holt_key_size(&call.key), &view);
  const bool heavy = found && nif_too_heavy(view.value_size);
  if (!found) {
    answer = again == nif_find ? newness(env, call.instance) : nif_atoms.none;
  } else if (!heavy) {
    answer = nif_entry(env, &values, &view, parts, 0);
  }
  nif_read_unlock(call.instance);
  nif_call_end(&call);
  return heavy ? nif_go_dirty(env, "get", again, argc, argv) : answer;
}

/* get(Name, Key) ->
 *     {Value} | {ValueBin, encoded} | none | {invalid, Reason}. */
ERL_NIF_TERM
nif_get(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return get_entry(env, argc, argv, nif_get);
}

/* find(Name, Key) -> as get/2, but a miss returns as newness/1. */
ERL_NIF_TERM
nif_find(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return get_entry(env, argc, argv, nif_find);
}

static bool
list_pair(void *user, const struct holt_view *view)
{
  struct nif_list *const list = user;
  ERL_NIF_TERM parts[PAIR_PARTS_MAX];
  if (nif_scan_is_full(list, view)) {
    list->heavy = true;
  } else if (nif_term_of(list->env, view->key, view->key_size, &parts[0])) {
    nif_list_add(list, nif_entry(list->env, &list->values, view, parts, 1));
    list->bytes += view->value_size;
  }
  return true;
}

static uint64_t
scan_step(struct nif_scan *scan, uint64_t cursor)
{
  return holt_map_scan(scan->list.instance->replica, cursor, list_pair,
                       &scan->list);
}

/* pairs(Name, Cursor, all | terms) ->
 *     {[{Key, ValueBin}], NextCursor | done} | {invalid, Reason}; terms: the
 *     value, and the list or {mixed, [{Key, Value} |
 *     {Key, ValueBin, encoded}]}.
 *
 * From the cursor on, at a dirty scheduler, if there is a heavy value. */
ERL_NIF_TERM
nif_pairs(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  ErlNifUInt64 cursor;
  if (enif_get_uint64(env, argv[1], &cursor) == 0 || cursor > UINT32_MAX ||
      (argv[2] != nif_atoms.all && argv[2] != nif_atoms.terms)) {
    return enif_make_badarg(env);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_instance_of(env, argv[0], NIF_MAP, &answer);
  if (instance == NULL) {
    return answer;
  }
  struct nif_scan scan = { .step = scan_step };
  nif_list_init(&scan.list, env, instance);
  scan.list.values.terms = argv[2] == nif_atoms.terms;
  answer =
    nif_scan_answer(&scan, instance, cursor, "pairs", nif_pairs, argc, argv);
  nif_instance_put(instance);
  return answer;
}

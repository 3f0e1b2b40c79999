/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_group.h"

#include "nif_atoms.h"
#include "nif_call.h"
#include "nif_info.h"

/* Rows that are looked at in one go, under the lock for reading. */
#define ROWS_FEW SLICE_NAMES

/*--------------------------------------------------------------------
 * Lists */

struct visit {
  struct nif_list list;
  bool pids;
  size_t left; /* So many more are wanted, */
  size_t room; /* and may be looked at. */
};

/* Whoever writes to a process need not know whether it is alive. */
static bool
add_pid(struct nif_list *list, const struct holt_view *view)
{
  ERL_NIF_TERM pid;
  if (nif_view_pid(list->env, view, &pid)) {
    nif_list_add(list, pid);
  }
  return true;
}

static bool
list_row(void *user, const struct holt_view *view)
{
  struct visit *const visit = user;
  if (visit->left == 0 || visit->room == 0) {
    return false;
  }
  visit->room--;
  struct nif_list *const list = &visit->list;
  const size_t before = list->count;
  const bool more =
    visit->pids ? add_pid(list, view) : nif_list_entry(list, view);
  visit->left -= list->count - before;
  return more;
}

static void
visit_init(struct visit *visit, const struct nif_call *call,
           const struct nif_rows_wanted *wanted, size_t room)
{
  *visit =
    (struct visit){ .pids = wanted->pids, .left = wanted->max, .room = room };
  nif_list_init(&visit->list, call->env, call->instance);
  visit->list.values.terms = wanted->terms;
}

/* The rows, if they are few: without a tour, which would need the lock alone.
 * False: they are not, but *count; else *rv is as after a tour. */
static bool
list_few(const struct nif_call *call, const struct nif_rows_wanted *wanted,
         struct visit *visit, size_t *count, int *rv)
{
  const uint8_t *const key = holt_key_bytes(&call->key);
  const size_t key_size = holt_key_size(&call->key);
  const struct holt_replica *const replica = call->instance->replica;
  visit_init(visit, call, wanted, ROWS_FEW);
  if (!nif_read_lock(call->instance)) {
    *rv = HOLT_ERR_NOT_FOUND;
    return true;
  }
  *count =
    holt_replica_members(replica, key, key_size, wanted->own, NULL, NULL);
  const bool few = *count <= ROWS_FEW || wanted->max <= ROWS_FEW;
  if (few) {
    (void)holt_replica_members(replica, key, key_size, wanted->own, list_row,
                               visit);
  }
  nif_read_unlock(call->instance);
  *rv = 0;
  return few && !visit->list.heavy && (*count <= ROWS_FEW || visit->left == 0);
}

ERL_NIF_TERM
nif_rows_answer(struct nif_call *call, const struct nif_rows_wanted *wanted,
                const char *name, nif_fn fn, int argc,
                const ERL_NIF_TERM argv[])
{
  struct visit visit = { .left = 0 };
  size_t count = 0;
  int rv = 0;
  if (!list_few(call, wanted, &visit, &count, &rv)) {
    const size_t expected = count < wanted->max ? count : wanted->max;
    if (expected >= TOUR_NAMES && nif_on_normal_scheduler()) {
      nif_call_end(call);
      return nif_go_dirty(call->env, name, fn, argc, argv);
    }
    visit_init(&visit, call, wanted, SIZE_MAX);
    rv = nif_tour_key(&visit.list, call, wanted->own, list_row, &visit);
  }
  nif_call_end(call);
  return nif_list_answer(&visit.list, rv, name, fn, argc, argv);
}

/* all | own. */
static bool
whose_of(ERL_NIF_TERM term, struct nif_rows_wanted *wanted)
{
  wanted->own = term == nif_atoms.own;
  return wanted->own || term == nif_atoms.all;
}

/* entries(Name, Key, all | own, Max) -> what read/2 answers: at most so many
 * rows; own: of those that this member has registered. */
ERL_NIF_TERM
nif_some_entries(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_rows_wanted wanted = { .terms = true };
  ErlNifUInt64 max;
  if (!whose_of(argv[2], &wanted) || enif_get_uint64(env, argv[3], &max) == 0) {
    return enif_make_badarg(env);
  }
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_NAMES, argc, argv, "entries",
                      nif_some_entries, &answer)) {
    return answer;
  }
  wanted.max = max < SIZE_MAX ? (size_t)max : SIZE_MAX;
  return nif_rows_answer(&call, &wanted, "entries", nif_some_entries, argc,
                         argv);
}

/* pids(Name, Key, all | own) -> [Pid] | {invalid, Reason}. */
ERL_NIF_TERM
nif_pids(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_rows_wanted wanted = { .pids = true, .max = SIZE_MAX };
  if (!whose_of(argv[2], &wanted)) {
    return enif_make_badarg(env);
  }
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_NAMES, argc, argv, "pids", nif_pids,
                      &answer)) {
    return answer;
  }
  return nif_rows_answer(&call, &wanted, "pids", nif_pids, argc, argv);
}

/*--------------------------------------------------------------------
 * One process */

/* It may have been registered by another member on its node. */
static bool
find_row(const struct nif_call *call, ERL_NIF_TERM pid,
         const struct nif_process *process, struct holt_view *view)
{
  ErlNifPid local;
  const bool found = (enif_get_local_pid(call->env, pid, &local) != 0 &&
                      nif_call_find_own(call, &local, view)) ||
                     holt_replica_member_afar(
                       call->instance->replica, holt_key_bytes(&call->key),
                       holt_key_size(&call->key), &process->process, view);
  return found && nif_view_found(call->env, call->instance, view);
}

/* The call, read-locked, and the process argv[2]; else *answer says why not. */
static bool
begin_one(struct nif_call *call, struct nif_process *process, ErlNifEnv *env,
          int argc, const ERL_NIF_TERM argv[], const char *name, nif_fn fn,
          ERL_NIF_TERM *answer)
{
  if (!nif_process_of(env, argv[2], process)) {
    *answer = enif_make_badarg(env);
    return false;
  }
  if (!nif_call_begin(call, env, NIF_NAMES, argc, argv, name, fn, answer)) {
    return false;
  }
  if (!nif_read_lock(call->instance)) {
    *answer = nif_call_closed(call);
    return false;
  }
  return true;
}

/* entry(Name, Key, Pid) -> what read/2 answers, of this process alone: its
 * youngest row, whoever has registered it. */
ERL_NIF_TERM
nif_one_entry(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_call call;
  struct nif_process process;
  ERL_NIF_TERM answer;
  if (!begin_one(&call, &process, env, argc, argv, "entry", nif_one_entry,
                 &answer)) {
    return answer;
  }
  const struct nif_rows_wanted wanted = { .terms = true, .max = 1 };
  struct visit visit;
  struct holt_view view;
  visit_init(&visit, &call, &wanted, 1);
  if (find_row(&call, argv[2], &process, &view)) {
    (void)list_row(&visit, &view);
  }
  nif_read_unlock(call.instance);
  nif_call_end(&call);
  return nif_list_answer(&visit.list, visit.list.heavy ? NIF_NEEDS_DIRTY : 0,
                         "entry", nif_one_entry, argc, argv);
}

/* has(Name, Key, Pid) -> boolean() | {invalid, Reason}. */
ERL_NIF_TERM
nif_has(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_call call;
  struct nif_process process;
  ERL_NIF_TERM answer;
  if (!begin_one(&call, &process, env, argc, argv, "has", nif_has, &answer)) {
    return answer;
  }
  struct holt_view view;
  const bool found = find_row(&call, argv[2], &process, &view);
  nif_read_unlock(call.instance);
  nif_call_end(&call);
  return found ? nif_atoms.is_true : nif_atoms.is_false;
}

/*--------------------------------------------------------------------
 * Where they are */

static void
list_member(void *user, const struct holt_member *member, bool own,
            size_t count)
{
  struct nif_list *const list = user;
  ErlNifEnv *const env = list->env;
  nif_list_add(list, enif_make_tuple2(
                       env, own ? nif_atoms.own : nif_member_term(env, member),
                       enif_make_uint64(env, count)));
}

/* spread(Name, Key) -> [{own | Member, Count}] | {invalid, Reason}: who has
 * registered how many of the rows. */
ERL_NIF_TERM
nif_spread(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_NAMES, argc, argv, "spread", nif_spread,
                      &answer)) {
    return answer;
  }
  if (!nif_read_lock(call.instance)) {
    return nif_call_closed(&call);
  }
  struct nif_list list;
  nif_list_init(&list, env, call.instance);
  holt_replica_spread(call.instance->replica, holt_key_bytes(&call.key),
                      holt_key_size(&call.key), list_member, &list);
  nif_read_unlock(call.instance);
  nif_call_end(&call);
  return list.list;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_settling.h"

#include <holt/children.h>

#include "nif_atoms.h"
#include "nif_call.h"

/* A function of an instance and a key, which only reads. */
struct keyed {
  const char *name;
  ERL_NIF_TERM (*nif)(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
  enum nif_kind kind;
  ERL_NIF_TERM (*read)(const struct nif_call *call, uint64_t argument);
  uint64_t argument;
};

static ERL_NIF_TERM
read_key(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[],
         const struct keyed *keyed)
{
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, keyed->kind, argc, argv, keyed->name,
                      keyed->nif, &answer)) {
    return answer;
  }
  if (!nif_read_lock(call.instance)) {
    return nif_call_closed(&call);
  }
  answer = keyed->read(&call, keyed->argument);
  nif_read_unlock(call.instance);
  nif_call_end(&call);
  return answer;
}

/*--------------------------------------------------------------------
 * Supervisors */

/* children_settle(Name) -> Round | {invalid, Reason}. */
ERL_NIF_TERM
nif_children_settle(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ERL_NIF_TERM answer;
  struct nif_instance *const instance = nif_write_begin(
    env, nif_instance_of(env, argv[0], NIF_CHILDREN, &answer), &answer);
  if (instance == NULL) {
    return answer;
  }
  const uint64_t round = holt_children_settle(instance->replica);
  nif_write_end(env, instance);
  return enif_make_uint64(env, round);
}

/* children_settlement(Name) ->
 *     {Settled, Check, IsAway, IsReunited} | {invalid, Reason}. */
ERL_NIF_TERM
nif_children_settlement(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_read_begin_of(env, argv[0], NIF_CHILDREN, &answer);
  if (instance == NULL) {
    return answer;
  }
  struct holt_settlement settlement;
  holt_children_settlement(instance->replica, &settlement);
  nif_read_end(instance);
  return enif_make_tuple4(env, enif_make_uint64(env, settlement.settled),
                          enif_make_uint64(env, settlement.check),
                          nif_boolean(settlement.away),
                          nif_boolean(settlement.reunited));
}

static ERL_NIF_TERM
read_verdict(const struct nif_call *call, uint64_t unused)
{
  (void)unused;
  const ERL_NIF_TERM verdicts[] = {
    [HOLT_VERDICT_STAYS] = nif_atoms.stays,
    [HOLT_VERDICT_SUSPECT] = nif_atoms.suspect,
    [HOLT_VERDICT_LOST] = nif_atoms.lost,
    [HOLT_VERDICT_UNDECIDED] = nif_atoms.undecided,
    [HOLT_VERDICT_UNRECORDED] = nif_atoms.unrecorded,
    [HOLT_VERDICT_SUPERSEDED] = nif_atoms.superseded
  };
  return verdicts[holt_child_verdict(call->instance->replica,
                                     holt_key_bytes(&call->key),
                                     holt_key_size(&call->key))];
}

/* child_verdict(Name, Id) -> Verdict | {invalid, Reason}. */
ERL_NIF_TERM
nif_child_verdict(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  const struct keyed keyed = { "child_verdict", nif_child_verdict, NIF_CHILDREN,
                               read_verdict, 0 };
  return read_key(env, argc, argv, &keyed);
}

static ERL_NIF_TERM
read_unsettled(const struct nif_call *call, uint64_t unused)
{
  (void)unused;
  const struct holt_replica *const replica = call->instance->replica;
  struct holt_child child;
  return nif_boolean(holt_child_get(replica, holt_key_bytes(&call->key),
                                    holt_key_size(&call->key), &child) &&
                     holt_child_is_unsettled(replica, &child));
}

/* child_is_unsettled(Name, Id) -> boolean() | {invalid, Reason}. */
ERL_NIF_TERM
nif_child_is_unsettled(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  const struct keyed keyed = { "child_is_unsettled", nif_child_is_unsettled,
                               NIF_CHILDREN, read_unsettled, 0 };
  return read_key(env, argc, argv, &keyed);
}

/*--------------------------------------------------------------------
 * Maps */

/* catch_up(Name) -> Seq | {invalid, Reason}. */
ERL_NIF_TERM
nif_catch_up(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ERL_NIF_TERM answer;
  struct nif_instance *const instance = nif_write_begin(
    env, nif_instance_of(env, argv[0], NIF_MAP, &answer), &answer);
  if (instance == NULL) {
    return answer;
  }
  const struct holt_time now = nif_now(env);
  uint64_t seq;
  const int rv = holt_map_catch_up(instance->replica, &now, &seq);
  nif_write_end(env, instance);
  return rv == 0 ? enif_make_uint64(env, seq)
                 : nif_invalid(env, nif_atoms.no_memory);
}

/* caught_up(Name, Seq) -> boolean() | {invalid, Reason}. */
ERL_NIF_TERM
nif_caught_up(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ErlNifUInt64 seq;
  if (enif_get_uint64(env, argv[1], &seq) == 0) {
    return enif_make_badarg(env);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_read_begin_of(env, argv[0], NIF_MAP, &answer);
  if (instance == NULL) {
    return answer;
  }
  answer = nif_boolean(holt_map_caught_up(instance->replica, seq));
  nif_read_end(instance);
  return answer;
}

/* map_mark(Name) -> Mark | {invalid, Reason}. */
ERL_NIF_TERM
nif_map_mark(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_read_begin_of(env, argv[0], NIF_MAP, &answer);
  if (instance == NULL) {
    return answer;
  }
  answer = enif_make_uint64(env, holt_map_mark(instance->replica, NULL, 0));
  nif_read_end(instance);
  return answer;
}

static ERL_NIF_TERM
read_mark(const struct nif_call *call, uint64_t unused)
{
  (void)unused;
  return enif_make_uint64(call->env, holt_map_mark(call->instance->replica,
                                                   holt_key_bytes(&call->key),
                                                   holt_key_size(&call->key)));
}

/* key_mark(Name, Key) -> Mark | {invalid, Reason}. */
ERL_NIF_TERM
nif_key_mark(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  const struct keyed keyed = { "key_mark", nif_key_mark, NIF_MAP, read_mark,
                               0 };
  return read_key(env, argc, argv, &keyed);
}

static ERL_NIF_TERM
read_missed(const struct nif_call *call, uint64_t mark)
{
  return nif_boolean(holt_map_has_missed(call->instance->replica,
                                         holt_key_bytes(&call->key),
                                         holt_key_size(&call->key), mark));
}

/* has_missed(Name, Key, Mark) -> boolean() | {invalid, Reason}. */
ERL_NIF_TERM
nif_has_missed(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  ErlNifUInt64 mark;
  if (enif_get_uint64(env, argv[2], &mark) == 0) {
    return enif_make_badarg(env);
  }
  const struct keyed keyed = { "has_missed", nif_has_missed, NIF_MAP,
                               read_missed, mark };
  return read_key(env, argc, argv, &keyed);
}

/*--------------------------------------------------------------------
 * Pauses */

/* stay_awake(UntilMs, UntilOsMs) -> ok.  UntilMs is Erlang's monotonic time. */
ERL_NIF_TERM
nif_stay_awake(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ErlNifSInt64 until_ms;
  ErlNifUInt64 until_os_ms;
  if (enif_get_int64(env, argv[0], &until_ms) == 0 ||
      enif_get_uint64(env, argv[1], &until_os_ms) == 0) {
    return enif_make_badarg(env);
  }
  /* In this order, a pause between the two readings shortens the time. */
  const uint64_t now_ms = nif_now(env).mono_ms;
  const ErlNifTime erlang_ms = enif_monotonic_time(ERL_NIF_MSEC);
  const uint64_t left_ms = (uint64_t)until_ms - (uint64_t)erlang_ms;
  nif_set_awake(env, until_ms > erlang_ms ? now_ms + left_ms : 0, until_os_ms);
  return nif_atoms.ok;
}

/* is_awake() -> boolean(). */
ERL_NIF_TERM
nif_is_awake(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  (void)argv;
  return nif_boolean(nif_is_awake_at(env, nif_now(env).mono_ms));
}

/* children_hold_writes(Name) -> boolean() | {invalid, Reason}. */
ERL_NIF_TERM
nif_children_hold_writes(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_read_begin_of(env, argv[0], NIF_CHILDREN, &answer);
  if (instance == NULL) {
    return answer;
  }
  answer = nif_boolean(holt_children_hold_writes(instance->replica));
  nif_read_end(instance);
  return answer;
}

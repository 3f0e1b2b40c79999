/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_admission.h"

#include "nif_atoms.h"
#include "nif_call.h"
#include "nif_instance.h"

/* Returns the registry, locked; or NULL and the answer. */
static struct nif_instance *
begin(ErlNifEnv *env, ERL_NIF_TERM name, ERL_NIF_TERM *answer)
{
  struct nif_instance *const instance =
    nif_instance_of(env, name, NIF_NAMES, answer);
  if (instance != NULL && !nif_lock(instance)) {
    nif_instance_put(instance);
    *answer = nif_invalid(env, nif_atoms.no_instance);
    return NULL;
  }
  return instance;
}

static ERL_NIF_TERM
finish(ErlNifEnv *env, struct nif_instance *instance)
{
  nif_unlock_wake(env, instance);
  nif_instance_put(instance);
  return nif_atoms.ok;
}

/* require_admission(Name, LimitMs) -> ok | {invalid, Reason}. */
ERL_NIF_TERM
nif_require_admission(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  unsigned limit_ms;
  if (enif_get_uint(env, argv[1], &limit_ms) == 0) {
    return enif_make_badarg(env);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance = begin(env, argv[0], &answer);
  if (instance == NULL) {
    return answer;
  }
  holt_replica_require_admission(instance->replica, limit_ms);
  return finish(env, instance);
}

/* admission(Name, Actor) -> Ticket | none | {invalid, Reason}. */
ERL_NIF_TERM
nif_admission(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ErlNifUInt64 actor;
  if (enif_get_uint64(env, argv[1], &actor) == 0) {
    return enif_make_badarg(env);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_read_begin_of(env, argv[0], NIF_NAMES, &answer);
  if (instance == NULL) {
    return answer;
  }
  const uint64_t ticket = holt_replica_admission(instance->replica, actor);
  nif_read_end(instance);
  return ticket == 0 ? nif_atoms.none : enif_make_uint64(env, ticket);
}

/* admit(Name, Actor, Ticket, Seq) -> ok | {invalid, Reason}. */
ERL_NIF_TERM
nif_admit(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ErlNifUInt64 actor;
  ErlNifUInt64 ticket;
  ErlNifUInt64 seq;
  if (enif_get_uint64(env, argv[1], &actor) == 0 ||
      enif_get_uint64(env, argv[2], &ticket) == 0 ||
      enif_get_uint64(env, argv[3], &seq) == 0) {
    return enif_make_badarg(env);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance = begin(env, argv[0], &answer);
  if (instance == NULL) {
    return answer;
  }
  const struct holt_time now = nif_now(env);
  holt_replica_admit(instance->replica, &now, actor, ticket, seq);
  return finish(env, instance);
}

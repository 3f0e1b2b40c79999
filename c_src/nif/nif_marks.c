/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_marks.h"

#include <holt/children.h>

#include "nif_atoms.h"
#include "nif_call.h"

static ERL_NIF_TERM
term_of_error(ErlNifEnv *env, int rv)
{
  switch (rv) {
  case HOLT_ERR_NOT_FOUND:
    return nif_error(env, nif_atoms.not_found);
  case HOLT_ERR_EXISTS:
    return nif_error(env, nif_atoms.exists);
  case HOLT_ERR_BUSY:
    return nif_error(env, nif_atoms.busy);
  case HOLT_ERR_TOO_LARGE:
    return nif_error(env, nif_atoms.too_large);
  default:
    return nif_invalid(env, nif_atoms.no_memory);
  }
}

typedef int (*write_fn)(struct holt_replica *replica,
                        const struct holt_time *now, const uint8_t *id,
                        size_t id_size, uint64_t token, uint64_t *seq);

/* Applies `change` to the child argv[1], with the token argv[2] if there is
 * one.  Returns {ok, Seq} | {error, Reason} | {invalid, Reason}. */
static ERL_NIF_TERM
write_mark(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[],
           const char *name, nif_fn fn, write_fn change)
{
  ErlNifUInt64 token = 0;
  if (argc > 2 && enif_get_uint64(env, argv[2], &token) == 0) {
    return enif_make_badarg(env);
  }
  struct nif_call call;
  ERL_NIF_TERM answer;
  if (!nif_call_begin(&call, env, NIF_CHILDREN, argc, argv, name, fn,
                      &answer)) {
    return answer;
  }
  if (!nif_lock_for_write(env, call.instance)) {
    return nif_call_closed(&call);
  }
  const struct holt_time now = nif_now(env);
  uint64_t seq = 0;
  const int rv = change(call.instance->replica, &now, holt_key_bytes(&call.key),
                        holt_key_size(&call.key), token, &seq);
  nif_unlock_wake(env, call.instance);
  nif_call_end(&call);
  return rv != 0
           ? term_of_error(env, rv)
           : enif_make_tuple2(env, nif_atoms.ok, enif_make_uint64(env, seq));
}

/* child_revoke(Name, Id, Token) ->
 *     {ok, Seq} | {error, too_large} | {invalid, Reason}. */
ERL_NIF_TERM
nif_child_revoke(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return write_mark(env, argc, argv, "child_revoke", nif_child_revoke,
                    holt_child_revoke);
}

/* child_end_revoked(Name, Id, Token) ->
 *     {ok, Seq} | {error, not_found | busy} | {invalid, Reason}. */
ERL_NIF_TERM
nif_child_end_revoked(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return write_mark(env, argc, argv, "child_end_revoked", nif_child_end_revoked,
                    holt_child_end_revoked);
}

static int
note_drop(struct holt_replica *replica, const struct holt_time *now,
          const uint8_t *id, size_t id_size, [[maybe_unused]] uint64_t token,
          uint64_t *seq)
{
  *seq = 0;
  return holt_child_note_drop(replica, now, id, id_size);
}

/* child_note_drop(Name, Id) -> {ok, 0} | {invalid, Reason}. */
ERL_NIF_TERM
nif_child_note_drop(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return write_mark(env, argc, argv, "child_note_drop", nif_child_note_drop,
                    note_drop);
}

static int
drop(struct holt_replica *replica, const struct holt_time *now,
     const uint8_t *id, size_t id_size, [[maybe_unused]] uint64_t token,
     uint64_t *seq)
{
  return holt_child_drop(replica, now, id, id_size, seq);
}

/* child_drop(Name, Id) ->
 *     {ok, Seq} | {error, not_found | exists} | {invalid, Reason}. */
ERL_NIF_TERM
nif_child_drop(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  return write_mark(env, argc, argv, "child_drop", nif_child_drop, drop);
}

/* child_was_dropped(Name, Actor, Seq) ->
 *     boolean() | {error, busy} | {invalid, Reason}. */
ERL_NIF_TERM
nif_child_was_dropped(ErlNifEnv *env, [[maybe_unused]] int argc,
                      const ERL_NIF_TERM argv[])
{
  ErlNifUInt64 actor;
  ErlNifUInt64 seq;
  if (enif_get_uint64(env, argv[1], &actor) == 0 ||
      enif_get_uint64(env, argv[2], &seq) == 0) {
    return enif_make_badarg(env);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_read_begin_of(env, argv[0], NIF_CHILDREN, &answer);
  if (instance == nullptr) {
    return answer;
  }
  const int rv = holt_child_was_dropped(instance->replica, actor, seq);
  nif_read_end(instance);
  if (rv == HOLT_ERR_BUSY) {
    return term_of_error(env, rv);
  }
  return rv == 0 ? nif_atoms.is_true : nif_atoms.is_false;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Answers the calls with which other members change the names of programs, as
 * holt_requests.erl does on an Erlang node. */
#include "instance/view.h"
#include "socket/state.h"

struct call {
  struct server *server;
  struct instance *instance;
  struct dist_peer *peer;
  struct term_slice from;
  struct holt_etf_reader reader; /* At the arguments. */
  struct term_writer answer;     /* Stays empty if the answer comes later. */
};

static void
put_pair(struct call *call, const char *tag, const char *atom)
{
  term_put_tuple(&call->answer, 2);
  term_put_atom(&call->answer, tag);
  if (atom != NULL) {
    term_put_atom(&call->answer, atom);
  }
}

static void
put_own_version(void *user, const struct holt_actor_info *actor)
{
  if (actor->self) {
    term_put_uint(user, actor->actor);
    term_put_uint(user, actor->version);
  }
}

/* {Tag, Actor, Seq}: the caller waits until it has seen that version. */
static void
put_version(struct call *call, const char *tag)
{
  term_put_tuple(&call->answer, 3);
  term_put_atom(&call->answer, tag);
  holt_replica_actors(instance_replica(call->instance), put_own_version,
                      &call->answer);
}

/*--------------------------------------------------------------------
 * {claim, Key, Value, Pid, How} */

static bool
read_how(struct holt_etf_reader *reader, struct holt_registration *row)
{
  if (term_read_atom_is(reader, "new")) {
    return true;
  }
  row->flags = HOLT_REGISTER_REPLACES;
  return term_read_tuple(reader, 3) && term_read_atom_is(reader, "replace") &&
         term_read_uint(reader, &row->replaces_actor) &&
         term_read_uint(reader, &row->replaces_birth);
}

static void
put_refusal(struct call *call, const struct holt_registration *row, int error)
{
  struct holt_view holder;
  if (error == HOLT_ERR_EXISTS && row->flags == 0 &&
      holt_replica_find(instance_replica(call->instance), row->key,
                        row->key_size, &holder)) {
    put_pair(call, "error", NULL);
    put_pair(call, "already_registered", NULL);
    view_put_pid(&call->answer, &holder);
  } else if (error == HOLT_ERR_TOO_LARGE) {
    put_pair(call, "error", NULL);
    term_put_tuple(&call->answer, 3);
    term_put_atom(&call->answer, "too_large");
    term_put_uint(&call->answer, row->value_size);
    term_put_uint(&call->answer, instance_value_bytes_max(call->instance));
  } else if (error == HOLT_ERR_NOMEM) {
    put_pair(call, "invalid", "no_memory");
  } else {
    static const char *const reasons[HOLT_ERRORS_MAX] = {
      [-HOLT_ERR_EXISTS] = "changed",
      [-HOLT_ERR_NOT_FOUND] = "not_found",
      [-HOLT_ERR_DEAD] = "not_alive",
      [-HOLT_ERR_BUSY] = "no_quorum",
    };
    put_pair(call, "error",
             reasons[-error] != NULL ? reasons[-error] : "unsupported");
  }
}

static bool
serve_claim(struct call *call, const struct holt_key *key)
{
  struct holt_registration row = { .key = holt_key_bytes(key),
                                   .key_size = holt_key_size(key) };
  struct term_slice value;
  struct term_slice pid;
  uint64_t seq = 0;
  if (!term_read_binary(&call->reader, &value) ||
      !term_read_term(&call->reader, &pid) || !read_how(&call->reader, &row) ||
      (value.size > 0 &&
       (value.bytes[0] != TERM_VERSION ||
        holt_etf_check(value.bytes + 1, value.size - 1) != 0))) {
    return false;
  }
  row.value = value.bytes;
  row.value_size = value.size;
  struct program *const program = program_by_pid(call->server, pid);
  const int rv = program != NULL
                   ? names_claim(program, call->instance, row, &seq)
                   : HOLT_ERR_DEAD;
  if (rv == 0) {
    put_version(call, "ok");
  } else {
    put_refusal(call, &row, rv);
  }
  return true;
}

/*--------------------------------------------------------------------
 * {unregister, Key, Caller}; the caller's node has enforced owner_only */

static bool
serve_unregister(struct call *call, const struct holt_key *key)
{
  struct term_slice caller;
  struct holt_view holder;
  if (!term_read_term(&call->reader, &caller)) {
    return false;
  }
  struct program *program = program_by_pid(call->server, caller);
  if (instance_is_unique(call->instance) &&
      holt_replica_find(instance_edit(call->instance), holt_key_bytes(key),
                        holt_key_size(key), &holder)) {
    if (!holder.local) {
      put_pair(call, "remote", NULL);
      term_put_atom_bytes(&call->answer, holder.node, holder.node_size);
      return true;
    }
    program = program_by_id(call->server, holder.id);
  }
  const bool removed =
    program != NULL && names_remove(program, call->instance, key);
  put_version(call, removed ? "ok" : "none");
  return true;
}

/*--------------------------------------------------------------------
 * {await, {acked, Seq, all | quorum} | {seen, Node, Actor, Seq}, Ms} */

struct wait {
  struct pending pending; /* Its terms are From. */
  const struct instance *instance;
  uint64_t actor; /* 0: wait for acknowledgements. */
  uint64_t seq;
  bool majority;
};

static bool
is_over(const struct wait *wait)
{
  const struct holt_replica *const replica = instance_replica(wait->instance);
  struct holt_acks acks;
  if (wait->actor != 0) {
    return holt_replica_reached(replica, wait->actor, wait->seq);
  }
  if (wait->majority) {
    return holt_replica_majority_acked(replica, wait->seq);
  }
  holt_replica_acks(replica, wait->seq, &acks);
  return acks.acked == acks.members;
}

/* The caller has a timeout of its own. */
static bool
finish_wait(struct pending *pending, bool expired)
{
  static const uint8_t ok[] = { 119, 2, 'o', 'k' };
  const struct term_slice answer = term_slice(ok, sizeof ok);
  const bool over = is_over((const struct wait *)pending);
  if (over) {
    (void)dist_reply(pending->peer, SERVER_PUBLISHER,
                     term_writer_slice(&pending->terms), &answer, 1);
  }
  return over || expired;
}

static bool
read_condition(struct holt_etf_reader *reader, struct wait *wait)
{
  struct term_slice atom;
  if (term_read_tuple(reader, 4)) {
    return term_read_atom_is(reader, "seen") && term_read_atom(reader, &atom) &&
           term_read_uint(reader, &wait->actor) &&
           term_read_uint(reader, &wait->seq);
  }
  const bool ok =
    term_read_tuple(reader, 3) && term_read_atom_is(reader, "acked") &&
    term_read_uint(reader, &wait->seq) && term_read_atom(reader, &atom);
  wait->majority = ok && term_slice_is(atom, "quorum");
  return ok;
}

static bool
serve_await(struct call *call)
{
  struct wait condition = { .instance = call->instance };
  uint64_t timeout_ms = 0;
  if (!read_condition(&call->reader, &condition) ||
      !term_read_uint(&call->reader, &timeout_ms)) {
    return false;
  }
  struct wait *const wait = pending_new(call->server, call->peer, sizeof *wait,
                                        timeout_ms, finish_wait);
  if (wait != NULL) {
    wait->instance = condition.instance;
    wait->actor = condition.actor;
    wait->seq = condition.seq;
    wait->majority = condition.majority;
    term_put_slice(&wait->pending.terms, call->from);
    pending_poll(&wait->pending);
  }
  return true;
}

/*--------------------------------------------------------------------
 * Dispatch */

static bool
serve_with_key(struct call *call,
               bool (*serve)(struct call *call, const struct holt_key *key))
{
  struct term_slice term;
  struct holt_key key;
  if (!term_read_term(&call->reader, &term)) {
    return false;
  }
  const bool served =
    names_key(&key, call->instance, term) == 0 && serve(call, &key);
  holt_key_deinit(&key);
  return served;
}

static bool
serve(struct call *call)
{
  struct term_slice tag;
  struct term_slice pid;
  uint32_t arity = 0;
  if (!term_read_tuple_any(&call->reader, &arity) || arity == 0 ||
      !term_read_atom(&call->reader, &tag)) {
    return false;
  }
  if (arity == 5 && term_slice_is(tag, "claim")) {
    return serve_with_key(call, serve_claim);
  }
  if (arity == 3 && term_slice_is(tag, "unregister")) {
    return serve_with_key(call, serve_unregister);
  }
  if (arity == 3 && term_slice_is(tag, "await")) {
    return serve_await(call);
  }
  if (arity == 4 && term_slice_is(tag, "update")) {
    put_pair(call, "error", "unsupported"); /* The daemon cannot run a fun. */
    return true;
  }
  if (arity == 2 && term_slice_is(tag, "describe") &&
      term_read_term(&call->reader, &pid)) {
    term_put_atom(&call->answer, program_by_pid(call->server, pid) != NULL
                                   ? "unsupervised"
                                   : "dead");
    return true;
  }
  return false;
}

bool
server_answer(struct server *server, struct instance *instance,
              const struct dist_message *message)
{
  struct call call = { .server = server,
                       .instance = instance,
                       .peer = message->peer,
                       .reader = term_reader(message->payload) };
  if (!instance_is_typed(instance) ||
      instance_kind(instance) != INSTANCE_NAMES ||
      !term_read_tuple(&call.reader, 3) ||
      !term_read_atom_is(&call.reader, "$gen_call") ||
      !term_read_term(&call.reader, &call.from)) {
    return false;
  }
  term_writer_init(&call.answer, &server->mem, 0);
  const bool served = serve(&call);
  const struct term_slice answer = term_writer_slice(&call.answer);
  if (answer.size > 0 && call.answer.error == 0) {
    (void)dist_reply(call.peer, SERVER_PUBLISHER, call.from, &answer, 1);
  }
  term_writer_deinit(&call.answer);
  return served;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Carries the messages, calls and replies of programs to their destinations. */
#include "socket/state.h"

struct destination {
  struct dist_peer *peer; /* NULL: a process of this node. */
  struct term_slice to;   /* A pid, or the atom of a registered name. */
  bool by_name;
  size_t queued;
};

/* A server without gen_server may send {Tag, Reply} to the pid in From, which
 * is the program's.  In a relayed call, the tag is an alias of the process that
 * waits for the reply.  Returns whether the message has gone there. */
static bool
pass_to_relay(struct program *program, struct term_slice message)
{
  struct holt_etf_reader reader = term_reader(message);
  struct holt_etf_token ref;
  struct control control = { .op = CONTROL_ALIAS_SEND,
                             .from = term_writer_slice(&program->pid),
                             .payload = message };
  if (!term_read_tuple(&reader, 2)) {
    return false;
  }
  const struct term_slice tag =
    term_slice(reader.at, (size_t)(reader.end - reader.at));
  if (!control_alias(tag, &control.ref)) {
    return false;
  }
  reader = term_reader(control.ref);
  struct dist_peer *const peer =
    holt_etf_next(&reader, &ref) == 0
      ? dist_peer_by_node(program->server->config.dist, ref.node, ref.node_size)
      : NULL;
  if (peer == NULL || !dist_peer_is_beam(peer) ||
      holt_etf_check(message.bytes, message.size) != 0) {
    return false;
  }
  route_signal(program->server, peer, &control);
  return true;
}

void
route_deliver(struct server *server, uint32_t id, struct term_slice message)
{
  struct program *const program = program_by_id(server, id);
  if (id == SERVER_PUBLISHER) {
    publish_collect(server, message);
  } else if (program != NULL && !ties_take_reply(program, message) &&
             !pass_to_relay(program, message)) {
    program_send(program, SOCKET_MESSAGE, 0, &message, 1);
  }
}

void
route_signal(struct server *server, struct dist_peer *peer,
             const struct control *control)
{
  struct term_pid pid;
  if (server->stopped) {
    return;
  }
  if (peer != NULL) {
    /* A lost signal could leave a caller waiting for ever. */
    if (dist_signal(peer, control) == HOLT_ERR_NOMEM) {
      dist_hang_up(peer, "out of memory");
    }
  } else if (!term_is_pid(control->to, &pid) ||
             !dist_owns(server->config.dist, &pid)) {
    return;
  } else if (control->op == CONTROL_SEND) {
    route_deliver(server, pid.id, control->payload);
  } else {
    server_signal(server, NULL, pid.id, control);
  }
}

bool
route_admit(struct program *program, const struct request *request,
            size_t queued)
{
  if (queued <= CONGESTED_BYTES) {
    program->pushed_bytes = 0;
    return true;
  }
  if (request->id != 0) {
    program_refuse(
      program, request->id, SOCKET_BUSY,
      "the destination is not reading; over 4 MiB are queued for it");
    return false;
  }
  program->pushed_bytes +=
    program->pid.size + request->key.size + request->value.size;
  if (program->pushed_bytes > PROGRAM_PUSHED_BYTES_MAX) {
    program_drop(program, "it is flooding a destination that is not reading");
  }
  return program->exit_reason == NULL;
}

/* Fills in the way to destination->to on a node, or refuses the request. */
static bool
find_way(struct program *program, const struct request *request,
         struct term_slice node, struct destination *destination)
{
  const struct dist *const dist = program->server->config.dist;
  if (term_slice_is(node, dist_name(dist))) {
    const struct program *const target =
      program_by_pid(program->server, destination->to);
    if (target == NULL && request->op != SOCKET_REPLY) {
      program_refuse(program, request->id, SOCKET_NOT_FOUND,
                     "no such program is attached to this daemon");
      return false;
    }
    destination->queued = target != NULL ? target->connection.out.size : 0;
  } else {
    destination->peer = dist_peer_by_node(dist, node.bytes, node.size);
    if (destination->peer == NULL) {
      program_refuse(program, request->id, SOCKET_NO_CONNECTION,
                     "the daemon is not connected to %.*s", (int)node.size,
                     (const char *)node.bytes);
      return false;
    }
    destination->queued = dist_peer_queued(destination->peer);
  }
  return route_admit(program, request, destination->queued);
}

/* to is a pid or {Name, Node}. */
static bool
find_destination(struct program *program, const struct request *request,
                 struct term_slice to, struct destination *destination)
{
  struct holt_etf_reader reader = term_reader(to);
  struct term_slice name;
  struct term_pid pid;
  if (term_is_pid(to, &pid)) {
    destination->to = to;
    return find_way(program, request, pid.node, destination);
  }
  const bool is_pair = term_read_tuple(&reader, 2);
  const uint8_t *const start = reader.at;
  if (is_pair && term_read_atom(&reader, &name)) {
    destination->to = term_slice(start, (size_t)(reader.at - start));
    destination->by_name = true;
    if (term_read_atom(&reader, &name)) {
      return find_way(program, request, name, destination);
    }
  }
  program_refuse(
    program, request->id, SOCKET_BADARG,
    "without a registry, the destination must be a pid or {Name, Node}");
  return false;
}

static void
send_message(struct program *program, const struct destination *destination,
             struct term_slice message)
{
  const struct control control = {
    .op = destination->by_name ? CONTROL_REG_SEND : CONTROL_SEND,
    .from = term_writer_slice(&program->pid),
    .to = destination->to,
    .payload = message,
  };
  route_signal(program->server, destination->peer, &control);
}

static void
call(struct program *program, const struct request *request,
     const struct destination *destination)
{
  struct term_writer message;
  term_writer_init(&message, &program->server->mem, 0);
  term_put_tuple(&message, 3);
  term_put_atom(&message, "$gen_call");
  term_put_tuple(&message, 2);
  term_put_slice(&message, term_writer_slice(&program->pid));
  ties_put_ref(&message, program, request->id);
  term_put_slice(&message, request->value);
  if (message.error != 0) {
    program_refuse(program, request->id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
  } else if (program_by_pid(program->server, destination->to) == program) {
    program_refuse(program, request->id, SOCKET_BADARG,
                   "the destination is this program, which cannot call itself");
  } else if (ties_watch(program, request, destination->peer, destination->to,
                        TIES_DIRECT)) {
    send_message(program, destination, term_writer_slice(&message));
  }
  term_writer_deinit(&message);
}

static void
route_to(struct program *program, const struct request *request,
         struct term_slice to)
{
  struct destination destination = { .peer = NULL };
  if (!find_destination(program, request, to, &destination)) {
    return;
  }
  if (request->op == SOCKET_CALL) {
    call(program, request, &destination);
  } else if (request->op == SOCKET_SEND) {
    send_message(program, &destination, request->value);
    program_ok(program, request->id);
  } else if (ties_watch(program, request, destination.peer, destination.to,
                        TIES_DIRECT)) {
    program_ok(program, request->id);
  }
}

void
route_directly(struct program *program, const struct request *request)
{
  struct term_writer pid;
  term_writer_init(&pid, &program->server->mem, 0);
  if (request->instance.size == 0) {
    route_to(program, request, request->key);
  } else if (names_resolve(program, request, &pid)) {
    route_to(program, request, term_writer_slice(&pid));
  }
  term_writer_deinit(&pid);
}

struct dist_peer *
route_peer_of(const struct server *server, struct term_slice to)
{
  struct holt_etf_reader reader = term_reader(to);
  struct term_slice name;
  struct term_pid pid;
  const bool has_node =
    term_is_pid(to, &pid) ||
    (term_read_tuple(&reader, 2) && term_read_atom(&reader, &name) &&
     term_read_atom(&reader, &pid.node));
  return has_node ? dist_peer_by_node(server->config.dist, pid.node.bytes,
                                      pid.node.size)
                  : NULL;
}

bool
route_message(struct server *server, struct term_slice to,
              struct term_slice message)
{
  const struct control control = { .op = CONTROL_SEND,
                                   .to = to,
                                   .payload = message };
  struct term_pid pid;
  if (to.size == 0 || !term_is_pid(to, &pid)) {
    return false;
  }
  struct dist_peer *const peer = route_peer_of(server, to);
  route_signal(server, peer, &control);
  return peer != NULL || dist_owns(server->config.dist, &pid);
}

bool
route_is_congested(const struct server *server, struct term_slice to)
{
  if (to.size == 0) {
    return false;
  }
  const struct dist_peer *const peer = route_peer_of(server, to);
  const struct program *const program = program_by_pid(server, to);
  return (peer != NULL && dist_peer_queued(peer) > CONGESTED_BYTES) ||
         (program != NULL && program->connection.out.size > CONGESTED_BYTES);
}

static int
reply_locally(struct program *program, const struct destination *destination,
              struct term_slice tag, struct term_slice reply)
{
  struct term_writer message;
  term_writer_init(&message, &program->server->mem, 0);
  term_put_tuple(&message, 2);
  term_put_slice(&message, tag);
  term_put_slice(&message, reply);
  const int error = message.error;
  if (error == 0) {
    send_message(program, destination, term_writer_slice(&message));
  }
  term_writer_deinit(&message);
  return error;
}

void
route_reply(struct program *program, const struct request *request)
{
  struct destination destination = { .peer = NULL };
  struct holt_etf_reader from = term_reader(request->key);
  struct term_slice tag;
  struct term_pid pid;
  if (!term_read_tuple(&from, 2) || !term_read_term(&from, &destination.to) ||
      !term_is_pid(destination.to, &pid) || !term_read_term(&from, &tag)) {
    program_refuse(program, request->id, SOCKET_BADARG,
                   "from must be the {Pid, Tag} of a call");
    return;
  }
  if (!find_way(program, request, pid.node, &destination)) {
    return;
  }
  if (destination.peer != NULL && signals_hold_reply(program, request)) {
    program_ok(program, request->id);
    return;
  }
  const int rv = destination.peer == NULL
                   ? reply_locally(program, &destination, tag, request->value)
                   : dist_reply(destination.peer, program->id, request->key,
                                &request->value, 1);
  if (rv == HOLT_ERR_NOMEM) {
    program_drop(program, "the daemon has no memory for its reply");
  } else {
    program_ok(program, request->id);
  }
}

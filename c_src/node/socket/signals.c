/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps a program's replies and its exit behind its messages to a process.
 *
 * Such a signal is an errand in the lane of its receiver, so it depends on no
 * other process or node.  But the receiver may need the signal to finish a
 * start or a stop, for which the messages wait.  So the signals go ahead as
 * soon as the relay says that the trip waits, or refuses it.
 *
 * The errand's request is a SOCKET_REPLY, or a SOCKET_CLOSE.  That has the
 * receiver as its key, the reason as its value, and the reference of a monitor
 * in the place of the instance. */
#include "socket/lane.h"

bool
errand_is_signal(const struct errand *errand)
{
  return errand->request.op == SOCKET_REPLY ||
         errand->request.op == SOCKET_CLOSE;
}

static void
send_exit(struct server *server, uint32_t program, struct dist_peer *peer,
          const struct request *request)
{
  struct term_writer pid;
  term_writer_init(&pid, &server->mem, 0);
  dist_pid_encode(&pid, server->config.dist, program, 0);
  const struct control control = {
    .op = request->instance.size > 0 ? CONTROL_MONITOR_EXIT : CONTROL_EXIT,
    .from = term_writer_slice(&pid),
    .to = request->key,
    .ref = request->instance,
    .reason = request->value,
  };
  if (pid.error == 0) {
    route_signal(server, peer, &control);
  } else {
    dist_hang_up(peer, "out of memory");
  }
  term_writer_deinit(&pid);
}

static bool
read_receiver(const struct request *request, struct term_pid *pid)
{
  struct holt_etf_reader reader = term_reader(request->key);
  return (request->op == SOCKET_CLOSE || term_read_tuple(&reader, 2)) &&
         term_read_pid(&reader, pid);
}

void
signal_send(struct errand *errand)
{
  struct server *const server = errand->lane->server;
  const uint32_t program = errand->lane->program_id;
  const struct request *const request = &errand->request;
  struct term_pid pid;
  struct dist_peer *const peer =
    !server->stopped && read_receiver(request, &pid)
      ? dist_peer_by_node(server->config.dist, pid.node.bytes, pid.node.size)
      : NULL;
  if (peer != NULL && request->op == SOCKET_CLOSE) {
    send_exit(server, program, peer, request);
  } else if (peer != NULL && dist_reply(peer, program, request->key,
                                        &request->value, 1) == HOLT_ERR_NOMEM) {
    dist_hang_up(peer, "out of memory");
  }
  errand_free(errand);
}

bool
signal_is_fenced(const struct errand *errand)
{
  struct program *const program = errand->lane->program;
  struct term_pid pid;
  return errand->request.op == SOCKET_REPLY && program != NULL &&
         read_receiver(&errand->request, &pid) &&
         fence_holds_reply(program,
                           dist_peer_by_node(program->server->config.dist,
                                             pid.node.bytes, pid.node.size),
                           errand->serial);
}

void
signals_go_ahead(struct lane *lane)
{
  list_each(link, &lane->waiting)
  {
    if (errand_is_signal(errand_at(link))) {
      signal_send(errand_at(link));
    }
  }
}

/* An entity's casts wait in a queue until it has handled earlier ones. */
static bool
hold(struct server *server, uint32_t program, const struct request *request)
{
  struct term_pid pid;
  struct lane *const lane = !server->stopped && read_receiver(request, &pid)
                              ? lane_of_process(server, program, &pid)
                              : NULL;
  if (lane == NULL || !lane->has_had_message ||
      (lane->trip.relay != NULL && lane->trip.is_waiting) ||
      lane->absence != ABSENCE_NONE ||
      (lane->instance != NULL &&
       names_are_entity_ids(server, lane->instance)) ||
      !lane_add(lane, request)) {
    return false;
  }
  if (lane->trip.relay != NULL) {
    trip_hurry(lane);
  }
  return true;
}

/* The caller may go on to ask a process that the program has sent a message. */
static bool
hold_at_fence(struct program *program, const struct request *reply)
{
  struct server *const server = program->server;
  struct term_pid pid;
  if (!read_receiver(reply, &pid) ||
      !fence_holds_reply(
        program,
        dist_peer_by_node(server->config.dist, pid.node.bytes, pid.node.size),
        UINT64_MAX) ||
      lane_of_process(server, program->id, &pid) != NULL) {
    return false;
  }
  struct lane *const lane = lane_for_process(program, &pid);
  if (lane == NULL) {
    return false;
  }
  lane->has_had_message = true; /* The next signal follows this one. */
  return lane_add(lane, reply);
}

bool
signals_hold_reply(struct program *program, const struct request *request)
{
  const struct request reply = { .op = SOCKET_REPLY,
                                 .key = request->key,
                                 .value = request->value };
  return !list_is_empty(&program->lanes) &&
         (hold(program->server, program->id, &reply) ||
          hold_at_fence(program, &reply));
}

void
signals_send_exit(struct server *server, uint32_t program,
                  struct dist_peer *peer, const struct control *control)
{
  struct request request = { .op = SOCKET_CLOSE,
                             .key = control->to,
                             .value = control->reason };
  if (control->op == CONTROL_MONITOR_EXIT) {
    request.instance = control->ref;
  }
  if (peer == NULL || !lanes_exist(server, program) ||
      !hold(server, program, &request)) {
    route_signal(server, peer, control);
  }
}

void
signals_refuse_tie(struct server *server, uint32_t program,
                   struct dist_peer *peer, const struct control *control)
{
  static const uint8_t noproc[] = "\x77\x06noproc";
  const struct control answer = {
    .op = control->op == CONTROL_LINK ? CONTROL_EXIT : CONTROL_MONITOR_EXIT,
    .from = control->to,
    .to = control->from,
    .ref = control->ref,
    .reason = term_slice(noproc, sizeof noproc - 1),
  };
  if (control->op == CONTROL_LINK || control->op == CONTROL_MONITOR) {
    signals_send_exit(server, program, peer, &answer);
  }
}

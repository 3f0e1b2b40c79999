/* SPDX-License-Identifier: Apache-2.0 */
#include "api/calls.h"

#include <stdio.h>
#include <string.h>

#include <holt/key.h>

#include "api/declared.h"
#include "api/watch.h"
#include "base/relay_hints.h"
#include "dist/control.h"
#include "instance/child.h"
#include "instance/singleton.h"

#define RELAY_NAME "holt_relay"
/* The relay finds singletons under the free keys of this instance. */
#define DEFAULT_INSTANCE "holt_default"
/* A relay gets this long to report why an entity or a singleton is late. */
#define REPORT_MS 500u

static const char relay_atom[] = "\x77\x0a" RELAY_NAME;

static void on_timer(uv_timer_t *timer);

/*--------------------------------------------------------------------
 * Slots */

bool
calls_own_process(uint32_t id)
{
  return id >= CALLS_FIRST_PROCESS && id - CALLS_FIRST_PROCESS < CALLS_MAX;
}

static uint32_t
process_of(const struct calls *calls, const struct pending_call *call)
{
  return CALLS_FIRST_PROCESS + (uint32_t)(call - calls->slots);
}

static void
schedule(struct calls *calls)
{
  const uint64_t now_ms = uv_now(calls->timer.loop);
  uint64_t first_ms = UINT64_MAX;
  for (size_t i = 0; i < CALLS_MAX; i++) {
    const struct pending_call *const call = &calls->slots[i];
    if (call->number != 0 && call->deadline_ms < first_ms) {
      first_ms = call->deadline_ms;
    }
  }
  if (first_ms != UINT64_MAX) {
    (void)uv_timer_start(&calls->timer, on_timer,
                         first_ms > now_ms ? first_ms - now_ms : 0, 0);
  }
}

static void
unwatch(struct pending_call *call)
{
  if (call->peer != NULL) {
    dist_demonitor(call->peer, call->monitor);
    call->peer = NULL;
  }
}

static void
release(struct pending_call *call)
{
  unwatch(call);
  term_writer_deinit(&call->from);
  term_writer_deinit(&call->request);
  call->number = 0;
}

/* Frees the answer. */
static void
finish(struct calls *calls, struct pending_call *call,
       struct term_writer *answer)
{
  const struct caller caller = { .peer = call->caller,
                                 .process = calls->process,
                                 .from = term_writer_slice(&call->from) };
  if (answer->error == HOLT_ERR_TOO_LARGE) {
    term_writer_deinit(answer);
    commands_put_error(answer, "too_large",
                       "the reply exceeds the 32 MiB that holtd passes on");
  }
  (void)commands_reply(&caller, answer);
  term_writer_deinit(answer);
  release(call);
}

static void
put_result(struct term_writer *answer, const char *status,
           struct term_slice term)
{
  term_put_tuple(answer, 2);
  term_put_atom(answer, status);
  term_put_slice(answer, term);
}

/*--------------------------------------------------------------------
 * Sending */

static void
put_sender(struct term_writer *message, const struct calls *calls,
           const struct pending_call *call)
{
  dist_pid_encode(message, calls->dist, process_of(calls, call), 0);
  watch_put_ref(message, calls->dist, call->number);
}

static void
put_cast(struct term_writer *message, struct term_slice request)
{
  put_result(message, "$gen_cast", request);
}

/* Monitors a pid or the relay's name, and sends it the message, which is freed.
 * Returns false after writing a refusal. */
static bool
transmit(struct calls *calls, struct pending_call *call, struct dist_peer *peer,
         struct term_slice to, struct term_writer *message,
         struct term_writer *answer)
{
  const uint32_t process = process_of(calls, call);
  const struct term_slice payload = term_writer_slice(message);
  int rv = message->error;
  rv = rv != 0 ? rv : dist_monitor(peer, process, to, &call->monitor);
  if (rv == 0) {
    call->peer = peer;
    rv = call->is_relayed
           ? dist_send_to_name(peer, process, RELAY_NAME, &payload, 1)
           : dist_send_to_pid(peer, to, &payload, 1);
  }
  term_writer_deinit(message);
  if (rv != 0) {
    commands_put_error(answer, "not_ready", holt_error_text(rv));
  }
  return rv == 0;
}

/* Returns whether an answer is to be awaited.  Otherwise it is written. */
static bool
send_directly(struct calls *calls, struct pending_call *call,
              const struct term_pid *pid, struct term_slice request,
              struct term_writer *answer)
{
  if (dist_owns(calls->dist, pid)) {
    term_put_tuple(answer, 2);
    term_put_atom(answer, "local");
    term_put_pid(answer, pid);
    return false;
  }
  struct dist_peer *const peer =
    dist_peer_by_node(calls->dist, pid->node.bytes, pid->node.size);
  if (peer == NULL) {
    commands_put_error(answer, "not_ready",
                       "the daemon is not connected to the process's node");
    return false;
  }
  struct term_writer to;
  struct term_writer message;
  term_writer_init(&to, calls->mem, 0);
  term_writer_init(&message, calls->mem, 0);
  term_put_pid(&to, pid);
  if (call->is_cast) {
    put_cast(&message, request);
  } else {
    term_put_tuple(&message, 3);
    term_put_atom(&message, "$gen_call");
    term_put_tuple(&message, 2);
    put_sender(&message, calls, call);
    term_put_slice(&message, request);
  }
  message.error = to.error != 0 ? to.error : message.error;
  call->is_relayed = false;
  const bool sent =
    transmit(calls, call, peer, term_writer_slice(&to), &message, answer);
  term_writer_deinit(&to);
  if (sent && call->is_cast) {
    term_put_tuple(answer, 2);
    term_put_atom(answer, "ok");
    term_put_nil(answer);
  }
  return sent && !call->is_cast;
}

struct relay_choice {
  const struct dist *dist;
  struct term_slice preferred; /* A node. */
  struct dist_peer *peer;
};

static void
consider_relay(void *user, const struct holt_actor_info *actor)
{
  struct relay_choice *const choice = user;
  const struct term_slice node =
    term_slice(actor->member.node, actor->member.node_size);
  struct dist_peer *const peer =
    !actor->self && !actor->paused && actor->sight == HOLT_SIGHT_CONNECTED
      ? dist_peer_by_node(choice->dist, node.bytes, node.size)
      : NULL;
  if (peer != NULL && dist_peer_is_beam(peer) &&
      (choice->peer == NULL || term_slice_equal(node, choice->preferred))) {
    choice->peer = peer;
  }
}

/* Prefers the node on which the process runs or will start, because the request
 * then depends on no other node. */
static struct dist_peer *
choose_relay(const struct calls_request *request, const struct term_pid *pid)
{
  const struct declared *const declared = request->declared;
  struct relay_choice choice = { .dist = request->dist,
                                 .preferred = pid->node };
  const struct holt_member *first;
  if (pid->node.size == 0 && request->key.size > 0 &&
      holt_child_line(instance_replica(declared->supervisor),
                      request->key.bytes, request->key.size, &first, 1) == 1) {
    choice.preferred = term_slice(first->node, first->node_size);
  }
  holt_replica_actors(instance_replica(declared->main), consider_relay,
                      &choice);
  return choice.peer;
}

static void
put_no_relay(struct term_writer *answer)
{
  commands_put_error(answer, "not_ready",
                     "no BEAM member is connected; see holt health");
}

/* A record has only hashes of its child's names, which a node has to match. */
static bool
ask_for_claimants(struct calls *calls, struct pending_call *call,
                  const struct calls_request *request,
                  struct term_writer *answer)
{
  struct relay_choice choice = { .dist = request->dist };
  const struct instance *const main = request->declared->main;
  holt_replica_actors(instance_replica(main), consider_relay, &choice);
  if (choice.peer == NULL) {
    put_no_relay(answer);
    return false;
  }
  struct term_writer message;
  term_writer_init(&message, calls->mem, 0);
  term_put_tuple(&message, 5);
  term_put_atom(&message, "claimants");
  put_sender(&message, calls, call);
  term_put_atom(&message, instance_name(main));
  term_put_slice(&message, request->key);
  call->is_relayed = true;
  return transmit(calls, call, choice.peer,
                  term_slice(relay_atom, sizeof relay_atom - 1), &message,
                  answer);
}

static bool
send_to_relay(struct calls *calls, struct pending_call *call,
              const struct calls_request *request, const struct term_pid *pid,
              struct term_writer *answer)
{
  const struct instance *const main = request->declared->main;
  struct dist_peer *const peer = choose_relay(request, pid);
  if (peer == NULL) {
    put_no_relay(answer);
    return false;
  }
  struct term_writer message;
  term_writer_init(&message, calls->mem, 0);
  term_put_tuple(&message, 8);
  term_put_atom(&message, "request");
  put_sender(&message, calls, call);
  term_put_atom(&message, call->is_cast ? "send" : "call");
  if (call->singleton != NULL) {
    term_put_atom(&message, DEFAULT_INSTANCE);
    singleton_put_id(&message, main);
  } else {
    term_put_atom(&message, instance_name(main));
    term_put_slice(&message, request->key);
  }
  relay_hints_put(&message, pid->node.size > 0, request->timeout_ms);
  if (!call->is_cast && (call->is_to_entity || call->singleton != NULL)) {
    call->deadline_ms += REPORT_MS;
  }
  if (call->is_cast) {
    put_cast(&message, request->request);
  } else {
    term_put_slice(&message, request->request);
  }
  call->is_relayed = true;
  return transmit(calls, call, peer,
                  term_slice(relay_atom, sizeof relay_atom - 1), &message,
                  answer);
}

/* The relay then stops waiting, and an entity skips a call that it has yet to
 * begin.  The slot's next request waits behind this one, so the cancellation is
 * sent as a signal, which a congested connection does not refuse. */
static void
cancel(struct calls *calls, const struct pending_call *call)
{
  if (!call->is_relayed || call->peer == NULL) {
    return;
  }
  struct term_writer terms;
  term_writer_init(&terms, calls->mem, 0);
  dist_pid_encode(&terms, calls->dist, process_of(calls, call), 0);
  const size_t message_at = terms.size;
  term_put_tuple(&terms, 3);
  term_put_atom(&terms, "cancel");
  put_sender(&terms, calls, call);
  if (terms.error == 0) {
    const struct control control = {
      .op = CONTROL_REG_SEND,
      .from = term_slice(terms.data, message_at),
      .to = term_slice(relay_atom, sizeof relay_atom - 1),
      .payload = term_slice(terms.data + message_at, terms.size - message_at),
    };
    (void)dist_signal(call->peer, &control);
  }
  term_writer_deinit(&terms);
}

/*--------------------------------------------------------------------
 * Starting a request */

/* Leaves the pid zeroed if there is no process.  Returns whether one is to be
 * expected all the same, because its child is between two processes. */
static bool
find_process(const struct calls_request *request, struct term_pid *pid)
{
  const struct declared *const declared = request->declared;
  const struct holt_replica *const replica = instance_replica(declared->main);
  const struct term_slice key = request->key;
  struct holt_child child;
  struct holt_view view;
  if (declared->kind == DECLARED_SINGLETON) {
    *pid = singleton_of(declared->main).pid;
  } else if (declared->kind != DECLARED_SUPERVISOR) {
    if (holt_replica_find(replica, key.bytes, key.size, &view)) {
      *pid = view_pid(&view);
    }
  } else if (holt_child_get(replica, key.bytes, key.size, &child)) {
    struct term_slice term;
    (void)child_state(&child, &term);
    return term.size == 0 || !term_is_pid(term, pid);
  }
  return false;
}

static void
put_not_found(struct term_writer *answer)
{
  commands_put_error(answer, "not_found",
                     "no process has that name; see holt list");
}

/* C programs do not move, so they need no relay. */
static bool
is_program(const struct dist *dist, const struct term_pid *pid)
{
  if (pid->node.size == 0) {
    return false;
  }
  const struct dist_peer *const peer =
    dist_peer_by_node(dist, pid->node.bytes, pid->node.size);
  return dist_owns(dist, pid) || (peer != NULL && !dist_peer_is_beam(peer));
}

static bool
route(struct calls *calls, struct pending_call *call,
      const struct calls_request *request, struct term_writer *answer)
{
  if (request->asks_for_claimants) {
    return ask_for_claimants(calls, call, request, answer);
  }
  const enum declared_kind kind = request->declared->kind;
  struct term_pid pid = { .id = 0 };
  const bool is_expected = find_process(request, &pid);
  if (kind == DECLARED_ENTITY_TYPE || kind == DECLARED_SINGLETON ||
      (kind == DECLARED_NAMES && !is_program(calls->dist, &pid))) {
    return send_to_relay(calls, call, request, &pid, answer);
  }
  if (pid.node.size > 0) {
    return send_directly(calls, call, &pid, request->request, answer);
  }
  if (is_expected) {
    commands_put_error(answer, "not_ready",
                       "that child is not running; see holt explain");
  } else {
    put_not_found(answer);
  }
  return false;
}

/* A BEAM node closes the connection if it cannot decode a message.  A term that
 * is valid as a key is safe, and the holt command can write no others. */
static bool
check_request(struct calls *calls, struct term_slice request,
              struct term_writer *answer)
{
  struct holt_key key;
  holt_key_init(&key, calls->mem, HOLT_KEY_BYTES_LIMIT);
  (void)holt_key_etf(&key, request.bytes, request.size);
  const int rv = holt_key_finish(&key);
  holt_key_deinit(&key);
  if (rv == HOLT_ERR_MALFORMED) {
    commands_put_error(answer, "bad_request",
                       "a map in the request has the same key twice");
  } else if (rv != 0) {
    commands_put_error(answer, "bad_request",
                       "a request may have up to 64 KiB encoded, be nested up "
                       "to 64 deep, and contain no fun");
  }
  return rv == 0;
}

bool
calls_start(struct calls *calls, const struct calls_request *request,
            struct term_writer *answer)
{
  if (!request->asks_for_claimants &&
      !check_request(calls, request->request, answer)) {
    return false;
  }
  struct pending_call *call = calls->slots;
  while (call < calls->slots + CALLS_MAX && call->number != 0) {
    call++;
  }
  if (call == calls->slots + CALLS_MAX) {
    static_assert(CALLS_MAX == 64, "as in the message");
    commands_put_error(answer, "busy", "64 calls are under way; try again");
    return false;
  }
  calls->dist = request->dist;
  *call = (struct pending_call){
    .number = ++calls->last_number,
    .deadline_ms = uv_now(calls->timer.loop) + request->timeout_ms,
    .is_cast = request->is_cast,
    .is_to_entity = request->declared->kind == DECLARED_ENTITY_TYPE,
    .caller = request->caller,
  };
  term_writer_init(&call->from, calls->mem, 0);
  term_writer_init(&call->request, calls->mem, 0);
  term_put_slice(&call->from, request->from);
  if (request->declared->kind == DECLARED_SINGLETON) {
    call->singleton = request->declared->main;
    term_put_slice(&call->request, request->request);
  }
  answer->error =
    call->from.error != 0 ? call->from.error : call->request.error;
  if (answer->error != 0 || !route(calls, call, request, answer)) {
    release(call);
    return false;
  }
  schedule(calls);
  return true;
}

/*--------------------------------------------------------------------
 * Outcomes */

/* The relay has delivered nothing.  It cannot reach a singleton if its node
 * runs without the default instance.  Returns whether the request goes on. */
static bool
take_refusal(struct calls *calls, struct pending_call *call,
             struct term_slice refusal, struct term_writer *answer)
{
  if (call->singleton != NULL) {
    const struct term_pid pid = singleton_of(call->singleton).pid;
    if (pid.node.size > 0) {
      unwatch(call);
      return send_directly(calls, call, &pid, term_writer_slice(&call->request),
                           answer);
    }
    commands_put_error(answer, "not_ready",
                       "the singleton is not running; see holt explain");
  } else if (term_is_atom(refusal, "not_found")) {
    put_not_found(answer);
  } else {
    commands_put_error(answer, "not_ready",
                       "the daemon and a BEAM member are not in sync; see "
                       "holt health");
  }
  return false;
}

static bool
is_pair(struct term_slice term)
{
  struct holt_etf_reader reader = term_reader(term);
  return term_read_tuple(&reader, 2);
}

/* An entity fails with {exited, {shutdown, Failure}}, and has then stored
 * nothing unless Failure is {outcome_unknown, Why}. */
static bool
read_failure(struct term_slice result, struct term_slice *failure)
{
  struct holt_etf_reader reader = term_reader(result);
  if (!term_read_tuple(&reader, 2) || !term_read_atom_is(&reader, "exited") ||
      !term_read_tuple(&reader, 2) || !term_read_atom_is(&reader, "shutdown") ||
      !term_read_term(&reader, failure)) {
    return false;
  }
  reader = term_reader(*failure);
  return !term_read_tuple(&reader, 2) ||
         !term_read_atom_is(&reader, "outcome_unknown");
}

static void
put_timeout(struct term_writer *answer, const struct pending_call *call)
{
  char text[HOLT_ETF_ATOM_BYTES_MAX + 64];
  (void)snprintf(text, sizeof text, "no answer from %s within --timeout-ms",
                 dist_peer_node(call->peer));
  commands_put_error(answer, "timeout", text);
}

void
calls_message(struct calls *calls, const struct dist_message *message)
{
  struct pending_call *const call =
    &calls->slots[message->id - CALLS_FIRST_PROCESS];
  struct holt_etf_reader reader = term_reader(message->payload);
  struct term_slice tag;
  struct term_slice result;
  struct term_slice failure;
  if (call->number == 0 || !term_read_tuple(&reader, 2) ||
      !term_read_term(&reader, &tag) ||
      watch_number(calls->dist, tag) != call->number) {
    return;
  }
  struct term_writer answer;
  term_writer_init(&answer, calls->mem, LOOKUP_BYTES_MAX);
  if (!term_read_term(&reader, &result)) {
    commands_put_error(&answer, "bad_reply",
                       "the reply holds a term that holtd cannot read");
  } else if (!call->is_relayed) {
    put_result(&answer, "ok", result);
  } else if (call->is_to_entity && read_failure(result, &failure)) {
    put_result(&answer, "failed", failure);
  } else if (is_pair(result)) {
    term_put_slice(&answer, result);
  } else if (term_is_atom(result, "timeout")) {
    put_timeout(&answer, call);
  } else if (term_is_atom(result, "finished")) {
    commands_put_error(&answer, "finished",
                       "no process runs, because the singleton has finished; "
                       "Holt.Singleton.restart/1 starts it again");
  } else if (take_refusal(calls, call, result, &answer)) {
    return;
  }
  finish(calls, call, &answer);
}

void
calls_monitor_down(struct calls *calls, const struct dist_peer *peer,
                   uint64_t monitor, struct term_slice reason)
{
  for (size_t i = 0; i < CALLS_MAX; i++) {
    struct pending_call *const call = &calls->slots[i];
    if (call->number != 0 && call->peer == peer && call->monitor == monitor) {
      struct term_writer answer;
      term_writer_init(&answer, calls->mem, LOOKUP_BYTES_MAX);
      call->peer = NULL;
      if (call->is_relayed) {
        term_put_tuple(&answer, 2);
        term_put_atom(&answer, "exited");
        term_put_atom(&answer, "noconnection");
      } else if (holt_etf_check(reason.bytes, reason.size) == 0) {
        put_result(&answer, "exited", reason);
      } else {
        commands_put_error(&answer, "bad_reply",
                           "the process exited with a reason that holtd "
                           "cannot read");
      }
      finish(calls, call, &answer);
    }
  }
}

/* The monitors on this peer have fired before. */
void
calls_peer_down(struct calls *calls, const struct dist_peer *peer)
{
  for (size_t i = 0; i < CALLS_MAX; i++) {
    struct pending_call *const call = &calls->slots[i];
    if (call->number != 0 && call->caller == peer) {
      cancel(calls, call);
      release(call);
    }
  }
}

static void
on_timer(uv_timer_t *timer)
{
  struct calls *const calls = timer->data;
  for (size_t i = 0; i < CALLS_MAX; i++) {
    struct pending_call *const call = &calls->slots[i];
    if (call->number != 0 && call->deadline_ms <= uv_now(timer->loop)) {
      struct term_writer answer;
      term_writer_init(&answer, calls->mem, 0);
      put_timeout(&answer, call);
      cancel(calls, call);
      finish(calls, call, &answer);
    }
  }
  schedule(calls);
}

void
calls_init(struct calls *calls, uv_loop_t *loop, struct holt_mem *mem,
           uint32_t process)
{
  *calls = (struct calls){ .mem = mem, .process = process };
  (void)uv_timer_init(loop, &calls->timer);
  calls->timer.data = calls;
}

void
calls_close(struct calls *calls)
{
  for (size_t i = 0; i < CALLS_MAX; i++) {
    struct pending_call *const call = &calls->slots[i];
    if (call->number != 0) {
      call->peer = NULL; /* The connections are about to close. */
      release(call);
    }
  }
  uv_close((uv_handle_t *)&calls->timer, NULL);
}

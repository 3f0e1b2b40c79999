/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the calls and casts for a names instance to holt_relay.erl on a BEAM
 * member, which holds them while their process moves or restarts. */
#include <stdio.h>
#include <string.h>

#include "base/relay_hints.h"
#include "parts.h"
#include "socket/relays.h"

/* Returns whether the request was sent.  Otherwise it has been refused. */
static bool
forward(struct program *program, const struct request *request,
        const struct choice *choice, const char *operation,
        struct term_slice key, bool is_known)
{
  if (!relays_admit(program, request, choice->relay)) {
    return false;
  }
  struct term_writer message;
  term_writer_init(&message, &program->server->mem, 0);
  term_put_tuple(&message, 8);
  term_put_atom(&message, "request");
  term_put_slice(&message, term_writer_slice(&program->pid));
  if (request->id != 0) {
    ties_put_ref(&message, program, request->id);
  } else {
    term_put_atom(&message, "none");
  }
  term_put_atom(&message, operation);
  term_put_atom_bytes(&message, choice->instance.bytes, choice->instance.size);
  term_put_slice(&message, key);
  relay_hints_put(&message, is_known,
                  request->op == SOCKET_CALL && choice->relay->serves_entities,
                  request->timeout_ms);
  if (request->value.size > 0) {
    term_put_slice(&message, request->value);
  } else {
    term_put_nil(&message);
  }
  const bool ok = relays_send(program, request, choice->relay, &message);
  term_writer_deinit(&message);
  return ok;
}

static bool
has_supervisor(const struct server *server, const struct instance *instance)
{
  char name[PARTS_NAME_BYTES + sizeof PARTS_PROCESSES];
  (void)snprintf(name, sizeof name, "%s" PARTS_PROCESSES,
                 instance_name(instance));
  const struct instance *const part =
    names_instance(server, term_slice(name, strlen(name)));
  return part != NULL && instance_kind(part) == INSTANCE_CHILDREN;
}

static bool
relay_to_key(struct program *program, const struct request *request,
             struct instance *instance, const struct holt_key *key)
{
  struct choice choice = { .server = program->server };
  const struct dist *const dist = program->server->config.dist;
  const struct holt_replica *const replica = instance_replica(instance);
  const struct term_slice name =
    term_slice(holt_key_bytes(key), holt_key_size(key));
  struct holt_view view;
  const bool found = holt_replica_find(replica, name.bytes, name.size, &view);
  if (found) {
    choice.holder = dist_peer_by_node(dist, view.node, view.node_size);
    if (view.local ||
        (choice.holder != NULL && !dist_peer_is_beam(choice.holder))) {
      return false; /* Programs do not move. */
    }
  }
  struct pin *const pin = relays_pin(program, instance);
  if (pin == NULL) {
    program_refuse(program, request->id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
    return true;
  }
  choice.pinned = pin->peer;
  relays_choose(&choice, instance);
  if (choice.relay == NULL ||
      (choice.is_holder_without && choice.relay->peer != pin->peer)) {
    return false;
  }
  const bool is_call = request->op == SOCKET_CALL;
  if (forward(program, request, &choice, is_call ? "call" : "send", name,
              found) &&
      !is_call) {
    pin->peer = choice.relay->peer;
  }
  return true;
}

bool
relay_request(struct program *program, const struct request *request)
{
  struct holt_key key;
  struct instance *const instance = names_open(program, request, &key);
  if (instance == NULL) {
    return true;
  }
  const bool served = has_supervisor(program->server, instance) &&
                      relay_to_key(program, request, instance, &key);
  holt_key_deinit(&key);
  return served;
}

bool
relay_ask_for_groups(struct program *program, const struct request *request,
                     struct instance *registry)
{
  static const uint8_t nil[] = { 106 };
  struct choice choice = { .server = program->server };
  struct request question = *request;
  question.value = term_slice(NULL, 0);
  relays_choose(&choice, registry);
  if (choice.relay != NULL) {
    (void)forward(program, &question, &choice, "groups",
                  term_slice(nil, sizeof nil), false);
  }
  return choice.relay != NULL;
}

void
relay_cancel(struct program *program, uint32_t id, struct dist_peer *peer,
             struct term_slice relay)
{
  struct term_writer message;
  term_writer_init(&message, &program->server->mem, 0);
  term_put_tuple(&message, 3);
  term_put_atom(&message, "cancel");
  term_put_slice(&message, term_writer_slice(&program->pid));
  ties_put_ref(&message, program, id);
  const struct control control = { .op = CONTROL_SEND,
                                   .from = term_writer_slice(&program->pid),
                                   .to = relay,
                                   .payload = term_writer_slice(&message) };
  if (message.error == 0) {
    route_signal(program->server, peer, &control);
  } else {
    program_drop(program, "the daemon has no memory for its messages");
  }
  term_writer_deinit(&message);
}

void
relay_result(struct program *program, uint32_t id, struct term_slice result)
{
  struct holt_etf_reader reader = term_reader(result);
  struct term_slice status;
  if (term_read_tuple(&reader, 2) && term_read_atom(&reader, &status)) {
    program_result(program, id,
                   term_slice_is(status, "ok") ? SOCKET_OK : SOCKET_EXITED,
                   term_slice(reader.at, (size_t)(reader.end - reader.at)));
  } else if (term_is_atom(result, "not_found")) {
    program_refuse(program, id, SOCKET_NOT_FOUND,
                   "no process is registered under this key");
  } else if (term_is_atom(result, "timeout") ||
             term_is_atom(result, "finished")) {
    program_refuse(program, id, SOCKET_TIMEOUT,
                   "the server did not answer within the timeout");
  } else if (term_is_atom(result, "no_groups")) {
    program_refuse(program, id, SOCKET_BADARG,
                   "the instance is a registry without groups; expected a "
                   "group scope or a names instance");
  } else {
    program_refuse(program, id, SOCKET_NOT_READY,
                   "the daemon and a BEAM member of the instance are not in "
                   "sync; see holt health");
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the calls and casts for a names instance to holt_relay.erl on a BEAM
 * member, which holds them while their process moves or restarts. */
#include <stdio.h>
#include <string.h>

#include "parts.h"
#include "socket/state.h"

/* A node without a relay is probed again after this time. */
#define PROBE_MS 1000u

enum relay_state {
  RELAY_PROBED,
  RELAY_PRESENT,
  RELAY_ABSENT
};

struct relay {
  struct list link; /* In server->relays. */
  struct dist_peer *peer;
  enum relay_state state;
  uint64_t probed_ms;
  struct term_writer pid; /* If it is present. */
};

/*--------------------------------------------------------------------
 * Which nodes have a relay */

static struct relay *
find(const struct server *server, const struct dist_peer *peer)
{
  list_each(link, &server->relays)
  {
    struct relay *const relay = list_thing(link, struct relay, link);
    if (relay->peer == peer) {
      return relay;
    }
  }
  return NULL;
}

/* The node answers with the relay's pid, or else the monitor fires. */
static void
probe(struct server *server, struct relay *relay)
{
  static const char name[] = "\x77\x0aholt_relay";
  static const uint32_t words[] = { 0, 0, SERVER_PUBLISHER };
  const struct dist *const dist = server->config.dist;
  struct term_writer terms;
  term_writer_init(&terms, &server->mem, 0);
  term_put_tuple(&terms, 2);
  term_put_atom(&terms, "probe");
  const size_t pid_at = terms.size;
  dist_pid_encode(&terms, dist, SERVER_PUBLISHER, 0);
  const size_t ref_at = terms.size;
  term_put_reference(&terms,
                     term_slice(dist_name(dist), strlen(dist_name(dist))),
                     dist_creation(dist), words, 3);
  relay->probed_ms = uv_now(server->config.loop);
  if (terms.error == 0) {
    struct control control = {
      .op = CONTROL_MONITOR,
      .from = term_slice(terms.data + pid_at, ref_at - pid_at),
      .to = term_slice(name, sizeof name - 1),
      .ref = term_slice(terms.data + ref_at, terms.size - ref_at),
    };
    route_signal(server, relay->peer, &control);
    control.op = CONTROL_REG_SEND;
    control.payload = term_slice(terms.data, ref_at);
    route_signal(server, relay->peer, &control);
  } else {
    relay->state = RELAY_ABSENT;
  }
  term_writer_deinit(&terms);
}

/* Returns NULL if memory runs out. */
static struct relay *
relay_of(struct server *server, struct dist_peer *peer)
{
  struct relay *relay = find(server, peer);
  if (relay == NULL) {
    relay = holt_mem_zalloc(&server->mem, sizeof *relay);
    if (relay != NULL) {
      relay->peer = peer;
      term_writer_init(&relay->pid, &server->mem, 0);
      list_add(&server->relays, &relay->link);
      probe(server, relay);
    }
  } else if (relay->state == RELAY_ABSENT &&
             uv_now(server->config.loop) - relay->probed_ms >= PROBE_MS) {
    probe(server, relay);
  }
  return relay;
}

bool
relay_take_answer(struct server *server, const struct dist_message *message)
{
  struct holt_etf_reader reader = term_reader(message->payload);
  struct term_slice pid;
  struct term_pid parts;
  if (!term_read_tuple(&reader, 2) ||
      !term_read_atom_is(&reader, "holt_relay") ||
      !term_read_term(&reader, &pid) || !term_is_pid(pid, &parts)) {
    return false;
  }
  struct relay *const relay = find(server, message->peer);
  if (relay != NULL && dist_peer_owns(message->peer, &parts)) {
    term_writer_clear(&relay->pid);
    term_put_slice(&relay->pid, pid);
    relay->state = relay->pid.error == 0 ? RELAY_PRESENT : RELAY_ABSENT;
  }
  return true;
}

void
relay_exited(struct server *server, const struct dist_peer *peer)
{
  struct relay *const relay = find(server, peer);
  if (relay != NULL) {
    relay->state = RELAY_ABSENT;
  }
}

void
relay_forget(struct server *server, const struct dist_peer *peer)
{
  list_each(link, &server->programs)
  {
    struct program *const program = list_thing(link, struct program, link);
    for (size_t i = 0;
         program->pins != NULL && i < server->config.instances_count; i++) {
      if (program->pins[i].peer == peer) {
        program->pins[i].peer = NULL;
      }
    }
  }
  list_each(link, &server->relays)
  {
    struct relay *const relay = list_thing(link, struct relay, link);
    if (peer == NULL || relay->peer == peer) {
      list_remove(&relay->link);
      term_writer_deinit(&relay->pid);
      holt_mem_free(&server->mem, relay, sizeof *relay);
    }
  }
}

/*--------------------------------------------------------------------
 * Choosing one */

struct choice {
  struct server *server;
  const struct dist_peer *pinned;
  const struct dist_peer *holder;
  bool is_holder_without; /* The holder's node has no relay. */
  unsigned rank;
  struct relay *relay;
  struct term_slice instance; /* Its name on that node. */
};

/* The program's earlier casts went through the pinned node.  The holder's node
 * saves a hop, and its failure would fail the request anyway. */
static void
consider(void *user, const struct holt_actor_info *actor)
{
  struct choice *const choice = user;
  const struct holt_member *const member = &actor->member;
  struct dist_peer *const peer =
    !actor->self && !actor->paused && actor->sight == HOLT_SIGHT_CONNECTED
      ? dist_peer_by_node(choice->server->config.dist, member->node,
                          member->node_size)
      : NULL;
  struct relay *const relay = peer != NULL && dist_peer_is_beam(peer)
                                ? relay_of(choice->server, peer)
                                : NULL;
  if (relay == NULL) {
    return;
  }
  if (relay->state == RELAY_ABSENT) {
    choice->is_holder_without |= peer == choice->holder;
    return;
  }
  const unsigned rank = peer == choice->pinned          ? 4u
                        : peer == choice->holder        ? 3u
                        : relay->state == RELAY_PRESENT ? 2u
                                                        : 1u;
  if (rank > choice->rank) {
    choice->rank = rank;
    choice->relay = relay;
    choice->instance = term_slice(member->name, member->name_size);
  }
}

/* Returns the program's pin for the instance, or NULL if memory runs out. */
static struct pin *
pin_of(struct program *program, const struct instance *instance)
{
  const struct server_config *const config = &program->server->config;
  size_t index = 0;
  while (config->instances[index] != instance) {
    index++;
  }
  if (program->pins == NULL) {
    program->pins = holt_mem_zalloc(
      &program->server->mem, config->instances_count * sizeof *program->pins);
  }
  return program->pins != NULL ? &program->pins[index] : NULL;
}

/*--------------------------------------------------------------------
 * Requests */

/* Returns whether the request was sent.  Otherwise it has been refused. */
static bool
forward(struct program *program, const struct request *request,
        const struct choice *choice, const char *operation,
        struct term_slice key, bool is_known)
{
  const struct relay *const relay = choice->relay;
  if (relay->state != RELAY_PRESENT) {
    program_refuse(program, request->id, SOCKET_NOT_READY,
                   "%s has not answered the daemon; see holt health",
                   dist_peer_node(relay->peer));
    return false;
  }
  if (!route_admit(program, request, dist_peer_queued(relay->peer))) {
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
  term_put_bool(&message, is_known);
  if (request->value.size > 0) {
    term_put_slice(&message, request->value);
  } else {
    term_put_nil(&message);
  }
  const struct control control = { .op = CONTROL_SEND,
                                   .from = term_writer_slice(&program->pid),
                                   .to = term_writer_slice(&relay->pid),
                                   .payload = term_writer_slice(&message) };
  if (message.error != 0) {
    program_refuse(program, request->id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
  }
  const bool ok = message.error == 0 &&
                  (request->id == 0 ||
                   ties_watch(program, request, relay->peer, control.to, true));
  if (ok) {
    route_signal(program->server, relay->peer, &control);
  }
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
  struct pin *const pin = pin_of(program, instance);
  if (pin == NULL) {
    program_refuse(program, request->id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
    return true;
  }
  choice.pinned = pin->peer;
  holt_replica_actors(replica, consider, &choice);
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
  holt_replica_actors(instance_replica(registry), consider, &choice);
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

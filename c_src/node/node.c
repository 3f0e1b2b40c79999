/* SPDX-License-Identifier: Apache-2.0 */
#include "node.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "api/commands.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/turn.h"
#include "discovery/dialler.h"
#include "discovery/dns.h"
#include "discovery/gossip.h"
#include "dist/dist.h"
#include "dist/handshake.h"
#include "http/server.h"
#include "instance/heartbeat.h"
#include "instance/instance.h"
#include "instance/singleton.h"
#include "snapshot/snapshots.h"
#include "socket/server.h"

/* How often it is looked whether all has been said and written. */
#define LEAVE_LOOK_MS 5u

#define COMMANDS_NAME "holtd"
#define COMMANDS_PROCESS 1u
#define INSTANCES_PROCESS 2u /* The first one's; the others follow. */
static_assert(INSTANCES_PROCESS + OPTIONS_HELD_MAX <= CALLS_FIRST_PROCESS,
              "the processes of instances and of calls differ");

struct node {
  uv_loop_t *loop;
  const struct options *options;
  struct turn turn;
  uv_timer_t leave;
  uint64_t leave_ends_ms;
  struct holt_mem mem;
  struct dist *dist;
  struct dialler *dialler;
  struct heartbeat heartbeat;
  struct gossip *gossip; /* NULL while it is off. */
  struct dns *dns;       /* Likewise. */
  struct instance *instances[OPTIONS_HELD_MAX];
  size_t instances_count;
  /* Those that were named, and the implied parts that turned out to exist. */
  struct instance *listed[OPTIONS_HELD_MAX];
  struct snapshots *snapshots; /* NULL without a data directory. */
  struct commands commands;
  struct http_server *http; /* NULL while it is off. */
  struct server *server;    /* Likewise. */
  bool leaving;
  bool stopping;
  const struct node_handlers *handlers;
  void *user;
};

/*--------------------------------------------------------------------
 * Processes */

static struct instance *
instance_by_process(struct node *node, uint32_t id)
{
  return id >= INSTANCES_PROCESS &&
             id - INSTANCES_PROCESS < node->instances_count
           ? node->instances[id - INSTANCES_PROCESS]
           : NULL;
}

static struct instance *
instance_by_name(struct node *node, struct term_slice name)
{
  for (size_t i = 0; i < node->instances_count; i++) {
    if (term_slice_is(name, instance_process_name(node->instances[i]))) {
      return node->instances[i];
    }
  }
  return NULL;
}

static bool
on_knows_name(void *user, struct term_slice name)
{
  const struct node *const node = user;
  return term_slice_is(name, COMMANDS_NAME) ||
         term_slice_is(name, HEARTBEAT_NAME) ||
         (node->server != NULL && server_knows_name(name)) ||
         instance_by_name(user, name) != NULL;
}

static bool
on_knows_process(void *user, uint32_t id, uint32_t serial)
{
  const struct node *const node = user;
  return serial == 0 &&
         (id == COMMANDS_PROCESS || calls_own_process(id) ||
          (node->server != NULL && server_knows_process(node->server, id)) ||
          instance_by_process(user, id) != NULL);
}

static bool
pass_to_instance(struct node *node, struct instance *instance,
                 const struct dist_message *message)
{
  const enum settings_content before = instance_settings(instance)->content;
  const bool is_taken = instance_message(instance, message);
  if (node->server != NULL && instance_settings(instance)->content != before) {
    server_review_names(node->server);
  }
  return is_taken;
}

static void
on_message(void *user, const struct dist_message *message)
{
  struct node *const node = user;
  if (message->name.size == 0 && calls_own_process(message->id)) {
    calls_message(&node->commands.calls, message);
    return;
  }
  struct instance *const instance = message->name.size > 0
                                      ? instance_by_name(node, message->name)
                                      : instance_by_process(node, message->id);
  if (instance != NULL && pass_to_instance(node, instance, message)) {
    heartbeat_watch(&node->heartbeat, message->peer);
    return;
  }
  if (term_slice_is(message->name, HEARTBEAT_NAME)) {
    if (!heartbeat_message(&node->heartbeat, message)) {
      log_debug("ignored an invalid heartbeat from %s",
                dist_peer_node(message->peer));
    }
    return;
  }
  if (instance != NULL && node->server != NULL &&
      server_answer(node->server, instance, message)) {
    return;
  }
  if (instance == NULL && message->id != COMMANDS_PROCESS &&
      !term_slice_is(message->name, COMMANDS_NAME)) {
    server_message(node->server, message);
  } else if (!commands_answer(&node->commands, message)) {
    log_debug("ignored an unknown message from %s",
              dist_peer_node(message->peer));
  }
}

static void
on_signal(void *user, struct dist_peer *peer, uint32_t id,
          const struct control *control)
{
  const struct node *const node = user;
  if (node->server != NULL) {
    server_signal(node->server, peer, id, control);
  }
}

static void
on_name_lost(void *user, struct instance *instance,
             const struct holt_effect *effect)
{
  const struct node *const node = user;
  if (node->server != NULL) {
    server_name_lost(node->server, instance, effect);
  }
}

/*--------------------------------------------------------------------
 * Nodes */

static void
on_node_seen(void *user, struct term_slice name)
{
  struct node *const node = user;
  if (!node->leaving) {
    dialler_want(node->dialler, name, false);
  }
}

static void
discovered(struct node *node, const char *source, const char *name, bool is_new)
{
  on_node_seen(node, term_slice(name, strlen(name)));
  if (is_new) {
    log_info("%s found %s", source, name);
    dialler_retry_now(node->dialler, name);
  }
}

static void
on_gossip_heard(void *user, const char *name, bool is_new)
{
  discovered(user, "gossip", name, is_new);
}

static void
on_dns_found(void *user, const char *name, bool is_new)
{
  discovered(user, "DNS", name, is_new);
}

static void
on_up(void *user, struct dist_peer *peer)
{
  struct node *const node = user;
  dialler_up(node->dialler, dist_peer_node(peer));
  if ((dist_peer_flags(peer) & HANDSHAKE_MONITOR_NAME) == 0) {
    return; /* No member, which is watched: the command line, for example. */
  }
  for (size_t i = 0; i < node->instances_count; i++) {
    instance_peer_up(node->instances[i], peer);
  }
}

static void
on_down(void *user, struct dist_peer *peer, const char *reason)
{
  struct node *const node = user;
  (void)reason; /* It has been logged. */
  heartbeat_peer_down(&node->heartbeat, peer);
  commands_peer_down(&node->commands, peer);
  if (node->server != NULL) {
    server_peer_down(node->server, peer);
  }
  const char *const name = dist_peer_node(peer);
  const struct term_slice slice = term_slice(name, strlen(name));
  bool is_in_question = false;
  for (size_t i = 0; i < node->instances_count; i++) {
    instance_peer_down(node->instances[i], peer);
    is_in_question |= instance_awaits_node(node->instances[i], slice);
  }
  if (is_in_question) {
    on_node_seen(node, slice); /* So far it may always have dialled this one. */
  }
  dialler_down(node->dialler, name, is_in_question);
}

static void
on_silent(void *user, struct dist_peer *peer)
{
  const struct node *const node = user;
  if (node->server != NULL) {
    server_peer_silent(node->server, peer);
  }
}

static void
on_dial_failed(void *user, const char *name, const char *reason)
{
  struct node *const node = user;
  if (dialler_failed(node->dialler, name, reason)) {
    for (size_t i = 0; i < node->instances_count; i++) {
      instance_node_refused(node->instances[i], term_slice(name, strlen(name)));
    }
  }
}

static void
on_monitor_down(void *user, struct dist_peer *peer, uint64_t monitor,
                struct term_slice reason)
{
  struct node *const node = user;
  commands_monitor_down(&node->commands, peer, monitor, reason);
  for (size_t i = 0; i < node->instances_count; i++) {
    instance_monitor_down(node->instances[i], peer, monitor, reason);
  }
}

/*--------------------------------------------------------------------
 * Life */

static void
on_failed(void *user, const char *reason)
{
  struct node *const node = user;
  log_error("%s", reason);
  node->handlers->failed(node->user);
  node_stop(node);
}

/* No node runs an instance under the name of a singleton, so the singleton's
 * instance takes that place in the list.  If a node does after all, that
 * instance is listed again once it has a type. */
static void
list_instance(struct node *node, struct instance *instance)
{
  const struct term_slice singleton = singleton_name(instance);
  for (size_t i = 0; i < node->commands.instances_count; i++) {
    if (node->listed[i] == instance) {
      return;
    }
  }
  for (size_t i = 0; i < node->commands.instances_count; i++) {
    if (!instance_is_typed(node->listed[i]) &&
        term_slice_is(singleton, instance_name(node->listed[i]))) {
      node->listed[i] = instance;
      return;
    }
  }
  node->listed[node->commands.instances_count++] = instance;
}

static void
on_typed(void *user, struct instance *instance)
{
  struct node *const node = user;
  list_instance(node, instance);
  watches_rebind(&node->commands.watches, instance);
  if (node->server != NULL) {
    server_replica_changed(node->server, instance);
    server_review_names(node->server);
  }
}

static bool
make_instances(struct node *node)
{
  if (node->options->data_dir != NULL) {
    node->snapshots = snapshots_open(node->loop, &node->turn, node->options);
    node->commands.snapshots = node->snapshots;
    if (node->snapshots == NULL) {
      return false;
    }
  }
  for (size_t i = 0; i < node->options->instances_count; i++) {
    const struct options_instance *const from = &node->options->instances[i];
    const struct instance_config config = {
      .loop = node->loop,
      .turn = &node->turn,
      .dist = node->dist,
      .name = from->name,
      .policy = from->policy_given ? from->policy : 0,
      .tuning = from->tuning,
      .process = INSTANCES_PROCESS + (uint32_t)i,
      .no_vote = node->options->no_vote,
      .node_seen = on_node_seen,
      .typed = on_typed,
      .name_lost = on_name_lost,
      .user = node,
    };
    if (node->snapshots != NULL) {
      if (!snapshots_restore(node->snapshots, &node->instances[i], config)) {
        return false;
      }
    } else if (instance_new(&node->instances[i], &config) != 0) {
      log_error("%s: out of memory", from->name);
      return false;
    }
    node->instances_count++;
    if (!from->implied || instance_is_typed(node->instances[i])) {
      list_instance(node, node->instances[i]);
    }
  }
  return true;
}

static bool
start_server(struct node *node)
{
  const struct server_config config = {
    .loop = node->loop,
    .turn = &node->turn,
    .dist = node->dist,
    .instances = node->instances,
    .instances_count = node->instances_count,
    .commands = &node->commands,
    .path = node->options->socket,
    .mode = node->options->socket_mode,
  };
  if (!server_start(&node->server, &config)) {
    return false;
  }
  node->commands.programs = server_counters(node->server);
  return true;
}

static void
on_registered(void *user, uint32_t creation)
{
  struct node *const node = user;
  log_info("node %s, port %u, creation %u", dist_name(node->dist),
           (unsigned)dist_port(node->dist), (unsigned)creation);
  if (node->leaving) {
    return;
  }
  if (!make_instances(node)) {
    on_failed(node, "cannot start the instances");
    return;
  }
  if (node->options->socket != NULL && !start_server(node)) {
    on_failed(node, "cannot serve C programs");
    return;
  }
  dialler_start(node->dialler);
  if (node->options->dns.query != NULL) {
    node->dns = dns_start(node->loop, node->options, on_dns_found, node);
    if (node->dns == NULL) {
      on_failed(node, "cannot start DNS discovery: out of memory");
      return;
    }
  }
  if (node->options->gossip.enabled) {
    node->gossip =
      gossip_start(node->loop, node->options, on_gossip_heard, node);
    node->commands.gossip = node->gossip;
    if (node->gossip == NULL) {
      on_failed(
        node,
        "cannot start gossip: out of memory, or OpenSSL lacks HMAC-SHA-256");
    }
  }
}

static const struct dist_handlers dist_handlers = {
  .registered = on_registered,
  .failed = on_failed,
  .up = on_up,
  .down = on_down,
  .dial_failed = on_dial_failed,
  .message = on_message,
  .knows_name = on_knows_name,
  .knows_process = on_knows_process,
  .signal = on_signal,
  .monitor_down = on_monitor_down,
};

/* As the BEAM finds it. */
static uint16_t
epmd_port(uint16_t otherwise)
{
  const char *const text = getenv("ERL_EPMD_PORT");
  char *end;
  errno = 0;
  const long port = text != NULL ? strtol(text, &end, 10) : 0;
  return errno == 0 && port > 0 && port <= UINT16_MAX ? (uint16_t)port
                                                      : otherwise;
}

static int
start(struct node *node)
{
  const struct options *const options = node->options;
  struct dist_config config;
  dist_config_init(&config);
  config.loop = node->loop;
  config.turn = &node->turn;
  config.mem = &node->mem;
  config.name = options->name;
  config.cookie = options->cookie;
  if (options->listen_address != NULL) {
    config.listen_address = options->listen_address;
  } else if (options_use_ipv6(options)) {
    config.listen_address = "::";
  }
  config.listen_port =
    options->listen_port != 0 ? options->listen_port : options->dist_port;
  config.fixed_port = options->dist_port;
  config.tls = tls_is_enabled(&options->tls) ? &options->tls : NULL;
  config.epmd_port = epmd_port(config.epmd_port);
  config.ticktime_ms = options->ticktime_ms;
  config.handlers = &dist_handlers;
  config.user = node;
  int rv = dist_start(&node->dist, &config);
  if (rv != 0) {
    return rv;
  }
  rv = dialler_new(&node->dialler, node->loop, node->dist, &node->mem);
  if (rv != 0) {
    dist_stop(node->dist, NULL, NULL);
    return rv;
  }
  node->commands = (struct commands){ .loop = node->loop,
                                      .turn = &node->turn,
                                      .dist = node->dist,
                                      .mem = &node->mem,
                                      .instances = node->listed,
                                      .process = COMMANDS_PROCESS,
                                      .started_ms = uv_now(node->loop) };
  commands_init(&node->commands);
  const struct heartbeat_config heartbeat = {
    .loop = node->loop,
    .dist = node->dist,
    .mem = &node->mem,
    .instances = node->instances,
    .instances_count = &node->instances_count,
    .process = COMMANDS_PROCESS,
    .silence_ms = options->silence_ms,
    .ticktime_ms = options->ticktime_ms,
    .silent = on_silent,
    .user = node,
  };
  heartbeat_start(&node->heartbeat, &heartbeat);
  for (size_t i = 0; i < options->peers_count; i++) {
    const char *const peer = options->peers[i];
    dialler_want(node->dialler, term_slice(peer, strlen(peer)), true);
  }
  return 0;
}

static bool
start_http(struct node *node)
{
  if (node->options->http.any.sa_family == AF_UNSPEC) {
    return true;
  }
  node->http = http_start(node->loop, &node->commands, &node->options->http);
  return node->http != NULL;
}

static void
close_handles(struct node *node)
{
  http_stop(node->http);
  turn_close(&node->turn);
  uv_close((uv_handle_t *)&node->leave, NULL);
}

int
node_start(struct node **out, uv_loop_t *loop, const struct options *options,
           const struct node_handlers *handlers, void *user)
{
  struct node *const node = calloc(1, sizeof *node);
  if (node == NULL) {
    return HOLT_ERR_NOMEM;
  }
  node->loop = loop;
  node->options = options;
  node->handlers = handlers;
  node->user = user;
  memory_init(&node->mem);
  turn_init(&node->turn, loop);
  (void)uv_timer_init(loop, &node->leave);
  node->leave.data = node;
  if (options->cookie_exposed) {
    log_warning("cookie file %s can be read by others; set its mode to 600",
                options->cookie_file);
  }
  if (options->gossip.secret_exposed) {
    log_warning("gossip secret file %s is accessible to other users",
                options->gossip.secret_file);
  }
  const bool http_ok = start_http(node);
  const int rv = http_ok ? start(node) : HOLT_ERR_EXISTS;
  if (rv != 0) {
    if (http_ok) {
      log_error("cannot start: %s", holt_error_text(rv));
    }
    node->stopping = true;
    node->leaving = true;
    close_handles(node);
  }
  *out = node;
  return rv;
}

/* All have been told, and it has been written as far as we can see. */
static bool
has_left(const struct node *node)
{
  bool said = dist_unsent(node->dist) == 0;
  for (size_t i = 0; i < node->instances_count && said; i++) {
    said = instance_said_goodbye(node->instances[i]);
  }
  return said;
}

static void
on_leave(uv_timer_t *timer)
{
  struct node *const node = timer->data;
  if (node->snapshots != NULL && snapshots_are_pending(node->snapshots)) {
    return;
  }
  const bool left = has_left(node);
  if (!(left && server_has_delivered(node->server)) &&
      uv_now(node->loop) < node->leave_ends_ms) {
    return;
  }
  if (!left) {
    log_warning("some peers did not receive the shutdown notice within %u ms",
                NODE_LEAVE_MS);
  }
  if (node->snapshots != NULL && snapshots_are_failing(node->snapshots)) {
    on_failed(node, "stopping without a final snapshot");
  }
  node_stop(node);
}

void
node_leave(struct node *node)
{
  if (node->leaving) {
    node_stop(node);
    return;
  }
  node->leaving = true;
  node->leave_ends_ms = uv_now(node->loop) + NODE_LEAVE_MS;
  server_close(node->server);
  for (size_t i = 0; i < node->instances_count; i++) {
    const size_t told = instance_goodbye(node->instances[i]);
    if (instance_is_typed(node->instances[i])) {
      log_info("%s: leaving; notifying %zu members",
               instance_name(node->instances[i]), told);
    }
  }
  if (node->snapshots != NULL) {
    snapshots_finish(node->snapshots);
  }
  (void)uv_timer_start(&node->leave, on_leave, 0, LEAVE_LOOK_MS);
}

void
node_stop(struct node *node)
{
  if (node->stopping) {
    return;
  }
  node->stopping = true;
  node->leaving = true;
  server_stop(node->server);
  commands_close(&node->commands);
  snapshots_stop(node->snapshots);
  for (size_t i = 0; i < node->instances_count; i++) {
    instance_stop(node->instances[i], NULL, NULL);
  }
  heartbeat_stop(&node->heartbeat);
  dns_stop(node->dns);
  gossip_stop(node->gossip);
  dialler_delete(node->dialler);
  dist_stop(node->dist, NULL, NULL);
  close_handles(node);
  node->handlers->stopped(node->user);
}

bool
node_is_writing(const struct node *node)
{
  return node != NULL && snapshots_are_writing(node->snapshots);
}

void
node_delete(struct node *node)
{
  if (node != NULL) {
    snapshots_delete(node->snapshots);
    server_delete(node->server);
  }
  free(node);
}

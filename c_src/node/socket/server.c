/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/log.h"
#include "base/memory.h"
#include "socket/state.h"

#define BACKLOG 1024
#define PROGRAMS_MAX 16384u

/* Above the first, the program with the largest buffers is dropped.  Above the
 * second, allocation fails. */
#define MEMORY_BYTES_HIGH MEBIBYTES(512)
#define MEMORY_BYTES_MAX MEBIBYTES(1024)

/*--------------------------------------------------------------------
 * Requests */

static void
greet(struct program *program, const struct request *request)
{
  struct server *const server = program->server;
  if (request->number != SOCKET_VERSION) {
    program_drop(program, "it speaks another protocol than version 1; link it "
                          "with this release's library");
    return;
  }
  list_add(&server->by_id[program->id % SERVER_PROGRAM_BUCKETS],
           &program->bucket);
  program_result(program, request->id, SOCKET_OK,
                 term_writer_slice(&program->pid));
}

/* A cancel of the number 0 asks for the revision. */
static void
cancel(struct program *program, const struct request *request)
{
  static const uint8_t revision[] = { 97, SOCKET_REVISION };
  const uint32_t id = (uint32_t)request->number;
  if (id == 0) {
    program_result(program, request->id, SOCKET_OK,
                   term_slice(revision, sizeof revision));
    return;
  }
  (void)async_end(program, id);
  ties_cancel(program, id);
  lanes_cancel(program, id);
  watchers_cancel(program, id);
  program_ok(program, request->id);
}

static void
serve(struct program *program, const struct request *request)
{
  switch (request->op) {
  case SOCKET_HELLO:
    greet(program, request);
    break;
  case SOCKET_PUBLISH:
    publish_request(program, request);
    break;
  case SOCKET_SEND:
  case SOCKET_CALL:
  case SOCKET_ENTITY:
    lanes_request(program, request);
    break;
  case SOCKET_MONITOR:
    route_directly(program, request);
    break;
  case SOCKET_CANCEL:
    cancel(program, request);
    break;
  case SOCKET_GET:
  case SOCKET_ENTRIES:
  case SOCKET_MEMBERS:
    read_request(program, request);
    break;
  case SOCKET_WATCH_NAME:
  case SOCKET_WATCH_GROUP:
    watchers_request(program, request);
    break;
  case SOCKET_NEXT_HOLDER:
    watchers_resume(program, (uint32_t)request->number);
    program_ok(program, request->id);
    break;
  case SOCKET_REPLY:
    route_reply(program, request);
    break;
  case SOCKET_CLOSE:
    program_exit(program, "normal", NULL);
    break;
  default:
    names_request(program, request);
  }
}

static void
on_frame(struct connection *connection, struct term_slice frame)
{
  struct program *const program =
    list_thing(connection, struct program, connection);
  struct holt_mem *const mem = &program->server->mem;
  struct request request;
  const char *wrong = request_read(&request, frame);
  if (wrong == NULL &&
      list_is_empty(&program->bucket) != (request.op == SOCKET_HELLO)) {
    wrong = "it must send exactly one hello, as its first frame";
  }
  if (wrong == NULL && request.id == 0 && request.op > SOCKET_CLOSE &&
      request.op != SOCKET_NEXT_HOLDER) {
    wrong = "it sent a request that needs a result without an id";
  }
  if (wrong == NULL && request.id == 0 &&
      (request.op == SOCKET_CALL || request.op == SOCKET_MONITOR)) {
    wrong = "it sent a call or a monitor without an id";
  }
  if (wrong != NULL) {
    program_drop(program, wrong);
    return;
  }
  if (request.is_async && !async_begin(program, &request)) {
    return;
  }
  stall_note_request(program, &request);
  wrong = request_check_term(request.value, mem);
  if (wrong == NULL && request.op == SOCKET_REPLY) {
    wrong = request_check_term(request.key, mem);
  }
  if (wrong != NULL) {
    program_refuse(program, request.id, SOCKET_BADARG, "invalid term: %s",
                   wrong);
  } else {
    serve(program, &request);
  }
}

/*--------------------------------------------------------------------
 * Events of dist */

bool
server_knows_process(struct server *server, uint32_t id)
{
  return id == SERVER_PUBLISHER || program_by_id(server, id) != NULL ||
         lanes_exist(server, id);
}

void
server_message(struct server *server, const struct dist_message *message)
{
  if (message->name.size > 0) {
    publish_message(server, message);
  } else if (message->id != SERVER_PUBLISHER ||
             !(trips_take_report(server, message) ||
               trips_take_waiting(server, message) ||
               returns_take_casts(server, message) ||
               questions_take_answer(server, message) ||
               relay_take_answer(server, message))) {
    route_deliver(server, message->id, message->payload);
  }
}

void
server_signal(struct server *server, struct dist_peer *peer, uint32_t id,
              const struct control *control)
{
  struct program *const program = program_by_id(server, id);
  if (program != NULL) {
    ties_signal(program, peer, control);
  } else if (id == SERVER_PUBLISHER && control->op == CONTROL_MONITOR_EXIT) {
    ties_relay_exited(server, peer, control->reason);
    relay_exited(server, peer);
  } else if (lanes_exist(server, id)) {
    signals_refuse_tie(server, id, peer, control);
  }
}

void
server_peer_down(struct server *server, const struct dist_peer *peer)
{
  ties_peer_down(server, peer);
  pending_forget(server, peer);
  outages_peer_down(server, peer);
  relay_forget(server, peer);
}

void
server_peer_silent(struct server *server, const struct dist_peer *peer)
{
  ties_peer_silent(server, peer);
  outages_peer_silent(server, peer);
  relay_silent(server, peer);
}

void
server_replica_changed(struct server *server, struct instance *instance)
{
  topics_rebind(&server->topics, instance);
}

/*--------------------------------------------------------------------
 * Connections */

static void
on_connection(uv_stream_t *listener, int status)
{
  struct server *const server = listener->data;
  if (status < 0) {
    log_warning("cannot accept a C program: %s", uv_strerror(status));
    return;
  }
  struct program *const program = program_new(server);
  server->accept_due = program == NULL;
  if (program == NULL) {
    return;
  }
  if (connection_accept(&program->connection, listener) != 0) {
    program_exit(program, "disconnected", NULL);
  } else if (server->counters.attached > server->programs_max) {
    program_drop(program, "too many programs are attached; raise holtd's "
                          "limit of open files, or run another holtd");
  } else if (program->id == UINT32_MAX) {
    program_drop(program, "all pids have been used; restart holtd");
  }
}

static void
drop_largest(struct server *server)
{
  struct program *largest = NULL;
  size_t largest_size = 0;
  list_each(link, &server->programs)
  {
    struct program *const program = list_thing(link, struct program, link);
    const size_t size =
      program->connection.out.size + program->connection.in.capacity;
    if (size > largest_size) {
      largest = program;
      largest_size = size;
    }
  }
  if (largest != NULL) {
    program_drop(largest, "the buffers of all programs exceed 512 MiB, and "
                          "its own are the largest");
  }
}

static void
on_prepare(uv_prepare_t *prepare)
{
  struct server *const server = prepare->data;
  connection_host_flush(&server->host);
  if (server->mem.bytes > MEMORY_BYTES_HIGH) {
    drop_largest(server);
  }
  if (server->accept_due) {
    on_connection((uv_stream_t *)&server->listener, 0);
  }
}

/*--------------------------------------------------------------------
 * Start and stop */

/* Raises the soft limit of open files, and leaves a quarter of them to
 * nodes. */
static size_t
programs_max(void)
{
  const rlim_t wanted = (rlim_t)PROGRAMS_MAX * 2;
  struct rlimit limit = { .rlim_cur = wanted, .rlim_max = wanted };
  (void)getrlimit(RLIMIT_NOFILE, &limit);
  struct rlimit raised = limit;
  raised.rlim_cur = limit.rlim_max < wanted ? limit.rlim_max : wanted;
  if (raised.rlim_cur > limit.rlim_cur &&
      setrlimit(RLIMIT_NOFILE, &raised) == 0) {
    limit = raised;
  }
  const rlim_t share = limit.rlim_cur / 4 * 3;
  return share < PROGRAMS_MAX ? (size_t)share : PROGRAMS_MAX;
}

/* Removes the socket of a daemon that was killed.  Returns NULL, or why the
 * path cannot be used. */
static const char *
clear_path(const char *path)
{
  struct stat status;
  if (lstat(path, &status) != 0) {
    return NULL;
  }
  if (!S_ISSOCK(status.st_mode)) {
    return "it exists and is not a socket";
  }
  struct sockaddr_un address = { .sun_family = AF_UNIX };
  memcpy(address.sun_path, path, strlen(path));
  const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) {
    return strerror(errno);
  }
  const bool stale =
    connect(fd, (const struct sockaddr *)&address, sizeof address) != 0 &&
    errno == ECONNREFUSED;
  (void)close(fd);
  if (!stale) {
    return "another program is listening on it";
  }
  return unlink(path) == 0 ? NULL : strerror(errno);
}

/* Until listen(), connections are refused whatever the permissions are. */
static const char *
listen_on_path(struct server *server)
{
  const char *const path = server->config.path;
  const char *const wrong = clear_path(path);
  if (wrong != NULL) {
    return wrong;
  }
  int rv = uv_pipe_bind(&server->listener, path);
  if (rv == UV_EACCES) { /* libuv reports a missing directory this way too. */
    return "its directory is missing or not writable";
  }
  if (rv == 0 && chmod(path, (mode_t)server->config.mode) != 0) {
    return strerror(errno);
  }
  if (rv == 0) {
    rv = uv_listen((uv_stream_t *)&server->listener, BACKLOG, on_connection);
  }
  return rv == 0 ? NULL : uv_strerror(rv);
}

static void
init(struct server *server, const struct server_config *config)
{
  server->config = *config;
  server->last_id = SERVER_PUBLISHER;
  server->programs_max = programs_max();
  memory_init(&server->mem);
  server->mem.bytes_max = MEMORY_BYTES_MAX;
  list_init(&server->programs);
  list_init(&server->relays);
  list_init(&server->orphans);
  list_init(&server->stalled);
  catalog_init(&server->catalog);
  server->lost_keys.loop = config->loop;
  for (size_t i = 0; i < config->instances_count; i++) {
    server->feeds[i] =
      (struct lost_feed){ &server->lost_keys, config->instances[i] };
    lost_keys_follow(&server->feeds[i]);
  }
  list_init(&server->pending);
  list_init(&server->listings);
  topics_init(&server->topics, config->loop, config->turn, &server->mem,
              watchers_notify);
  for (size_t i = 0; i < SERVER_PROGRAM_BUCKETS; i++) {
    list_init(&server->by_id[i]);
  }
  for (size_t i = 0; i < SERVER_TIE_BUCKETS; i++) {
    list_init(&server->ties[i]);
  }
  server->host = (struct connection_host){ .local = true,
                                           .frame = on_frame,
                                           .lost = program_on_lost,
                                           .closed = program_on_closed };
  (void)uv_pipe_init(config->loop, &server->listener, 0);
  (void)uv_prepare_init(config->loop, &server->prepare);
  (void)uv_timer_init(config->loop, &server->timer);
  (void)uv_timer_init(config->loop, &server->stall_timer);
  (void)uv_timer_init(config->loop, &server->retry_timer);
  server->retry_timer.data = server;
  server->listener.data = server;
  server->prepare.data = server;
  server->timer.data = server;
  server->stall_timer.data = server;
}

bool
server_start(struct server **out, const struct server_config *config)
{
  struct server *const server = calloc(
    1, sizeof *server + config->instances_count * sizeof(struct lost_feed));
  const char *wrong = strerror(ENOMEM);
  *out = server;
  if (server != NULL) {
    init(server, config);
    if (connection_host_init(&server->host, config->loop, config->turn,
                             &server->mem) == 0) {
      wrong = listen_on_path(server);
    }
  }
  if (server == NULL || wrong != NULL) {
    log_error("cannot use --socket %s: %s", config->path, wrong);
    return false;
  }
  (void)uv_prepare_start(&server->prepare, on_prepare);
  log_info("serving C programs on %s", config->path);
  return true;
}

void
server_close(struct server *server)
{
  if (server == NULL || server->closed) {
    return;
  }
  server->closed = true;
  list_each(link, &server->programs)
  {
    program_exit(list_thing(link, struct program, link), "shutdown",
                 "the daemon is stopping");
  }
  uv_close((uv_handle_t *)&server->listener, NULL);
  uv_close((uv_handle_t *)&server->prepare, NULL);
  uv_close((uv_handle_t *)&server->stall_timer, NULL);
}

void
server_stop(struct server *server)
{
  if (server != NULL) {
    server_close(server);
    server->stopped = true;
    list_each(link, &server->programs)
    {
      watchers_release(list_thing(link, struct program, link));
    }
    topics_close(&server->topics);
    for (size_t i = 0; i < server->config.instances_count; i++) {
      lost_keys_unfollow(&server->feeds[i]);
    }
    read_forget(server, NULL);
    pending_forget(server, NULL);
    relay_forget(server, NULL);
    lanes_stop(server);
    uv_close((uv_handle_t *)&server->timer, NULL);
  }
}

void
server_delete(struct server *server)
{
  if (server != NULL) {
    connection_host_deinit(&server->host);
    free(server);
  }
}

const struct server_counters *
server_counters(const struct server *server)
{
  return &server->counters;
}

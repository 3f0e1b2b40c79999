/* SPDX-License-Identifier: Apache-2.0 */
#include "http/server.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/log.h"
#include "http/routes.h"

/* One more connection closes the oldest, so idle clients cannot lock out a
 * health check. */
#define CONNECTIONS_MAX 64u
#define IDLE_SECONDS 10u

struct http_server {
  uv_tcp_t listener;
  uv_timer_t timer;
  uv_poll_t poll;
  unsigned open_handles;
  struct MHD_Daemon *daemon;
  struct routes routes;
  struct list clients; /* Oldest first. */
};

struct http_client {
  struct list link;
  int socket;
};

/*--------------------------------------------------------------------
 * Driving the library */

static void on_timer(uv_timer_t *timer);

static void
run(void *user)
{
  struct http_server *const server = user;
  MHD_UNSIGNED_LONG_LONG timeout_ms;
  (void)MHD_run(server->daemon);
  if (MHD_get_timeout(server->daemon, &timeout_ms) == MHD_YES) {
    /* With 0, libuv would run the timer again before polling other sockets. */
    (void)uv_timer_start(&server->timer, on_timer, timeout_ms + 1, 0);
  }
}

static void
on_timer(uv_timer_t *timer)
{
  run(timer->data);
}

static void
on_poll(uv_poll_t *poll, int status, int events)
{
  (void)status;
  (void)events;
  run(poll->data);
}

/*--------------------------------------------------------------------
 * Connections */

static void
make_room(struct http_server *server)
{
  size_t count = 0;
  list_each(link, &server->clients)
  {
    count++;
  }
  if (count >= CONNECTIONS_MAX) {
    struct http_client *const oldest =
      list_thing(server->clients.next, struct http_client, link);
    log_debug("%zu HTTP connections are open; closing the oldest", count);
    (void)shutdown(oldest->socket, SHUT_RDWR);
    list_remove(&oldest->link);
  }
}

static void
track_client(void *user, struct MHD_Connection *connection, void **context,
             enum MHD_ConnectionNotificationCode code)
{
  struct http_server *const server = user;
  if (code == MHD_CONNECTION_NOTIFY_STARTED) {
    struct http_client *const client = malloc(sizeof *client);
    if (client != NULL) {
      client->socket =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)
          ->connect_fd;
      list_add(&server->clients, &client->link);
    }
    *context = client;
  } else if (*context != NULL) {
    struct http_client *const client = *context;
    list_remove(&client->link);
    free(client);
  }
}

static void
free_handle(uv_handle_t *handle)
{
  free(handle);
}

/* Returns a socket that libuv does not own, or -1. */
static int
accept_socket(uv_stream_t *listener, union address *peer, int *peer_size)
{
  uv_tcp_t *const tcp = malloc(sizeof *tcp);
  if (tcp == NULL) {
    return -1;
  }
  (void)uv_tcp_init(listener->loop, tcp);
  int accepted = -1;
  const bool ok = uv_accept(listener, (uv_stream_t *)tcp) == 0 &&
                  uv_tcp_getpeername(tcp, &peer->any, peer_size) == 0 &&
                  uv_fileno((uv_handle_t *)tcp, &accepted) == 0;
  const int copy = ok ? fcntl(accepted, F_DUPFD_CLOEXEC, 0) : -1;
  uv_close((uv_handle_t *)tcp, free_handle);
  return copy;
}

static void
on_connection(uv_stream_t *listener, int status)
{
  struct http_server *const server = listener->data;
  union address peer;
  int size = sizeof peer;
  const int accepted = status == 0 ? accept_socket(listener, &peer, &size) : -1;
  if (accepted < 0) {
    log_debug("an HTTP connection could not be accepted");
    return;
  }
  make_room(server);
  /* The library closes the socket, also on failure. */
  (void)MHD_add_connection(server->daemon, accepted, &peer.any,
                           (socklen_t)size);
  run(server);
}

/*--------------------------------------------------------------------
 * Start and stop */

static bool
is_loopback(const union address *address)
{
  return address->any.sa_family == AF_INET6
           ? IN6_IS_ADDR_LOOPBACK(&address->v6.sin6_addr)
           : ntohl(address->v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
}

static bool
start_library(struct http_server *server, uv_loop_t *loop)
{
  /* The limit leaves room for connections that are being closed. */
  server->daemon = MHD_start_daemon(
    MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME, 0,
    NULL, NULL, routes_handle, &server->routes, MHD_OPTION_NOTIFY_CONNECTION,
    track_client, server, MHD_OPTION_CONNECTION_LIMIT, 2 * CONNECTIONS_MAX,
    MHD_OPTION_CONNECTION_TIMEOUT, IDLE_SECONDS, MHD_OPTION_END);
  const union MHD_DaemonInfo *const info =
    server->daemon != NULL
      ? MHD_get_daemon_info(server->daemon, MHD_DAEMON_INFO_EPOLL_FD)
      : NULL;
  if (info == NULL || uv_poll_init(loop, &server->poll, info->epoll_fd) != 0) {
    log_error("cannot serve HTTP: libmicrohttpd did not start; it needs epoll "
              "and free file descriptors");
    return false;
  }
  server->poll.data = server;
  server->open_handles++;
  (void)uv_poll_start(&server->poll, UV_READABLE, on_poll);
  return true;
}

static bool
start_listener(struct http_server *server, union address address)
{
  int size = sizeof address;
  int rv = uv_tcp_bind(&server->listener, &address.any, 0);
  if (rv == 0) {
    rv = uv_listen((uv_stream_t *)&server->listener, SOMAXCONN, on_connection);
  }
  if (rv == 0) {
    rv = uv_tcp_getsockname(&server->listener, &address.any, &size);
  }
  char host[INET6_ADDRSTRLEN];
  char text[sizeof host + sizeof "[]:65535"];
  if (address.any.sa_family == AF_INET6) {
    (void)uv_ip6_name(&address.v6, host, sizeof host);
    (void)snprintf(text, sizeof text, "[%s]:%d", host,
                   ntohs(address.v6.sin6_port));
  } else {
    (void)uv_ip4_name(&address.v4, host, sizeof host);
    (void)snprintf(text, sizeof text, "%s:%d", host,
                   ntohs(address.v4.sin_port));
  }
  if (rv == 0) {
    log_info("serving http://%s/", text);
  } else {
    log_error("cannot serve HTTP on %s: %s; give --http a free port on an "
              "address of this host",
              text, uv_strerror(rv));
  }
  return rv == 0;
}

struct http_server *
http_start(uv_loop_t *loop, const struct commands *commands,
           const union address *address)
{
  struct http_server *const server = calloc(1, sizeof *server);
  if (server == NULL) {
    log_error("cannot serve HTTP: out of memory");
    return NULL;
  }
  list_init(&server->clients);
  routes_init(&server->routes, commands, is_loopback(address), run, server);
  (void)uv_tcp_init(loop, &server->listener);
  (void)uv_timer_init(loop, &server->timer);
  server->listener.data = server;
  server->timer.data = server;
  server->open_handles = 2;
  if (!start_library(server, loop) || !start_listener(server, *address)) {
    http_stop(server);
    return NULL;
  }
  return server;
}

static void
on_closed(uv_handle_t *handle)
{
  struct http_server *const server = handle->data;
  if (--server->open_handles == 0) {
    free(server);
  }
}

void
http_stop(struct http_server *server)
{
  if (server == NULL) {
    return;
  }
  routes_close(&server->routes);
  uv_close((uv_handle_t *)&server->listener, on_closed);
  uv_close((uv_handle_t *)&server->timer, on_closed);
  if (server->poll.data != NULL) {
    uv_close((uv_handle_t *)&server->poll, on_closed);
  }
  if (server->daemon != NULL) {
    MHD_stop_daemon(server->daemon);
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "transport.h"

#include <ctype.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <openssl/err.h>

#define EPMD_PORT 4369
#define EPMD_PORT_REQUEST 122
#define EPMD_PORT_REPLY 119

/* Tag, flags, challenge, creation and name length. */
#define CHALLENGE_HEAD_BYTES 19u

/*--------------------------------------------------------------------
 * Reading and writing.  These functions return 0 or an errno value. */

static int
await(struct transport *transport, bool output, unsigned timeout_ms)
{
  struct pollfd wanted = { transport->socket, output ? POLLOUT : POLLIN, 0 };
  int ready = 0;
  do {
    ready =
      poll(&wanted, 1, timeout_ms == EI_SCLBK_INF_TMO ? -1 : (int)timeout_ms);
  } while (ready < 0 && errno == EINTR);
  transport->timed_out = ready == 0;
  return ready > 0 ? 0 : ETIMEDOUT;
}

/* Waits until a read or write that has just failed can be retried. */
static int
await_retry(struct transport *transport, bool output, unsigned timeout_ms)
{
  if (transport->ssl == NULL) {
    return errno == EAGAIN ? await(transport, output, timeout_ms) : EIO;
  }
  const int error = SSL_get_error(transport->ssl, -1);
  if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) {
    return await(transport, error == SSL_ERROR_WANT_WRITE, timeout_ms);
  }
  if (error == SSL_ERROR_SSL) {
    (void)tls_explain(transport->ssl, transport->error);
  }
  return EIO;
}

/* Reads into `in`, or writes from `out`, once.  Returns a size or -1. */
static ssize_t
attempt(struct transport *transport, char *in, const char *out, size_t size)
{
  if (transport->ssl == NULL) {
    return in != NULL ? recv(transport->socket, in, size, 0)
                      : send(transport->socket, out, size, MSG_NOSIGNAL);
  }
  /* SIGPIPE must still end the command when its output is closed. */
  void (*const handler)(int) = signal(SIGPIPE, SIG_IGN);
  ERR_clear_error();
  const int ok = in != NULL ? SSL_read_ex(transport->ssl, in, size, &size)
                            : SSL_write_ex(transport->ssl, out, size, &size);
  (void)signal(SIGPIPE, handler);
  return ok == 1 ? (ssize_t)size : -1;
}

static int
transfer(struct transport *transport, char *in, const char *out, ssize_t *size,
         unsigned timeout_ms)
{
  int error = 0;
  while (error == 0) {
    const ssize_t done = attempt(transport, in, out, (size_t)*size);
    if (done >= 0) {
      *size = done;
      return 0;
    }
    error = await_retry(transport, in == NULL, timeout_ms);
  }
  return error;
}

static int
on_read(void *context, char *bytes, ssize_t *size, unsigned timeout_ms)
{
  struct transport *const transport = context;
  const int error = transfer(transport, bytes, NULL, size, timeout_ms);
  if (error == 0 &&
      (size_t)*size <= sizeof transport->head - transport->head_size) {
    memcpy(transport->head + transport->head_size, bytes, (size_t)*size);
    transport->head_size += (size_t)*size;
  }
  return error;
}

static int
on_write(void *context, const char *bytes, ssize_t *size, unsigned timeout_ms)
{
  return transfer(context, NULL, bytes, size, timeout_ms);
}

/*--------------------------------------------------------------------
 * Connecting */

void
transport_close(struct transport *transport)
{
  SSL_free(transport->ssl);
  transport->ssl = NULL;
  if (transport->socket >= 0) {
    (void)close(transport->socket);
    transport->socket = -1;
  }
}

static int
connect_to(struct transport *transport, const struct addrinfo *address,
           uint16_t port, unsigned timeout_ms)
{
  /* Both families have the port at the same offset. */
  ((struct sockaddr_in *)address->ai_addr)->sin_port = htons(port);
  const int fd =
    socket(address->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) {
    return errno;
  }
  transport->socket = fd;
  const int on = 1;
  (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
  int error =
    connect(fd, address->ai_addr, address->ai_addrlen) == 0 ? 0 : errno;
  if (error == EINPROGRESS) {
    error = await(transport, true, timeout_ms);
  }
  if (error == 0) {
    socklen_t size = sizeof error;
    (void)getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size);
  }
  if (error != 0) {
    transport_close(transport);
  }
  return error;
}

/* Tries IPv4, the default of Erlang distribution, and then IPv6. */
static int
connect_any(struct transport *transport, const struct addrinfo *addresses,
            uint16_t port, unsigned timeout_ms)
{
  static const int families[] = { AF_INET, AF_INET6 };
  int error = EAFNOSUPPORT;
  for (size_t i = 0; i < 2; i++) {
    for (const struct addrinfo *at = addresses; at != NULL && error != 0;
         at = at->ai_next) {
      if (at->ai_family == families[i]) {
        error = connect_to(transport, at, port, timeout_ms);
      }
    }
  }
  return error;
}

static uint16_t
epmd_port(void)
{
  const char *const text = getenv("ERL_EPMD_PORT");
  const long port = text != NULL ? strtol(text, NULL, 10) : 0;
  return port > 0 && port <= UINT16_MAX ? (uint16_t)port : EPMD_PORT;
}

/* Returns the node's port, or 0. */
static uint16_t
ask_epmd(struct transport *transport, const struct addrinfo *addresses,
         const char *node, unsigned timeout_ms)
{
  const int length = (int)strcspn(node, "@");
  char request[3 + MAXNODELEN] = { (char)((length + 1) >> 8),
                                   (char)(length + 1), EPMD_PORT_REQUEST };
  memcpy(request + 3, node, (size_t)length);
  ssize_t size = 3 + length;
  int error = connect_any(transport, addresses, epmd_port(), timeout_ms);
  if (error == 0) {
    error = transfer(transport, NULL, request, &size, timeout_ms);
  }
  uint8_t reply[4] = { 0 };
  for (ssize_t got = 0; error == 0 && size > 0 && got < 4; got += size) {
    size = 4 - got;
    error = transfer(transport, (char *)reply + got, NULL, &size, timeout_ms);
  }
  transport_close(transport);
  const uint16_t port = (uint16_t)(reply[2] << 8 | reply[3]);
  if (error != 0 || reply[0] != EPMD_PORT_REPLY) {
    TRANSPORT_ERROR(transport,
                    "no epmd on port %u of its host (%s); for a cluster "
                    "without epmd, use --dist-port",
                    epmd_port(), strerror(error != 0 ? error : EPROTO));
    return 0;
  }
  if (reply[1] != 0 || port == 0) {
    TRANSPORT_ERROR(transport,
                    "it is not running: epmd on its host knows no node "
                    "\"%.*s\"; check --node, or use --dist-port",
                    length, node);
    return 0;
  }
  return port;
}

/* The TLS handshake itself happens in the first write. */
static bool
start_tls(struct transport *transport, const struct route *route,
          const char *host)
{
  transport->ssl = SSL_new(route->context);
  if (transport->ssl == NULL ||
      SSL_set_fd(transport->ssl, transport->socket) != 1 ||
      !tls_set_client(transport->ssl, &route->tls, host)) {
    TRANSPORT_ERROR(transport, "cannot start TLS");
    return false;
  }
  /* Frames carry their length, so truncation is noticed without an alert. */
  (void)SSL_set_options(transport->ssl, SSL_OP_IGNORE_UNEXPECTED_EOF);
  return true;
}

bool
transport_open(struct transport *transport, const struct route *route,
               const char *node, unsigned timeout_ms)
{
  *transport = (struct transport){ .socket = -1 };
  const unsigned wait_ms = timeout_ms != 0 ? timeout_ms : EI_SCLBK_INF_TMO;
  const char *const host = strchr(node, '@') + 1;
  const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
  struct addrinfo *addresses = NULL;
  int error = getaddrinfo(host, NULL, &hints, &addresses);
  char own[256] = "";
  if (error != 0 && gethostname(own, sizeof own - 1) == 0 &&
      strcmp(own, host) == 0) {
    error = getaddrinfo("localhost", NULL, &hints, &addresses);
  }
  if (error != 0) {
    TRANSPORT_ERROR(transport, "cannot resolve its host (%s); check --node",
                    gai_strerror(error));
    return false;
  }
  const uint16_t port = route->port != 0
                          ? route->port
                          : ask_epmd(transport, addresses, node, wait_ms);
  error = port != 0 ? connect_any(transport, addresses, port, wait_ms) : 0;
  freeaddrinfo(addresses);
  if (error != 0) {
    TRANSPORT_ERROR(transport,
                    "it is not running, or port %u is unreachable (%s)", port,
                    strerror(error));
  }
  return transport->socket >= 0 &&
         (route->context == NULL || start_tls(transport, route, host));
}

bool
transport_has_input(const struct transport *transport)
{
  return transport->ssl != NULL && SSL_pending(transport->ssl) > 0;
}

/* Handshake packets have longer lengths in inet_tls_dist. */
static size_t
prefix_bytes(const struct transport *transport)
{
  return transport->ssl != NULL ? 4 : 2;
}

bool
transport_peer_name(const struct transport *transport, char *name, size_t size)
{
  const size_t prefix = prefix_bytes(transport);
  const size_t at = prefix + strlen("sok") + prefix + CHALLENGE_HEAD_BYTES;
  const uint8_t *const head = transport->head;
  const size_t length = (size_t)head[at - 2] << 8 | head[at - 1];
  if (head[at - CHALLENGE_HEAD_BYTES] != 'N' || length >= size ||
      at + length > transport->head_size) {
    return false;
  }
  for (size_t i = 0; i < length; i++) {
    name[i] = (char)(isgraph(head[at + i]) != 0 ? head[at + i] : '?');
  }
  name[length] = '\0';
  return true;
}

/*--------------------------------------------------------------------
 * The remaining callbacks.  The socket is connected before ei sees it. */

static int
on_socket(void **context, void *setup)
{
  *context = setup;
  return 0;
}

static int
on_connect(void *context, void *address, int size, unsigned timeout_ms)
{
  (void)context;
  (void)address;
  (void)size;
  (void)timeout_ms;
  return 0;
}

static int
do_nothing(void *context)
{
  (void)context;
  return 0;
}

static int
on_header_size(void *context, int *size)
{
  *size = (int)prefix_bytes(context);
  return 0;
}

static int
on_get_fd(void *context, int *fd)
{
  *fd = ((const struct transport *)context)->socket;
  return 0;
}

ei_socket_callbacks transport_callbacks = {
  .flags = EI_SCLBK_FLG_FULL_IMPL,
  .socket = on_socket,
  .close = do_nothing,
  .connect = on_connect,
  .write = on_write,
  .read = on_read,
  .handshake_packet_header_size = on_header_size,
  .connect_handshake_complete = do_nothing,
  .get_fd = on_get_fd,
};

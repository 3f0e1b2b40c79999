/* SPDX-License-Identifier: Apache-2.0 */
/* A TCP relay on the loopback that makes a server seem distant.
 *
 *     bench_relay PORT MICROSECONDS
 *
 * It prints its own port, and passes each connection on to PORT.  All bytes
 * wait for half of MICROSECONDS in each direction.  It exits at the end of its
 * input.  The timers of the BEAM would be up to a millisecond late.
 */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/select.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

/* The kernel ends a sleep late, so the relay polls during this last part. */
#define POLL_NS 100000
#define SECOND_NS 1000000000
/* The relay reads nothing while so many chunks wait. */
#define CHUNKS_MAX 1024

/* A chunk without bytes is the end of its stream. */
struct chunk {
  int64_t due_ns;
  int to;
  size_t size;
  char *bytes;
};

/* All chunks have the same delay, so one queue keeps them in order. */
static struct chunk chunks[CHUNKS_MAX];
static size_t first, count;

static int other_end[FD_SETSIZE];
static bool is_shut[FD_SETSIZE];
static fd_set watched;
static int fd_limit;

static void
ensure(bool holds, const char *what)
{
  if (!holds) {
    perror(what);
    exit(1);
  }
}

static int64_t
now_ns(void)
{
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (int64_t)now.tv_sec * SECOND_NS + now.tv_nsec;
}

static struct sockaddr_in
loopback(uint16_t port)
{
  return (struct sockaddr_in){ .sin_family = AF_INET,
                               .sin_port = htons(port),
                               .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
}

static int
watch(int fd)
{
  ensure(fd >= 0 && fd < FD_SETSIZE, "bench_relay: socket");
  /* NOLINTNEXTLINE(clang-analyzer-security.ArrayBound): checked above. */
  FD_SET(fd, &watched);
  if (fd >= fd_limit) {
    fd_limit = fd + 1;
  }
  return fd;
}

static int
start_listening(void)
{
  struct sockaddr_in address = loopback(0);
  socklen_t size = sizeof address;
  int fd = watch(socket(AF_INET, SOCK_STREAM, 0));
  ensure(bind(fd, (struct sockaddr *)&address, size) == 0, "bench_relay: bind");
  ensure(listen(fd, SOMAXCONN) == 0, "bench_relay: listen");
  ensure(getsockname(fd, (struct sockaddr *)&address, &size) == 0,
         "bench_relay: getsockname");
  printf("%d\n", ntohs(address.sin_port));
  fflush(stdout);
  return fd;
}

static void
join(int fd, int other)
{
  int on = 1;
  ensure(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0,
         "bench_relay: setsockopt");
  other_end[fd] = other;
  is_shut[fd] = false;
}

static void
accept_client(int listener, uint16_t port)
{
  struct sockaddr_in address = loopback(port);
  int client = watch(accept(listener, NULL, NULL));
  int server = watch(socket(AF_INET, SOCK_STREAM, 0));
  ensure(connect(server, (struct sockaddr *)&address, sizeof address) == 0,
         "bench_relay: connect");
  join(client, server);
  join(server, client);
}

static void
take(int fd, int64_t delay_ns)
{
  static char buffer[65536];
  struct chunk chunk = { .due_ns = now_ns() + delay_ns, .to = other_end[fd] };
  ssize_t size = read(fd, buffer, sizeof buffer);
  if (size > 0) {
    chunk.size = (size_t)size;
    chunk.bytes = malloc(chunk.size);
    ensure(chunk.bytes != NULL, "bench_relay: malloc");
    memcpy(chunk.bytes, buffer, chunk.size);
  } else {
    FD_CLR(fd, &watched);
  }
  chunks[(first + count++) % CHUNKS_MAX] = chunk;
}

/* No chunk is left for a pair whose streams have both ended. */
static void
end_stream(int to)
{
  shutdown(to, SHUT_WR);
  is_shut[to] = true;
  if (is_shut[other_end[to]]) {
    close(other_end[to]);
    close(to);
  }
}

/* A send blocks until it is complete.  If it fails, so does the next read. */
static void
deliver_due(void)
{
  while (count > 0 && chunks[first].due_ns <= now_ns()) {
    struct chunk *chunk = &chunks[first];
    if (chunk->size > 0) {
      (void)send(chunk->to, chunk->bytes, chunk->size, 0);
      free(chunk->bytes);
    } else {
      end_stream(chunk->to);
    }
    first = (first + 1) % CHUNKS_MAX;
    count--;
  }
}

static fd_set
await_input(void)
{
  fd_set ready = watched;
  int64_t ns =
    count > 0 ? chunks[first].due_ns - POLL_NS - now_ns() : SECOND_NS;
  struct timespec timeout = { 0 };
  if (ns > 0) {
    timeout.tv_sec = ns / SECOND_NS;
    timeout.tv_nsec = ns % SECOND_NS;
  }
  ensure(pselect(fd_limit, &ready, NULL, NULL, &timeout, NULL) >= 0,
         "bench_relay: pselect");
  return ready;
}

int
main(int argc, char **argv)
{
  if (argc != 3) {
    fprintf(stderr, "usage: bench_relay PORT MICROSECONDS\n");
    return 2;
  }
  uint16_t port = (uint16_t)strtol(argv[1], NULL, 10);
  int64_t delay_ns = strtoll(argv[2], NULL, 10) * 1000 / 2;
  signal(SIGPIPE, SIG_IGN);
  watch(STDIN_FILENO);
  int listener = start_listening();
  for (;;) {
    fd_set ready = await_input();
    if (FD_ISSET(STDIN_FILENO, &ready)) {
      return 0;
    }
    for (int fd = 0; fd < fd_limit && count < CHUNKS_MAX; fd++) {
      if (fd != listener && FD_ISSET(fd, &ready)) {
        take(fd, delay_ns);
      }
    }
    if (FD_ISSET(listener, &ready)) {
      accept_client(listener, port);
    }
    deliver_due();
  }
}

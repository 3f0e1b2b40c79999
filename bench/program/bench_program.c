/* SPDX-License-Identifier: Apache-2.0 */
/* The C side of bench_programs.erl.
 *
 *     bench_program serve SOCKET COUNT   attaches clients named 1 to COUNT, and
 *                                        answers the calls to the last one
 *     bench_program lookup SOCKET COUNT  times COUNT lookups, in turn with as
 *                                        many bare round trips
 *     bench_program cast SOCKET COUNT KEYS   times COUNT casts to the keys 1 to
 *                                        KEYS in turn, and a call behind them
 *     bench_program call SOCKET COUNT KEYS   times calls to them
 *     bench_program unknown SOCKET COUNT KEYS   times COUNT casts to the keys
 *                                        above KEYS, which nobody has */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <holt/client.h>

#define REGISTRY "bench"

/* About the size of a lookup and of its result. */
#define BARE_BYTES 48

/* Each side runs so many times in a row, as a busy program would. */
#define BATCH 100

static void
must(bool ok, const char *what)
{
  if (!ok) {
    fprintf(stderr, "bench_program: %s\n", what);
    exit(1);
  }
}

static holt_client *
attach(const char *path)
{
  holt_client_error error;
  holt_client *const client = holt_connect(path, &error);
  must(client != NULL, error.text);
  return client;
}

static void
serve(const char *path, long count, ei_x_buff *key)
{
  struct rlimit limit;
  holt_client *client = NULL;
  holt_client_message message;
  must(getrlimit(RLIMIT_NOFILE, &limit) == 0, "getrlimit");
  limit.rlim_cur = limit.rlim_max;
  (void)setrlimit(RLIMIT_NOFILE, &limit);
  for (long i = 1; i <= count; i++) {
    client = attach(path);
    key->index = 0;
    (void)ei_x_encode_long(key, i);
    must(holt_register(client, REGISTRY, key, NULL) == 0,
         holt_last_error(client));
  }
  while (holt_receive(client, &message, -1) == 0 &&
         holt_reply(client, &message, &message.term) == 0) {
  }
}

static long long
now_ns(void)
{
  struct timespec now;
  (void)clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000LL + now.tv_nsec;
}

static int
compare(const void *left, const void *right)
{
  const long long a = *(const long long *)left;
  const long long b = *(const long long *)right;
  return (a > b) - (a < b);
}

/* Returns a socket to a process that does nothing but read and write back. */
static int
start_echo(void)
{
  int pair[2];
  char bytes[BARE_BYTES];
  must(socketpair(AF_UNIX, SOCK_STREAM, 0, pair) == 0, "socketpair");
  const pid_t child = fork();
  must(child >= 0, "fork");
  (void)close(pair[child == 0 ? 0 : 1]);
  if (child == 0) {
    while (read(pair[1], bytes, sizeof bytes) == BARE_BYTES &&
           write(pair[1], bytes, sizeof bytes) == BARE_BYTES) {
    }
    _exit(0);
  }
  return pair[0];
}

/* Prints the two medians, in nanoseconds. */
static void
look_up(const char *path, size_t count, ei_x_buff *key)
{
  const int echo = start_echo();
  holt_client *const client = attach(path);
  long long *const times = calloc(2 * count, sizeof *times);
  char bytes[BARE_BYTES] = { 0 };
  ei_x_buff pid;
  must(times != NULL && ei_x_new(&pid) == 0 && ei_x_encode_long(key, 1) == 0,
       "out of memory");
  size_t done[2] = { 0, 0 };
  for (size_t i = 0; done[0] + done[1] < 2 * count; i++) {
    const size_t side = i / BATCH % 2;
    const long long start = now_ns();
    if (side == 0) {
      must(holt_whereis(client, REGISTRY, key, &pid) == 0,
           holt_last_error(client));
    } else {
      must(write(echo, bytes, sizeof bytes) == BARE_BYTES &&
             read(echo, bytes, sizeof bytes) == BARE_BYTES,
           "the echo failed");
    }
    times[side * count + done[side]++] = now_ns() - start;
  }
  qsort(times, count, sizeof *times, compare);
  qsort(times + count, count, sizeof *times, compare);
  printf("%lld %lld\n", times[count / 2], times[count + count / 2]);
  (void)close(echo);
  (void)wait(NULL);
  holt_close(client);
  (void)ei_x_free(&pid);
  free(times);
}

static void
request(holt_client *client, bool is_call, long number, ei_x_buff *key)
{
  key->index = 0;
  (void)ei_x_encode_long(key, number);
  must((is_call ? holt_call(client, REGISTRY, key, key, NULL, 30000)
                : holt_cast(client, REGISTRY, key, key)) == 0,
       holt_last_error(client));
}

/* Prints the nanoseconds of the median call, or of all casts. */
static void
time_requests(const char *path, bool is_call, long count, long keys)
{
  holt_client *const client = attach(path);
  long long *const times = calloc((size_t)count, sizeof *times);
  ei_x_buff key;
  must(times != NULL && keys > 0 && ei_x_new(&key) == 0, "out of memory");
  request(client, true, 1, &key);
  const long long first = now_ns();
  for (long i = 0; i < count; i++) {
    const long long start = now_ns();
    request(client, is_call, 1 + i % keys, &key);
    times[i] = now_ns() - start;
  }
  request(client, true, 1 + (count - 1) % keys, &key);
  const long long total = now_ns() - first;
  qsort(times, (size_t)count, sizeof *times, compare);
  printf("%lld\n", is_call ? times[count / 2] : total);
  holt_close(client);
  (void)ei_x_free(&key);
  free(times);
}

/* Prints the nanoseconds of all casts. */
static void
time_unknown(const char *path, long count, long keys, ei_x_buff *key)
{
  holt_client *const client = attach(path);
  request(client, true, 1, key);
  const long long first = now_ns();
  for (long i = 1; i <= count; i++) {
    key->index = 0;
    (void)ei_x_encode_long(key, keys + i);
    must(holt_cast(client, REGISTRY, key, key) == HOLT_CLIENT_NOT_FOUND,
         "a cast to an unknown key did not give HOLT_CLIENT_NOT_FOUND");
  }
  printf("%lld\n", now_ns() - first);
  holt_close(client);
}

int
main(int argc, char **argv)
{
  ei_x_buff key;
  const long count = argc >= 4 ? strtol(argv[3], NULL, 10) : 0;
  must(count > 0 && ei_x_new(&key) == 0,
       "usage: bench_program serve|lookup|cast|call|unknown SOCKET COUNT "
       "[KEYS]");
  if (argc == 5 && strcmp(argv[1], "unknown") == 0) {
    time_unknown(argv[2], count, strtol(argv[4], NULL, 10), &key);
  } else if (argc == 5) {
    time_requests(argv[2], strcmp(argv[1], "call") == 0, count,
                  strtol(argv[4], NULL, 10));
  } else if (strcmp(argv[1], "serve") == 0) {
    serve(argv[2], count, &key);
  } else {
    must(count % BATCH == 0, "COUNT must be a multiple of 100");
    look_up(argv[2], (size_t)count, &key);
  }
  (void)ei_x_free(&key);
  return 0;
}

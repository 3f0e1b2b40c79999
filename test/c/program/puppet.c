/* SPDX-License-Identifier: Apache-2.0 */
/* A C program that makes the library calls which a test suite sends it.
 *
 * Each packet on standard input is {Function, Instance, A, B, Number}, with
 * binaries for the instance and the two terms; an empty one stands for NULL.
 * The answer is {Code, Text, Type, Term, From, Number, Instance}.  After
 * HOLT_FAILED, From is the code.  An empty packet ends the program. */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include <holt/client.h>

#include "stream.h"

struct command {
  char function[MAXATOMLEN];
  char *instance;
  ei_x_buff terms[2];
  const ei_x_buff *a;
  const ei_x_buff *b;
  long number;
};

struct puppet {
  holt_client *client;
  holt_client_error error;
  holt_client_message message;
  ei_x_buff result;
  unsigned long number;
};

static void
must(bool ok)
{
  if (!ok) {
    abort();
  }
}

static bool
is(const struct command *command, const char *function)
{
  return strcmp(command->function, function) == 0;
}

/* Answers each call with its request, until another message comes. */
static int
echo(holt_client *client, int timeout_ms)
{
  holt_client_message message;
  int rv = 0;
  while (rv == 0 && (rv = holt_receive(client, &message, timeout_ms)) == 0 &&
         message.type == HOLT_CALL) {
    rv = holt_reply(client, &message, &message.term);
  }
  return rv;
}

/* Attaches clients named 1 to count, and serves them all from one event loop
 * until there is a new command. */
static int
crowd(const struct command *command, const char *path)
{
  const size_t count = (size_t)command->number;
  holt_client **const clients = calloc(count, sizeof(holt_client *));
  struct pollfd *const fds = calloc(count + 1, sizeof *fds);
  struct rlimit limit;
  must(clients != NULL && fds != NULL && getrlimit(RLIMIT_NOFILE, &limit) == 0);
  limit.rlim_cur = limit.rlim_max;
  (void)setrlimit(RLIMIT_NOFILE, &limit);
  for (size_t i = 0; i < count; i++) {
    ei_x_buff key;
    clients[i] = holt_connect(path, NULL);
    must(clients[i] != NULL && ei_x_new(&key) == 0 &&
         ei_x_encode_ulong(&key, i + 1) == 0 &&
         holt_register(clients[i], command->instance, &key, NULL) == 0 &&
         holt_join(clients[i], command->instance, command->a, NULL) == 0);
    (void)ei_x_free(&key);
    fds[i] = (struct pollfd){ holt_fd(clients[i]), POLLIN, POLLIN };
  }
  fds[count] = (struct pollfd){ .fd = 0, .events = POLLIN };
  do {
    for (size_t i = 0; i < count; i++) {
      must(fds[i].revents == 0 || echo(clients[i], 0) == HOLT_CLIENT_TIMEOUT);
    }
  } while (poll(fds, count + 1, -1) > 0 && fds[count].revents == 0);
  for (size_t i = 0; i < count; i++) {
    holt_close(clients[i]);
  }
  free(clients);
  free(fds);
  return 0;
}

/* Returns the pid of a child that has abandoned the client, and sleeps. */
static pid_t
fork_child(holt_client *client)
{
  const pid_t child = fork();
  must(child >= 0);
  if (child == 0) {
    holt_abandon(client);
    (void)close(STDOUT_FILENO);
    (void)close(STDERR_FILENO);
    (void)sleep(60);
    _exit(0);
  }
  return child;
}

/* Makes the first buffered frame unreadable, or readable again. */
static int
scramble(holt_client *client)
{
  must(client->in_at < client->in.size);
  client->in.bytes[client->in_at] ^= 0x7f;
  return 0;
}

/* Discards this many messages. */
static int
skip(holt_client *client, long count)
{
  holt_client_message message;
  int rv = 0;
  for (long i = 0; i < count && rv == 0; i++) {
    rv = holt_receive(client, &message, 20000);
  }
  return rv;
}

/* Repeats the request b, as a call or a confirmed cast, until there is a new
 * command.  Stops at a reply that is not the number of calls so far. */
static int
count_up(struct puppet *puppet, const struct command *command, bool casts)
{
  struct pollfd input = { .fd = 0, .events = POLLIN };
  const int timeout_ms = (int)command->number;
  int rv = 0;
  puppet->number = 0;
  while (rv == 0 && poll(&input, 1, 0) == 0) {
    unsigned long count = ++puppet->number;
    int index = 0;
    if (casts) {
      rv = holt_cast_confirmed(puppet->client, command->instance, command->a,
                               command->b, timeout_ms);
    } else {
      rv =
        holt_call_entity(puppet->client, command->instance, command->a,
                         command->b, &puppet->result, timeout_ms, HOLT_RETRY);
      must(rv != 0 ||
           ei_decode_ulong(puppet->result.buff, &index, &count) == 0);
    }
    if (count != puppet->number) {
      break;
    }
  }
  return rv;
}

/* The term b is the cursor, and the result is {Page, Cursor}. */
static int
list(struct puppet *puppet, const struct command *command)
{
  unsigned long long from = 0;
  ei_x_buff page;
  int index = 1;
  must(ei_x_new(&page) == 0 &&
       (command->b == NULL ||
        ei_decode_ulonglong(command->b->buff, &index, &from) == 0));
  uint64_t cursor = from;
  uint64_t *const given = command->b != NULL ? &cursor : NULL;
  const int rv =
    is(command, "entries")
      ? holt_list_entries(puppet->client, command->instance, given, &page)
      : holt_list_members(puppet->client, command->instance, command->a, given,
                          &page);
  must(rv != 0 || (ei_x_encode_tuple_header(&puppet->result, 2) == 0 &&
                   ei_x_append(&puppet->result, &page) == 0 &&
                   ei_x_encode_ulonglong(&puppet->result, cursor) == 0));
  (void)ei_x_free(&page);
  return rv;
}

static int
run_reads(struct puppet *puppet, const struct command *command)
{
  holt_client *const client = puppet->client;
  const char *const instance = command->instance;
  if (is(command, "get")) {
    return holt_get(client, instance, command->a, &puppet->result);
  }
  if (is(command, "entries") || is(command, "members")) {
    return list(puppet, command);
  }
  if (is(command, "unwatch")) {
    return holt_unwatch(client, (uint32_t)command->number);
  }
  uint32_t watch = 0;
  must(is(command, "watch_name") || is(command, "watch_group"));
  const int rv = is(command, "watch_name")
                   ? holt_watch_name(client, instance, command->a, &watch)
                   : holt_watch_group(client, instance, command->a, &watch);
  puppet->number = watch;
  return rv;
}

static int
run_entities(struct puppet *puppet, const struct command *command)
{
  static const struct {
    const char *function;
    unsigned flags;
  } calls[] = { { "call_entity", 0 },
                { "call_retry", HOLT_RETRY },
                { "call_confirm", HOLT_CONFIRM },
                { "call_bad_flag", 4 } };
  const int timeout_ms = (int)command->number;
  for (size_t i = 0; i < sizeof calls / sizeof calls[0]; i++) {
    if (is(command, calls[i].function)) {
      return holt_call_entity(puppet->client, command->instance, command->a,
                              command->b, &puppet->result, timeout_ms,
                              calls[i].flags);
    }
  }
  if (is(command, "cast_confirmed")) {
    return holt_cast_confirmed(puppet->client, command->instance, command->a,
                               command->b, timeout_ms);
  }
  return is(command, "count_calls") || is(command, "count_casts")
           ? count_up(puppet, command, is(command, "count_casts"))
           : run_reads(puppet, command);
}

/* The keys of stream(). */
#define STREAM_KEYS 20u

struct stream {
  holt_client *client;
  const char *instance;
  unsigned long sent;
  unsigned long open;
  unsigned long failed;
};

/* Sends the next number of the next key. */
static void
stream_send(struct stream *stream, bool is_call)
{
  ei_x_buff key;
  ei_x_buff request;
  must(ei_x_new(&key) == 0 && ei_x_new(&request) == 0 &&
       ei_x_encode_ulong(&key, 1 + stream->sent % STREAM_KEYS) == 0 &&
       ei_x_encode_ulong(&request, 1 + stream->sent / STREAM_KEYS) == 0);
  const int rv =
    is_call ? holt_call_async(stream->client, stream->instance, &key, &request,
                              60000, NULL)
            : holt_cast(stream->client, stream->instance, &key, &request);
  stream->sent++;
  stream->open += rv == 0 && is_call ? 1 : 0;
  stream->failed += rv != 0 ? 1 : 0;
  (void)ei_x_free(&key);
  (void)ei_x_free(&request);
}

/* Keeps this many calls in flight, with casts between them, until there is a
 * new command.  The result is {Sent, Failed}. */
static int
run_stream(struct puppet *puppet, const struct command *command)
{
  struct stream stream = { puppet->client, command->instance, 0, 0, 0 };
  struct pollfd input = { .fd = 0, .events = POLLIN };
  holt_client_message message;
  int rv = 0;
  do {
    while (stream.open < (unsigned long)command->number &&
           poll(&input, 1, 0) == 0) {
      stream_send(&stream, stream.sent % 3 != 0);
    }
    if (stream.open > 0 &&
        (rv = holt_receive(stream.client, &message, -1)) == 0) {
      stream.open--;
      stream.failed += message.type != HOLT_REPLY ? 1 : 0;
    }
  } while (rv == 0 && (stream.open > 0 || poll(&input, 1, 0) == 0));
  must(ei_x_encode_tuple_header(&puppet->result, 2) == 0 &&
       ei_x_encode_ulong(&puppet->result, stream.sent) == 0 &&
       ei_x_encode_ulong(&puppet->result, stream.failed) == 0);
  return rv;
}

/* Repeats an async call or a cast, up to this many times, and counts them. */
static int
repeat(struct puppet *puppet, const struct command *command, bool is_call)
{
  int rv = 0;
  puppet->number = 0;
  while (rv == 0 && puppet->number < (unsigned long)command->number) {
    rv = is_call ? holt_call_async(puppet->client, command->instance,
                                   command->a, command->b, -1, NULL)
                 : holt_cast(puppet->client, command->instance, command->a,
                             command->b);
    puppet->number += rv == 0 ? 1 : 0;
  }
  must(ei_x_encode_ulong(&puppet->result, puppet->number) == 0);
  return rv;
}

/* The result is {Pid, Value}. */
static int
look_up(struct puppet *puppet, const struct command *command)
{
  ei_x_buff *const pid = holt_buffer_new();
  ei_x_buff *const value = holt_buffer_new();
  must(pid != NULL && value != NULL);
  const int rv =
    holt_lookup(puppet->client, command->instance, command->a, pid, value);
  must(rv ==
       holt_lookup(puppet->client, command->instance, command->a, NULL, NULL));
  must(rv != 0 || (ei_x_encode_tuple_header(&puppet->result, 2) == 0 &&
                   ei_x_append(&puppet->result, pid) == 0 &&
                   ei_x_append(&puppet->result, value) == 0));
  holt_buffer_free(pid);
  holt_buffer_free(value);
  holt_buffer_free(NULL);
  return rv;
}

static int
run_library(struct puppet *puppet, const struct command *command)
{
  if (is(command, "version")) {
    return ei_x_encode_string(&puppet->result, holt_client_version());
  }
  if (is(command, "strerror")) {
    return ei_x_encode_string(&puppet->result,
                              holt_strerror((int)command->number));
  }
  if (is(command, "set_last_id")) {
    puppet->client->last_id = (uint32_t)command->number;
    return 0;
  }
  return run_entities(puppet, command);
}

static int
run_async(struct puppet *puppet, const struct command *command)
{
  if (is(command, "call_async")) {
    uint32_t call = 0;
    const int rv =
      holt_call_async(puppet->client, command->instance, command->a, command->b,
                      (int)command->number, &call);
    puppet->number = call;
    return rv;
  }
  if (is(command, "cancel")) {
    return holt_cancel(puppet->client, (uint32_t)command->number);
  }
  if (is(command, "many_calls") || is(command, "many_casts")) {
    return repeat(puppet, command, is(command, "many_calls"));
  }
  return is(command, "stream") ? run_stream(puppet, command)
                               : run_library(puppet, command);
}

static int
run_names(struct puppet *puppet, const struct command *command)
{
  holt_client *const client = puppet->client;
  const char *const instance = command->instance;
  if (is(command, "register")) {
    return holt_register(client, instance, command->a, command->b);
  }
  if (is(command, "standby")) {
    return holt_standby(client, instance, command->a, command->b);
  }
  if (is(command, "unregister")) {
    return holt_unregister(client, instance, command->a);
  }
  if (is(command, "whereis")) {
    return holt_whereis(client, instance, command->a, &puppet->result);
  }
  if (is(command, "lookup")) {
    return look_up(puppet, command);
  }
  if (is(command, "set_value")) {
    return holt_set_value(client, instance, command->a, command->b);
  }
  if (is(command, "join")) {
    return holt_join(client, instance, command->a, command->b);
  }
  if (is(command, "leave")) {
    return holt_leave(client, instance, command->a);
  }
  if (!is(command, "publish")) {
    return run_async(puppet, command);
  }
  size_t count = 0;
  const int rv = holt_publish(client, instance, command->a, command->b, &count);
  puppet->number = count;
  return rv;
}

static int
run_messages(struct puppet *puppet, const struct command *command)
{
  holt_client *const client = puppet->client;
  const char *const instance = command->instance;
  if (is(command, "send")) {
    return holt_send(client, instance, command->a, command->b);
  }
  if (is(command, "cast")) {
    return holt_cast(client, instance, command->a, command->b);
  }
  if (is(command, "call")) {
    return holt_call(client, instance, command->a, command->b, &puppet->result,
                     (int)command->number);
  }
  if (is(command, "monitor")) {
    uint32_t monitor = 0;
    const int rv = holt_monitor(client, instance, command->a, &monitor);
    puppet->number = monitor;
    return rv;
  }
  if (is(command, "demonitor")) {
    return holt_demonitor(client, (uint32_t)command->number);
  }
  if (is(command, "next")) {
    return holt_receive(client, &puppet->message, (int)command->number);
  }
  if (is(command, "skip")) {
    return skip(client, command->number);
  }
  if (is(command, "reply")) {
    return command->a != NULL
             ? holt_reply_to(client, command->a, command->b)
             : holt_reply(client, &puppet->message, command->b);
  }
  return is(command, "echo") ? echo(client, -1) : run_names(puppet, command);
}

static int
run(struct puppet *puppet, const struct command *command, const char *path)
{
  if (is(command, "connect") || is(command, "close")) {
    holt_close(puppet->client);
    puppet->client = NULL;
    puppet->error.code = 0;
    if (is(command, "connect")) {
      puppet->client = holt_connect(path, &puppet->error);
    }
    if (puppet->client != NULL) {
      holt_set_timeout(puppet->client, 20000);
      must(ei_x_append(&puppet->result, holt_self(puppet->client)) == 0);
    }
    return puppet->error.code;
  }
  if (is(command, "set_timeout")) {
    holt_set_timeout(puppet->client, (int)command->number);
    return 0;
  }
  if (is(command, "fork")) {
    puppet->number = (unsigned long)fork_child(puppet->client);
    return 0;
  }
  if (is(command, "scramble")) {
    return scramble(puppet->client);
  }
  return is(command, "crowd") ? crowd(command, path)
                              : run_messages(puppet, command);
}

/*--------------------------------------------------------------------
 * Packets */

/* Returns a view of a binary in the packet. */
static ei_x_buff
read_binary(char *packet, int *index)
{
  int type = 0;
  int size = 0;
  must(ei_get_type(packet, index, &type, &size) == 0 && type == ERL_BINARY_EXT);
  *index += 5 + size;
  return (ei_x_buff){ packet + *index - size, size, size };
}

static void
read_command(struct command *command, char *packet)
{
  int index = 0;
  must(ei_decode_version(packet, &index, NULL) == 0 &&
       ei_decode_tuple_header(packet, &index, NULL) == 0 &&
       ei_decode_atom(packet, &index, command->function) == 0);
  const ei_x_buff instance = read_binary(packet, &index);
  command->instance =
    instance.index > 0 ? strndup(instance.buff, (size_t)instance.index) : NULL;
  command->terms[0] = read_binary(packet, &index);
  command->terms[1] = read_binary(packet, &index);
  command->a = command->terms[0].index > 0 ? &command->terms[0] : NULL;
  command->b = command->terms[1].index > 0 ? &command->terms[1] : NULL;
  must(ei_decode_long(packet, &index, &command->number) == 0);
}

static void
put_term(ei_x_buff *answer, const ei_x_buff *term)
{
  must((term->index > 0 ? ei_x_append(answer, term)
                        : ei_x_encode_atom(answer, "none")) == 0);
}

static void
answer(const struct puppet *puppet, int code, bool received)
{
  const holt_client_message result = { .term = puppet->result,
                                       .monitor = (uint32_t)puppet->number };
  const holt_client_message *const message =
    received ? &puppet->message : &result;
  const char *const text = puppet->error.code == 0
                             ? holt_last_error(puppet->client)
                             : puppet->error.text;
  ei_x_buff out;
  uint8_t length[4];
  must(ei_x_new_with_version(&out) == 0 &&
       ei_x_encode_tuple_header(&out, 7) == 0 &&
       ei_x_encode_long(&out, code) == 0 &&
       ei_x_encode_string(&out, text) == 0 &&
       ei_x_encode_long(&out, message->type) == 0);
  put_term(&out, &message->term);
  if (message->type == HOLT_FAILED) {
    must(ei_x_encode_long(&out, holt_last_code(puppet->client)) == 0);
  } else {
    put_term(&out, &message->from);
  }
  must(ei_x_encode_ulong(&out, message->monitor) == 0 &&
       ei_x_encode_string(&out, message->instance != NULL ? message->instance
                                                          : "") == 0);
  socket_write_u32(length, (uint32_t)out.index);
  must(fwrite(length, sizeof length, 1, stdout) == 1 &&
       fwrite(out.buff, (size_t)out.index, 1, stdout) == 1 &&
       fflush(stdout) == 0);
  (void)ei_x_free(&out);
}

int
main(int argc, char **argv)
{
  struct puppet puppet = { .client = NULL };
  uint8_t length[4];
  must(argc == 2 && ei_x_new(&puppet.result) == 0);
  while (fread(length, sizeof length, 1, stdin) == 1 &&
         socket_read_u32(length) > 0) {
    struct command command;
    char *const packet = malloc(socket_read_u32(length));
    must(packet != NULL &&
         fread(packet, socket_read_u32(length), 1, stdin) == 1);
    read_command(&command, packet);
    puppet.result.index = 0;
    const int code = run(&puppet, &command, argv[1]);
    answer(&puppet, code, code == 0 && is(&command, "next"));
    free(command.instance);
    free(packet);
  }
  holt_close(puppet.client);
  (void)ei_x_free(&puppet.result);
  return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The functions of holt/client.h for the connection, names and messages. */
#include <stdlib.h>
#include <unistd.h>

#include "request.h"

#define TIMEOUT_MS 5000

/* A reply up to this size is sent without waiting for the daemon. */
#define POSTED_BYTES_MAX 4096u

/* After this many bytes of such replies, one waits.  The daemon would drop a
 * program that kept sending to a congested destination. */
#define POSTED_TOTAL_MAX ((size_t)256 << 10)

/*--------------------------------------------------------------------
 * The connection */

static void
release(holt_client *client)
{
  if (client->fd >= 0) {
    (void)close(client->fd);
  }
  while (holt__ids_take_any(&client->monitors) != 0 ||
         holt__ids_take_any(&client->calls) != 0) {
  }
  (void)ei_x_free(&client->self);
  free(client->out.bytes);
  free(client->in.bytes);
  free(client->message.bytes);
  free(client);
}

static int
run_with_number(holt_client *client, enum socket_op op, uint32_t number,
                ei_x_buff *result)
{
  int rv = holt__request_begin(client);
  rv = rv != 0 ? rv : holt__request_put_number(client, number);
  return rv != 0 ? rv
                 : holt__request_run(client, op, client->timeout_ms, result);
}

holt_client *
holt_connect(const char *path, holt_client_error *error)
{
  holt_client_error ignored;
  error = error != NULL ? error : &ignored;
  *error = (holt_client_error){ HOLT_CLIENT_NO_MEMORY, "out of memory" };
  holt_client *const client = calloc(1, sizeof *client);
  if (client == NULL) {
    return NULL;
  }
  client->fd = -1;
  client->timeout_ms = TIMEOUT_MS;
  if (ei_x_new(&client->self) != 0) {
    release(client);
    return NULL;
  }
  const bool ok =
    holt__client_open(client, path) == 0 &&
    run_with_number(client, SOCKET_HELLO, SOCKET_VERSION, &client->self) == 0 &&
    holt__request_check_revision(client) == 0;
  *error = client->error;
  if (!ok) {
    release(client);
    return NULL;
  }
  return client;
}

void
holt_close(holt_client *client)
{
  if (client == NULL) {
    return;
  }
  /* There is no result: the wait ends when the daemon closes the connection. */
  if (holt__request_begin(client) == 0) {
    (void)holt__request_run(client, SOCKET_CLOSE, client->timeout_ms, NULL);
  }
  release(client);
}

void
holt_abandon(holt_client *client)
{
  if (client != NULL) {
    release(client);
  }
}

const char *
holt_last_error(const holt_client *client)
{
  return client != NULL ? client->error.text
                        : "client is NULL; if holt_connect() returned it, "
                          "see the text of its error argument";
}

int
holt_last_code(const holt_client *client)
{
  return client != NULL ? client->error.code : HOLT_CLIENT_BADARG;
}

const ei_x_buff *
holt_self(const holt_client *client)
{
  return client != NULL ? &client->self : NULL;
}

void
holt_set_timeout(holt_client *client, int timeout_ms)
{
  if (client != NULL) {
    client->timeout_ms = timeout_ms;
  }
}

int
holt_fd(const holt_client *client)
{
  return client != NULL ? client->fd : -1;
}

/*--------------------------------------------------------------------
 * Names and groups */

static int
begin_with_key(holt_client *client, bool is_group, const char *instance,
               const ei_x_buff *key)
{
  int rv = holt__request_begin(client);
  rv = rv != 0 ? rv
               : holt__request_put_instance(
                   client, is_group ? "scope" : "registry", instance);
  return rv != 0
           ? rv
           : holt__request_put_term(client, is_group ? "group" : "key", key);
}

static int
run_with_key(holt_client *client, enum socket_op op, const char *instance,
             const ei_x_buff *key, ei_x_buff *result)
{
  const int rv = begin_with_key(client, op == SOCKET_LEAVE, instance, key);
  return rv != 0 ? rv
                 : holt__request_run(client, op, client->timeout_ms, result);
}

static int
claim(holt_client *client, enum socket_op op, const char *instance,
      const ei_x_buff *key, const ei_x_buff *value)
{
  static const char undefined[] = "\x77\x09undefined";
  const bool is_group = op == SOCKET_JOIN;
  int rv = begin_with_key(client, is_group, instance, key);
  if (rv == 0) {
    rv = value != NULL
           ? holt__request_put_term(client, is_group ? "meta" : "value", value)
           : holt__request_put_bytes(client, undefined, sizeof undefined - 1);
  }
  return rv != 0 ? rv : holt__request_run(client, op, client->timeout_ms, NULL);
}

int
holt_register(holt_client *client, const char *registry, const ei_x_buff *key,
              const ei_x_buff *value)
{
  return claim(client, SOCKET_REGISTER, registry, key, value);
}

int
holt_standby(holt_client *client, const char *registry, const ei_x_buff *key,
             const ei_x_buff *value)
{
  return claim(client, SOCKET_STANDBY, registry, key, value);
}

int
holt_unregister(holt_client *client, const char *registry, const ei_x_buff *key)
{
  return run_with_key(client, SOCKET_UNREGISTER, registry, key, NULL);
}

int
holt_whereis(holt_client *client, const char *registry, const ei_x_buff *key,
             ei_x_buff *pid)
{
  return run_with_key(client, SOCKET_WHEREIS, registry, key, pid);
}

/* Replaces the content of an output buffer, unless that is NULL. */
static bool
put_output(ei_x_buff *output, const uint8_t *start, const uint8_t *end)
{
  if (output == NULL) {
    return true;
  }
  output->index = 0;
  return ei_x_append_buf(output, (const char *)start, (int)(end - start)) == 0;
}

static int
split_pair(holt_client *client, const ei_x_buff *pair, ei_x_buff *pid,
           ei_x_buff *value)
{
  struct holt_etf_reader reader;
  struct holt_etf_token token;
  holt_etf_init(&reader, (const uint8_t *)pair->buff, (size_t)pair->index);
  const bool is_pair = holt_etf_next(&reader, &token) == 0 &&
                       token.type == HOLT_ETF_TUPLE && token.arity == 2;
  const uint8_t *const first = reader.at;
  if (!is_pair || holt_etf_skip(&reader) != 0) {
    return holt__client_fail(
      client, HOLT_CLIENT_DISCONNECTED,
      "malformed result; check that the socket is holtd's");
  }
  return put_output(pid, first, reader.at) &&
             put_output(value, reader.at, reader.end)
           ? 0
           : holt__client_fail(client, HOLT_CLIENT_NO_MEMORY, "out of memory");
}

int
holt_lookup(holt_client *client, const char *registry, const ei_x_buff *key,
            ei_x_buff *pid, ei_x_buff *value)
{
  ei_x_buff pair;
  if (ei_x_new(&pair) != 0) {
    return holt__client_fail(client, HOLT_CLIENT_NO_MEMORY, "out of memory");
  }
  int rv = run_with_key(client, SOCKET_LOOKUP, registry, key, &pair);
  rv = rv != 0 ? rv : split_pair(client, &pair, pid, value);
  (void)ei_x_free(&pair);
  return rv;
}

int
holt_set_value(holt_client *client, const char *registry, const ei_x_buff *key,
               const ei_x_buff *value)
{
  return claim(client, SOCKET_SET_VALUE, registry, key, value);
}

int
holt_join(holt_client *client, const char *scope, const ei_x_buff *group,
          const ei_x_buff *meta)
{
  return claim(client, SOCKET_JOIN, scope, group, meta);
}

int
holt_leave(holt_client *client, const char *scope, const ei_x_buff *group)
{
  return run_with_key(client, SOCKET_LEAVE, scope, group, NULL);
}

int
holt_publish(holt_client *client, const char *scope, const ei_x_buff *group,
             const ei_x_buff *message, size_t *count)
{
  ei_x_buff result;
  unsigned long members = 0;
  int index = 0;
  if (ei_x_new(&result) != 0) {
    return holt__client_fail(client, HOLT_CLIENT_NO_MEMORY, "out of memory");
  }
  int rv = begin_with_key(client, true, scope, group);
  rv = rv != 0 ? rv : holt__request_put_term(client, "message", message);
  rv = rv != 0 ? rv
               : holt__request_run(client, SOCKET_PUBLISH, client->timeout_ms,
                                   &result);
  if (rv == 0 && count != NULL) {
    (void)ei_decode_ulong(result.buff, &index, &members);
    *count = members;
  }
  (void)ei_x_free(&result);
  return rv;
}

/*--------------------------------------------------------------------
 * Other processes */

static int
begin_with_destination(holt_client *client, const char *registry,
                       const ei_x_buff *to)
{
  static const uint8_t empty_binary[5] = { 109 };
  int rv = holt__request_begin(client);
  if (rv == 0) {
    rv = registry != NULL
           ? holt__request_put_instance(client, "registry", registry)
           : holt__request_put_bytes(client, empty_binary, sizeof empty_binary);
  }
  return rv != 0 ? rv : holt__request_put_term(client, "to", to);
}

int
holt_send(holt_client *client, const char *registry, const ei_x_buff *to,
          const ei_x_buff *message)
{
  int rv = begin_with_destination(client, registry, to);
  rv = rv != 0 ? rv : holt__request_put_term(client, "message", message);
  return rv != 0
           ? rv
           : holt__request_run(client, SOCKET_SEND, client->timeout_ms, NULL);
}

int
holt_cast(holt_client *client, const char *registry, const ei_x_buff *to,
          const ei_x_buff *request)
{
  static const char cast[] = "\x68\x02\x77\x09$gen_cast";
  int rv = begin_with_destination(client, registry, to);
  rv = rv != 0 ? rv : holt__request_put_bytes(client, cast, sizeof cast - 1);
  rv = rv != 0 ? rv : holt__request_put_term(client, "request", request);
  return rv != 0
           ? rv
           : holt__request_run(client, SOCKET_SEND, client->timeout_ms, NULL);
}

int
holt_call(holt_client *client, const char *registry, const ei_x_buff *to,
          const ei_x_buff *request, ei_x_buff *reply, int timeout_ms)
{
  int rv = begin_with_destination(client, registry, to);
  rv = rv != 0 ? rv : holt__request_put_term(client, "request", request);
  return rv != 0 ? rv : holt__request_run_call(client, timeout_ms, reply);
}

int
holt_call_async(holt_client *client, const char *registry, const ei_x_buff *to,
                const ei_x_buff *request, int timeout_ms, uint32_t *call)
{
  int rv = begin_with_destination(client, registry, to);
  rv = rv != 0 ? rv : holt__request_put_term(client, "request", request);
  rv = rv != 0 ? rv
               : holt__request_put_number(
                   client, timeout_ms < 0 ? UINT32_MAX : (uint32_t)timeout_ms);
  return rv != 0 ? rv : holt__request_start_call(client, call);
}

/* The call counts as open until the daemon has been told, or else the library
 * could exceed the daemon's bound. */
int
holt_cancel(holt_client *client, uint32_t call)
{
  int rv = holt__request_begin(client);
  if (rv != 0 || !holt__ids_has(&client->calls, call)) {
    return rv;
  }
  rv = holt__request_put_number(client, call);
  rv = rv != 0 ? rv
               : holt__request_post(client, SOCKET_CANCEL, client->timeout_ms);
  if (rv != 0 && rv != HOLT_CLIENT_DISCONNECTED) {
    return rv;
  }
  (void)holt__ids_take(&client->calls, call);
  return 0;
}

int
holt_monitor(holt_client *client, const char *registry, const ei_x_buff *to,
             uint32_t *monitor)
{
  const int rv = begin_with_destination(client, registry, to);
  return rv != 0 ? rv
                 : holt__request_run_watch(client, SOCKET_MONITOR, monitor);
}

int
holt_demonitor(holt_client *client, uint32_t monitor)
{
  if (client == NULL) {
    return HOLT_CLIENT_BADARG;
  }
  if (holt__ids_has(&client->calls, monitor)) {
    return holt__client_fail(client, HOLT_CLIENT_BADARG,
                             "%u is the number of a call; use holt_cancel()",
                             monitor);
  }
  (void)holt__ids_take(&client->monitors, monitor);
  return run_with_number(client, SOCKET_CANCEL, monitor, NULL);
}

/*--------------------------------------------------------------------
 * Replies */

static int
send_reply(holt_client *client)
{
  if (client->out.size <= POSTED_BYTES_MAX &&
      client->posted_bytes < POSTED_TOTAL_MAX) {
    client->posted_bytes += client->out.size;
    return holt__request_post(client, SOCKET_REPLY, client->timeout_ms);
  }
  const int rv =
    holt__request_run(client, SOCKET_REPLY, client->timeout_ms, NULL);
  if (rv == 0) {
    client->posted_bytes = 0;
  }
  return rv;
}

int
holt_reply_to(holt_client *client, const ei_x_buff *from,
              const ei_x_buff *answer)
{
  int rv = holt__request_begin(client);
  rv = rv != 0 ? rv : holt__request_put_term(client, "from", from);
  rv = rv != 0 ? rv : holt__request_put_term(client, "answer", answer);
  rv = rv != 0 ? rv : send_reply(client);
  return rv == HOLT_CLIENT_NO_CONNECTION ? 0 : rv;
}

int
holt_reply(holt_client *client, const holt_client_message *call,
           const ei_x_buff *answer)
{
  if (call == NULL || call->type != HOLT_CALL) {
    return holt__client_fail(client, HOLT_CLIENT_BADARG,
                             "call is not a message of type HOLT_CALL");
  }
  return holt_reply_to(client, &call->from, answer);
}

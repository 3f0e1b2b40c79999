/* SPDX-License-Identifier: Apache-2.0 */
#include "request.h"

#include <limits.h>
#include <poll.h>
#include <string.h>

#define TERM_VERSION 131u
#define TAG_BINARY 109u
#define TAG_SMALL_BIG 110u
#define NUMBER_BYTES_MAX 11u

#define RETRY_MS_MAX 16

static_assert(-HOLT_CLIENT_NO_MEMORY == SOCKET_NO_MEMORY &&
                -HOLT_CLIENT_NO_QUORUM == SOCKET_NO_QUORUM &&
                -HOLT_CLIENT_TIMEOUT == SOCKET_TIMEOUT &&
                -HOLT_CLIENT_OUTCOME_UNKNOWN == SOCKET_OUTCOME_UNKNOWN,
              "a status is a negated error code");

/*--------------------------------------------------------------------
 * Building */

int
holt__request_put_bytes(holt_client *client, const void *bytes, size_t size)
{
  const size_t total = client->out.size + size;
  if (total > SOCKET_LENGTH_BYTES + SOCKET_FRAME_BYTES_MAX) {
    return holt__client_fail(client, HOLT_CLIENT_BADARG,
                             "the request is over %zu bytes encoded; the limit "
                             "is 16 MiB",
                             total - 1);
  }
  return holt__client_append(&client->out, bytes, size)
           ? 0
           : holt__client_fail(client, HOLT_CLIENT_NO_MEMORY, "out of memory");
}

int
holt__request_begin(holt_client *client)
{
  static const uint8_t head[SOCKET_HEAD_BYTES];
  if (client == NULL) {
    return HOLT_CLIENT_BADARG;
  }
  client->out.size = 0;
  return holt__request_put_bytes(client, head, sizeof head);
}

int
holt__request_put_number(holt_client *client, uint64_t number)
{
  const uint8_t digits = number > UINT32_MAX ? 8 : 4;
  uint8_t term[NUMBER_BYTES_MAX] = { TAG_SMALL_BIG, digits, 0 };
  for (unsigned i = 0; i < digits; i++) {
    term[3 + i] = (uint8_t)(number >> 8 * i);
  }
  return holt__request_put_bytes(client, term, 3u + digits);
}

int
holt__request_put_instance(holt_client *client, const char *name,
                           const char *instance)
{
  const size_t size = instance != NULL ? strlen(instance) : 0;
  if (size == 0 || !holt_etf_is_atom_name((const uint8_t *)instance, size)) {
    return holt__client_fail(
      client, HOLT_CLIENT_BADARG,
      "%s is \"%.64s\"; expected an instance name of 1 to "
      "255 UTF-8 characters",
      name, instance != NULL ? instance : "");
  }
  uint8_t head[5] = { TAG_BINARY };
  socket_write_u32(head + 1, (uint32_t)size);
  const int rv = holt__request_put_bytes(client, head, sizeof head);
  return rv != 0 ? rv : holt__request_put_bytes(client, instance, size);
}

int
holt__request_put_term(holt_client *client, const char *name,
                       const ei_x_buff *term)
{
  if (term == NULL || term->buff == NULL || term->index <= 0) {
    return holt__client_fail(client, HOLT_CLIENT_BADARG,
                             "%s is %s; encode one term into it", name,
                             term == NULL ? "NULL" : "empty");
  }
  const size_t skip = (uint8_t)term->buff[0] == TERM_VERSION ? 1 : 0;
  const uint8_t *const bytes = (const uint8_t *)term->buff + skip;
  const size_t size = (size_t)term->index - skip;
  if (holt_etf_check(bytes, size) != 0) {
    return holt__client_fail(
      client, HOLT_CLIENT_BADARG,
      "%s (%zu bytes) is not exactly one term; check the "
      "arities and list tails, and reset index before "
      "reusing a buffer",
      name, size);
  }
  return holt__request_put_bytes(client, bytes, size);
}

/*--------------------------------------------------------------------
 * Sending */

/* After 2^32 requests the ids begin again, and some may still be in use. */
static uint32_t
next_id(holt_client *client)
{
  do {
    client->last_id = client->last_id % UINT32_MAX + 1;
  } while (holt__ids_has(&client->monitors, client->last_id) ||
           holt__ids_has(&client->calls, client->last_id));
  return client->last_id;
}

static int
send_as(holt_client *client, enum socket_op op, uint32_t id, int64_t deadline)
{
  socket_write_head(client->out.bytes, op, id,
                    client->out.size - SOCKET_HEAD_BYTES);
  return holt__client_write(client, deadline);
}

int
holt__request_post(holt_client *client, enum socket_op op, int timeout_ms)
{
  return send_as(client, op, 0, holt__client_deadline(timeout_ms));
}

void
holt__request_post_cancel(holt_client *client, uint32_t id)
{
  const holt_client_error latest = client->error;
  if (holt__request_begin(client) == 0 &&
      holt__request_put_number(client, id) == 0) {
    (void)holt__request_post(client, SOCKET_CANCEL, 0);
  }
  client->error = latest;
}

/* Finds the result of the latest request, and discards those of earlier ones.
 * Each frame is examined once, however many requests pass it. */
static int
await_result(holt_client *client, int64_t deadline, struct frame *frame)
{
  for (;;) {
    const bool must_read = !holt__client_peek(client, client->searched, frame);
    const int rv =
      holt__client_await(client, client->searched, deadline, frame);
    if (rv != 0 ||
        (frame->type == SOCKET_RESULT && frame->id == client->last_id)) {
      return rv;
    }
    if (frame->type == SOCKET_RESULT) {
      holt__client_remove(client, frame);
    } else {
      client->searched += frame->size;
    }
    /* A steady flow of messages must not extend the wait. */
    if (must_read && holt__client_deadline(0) > deadline) {
      return HOLT_CLIENT_TIMEOUT;
    }
  }
}

static int
explain_exit(holt_client *client, enum socket_op op,
             struct holt_etf_reader reason)
{
  struct holt_etf_token atom;
  if (holt_etf_next(&reason, &atom) != 0 || atom.type != HOLT_ETF_ATOM) {
    return holt__client_fail(
      client, HOLT_CLIENT_EXITED, "the server exited; the %s has the reason",
      op == SOCKET_ASYNC_CALL ? "message's term" : "reply buffer");
  }
  return holt__client_fail(client, HOLT_CLIENT_EXITED,
                           "the server exited: %.*s", (int)atom.size,
                           (const char *)atom.bytes);
}

/* A failure of an entity is an atom, or a tuple that begins with one. */
static int
explain_failure(holt_client *client, int code, struct holt_etf_reader failure)
{
  struct holt_etf_token token;
  int rv = holt_etf_next(&failure, &token);
  if (rv == 0 && token.type == HOLT_ETF_TUPLE) {
    rv = holt_etf_next(&failure, &token);
  }
  const bool has_name = rv == 0 && token.type == HOLT_ETF_ATOM;
  return holt__client_fail(
    client, code, "%s: %.*s",
    code == HOLT_CLIENT_EXITED ? "the request has failed"
                               : "the change may have been stored",
    has_name ? (int)token.size : INT_MAX,
    has_name ? (const char *)token.bytes : "see the reply buffer");
}

static int
read_result(holt_client *client, enum socket_op op,
            struct holt_etf_reader terms, ei_x_buff *result)
{
  struct holt_etf_token status;
  struct holt_etf_token text;
  const bool has_status = holt_etf_next(&terms, &status) == 0 &&
                          status.type == HOLT_ETF_INTEGER &&
                          status.integer >= 0 && status.integer <= UINT8_MAX;
  if (has_status &&
      (status.integer == SOCKET_OK || status.integer == SOCKET_EXITED ||
       status.integer == SOCKET_OUTCOME_UNKNOWN)) {
    if (result != NULL) {
      result->index = 0;
      if (ei_x_append_buf(result, (const char *)terms.at,
                          (int)(terms.end - terms.at)) != 0) {
        return holt__client_fail(client, HOLT_CLIENT_NO_MEMORY,
                                 "out of memory");
      }
    }
    if (status.integer == SOCKET_OK) {
      return 0;
    }
    return op == SOCKET_ENTITY
             ? explain_failure(client, -(int)status.integer, terms)
             : explain_exit(client, op, terms);
  }
  if (!has_status || holt_etf_next(&terms, &text) != 0 ||
      text.type != HOLT_ETF_BINARY) {
    return holt__client_fail(
      client, HOLT_CLIENT_DISCONNECTED,
      "malformed result; check that the socket is holtd's");
  }
  return holt__client_fail(client, -(int)status.integer, "%.*s", (int)text.size,
                           (const char *)text.bytes);
}

/* The daemon would keep a call, monitor or watch that was given up. */
static int
time_out(holt_client *client, enum socket_op op, int timeout_ms)
{
  const bool is_call =
    op == SOCKET_CALL || op == SOCKET_TIMED_CALL || op == SOCKET_ENTITY;
  if (is_call || op == SOCKET_MONITOR || op == SOCKET_WATCH_NAME ||
      op == SOCKET_WATCH_GROUP) {
    holt__request_post_cancel(client, client->last_id);
  }
  return holt__client_fail(client, HOLT_CLIENT_TIMEOUT,
                           "%s did not answer within %d ms",
                           is_call ? "the server" : "holtd", timeout_ms);
}

struct attempts
holt__request_attempts(int timeout_ms)
{
  return (struct attempts){ .timeout_ms = timeout_ms,
                            .deadline = holt__client_deadline(timeout_ms),
                            .pause_ms = 1 };
}

uint64_t
holt__request_time_left(const struct attempts *attempts)
{
  if (attempts->deadline == NO_DEADLINE) {
    return UINT32_MAX;
  }
  const int64_t left = attempts->deadline - holt__client_deadline(0);
  return left > 0 ? (uint64_t)left : 0;
}

int
holt__request_attempt(holt_client *client, enum socket_op op,
                      const struct attempts *attempts, ei_x_buff *result)
{
  struct frame frame;
  int rv = send_as(client, op, next_id(client), attempts->deadline);
  if (rv != 0) {
    return rv;
  }
  rv = await_result(client, attempts->deadline, &frame);
  if (rv != 0) {
    return rv == HOLT_CLIENT_TIMEOUT
             ? time_out(client, op, attempts->timeout_ms)
             : rv;
  }
  rv = read_result(client, op, frame.terms, result);
  holt__client_remove(client, &frame);
  return rv;
}

bool
holt__request_pause(struct attempts *attempts)
{
  /* The last attempt needs time for its own result. */
  if (holt__client_deadline(attempts->pause_ms + RETRY_MS_MAX) >
      attempts->deadline) {
    return false;
  }
  (void)poll(NULL, 0, attempts->pause_ms);
  attempts->pause_ms *= attempts->pause_ms < RETRY_MS_MAX ? 2 : 1;
  return true;
}

static bool
is_put_off(int rv)
{
  return rv == HOLT_CLIENT_NOT_READY || rv == HOLT_CLIENT_BUSY;
}

int
holt__request_run(holt_client *client, enum socket_op op, int timeout_ms,
                  ei_x_buff *result)
{
  struct attempts attempts = holt__request_attempts(timeout_ms);
  int rv = 0;
  do {
    rv = holt__request_attempt(client, op, &attempts, result);
  } while (is_put_off(rv) && holt__request_pause(&attempts));
  return rv;
}

/* The timeout ends the request, and is written anew for each attempt. */
int
holt__request_run_call(holt_client *client, int timeout_ms, ei_x_buff *reply)
{
  const size_t fixed_size = client->out.size;
  if (fixed_size + NUMBER_BYTES_MAX > SOCKET_FRAME_BYTES_MAX) {
    return holt__request_run(client, SOCKET_CALL, timeout_ms, reply);
  }
  struct attempts attempts = holt__request_attempts(timeout_ms);
  int rv = 0;
  do {
    client->out.size = fixed_size;
    rv = holt__request_put_number(client, holt__request_time_left(&attempts));
    rv = rv != 0
           ? rv
           : holt__request_attempt(client, SOCKET_TIMED_CALL, &attempts, reply);
  } while (is_put_off(rv) && holt__request_pause(&attempts));
  return rv;
}

int
holt__request_start_call(holt_client *client, uint32_t *number)
{
  if (client->calls.count == SOCKET_ASYNC_CALLS_MAX) {
    return holt__client_fail(client, HOLT_CLIENT_BUSY,
                             "%u calls are open; receive their ends, or cancel "
                             "some",
                             SOCKET_ASYNC_CALLS_MAX);
  }
  const uint32_t id = next_id(client);
  if (!holt__ids_add(&client->calls, id)) {
    return holt__client_fail(client, HOLT_CLIENT_NO_MEMORY, "out of memory");
  }
  const int rv = send_as(client, SOCKET_ASYNC_CALL, id,
                         holt__client_deadline(client->timeout_ms));
  if (rv != 0) {
    (void)holt__ids_take(&client->calls, id);
  } else if (number != NULL) {
    *number = id;
  }
  return rv;
}

int
holt__request_read_end(holt_client *client, struct holt_etf_reader *terms)
{
  const int rv = read_result(client, SOCKET_ASYNC_CALL, *terms, NULL);
  if ((rv != 0 && rv != HOLT_CLIENT_EXITED) || holt_etf_skip(terms) != 0) {
    terms->at = terms->end;
  }
  return rv;
}

int
holt__request_run_watch(holt_client *client, enum socket_op op,
                        uint32_t *number)
{
  int rv = holt__request_run(client, op, client->timeout_ms, NULL);
  if (rv == 0 && !holt__ids_add(&client->monitors, client->last_id)) {
    holt__request_post_cancel(client, client->last_id);
    rv = holt__client_fail(client, HOLT_CLIENT_NO_MEMORY, "out of memory");
  }
  if (rv == 0 && number != NULL) {
    *number = client->last_id;
  }
  return rv;
}

/*--------------------------------------------------------------------
 * Revisions */

/* A daemon of revision 1 answers this cancel with []. */
int
holt__request_check_revision(holt_client *client)
{
  ei_x_buff result;
  unsigned long revision = 1;
  int index = 0;
  if (ei_x_new(&result) != 0) {
    return holt__client_fail(client, HOLT_CLIENT_NO_MEMORY, "out of memory");
  }
  int rv = holt__request_begin(client);
  rv = rv != 0 ? rv : holt__request_put_number(client, 0);
  rv = rv != 0 ? rv
               : holt__request_run(client, SOCKET_CANCEL, client->timeout_ms,
                                   &result);
  if (rv == 0 && (ei_decode_ulong(result.buff, &index, &revision) != 0 ||
                  revision < SOCKET_REVISION)) {
    rv = holt__client_fail(client, HOLT_CLIENT_UNSUPPORTED,
                           "holtd speaks revision %lu of the socket protocol, "
                           "and this library needs %u; upgrade holtd",
                           revision, SOCKET_REVISION);
  }
  (void)ei_x_free(&result);
  return rv;
}

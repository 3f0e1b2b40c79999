/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the daemon's frames into messages. */
#include <string.h>

#include "request.h"

#define REPORT_MS 1000

/* Returns a view of the bytes from start to end. */
static ei_x_buff
view(const uint8_t *start, const uint8_t *end)
{
  return (ei_x_buff){ .buff = (char *)start,
                      .buffsz = (int)(end - start),
                      .index = (int)(end - start) };
}

static bool
read_view(struct holt_etf_reader *reader, ei_x_buff *term)
{
  const uint8_t *const start = reader->at;
  const bool ok = holt_etf_skip(reader) == 0;
  *term = view(start, reader->at);
  return ok;
}

/* Steps into {Tag, ...} if it has this tag and arity. */
static bool
read_tagged(struct holt_etf_reader *reader, const char *tag, uint32_t arity)
{
  struct holt_etf_reader ahead = *reader;
  struct holt_etf_token token;
  if (holt_etf_next(&ahead, &token) != 0 || token.type != HOLT_ETF_TUPLE ||
      token.arity != arity || holt_etf_next(&ahead, &token) != 0 ||
      token.type != HOLT_ETF_ATOM || token.size != strlen(tag) ||
      memcmp(token.bytes, tag, token.size) != 0) {
    return false;
  }
  *reader = ahead;
  return true;
}

static void
read_message(struct holt_etf_reader *reader, holt_client_message *message)
{
  struct holt_etf_reader call = *reader;
  if (read_tagged(&call, "$gen_call", 3) && read_view(&call, &message->from)) {
    message->type = HOLT_CALL;
    *reader = call;
  } else {
    message->type = read_tagged(reader, "$gen_cast", 2) ? HOLT_CAST : HOLT_INFO;
  }
}

/* The name moves one byte to the front, over its length, to get a
 * terminator. */
static bool
read_instance(struct holt_etf_reader *reader, holt_client_message *message)
{
  struct holt_etf_token name;
  if (holt_etf_next(reader, &name) != 0 || name.type != HOLT_ETF_BINARY) {
    return false;
  }
  char *const text = (char *)name.bytes - 1;
  memmove(text, name.bytes, name.size);
  text[name.size] = '\0';
  message->instance = text;
  return true;
}

static_assert((int)HOLT_HOLDER == SOCKET_HOLDER &&
                (int)HOLT_DEMOTED == SOCKET_DEMOTED,
              "the events of watchers have the numbers of their messages");

/* Reads a pid, or the atom that stands for none. */
static bool
read_process(struct holt_etf_reader *reader, ei_x_buff *process)
{
  struct holt_etf_reader ahead = *reader;
  struct holt_etf_token token;
  if (holt_etf_next(&ahead, &token) == 0 && token.type == HOLT_ETF_ATOM) {
    *reader = ahead;
    return true;
  }
  return read_view(reader, process);
}

/* Returns false for a frame that is no message.  The last term is not parsed,
 * so that it may be of any type. */
static bool
decode(holt_client *client, const struct frame *frame,
       holt_client_message *message)
{
  struct holt_etf_reader reader;
  holt_etf_init(&reader, client->message.bytes, client->message.size);
  *message = (holt_client_message){ .monitor = frame->id };
  bool ok = true;
  if (frame->type == SOCKET_MESSAGE) {
    read_message(&reader, message);
  } else if (frame->type == SOCKET_ENDED) {
    message->type =
      holt__request_read_end(client, &reader) == 0 ? HOLT_REPLY : HOLT_FAILED;
  } else if (frame->type == SOCKET_DOWN || frame->type == SOCKET_EXIT) {
    message->type = frame->type == SOCKET_DOWN ? HOLT_DOWN : HOLT_EXIT;
    ok = read_view(&reader, &message->from);
  } else if (frame->type >= SOCKET_HOLDER && frame->type <= SOCKET_DEMOTED) {
    message->type = (enum holt_client_message_type)frame->type;
    ok =
      read_instance(&reader, message) && read_process(&reader, &message->from);
  } else {
    message->type = HOLT_CONFLICT;
    ok = frame->type == SOCKET_CONFLICT && read_instance(&reader, message) &&
         read_view(&reader, &message->from);
  }
  message->term = view(reader.at, reader.end);
  return ok;
}

/* One read can bring thousands of messages, and the daemon sees no reading
 * while the program handles them.  A cancel of nothing reports progress. */
static void
report_progress(holt_client *client)
{
  if (client->in_at < client->in.size &&
      holt__client_deadline(0) >= client->report_ms) {
    client->report_ms = holt__client_deadline(REPORT_MS);
    holt__request_post_cancel(client, 0);
  }
}

static bool
is_wanted(holt_client *client, const struct frame *frame)
{
  if (frame->type >= SOCKET_HOLDER && frame->type <= SOCKET_RESYNC) {
    return holt__ids_has(&client->monitors, frame->id);
  }
  if (frame->type == SOCKET_ENDED) {
    return holt__ids_take(&client->calls, frame->id);
  }
  return frame->type != SOCKET_DOWN ||
         holt__ids_take(&client->monitors, frame->id);
}

/* The daemon sends no further event of the watch before this request.  If the
 * daemon has gone, the events that have arrived are still delivered. */
static int
ask_for_next_holder(holt_client *client, uint32_t watch)
{
  const holt_client_error latest = client->error;
  int rv = holt__request_begin(client);
  rv = rv != 0 ? rv : holt__request_put_number(client, watch);
  rv = rv != 0
         ? rv
         : holt__request_post(client, SOCKET_NEXT_HOLDER, client->timeout_ms);
  if (rv == HOLT_CLIENT_DISCONNECTED) {
    client->error = latest;
    return 0;
  }
  return rv;
}

int
holt_receive(holt_client *client, holt_client_message *message, int timeout_ms)
{
  const int64_t deadline = holt__client_deadline(timeout_ms);
  struct frame frame;
  if (client == NULL) {
    return HOLT_CLIENT_BADARG;
  }
  if (message == NULL) {
    return holt__client_fail(client, HOLT_CLIENT_BADARG, "message is NULL");
  }
  do {
    int rv = holt__client_await(client, 0, deadline, &frame);
    if (rv == HOLT_CLIENT_DISCONNECTED && client->calls.count > 0) {
      const uint32_t call = holt__ids_take_any(&client->calls);
      *message = (holt_client_message){ .type = HOLT_FAILED, .monitor = call };
      return 0;
    }
    if (rv != 0) {
      return rv == HOLT_CLIENT_TIMEOUT
               ? holt__client_fail(client, rv, "no message within %d ms",
                                   timeout_ms)
               : rv;
    }
    /* A copy survives the requests that are made while handling it. */
    client->message.size = 0;
    if (!holt__client_append(&client->message, frame.terms.at,
                             frame.size - SOCKET_HEAD_BYTES)) {
      return holt__client_fail(client, HOLT_CLIENT_NO_MEMORY, "out of memory");
    }
    /* After a failure the frame stays, so that the request is made again. */
    rv =
      frame.type == SOCKET_HOLDER ? ask_for_next_holder(client, frame.id) : 0;
    if (rv != 0) {
      return rv;
    }
    holt__client_remove(client, &frame);
  } while (!is_wanted(client, &frame) || !decode(client, &frame, message));
  report_progress(client);
  return 0;
}

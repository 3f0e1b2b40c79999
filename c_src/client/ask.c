/* SPDX-License-Identifier: Apache-2.0 */
#include "ask.h"

#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#define PROCESS_NAME "holtd"

/* The byte before a term. */
#define TERM_VERSION 131u

static const char lost[] = "the connection was lost";

/* Checks the outcome of the handshake, of which ei reports no details. */
static bool
check_handshake(struct ask *ask, const char *node, const struct secret *cookie)
{
  struct transport *const transport = &ask->transport;
  char found[256];
  const bool named = transport_peer_name(transport, found, sizeof found);
  if (named && strncmp(found, node, strcspn(node, "@") + 1) != 0) {
    TRANSPORT_ERROR(transport,
                    "the node on that port is %s; check --node and --dist-port",
                    found);
  } else if (ask->socket >= 0) {
    return true;
  } else if (transport->timed_out) {
    TRANSPORT_ERROR(transport, "it did not answer in time");
  } else if (named) {
    ask->wrong_cookie = true;
    TRANSPORT_ERROR(transport,
                    "it rejected the cookie from %.400s; give the daemon's "
                    "cookie with --cookie-file",
                    cookie->source);
  } else if (transport->error[0] == '\0') {
    TRANSPORT_ERROR(
      transport, "it closed the connection; %s",
      transport->ssl != NULL
        ? "check that it uses TLS and accepts --tls-cert-file"
        : "if it uses TLS, give --tls-cert-file and --tls-ca-file");
  }
  return false;
}

bool
ask_open(struct ask *ask, const char *node, const struct route *route,
         const struct secret *cookie, unsigned timeout_ms)
{
  *ask = (struct ask){ .timeout_ms = timeout_ms,
                       .socket = -1,
                       .transport.socket = -1 };
  uint64_t random = 0;
  char alive[32];
  char self[MAXNODELEN + 1];
  const char *const host = strchr(node, '@') + 1;
  (void)getentropy(&random, sizeof random);
  (void)snprintf(alive, sizeof alive, "holt_%016" PRIx64, random);
  struct in_addr address = { .s_addr = htonl(INADDR_LOOPBACK) };
  const int size = snprintf(self, sizeof self, "%s@%s", alive, host);
  (void)ei_init();
  if (size >= (int)sizeof self || strlen(node) > MAXNODELEN ||
      ei_connect_xinit_ussi(&ask->node, host, alive, self, &address,
                            cookie->text, (unsigned)(random & 0x7fffffffU),
                            &transport_callbacks, sizeof transport_callbacks,
                            &ask->transport) < 0) {
    TRANSPORT_ERROR(&ask->transport, "the node name is too long; check --node");
    return false;
  }
  if (ei_x_new(&ask->request) != 0 || ei_x_new(&ask->reply) != 0) {
    TRANSPORT_ERROR(&ask->transport, "out of memory");
    return false;
  }
  if (!transport_open(&ask->transport, route, node, timeout_ms)) {
    return false;
  }
  /* The transport ignores this address and port. */
  ask->socket = ei_xconnect_host_port_tmo(&ask->node, &address, 1, timeout_ms);
  return check_handshake(ask, node, cookie);
}

void
ask_close(struct ask *ask)
{
  if (ask->socket >= 0) {
    (void)ei_close_connection(ask->socket);
    ask->socket = -1;
  }
  transport_close(&ask->transport);
  (void)ei_x_free(&ask->request);
  (void)ei_x_free(&ask->reply);
}

/* {'$gen_call', {Self, Reference}, ...} */
bool
ask_begin(struct ask *ask)
{
  erlang_ref reference;
  ask->request.index = 0;
  return ei_x_encode_version(&ask->request) == 0 &&
         ei_x_encode_tuple_header(&ask->request, 3) == 0 &&
         ei_x_encode_atom(&ask->request, "$gen_call") == 0 &&
         ei_x_encode_tuple_header(&ask->request, 2) == 0 &&
         ei_x_encode_pid(&ask->request, ei_self(&ask->node)) == 0 &&
         ei_make_ref(&ask->node, &reference) == 0 &&
         ei_x_encode_ref(&ask->request, &reference) == 0;
}

bool
ask_begin_cast(struct ask *ask)
{
  ask->request.index = 0;
  return ei_x_encode_version(&ask->request) == 0 &&
         ei_x_encode_tuple_header(&ask->request, 2) == 0 &&
         ei_x_encode_atom(&ask->request, "$gen_cast") == 0;
}

/* A term that has come. */
static bool
read_term(const ei_x_buff *received, struct holt_etf_reader *reader)
{
  const uint8_t *const bytes = (const uint8_t *)received->buff;
  if (received->index < 1 || bytes[0] != TERM_VERSION ||
      holt_etf_check(bytes + 1, (size_t)received->index - 1) != 0) {
    return false;
  }
  holt_etf_init(reader, bytes + 1, (size_t)received->index - 1);
  return true;
}

/* {Tag, Answer}, the first thing that is sent to us. */
static bool
read_reply(const ei_x_buff *reply, struct holt_etf_reader *answer)
{
  struct holt_etf_token token;
  return read_term(reply, answer) && holt_etf_next(answer, &token) == 0 &&
         token.type == HOLT_ETF_TUPLE && token.arity == 2 &&
         holt_etf_skip(answer) == 0;
}

uint64_t
ask_now_ms(void)
{
  struct timespec now;
  (void)clock_gettime(CLOCK_MONOTONIC, &now);
  return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

bool
ask_send(struct ask *ask, const char **why)
{
  char process[] = PROCESS_NAME;
  *why = lost;
  return ei_reg_send_tmo(&ask->node, ask->socket, process, ask->request.buff,
                         ask->request.index, ask->timeout_ms) >= 0;
}

bool
ask_send_to(struct ask *ask, erlang_pid *pid, const char **why)
{
  *why = lost;
  return ei_send_tmo(ask->socket, pid, ask->request.buff, ask->request.index,
                     ask->timeout_ms) >= 0;
}

enum ask_heard
ask_next(struct ask *ask, uint64_t until_ms, struct holt_etf_reader *answer,
         const char **why)
{
  const uint64_t now_ms = ask_now_ms();
  erlang_msg message;
  if (until_ms <= now_ms) {
    return ASK_NOTHING;
  }
  /* Ticks are answered within. */
  int got;
  do {
    got = ei_xreceive_msg_tmo(ask->socket, &message, &ask->reply,
                              (unsigned)(until_ms - now_ms));
  } while (got == ERL_TICK && transport_has_input(&ask->transport));
  if (got == ERL_ERROR) {
    *why = lost;
    return erl_errno == ETIMEDOUT ? ASK_NOTHING : ASK_LOST;
  }
  if (got != ERL_MSG || message.msgtype != ERL_SEND) {
    return ASK_OTHER;
  }
  *why = "it sent a malformed reply";
  return read_reply(&ask->reply, answer) ? ASK_ANSWER : ASK_LOST;
}

bool
ask_await(struct ask *ask, unsigned timeout_ms, struct holt_etf_reader *answer,
          const char **why)
{
  const uint64_t until_ms = ask_now_ms() + timeout_ms;
  enum ask_heard heard;
  do {
    heard = ask_next(ask, until_ms, answer, why);
  } while (heard == ASK_OTHER);
  if (heard == ASK_NOTHING) {
    *why = "it did not answer in time";
  }
  return heard == ASK_ANSWER;
}

bool
ask_call(struct ask *ask, struct holt_etf_reader *answer, const char **why)
{
  return ask_send(ask, why) && ask_await(ask, ask->timeout_ms, answer, why);
}

bool
ask_hear(struct ask *ask, unsigned silence_ms, struct holt_etf_reader *message,
         const char **why)
{
  erlang_msg head;
  int got;
  do { /* Ticks are answered within. */
    got = ei_xreceive_msg_tmo(ask->socket, &head, &ask->reply, silence_ms);
  } while (got == ERL_TICK || (got == ERL_MSG && head.msgtype != ERL_SEND));
  if (got != ERL_MSG) {
    *why = ask->transport.timed_out
             ? "it has been silent for longer than its --net-ticktime-s"
             : lost;
    return false;
  }
  *why = "it sent a malformed message";
  return read_term(&ask->reply, message);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "discovery/gossip.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "discovery/gossip_socket.h"

/* A starting node asks the others to announce themselves, and repeats that in
 * case of loss. */
#define QUERIES 3u
#define QUERY_MS 100u

/* A query is not answered within this time after an announcement. */
#define ANSWER_US 50000u

struct gossip {
  const struct options *options;
  gossip_heard_fn heard;
  void *user;
  uv_timer_t timer;
  uv_udp_t ipv4;
  uv_udp_t ipv6;
  unsigned closing; /* Handles that the loop has yet to close. */
  unsigned queries;
  uint64_t sent_us;
  uint64_t counts[GOSSIP_RESULTS];
  struct gossip_key key;
  /* One byte more, to recognize oversized packets. */
  char buffer[GOSSIP_PACKET_BYTES_MAX + 1];
  struct gossip_senders senders;
};

static const struct {
  const char *name;
  const char *why;
} results[GOSSIP_RESULTS] = {
  [GOSSIP_ACCEPTED] = { "accepted", "" },
  [GOSSIP_OVERSIZED] = { "oversized", "it is larger than 512 bytes" },
  [GOSSIP_MALFORMED] = { "malformed", "it is truncated or not a holt packet" },
  [GOSSIP_BAD_VERSION] = { "bad_version", "its format version is not 1" },
  [GOSSIP_BAD_HMAC] = { "bad_hmac", "the sender has a different secret" },
  [GOSSIP_STALE] = { "stale",
                     "it is a replay, or the clocks differ by more than 60 s" },
  [GOSSIP_REPLAYED] = { "replayed",
                        "it is not newer than the sender's last packet" },
  [GOSSIP_TOO_MANY_NODES] = { "too_many_nodes",
                              "1024 nodes are known already" },
  [GOSSIP_SENT] = { "sent", "" },
  [GOSSIP_SEND_FAILED] = { "send_failed", "" },
};

static void announce(struct gossip *gossip, bool query);

static uint64_t
now_us(void)
{
  uv_timeval64_t now = { 0, 0 };
  (void)uv_gettimeofday(&now);
  return (uint64_t)now.tv_sec * 1000000u + (uint64_t)now.tv_usec;
}

/* Counts a failure.  True for the 1st, 10th, 100th and so on of its kind, which
 * are logged. */
static bool
count_failure(struct gossip *gossip, enum gossip_result result)
{
  uint64_t count = ++gossip->counts[result];
  while (count >= 10 && count % 10 == 0) {
    count /= 10;
  }
  return count == 1;
}

/*--------------------------------------------------------------------
 * Receiving */

static enum gossip_result
receive(struct gossip *gossip, const uint8_t *bytes, size_t size)
{
  struct gossip_packet packet;
  enum gossip_result result =
    gossip_packet_decode(&packet, &gossip->key, bytes, size);
  if (result != GOSSIP_ACCEPTED ||
      strcmp(packet.name, gossip->options->name) == 0) {
    return result;
  }
  bool is_new = false;
  result = gossip_senders_accept(&gossip->senders, &packet, now_us(), &is_new);
  if (result != GOSSIP_ACCEPTED) {
    return result;
  }
  gossip->counts[GOSSIP_ACCEPTED]++;
  /* The answer goes to the configured addresses: a packet's source address is
   * not authenticated. */
  if (packet.query && now_us() > gossip->sent_us + ANSWER_US) {
    announce(gossip, false);
  }
  gossip->heard(gossip->user, packet.name, is_new);
  return GOSSIP_ACCEPTED;
}

static void
on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer)
{
  struct gossip *const gossip = handle->data;
  (void)suggested;
  *buffer = uv_buf_init(gossip->buffer, sizeof gossip->buffer);
}

static void
on_packet(uv_udp_t *listener, ssize_t size, const uv_buf_t *buffer,
          const struct sockaddr *from, unsigned flags)
{
  struct gossip *const gossip = listener->data;
  (void)flags;
  if (size < 0 || from == NULL) {
    return;
  }
  const enum gossip_result result =
    receive(gossip, (const uint8_t *)buffer->base, (size_t)size);
  if (result != GOSSIP_ACCEPTED && count_failure(gossip, result)) {
    char host[INET6_ADDRSTRLEN] = "";
    (void)uv_ip_name(from, host, sizeof host);
    log_warning("gossip dropped a packet from %s: %s (%s, %" PRIu64 " so far)",
                host, results[result].why, results[result].name,
                gossip->counts[result]);
  }
}

/*--------------------------------------------------------------------
 * Announcing */

static int
ensure_listening(uv_udp_t *listener, bool ipv6, uint16_t port)
{
  if (uv_is_active((uv_handle_t *)listener)) {
    return 0;
  }
  const int rv = gossip_socket_bind(listener, ipv6, port);
  return rv != 0 ? rv : uv_udp_recv_start(listener, on_alloc, on_packet);
}

static int
send_to(struct gossip *gossip, const char *address, bool query)
{
  const struct options_gossip *const options = &gossip->options->gossip;
  union address to;
  (void)address_parse(&to, address, options->port);
  const bool ipv6 = to.any.sa_family == AF_INET6;
  uv_udp_t *const listener = ipv6 ? &gossip->ipv6 : &gossip->ipv4;
  const int rv = ensure_listening(listener, ipv6, options->port);
  if (rv != 0) {
    return rv;
  }
  /* Each address gets its own timestamp, so that a node reached twice sees no
   * replay. */
  gossip->sent_us = gossip_next_time(gossip->sent_us, now_us());
  struct gossip_packet packet = { .query = query,
                                  .interval_ms = options->interval_ms,
                                  .time_us = gossip->sent_us };
  (void)snprintf(packet.name, sizeof packet.name, "%s", gossip->options->name);
  uint8_t bytes[GOSSIP_PACKET_BYTES_MAX];
  const size_t size = gossip_packet_encode(&packet, &gossip->key, bytes);
  const uv_buf_t buffer = uv_buf_init((char *)bytes, (unsigned)size);
  return size == 0 ? UV_ENOMEM
                   : gossip_socket_send(listener, options, to, buffer);
}

static void
announce(struct gossip *gossip, bool query)
{
  const struct options_gossip *const options = &gossip->options->gossip;
  for (size_t i = 0; i < options->addresses_count; i++) {
    const int rv = send_to(gossip, options->addresses[i], query);
    if (rv == 0) {
      gossip->counts[GOSSIP_SENT]++;
    } else if (count_failure(gossip, GOSSIP_SEND_FAILED)) {
      log_warning("gossip cannot use %s port %u: %s (send_failed, %" PRIu64
                  " so far)",
                  options->addresses[i], (unsigned)options->port,
                  uv_strerror(rv), gossip->counts[GOSSIP_SEND_FAILED]);
    }
  }
}

static void
on_timer(uv_timer_t *timer)
{
  struct gossip *const gossip = timer->data;
  const bool query = gossip->queries < QUERIES;
  gossip->queries += query ? 1 : 0;
  gossip_senders_expire(&gossip->senders, now_us());
  announce(gossip, query);
  (void)uv_timer_start(
    timer, on_timer, query ? QUERY_MS : gossip->options->gossip.interval_ms, 0);
}

/*--------------------------------------------------------------------
 * Lifecycle */

struct gossip *
gossip_start(uv_loop_t *loop, const struct options *options,
             gossip_heard_fn heard, void *user)
{
  struct gossip *const gossip = calloc(1, sizeof *gossip);
  if (gossip == NULL ||
      !gossip_key_derive(&gossip->key, options->gossip.secret)) {
    free(gossip);
    return NULL;
  }
  gossip->options = options;
  gossip->heard = heard;
  gossip->user = user;
  (void)uv_timer_init(loop, &gossip->timer);
  (void)uv_udp_init(loop, &gossip->ipv4);
  (void)uv_udp_init(loop, &gossip->ipv6);
  gossip->timer.data = gossip->ipv4.data = gossip->ipv6.data = gossip;
  (void)uv_timer_start(&gossip->timer, on_timer, 0, 0);
  return gossip;
}

static void
on_closed(uv_handle_t *handle)
{
  struct gossip *const gossip = handle->data;
  if (--gossip->closing == 0) {
    free(gossip);
  }
}

void
gossip_stop(struct gossip *gossip)
{
  if (gossip != NULL) {
    gossip->closing = 3;
    uv_close((uv_handle_t *)&gossip->timer, on_closed);
    uv_close((uv_handle_t *)&gossip->ipv4, on_closed);
    uv_close((uv_handle_t *)&gossip->ipv6, on_closed);
  }
}

uint64_t
gossip_count(const struct gossip *gossip, enum gossip_result result)
{
  return gossip->counts[result];
}

const char *
gossip_result_name(enum gossip_result result)
{
  return results[result].name;
}

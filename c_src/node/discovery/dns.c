/* SPDX-License-Identifier: Apache-2.0 */
#include "discovery/dns.h"

#include <arpa/nameser.h>
#include <netdb.h>
#include <resolv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "discovery/dialler.h"
#include "dist/handshake.h"

/* Priority, weight and port precede the target of an SRV record. */
#define SRV_TARGET_AT 6

struct answer {
  const char *error; /* Constant text, or NULL. */
  size_t count;
  char nodes[DIALLER_LEARNED_MAX][HOLT_ETF_ATOM_CHARS_MAX + 1];
};

struct dns {
  const struct options *options;
  dns_found_fn found;
  void *user;
  uv_timer_t timer;
  uv_work_t work;
  bool looking; /* The worker owns next and packet. */
  bool stopped;
  const char *error; /* Of the latest lookup. */
  struct answer *last;
  struct answer *next;
  struct answer answers[2];
  unsigned char packet[NS_MAXMSG];
};

/*--------------------------------------------------------------------
 * Lookups, in the worker thread */

static void
add_host(struct dns *dns, const char *host)
{
  struct answer *const answer = dns->next;
  if (answer->count == DIALLER_LEARNED_MAX) {
    return;
  }
  char *const node = answer->nodes[answer->count];
  const int size = snprintf(node, sizeof answer->nodes[0], "%s@%s",
                            dns->options->dns.basename, host);
  if (size < (int)sizeof answer->nodes[0] &&
      handshake_is_name(node, (size_t)size)) {
    answer->count++;
  }
}

static const char *
look_up_addresses(struct dns *dns, int family)
{
  const struct addrinfo hints = { .ai_family = family,
                                  .ai_socktype = SOCK_STREAM };
  struct addrinfo *addresses = NULL;
  const int error =
    getaddrinfo(dns->options->dns.query, NULL, &hints, &addresses);
  if (error != 0) {
    return gai_strerror(error);
  }
  for (const struct addrinfo *at = addresses; at != NULL; at = at->ai_next) {
    char host[INET6_ADDRSTRLEN];
    if (uv_ip_name(at->ai_addr, host, sizeof host) == 0) {
      add_host(dns, host);
    }
  }
  freeaddrinfo(addresses);
  return NULL;
}

static const char *
look_up_services(struct dns *dns)
{
  const int size = res_search(dns->options->dns.query, ns_c_in, ns_t_srv,
                              dns->packet, sizeof dns->packet);
  if (size < 0) {
    return hstrerror(h_errno);
  }
  ns_msg message;
  if (size > (int)sizeof dns->packet ||
      ns_initparse(dns->packet, size, &message) != 0) {
    return "the answer is malformed";
  }
  for (int i = 0; i < ns_msg_count(message, ns_s_an); i++) {
    ns_rr record;
    char host[NS_MAXDNAME];
    if (ns_parserr(&message, ns_s_an, i, &record) == 0 &&
        ns_rr_type(record) == ns_t_srv && ns_rr_rdlen(record) > SRV_TARGET_AT &&
        dn_expand(ns_msg_base(message), ns_msg_end(message),
                  ns_rr_rdata(record) + SRV_TARGET_AT, host, sizeof host) > 0) {
      host[strcspn(host, dns->options->short_names ? "." : "")] = '\0';
      add_host(dns, host);
    }
  }
  return NULL;
}

static void
look_up(uv_work_t *work)
{
  struct dns *const dns = work->data;
  const enum options_dns_type type = dns->options->dns.type;
  const bool ipv6 =
    type == OPTIONS_DNS_AAAA ||
    (type == OPTIONS_DNS_DEFAULT && options_use_ipv6(dns->options));
  dns->next->count = 0;
  dns->next->error = type == OPTIONS_DNS_SRV
                       ? look_up_services(dns)
                       : look_up_addresses(dns, ipv6 ? AF_INET6 : AF_INET);
}

/*--------------------------------------------------------------------
 * The loop */

static bool
has_node(const struct answer *answer, const char *node)
{
  for (size_t i = 0; i < answer->count; i++) {
    if (strcmp(answer->nodes[i], node) == 0) {
      return true;
    }
  }
  return false;
}

static void
report_answer(struct dns *dns)
{
  struct answer *const answer = dns->next;
  if (answer->error != NULL && answer->error != dns->error) {
    log_warning("DNS lookup of %s failed: %s; check --dns-query and --dns-type",
                dns->options->dns.query, answer->error);
  }
  dns->error = answer->error;
  if (answer->error != NULL) {
    return;
  }
  for (size_t i = 0; i < answer->count; i++) {
    dns->found(dns->user, answer->nodes[i],
               !has_node(dns->last, answer->nodes[i]));
  }
  dns->next = dns->last;
  dns->last = answer;
}

static void
on_closed(uv_handle_t *timer)
{
  free(timer->data);
}

static void on_timer(uv_timer_t *timer);

static void
on_looked_up(uv_work_t *work, int status)
{
  struct dns *const dns = work->data;
  (void)status; /* Work is never cancelled. */
  dns->looking = false;
  if (dns->stopped) {
    dns_stop(dns);
    return;
  }
  report_answer(dns);
  (void)uv_timer_start(&dns->timer, on_timer, dns->options->dns.interval_ms, 0);
}

static void
on_timer(uv_timer_t *timer)
{
  struct dns *const dns = timer->data;
  dns->looking = true;
  (void)uv_queue_work(timer->loop, &dns->work, look_up, on_looked_up);
}

struct dns *
dns_start(uv_loop_t *loop, const struct options *options, dns_found_fn found,
          void *user)
{
  struct dns *const dns = calloc(1, sizeof *dns);
  if (dns != NULL) {
    dns->options = options;
    dns->found = found;
    dns->user = user;
    dns->last = &dns->answers[0];
    dns->next = &dns->answers[1];
    (void)uv_timer_init(loop, &dns->timer);
    dns->timer.data = dns;
    dns->work.data = dns;
    on_timer(&dns->timer);
  }
  return dns;
}

void
dns_stop(struct dns *dns)
{
  if (dns == NULL) {
    return;
  }
  dns->stopped = true;
  if (!dns->looking) {
    uv_close((uv_handle_t *)&dns->timer, on_closed);
  }
}

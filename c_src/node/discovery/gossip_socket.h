/* SPDX-License-Identifier: Apache-2.0 */
/* The UDP sockets of gossip.
 *
 * Each announcement looks up the interface, joins the group and opens a sending
 * socket anew, so gossip follows interfaces that appear or change their
 * address.  Errors are those of libuv.
 */
#ifndef HOLT_NODE_GOSSIP_SOCKET_H
#define HOLT_NODE_GOSSIP_SOCKET_H

#include <netinet/in.h>
#include <stdbool.h>

#include <uv.h>

#include "config/options.h"

union gossip_address {
  struct sockaddr any;
  struct sockaddr_in v4;
  struct sockaddr_in6 v6;
};

/* Parses a numeric IPv4 or IPv6 address. */
bool gossip_address_parse(union gossip_address *address, const char *text,
                          uint16_t port);

/* Binds an initialized handle to a port that other nodes on this host may
 * share.  It may be called again after an error. */
int gossip_socket_bind(uv_udp_t *listener, bool ipv6, uint16_t port);

/* Sends without blocking.  If the address is a group, listener joins it. */
int gossip_socket_send(const uv_udp_t *listener,
                       const struct options_gossip *options,
                       union gossip_address to, uv_buf_t packet);

#endif /* HOLT_NODE_GOSSIP_SOCKET_H */

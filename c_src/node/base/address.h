/* SPDX-License-Identifier: Apache-2.0 */
/* Numeric socket addresses. */
#ifndef HOLT_NODE_ADDRESS_H
#define HOLT_NODE_ADDRESS_H

#include <netinet/in.h>
#include <string.h>

#include <uv.h>

union address {
  struct sockaddr any;
  struct sockaddr_in v4;
  struct sockaddr_in6 v6;
};

/* Parses a numeric IPv4 or IPv6 address. */
static inline bool
address_parse(union address *address, const char *text, uint16_t port)
{
  return uv_ip4_addr(text, port, &address->v4) == 0 ||
         (strchr(text, '%') == NULL &&
          uv_ip6_addr(text, port, &address->v6) == 0);
}

#endif /* HOLT_NODE_ADDRESS_H */

/* SPDX-License-Identifier: Apache-2.0 */
#include "discovery/gossip_socket.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <string.h>
#include <unistd.h>

#define SET(fd, level, name, value)                                            \
  (setsockopt(fd, level, name, &(value), sizeof(value)) == 0)

/* IPv4 selects an interface by its address, IPv6 by its index.  Zero leaves the
 * choice to the routing table. */
struct route {
  int listener;
  struct in_addr address;
  unsigned index;
  uint8_t ttl;
};

static int
descriptor(const uv_udp_t *handle)
{
  uv_os_fd_t fd = -1;
  (void)uv_fileno((const uv_handle_t *)handle, &fd);
  return fd;
}

int
gossip_socket_bind(uv_udp_t *listener, bool ipv6, uint16_t port)
{
  union address any;
  (void)address_parse(&any, ipv6 ? "::" : "0.0.0.0", port);
  const int rv = uv_udp_bind(listener, &any.any,
                             UV_UDP_REUSEADDR | (ipv6 ? UV_UDP_IPV6ONLY : 0u));
#if defined(IP_MULTICAST_ALL) && defined(IPV6_MULTICAST_ALL)
  /* By default Linux also delivers the groups that other sockets joined. */
  const int off = 0;
  (void)SET(descriptor(listener), ipv6 ? IPPROTO_IPV6 : IPPROTO_IP,
            ipv6 ? IPV6_MULTICAST_ALL : IP_MULTICAST_ALL, off);
#endif
  return rv;
}

static bool
is_same_host(const union address *left, const union address *right)
{
  return left->any.sa_family == right->any.sa_family &&
         (left->any.sa_family == AF_INET
            ? left->v4.sin_addr.s_addr == right->v4.sin_addr.s_addr
            : IN6_ARE_ADDR_EQUAL(&left->v6.sin6_addr, &right->v6.sin6_addr));
}

/* wanted is the name of an interface or one of its addresses. */
static bool
find_interface(struct route *route, const char *wanted, bool ipv6)
{
  union address address;
  const bool by_address = address_parse(&address, wanted, 0);
  struct ifaddrs *all;
  if (getifaddrs(&all) != 0) {
    return false;
  }
  bool found = false;
  for (const struct ifaddrs *at = all; at != NULL && !found;
       at = at->ifa_next) {
    const union address *const own = (const void *)at->ifa_addr;
    found = own != NULL && (ipv6 || own->any.sa_family == AF_INET) &&
            (by_address ? is_same_host(&address, own)
                        : strcmp(wanted, at->ifa_name) == 0);
    if (found && ipv6) {
      route->index = if_nametoindex(at->ifa_name);
    } else if (found) {
      route->address = own->v4.sin_addr;
    }
  }
  freeifaddrs(all);
  return found;
}

static bool
is_ipv4_group(const union address *address)
{
  return address->any.sa_family == AF_INET &&
         IN_MULTICAST(ntohl(address->v4.sin_addr.s_addr));
}

static bool
send_ipv4(int fd, const struct route *route, union address to, uv_buf_t packet)
{
  if (is_ipv4_group(&to)) {
    const struct ip_mreq group = { to.v4.sin_addr, route->address };
    /* This fails if the group is already joined. */
    (void)SET(route->listener, IPPROTO_IP, IP_ADD_MEMBERSHIP, group);
  }
  const int on = 1;
  union address from = to;
  from.v4.sin_addr = route->address;
  from.v4.sin_port = 0;
  return bind(fd, &from.any, sizeof from.v4) == 0 &&
         SET(fd, SOL_SOCKET, SO_BROADCAST, on) &&
         SET(fd, IPPROTO_IP, IP_MULTICAST_IF, route->address) &&
         SET(fd, IPPROTO_IP, IP_MULTICAST_TTL, route->ttl) &&
         sendto(fd, packet.base, packet.len, MSG_DONTWAIT, &to.any,
                sizeof to.v4) >= 0;
}

static bool
send_ipv6(int fd, const struct route *route, union address to, uv_buf_t packet)
{
  if (IN6_IS_ADDR_MULTICAST(&to.v6.sin6_addr)) {
    const struct ipv6_mreq group = { to.v6.sin6_addr, route->index };
    (void)SET(route->listener, IPPROTO_IPV6, IPV6_JOIN_GROUP, group);
  }
  const int hops = route->ttl;
  to.v6.sin6_scope_id = route->index;
  return (route->index == 0 ||
          SET(fd, IPPROTO_IPV6, IPV6_MULTICAST_IF, route->index)) &&
         SET(fd, IPPROTO_IPV6, IPV6_MULTICAST_HOPS, hops) &&
         sendto(fd, packet.base, packet.len, MSG_DONTWAIT, &to.any,
                sizeof to.v6) >= 0;
}

static int
send_by(const struct route *route, union address to, uv_buf_t packet)
{
  const int fd = socket(to.any.sa_family, SOCK_DGRAM, 0);
  if (fd < 0) {
    return uv_translate_sys_error(errno);
  }
  const bool sent = to.any.sa_family == AF_INET
                      ? send_ipv4(fd, route, to, packet)
                      : send_ipv6(fd, route, to, packet);
  const int rv = sent ? 0 : uv_translate_sys_error(errno);
  (void)close(fd);
  return rv;
}

int
gossip_socket_send(const uv_udp_t *listener,
                   const struct options_gossip *options, union address to,
                   uv_buf_t packet)
{
  struct route route = { .listener = descriptor(listener),
                         .ttl = options->ttl };
  const char *const wanted = options->interface;
  if (wanted != NULL && strcmp(wanted, "0.0.0.0") != 0 &&
      strcmp(wanted, "::") != 0) {
    return find_interface(&route, wanted, to.any.sa_family == AF_INET6)
             ? send_by(&route, to, packet)
             : UV_ENODEV;
  }
  const int rv = send_by(&route, to, packet);
  if (rv == 0 || !is_ipv4_group(&to)) {
    return rv;
  }
  /* Without a network, IPv4 multicast still works on the loopback. */
  route.address.s_addr = htonl(INADDR_LOOPBACK);
  return send_by(&route, to, packet);
}

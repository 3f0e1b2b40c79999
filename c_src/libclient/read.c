/* SPDX-License-Identifier: Apache-2.0 */
/* The functions of holt/client.h that read and watch the daemon's replicas. */
#include <string.h>

#include "request.h"

/* role is the name of the argument that holds the instance. */
static int
begin(holt_client *client, const char *role, const char *instance)
{
  const int rv = holt__request_begin(client);
  return rv != 0 ? rv : holt__request_put_instance(client, role, instance);
}

int
holt_get(holt_client *client, const char *map, const ei_x_buff *key,
         ei_x_buff *value)
{
  int rv = begin(client, "map", map);
  rv = rv != 0 ? rv : holt__request_put_term(client, "key", key);
  return rv != 0
           ? rv
           : holt__request_run(client, SOCKET_GET, client->timeout_ms, value);
}

/*--------------------------------------------------------------------
 * Pages */

/* Replaces {List, Next | done} with the list. */
static int
unpack_page(holt_client *client, uint64_t *cursor, ei_x_buff *page)
{
  struct holt_etf_reader reader;
  struct holt_etf_token token;
  holt_etf_init(&reader, (const uint8_t *)page->buff, (size_t)page->index);
  const bool is_pair = holt_etf_next(&reader, &token) == 0 &&
                       token.type == HOLT_ETF_TUPLE && token.arity == 2;
  const uint8_t *const list = reader.at;
  if (!is_pair || holt_etf_skip(&reader) != 0 || reader.at == reader.end) {
    return holt__client_fail(
      client, HOLT_CLIENT_DISCONNECTED,
      "malformed page; check that the socket is holtd's");
  }
  unsigned long long next = 0;
  int index = 0;
  *cursor =
    ei_decode_ulonglong((const char *)reader.at, &index, &next) == 0 ? next : 0;
  page->index = (int)(reader.at - list);
  memmove(page->buff, list, (size_t)page->index);
  return 0;
}

static int
run_page(holt_client *client, enum socket_op op, uint64_t *cursor,
         ei_x_buff *page)
{
  if (cursor == NULL || page == NULL) {
    return holt__client_fail(
      client, HOLT_CLIENT_BADARG, "%s",
      cursor == NULL ? "cursor is NULL; pass a uint64_t that is 0 at first"
                     : "page is NULL; pass a buffer from ei_x_new()");
  }
  int rv = holt__request_put_number(client, *cursor);
  rv = rv != 0 ? rv : holt__request_run(client, op, client->timeout_ms, page);
  return rv != 0 ? rv : unpack_page(client, cursor, page);
}

int
holt_list_entries(holt_client *client, const char *map, uint64_t *cursor,
                  ei_x_buff *page)
{
  const int rv = begin(client, "map", map);
  return rv != 0 ? rv : run_page(client, SOCKET_ENTRIES, cursor, page);
}

int
holt_list_members(holt_client *client, const char *scope,
                  const ei_x_buff *group, uint64_t *cursor, ei_x_buff *page)
{
  int rv = begin(client, "scope", scope);
  rv = rv != 0 ? rv : holt__request_put_term(client, "group", group);
  return rv != 0 ? rv : run_page(client, SOCKET_MEMBERS, cursor, page);
}

/*--------------------------------------------------------------------
 * Watches */

int
holt_watch_name(holt_client *client, const char *registry, const ei_x_buff *key,
                uint32_t *watch)
{
  int rv = begin(client, "registry", registry);
  rv = rv != 0 ? rv : holt__request_put_term(client, "key", key);
  return rv != 0 ? rv
                 : holt__request_run_watch(client, SOCKET_WATCH_NAME, watch);
}

int
holt_watch_group(holt_client *client, const char *scope, const ei_x_buff *group,
                 uint32_t *watch)
{
  int rv = begin(client, "scope", scope);
  rv = rv != 0 ? rv : holt__request_put_term(client, "group", group);
  return rv != 0 ? rv
                 : holt__request_run_watch(client, SOCKET_WATCH_GROUP, watch);
}

int
holt_unwatch(holt_client *client, uint32_t watch)
{
  const int rv = holt__request_begin(client);
  return rv != 0 ? rv : holt_demonitor(client, watch);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Connects to the daemon as the flags and the environment say. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client.h"

static void
default_from(char **setting, const char *variable)
{
  char *const value = getenv(variable);
  if (*setting == NULL && value != NULL && *value != '\0') {
    *setting = value;
  }
}

static void
find_node(struct client *client)
{
  static char node[MAXNODELEN + 1];
  if (client->node == NULL) {
    client->node = getenv("HOLT_NODE");
  }
  if (client->node == NULL) {
    char host[sizeof node - (sizeof "holtd@" - 1)] = "localhost";
    (void)gethostname(host, sizeof host - 1);
    (void)snprintf(node, sizeof node, "holtd@%s", host);
    client->node = node;
  }
  if (strchr(client->node, '@') == NULL) {
    client_fail(
      EXIT_USAGE,
      "--node or HOLT_NODE is %s; expected a node name such as holtd@host",
      client->node);
  }
}

static void
find_route(struct client *client)
{
  struct route *const route = &client->route;
  default_from(&client->dist_port, "HOLT_DIST_PORT");
  default_from(&route->tls.cert_file, "HOLT_TLS_CERT_FILE");
  default_from(&route->tls.key_file, "HOLT_TLS_KEY_FILE");
  default_from(&route->tls.ca_file, "HOLT_TLS_CA_FILE");
  default_from(&route->tls.server_name, "HOLT_TLS_SERVER_NAME");
  if (client->dist_port != NULL) {
    char *end = NULL;
    const long port = strtol(client->dist_port, &end, 10);
    if (*end != '\0' || port < 1 || port > UINT16_MAX) {
      client_fail(EXIT_USAGE,
                  "--dist-port or HOLT_DIST_PORT is %s; expected 1 to 65535",
                  client->dist_port);
    }
    route->port = (uint16_t)port;
  }
  if (tls_is_enabled(&route->tls)) {
    char error[TLS_ERROR_BYTES];
    route->context = tls_context_new(&route->tls, error);
    if (route->context == NULL) {
      client_fail(EXIT_USAGE, "%s", error);
    }
  }
}

bool
client_connect_again(struct client *client, unsigned timeout_ms,
                     const char **why)
{
  const bool ok = ask_open(&client->ask, client->node, &client->route,
                           &client->cookie, timeout_ms);
  *why = client->ask.transport.error;
  client->ask.timeout_ms = client->timeout_ms;
  return ok;
}

void
client_connect(struct client *client)
{
  find_node(client);
  find_route(client);
  struct secret *const cookie = &client->cookie;
  const char *why = secret_cookie(cookie, client->cookie_file);
  if (why != NULL) {
    client_fail(
      EXIT_USAGE, "cannot read a cookie from %s: %s%s", cookie->source, why,
      client->cookie_file == NULL ? "; use --cookie-file or set RELEASE_COOKIE"
                                  : "");
  }
  if (client_connect_again(client, client->timeout_ms, &why)) {
    return;
  }
  char first[sizeof client->ask.transport.error];
  (void)snprintf(first, sizeof first, "%s", why);
  ask_close(&client->ask);
  /* The variable may belong to a release in another cluster. */
  const bool retry = client->ask.wrong_cookie &&
                     strcmp(cookie->source, SECRET_COOKIE_VARIABLE) == 0 &&
                     secret_home_cookie(cookie) == NULL;
  if (!retry || !client_connect_again(client, client->timeout_ms, &why)) {
    client_fail(EXIT_UNREACHABLE, "%s: %s", client->node, first);
  }
}

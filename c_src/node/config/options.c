/* SPDX-License-Identifier: Apache-2.0 */
#include "config/options.h"

#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <uv.h>

#include "config/option_value.h"
#include "config/options_file.h"
#include "secret.h"
#include "text/flags.h"
#include "text/report.h"

/* The defaults of holt_gossip. */
#define GOSSIP_GROUP "239.255.72.76"
#define GOSSIP_PORT 24369

enum {
  FLAG_CONFIG = 256,
  FLAG_CHECK,
  FLAG_HELP,
  FLAG_VERSION,
  FLAG_OPTION /* Plus an enum option. */
};

static const struct option flags[] = {
  { "config", required_argument, NULL, FLAG_CONFIG },
  { "check", no_argument, NULL, FLAG_CHECK },
  { "help", no_argument, NULL, FLAG_HELP },
  { "version", no_argument, NULL, FLAG_VERSION },
  { "name", required_argument, NULL, FLAG_OPTION + OPTION_NAME },
  { "sname", no_argument, NULL, FLAG_OPTION + OPTION_SNAME },
  { "cookie-file", required_argument, NULL, FLAG_OPTION + OPTION_COOKIE_FILE },
  { "listen", required_argument, NULL, FLAG_OPTION + OPTION_LISTEN },
  { "http", required_argument, NULL, FLAG_OPTION + OPTION_HTTP },
  { "net-ticktime-s", required_argument, NULL,
    FLAG_OPTION + OPTION_NET_TICKTIME_S },
  { "silence-ms", required_argument, NULL, FLAG_OPTION + OPTION_SILENCE_MS },
  { "log-level", required_argument, NULL, FLAG_OPTION + OPTION_LOG_LEVEL },
  { "instance", required_argument, NULL, FLAG_OPTION + OPTION_INSTANCE },
  { "option", required_argument, NULL, FLAG_OPTION + OPTION_OPTION },
  { "peer", required_argument, NULL, FLAG_OPTION + OPTION_PEER },
  { "dist-port", required_argument, NULL, FLAG_OPTION + OPTION_DIST_PORT },
  { "tls-cert-file", required_argument, NULL,
    FLAG_OPTION + OPTION_TLS_CERT_FILE },
  { "tls-key-file", required_argument, NULL,
    FLAG_OPTION + OPTION_TLS_KEY_FILE },
  { "tls-ca-file", required_argument, NULL, FLAG_OPTION + OPTION_TLS_CA_FILE },
  { "tls-server-name", required_argument, NULL,
    FLAG_OPTION + OPTION_TLS_SERVER_NAME },
  { "data-dir", required_argument, NULL, FLAG_OPTION + OPTION_DATA_DIR },
  { "snapshot-interval-ms", required_argument, NULL,
    FLAG_OPTION + OPTION_SNAPSHOT_INTERVAL_MS },
  { "socket", required_argument, NULL, FLAG_OPTION + OPTION_SOCKET },
  { "socket-mode", required_argument, NULL, FLAG_OPTION + OPTION_SOCKET_MODE },
  { "no-vote", no_argument, NULL, FLAG_OPTION + OPTION_NO_VOTE },
  { "dns-query", required_argument, NULL, FLAG_OPTION + OPTION_DNS_QUERY },
  { "dns-type", required_argument, NULL, FLAG_OPTION + OPTION_DNS_TYPE },
  { "dns-basename", required_argument, NULL,
    FLAG_OPTION + OPTION_DNS_BASENAME },
  { "dns-interval-ms", required_argument, NULL,
    FLAG_OPTION + OPTION_DNS_INTERVAL_MS },
  { "gossip", no_argument, NULL, FLAG_OPTION + OPTION_GOSSIP },
  { "gossip-address", required_argument, NULL,
    FLAG_OPTION + OPTION_GOSSIP_ADDRESS },
  { "gossip-port", required_argument, NULL, FLAG_OPTION + OPTION_GOSSIP_PORT },
  { "gossip-interface", required_argument, NULL,
    FLAG_OPTION + OPTION_GOSSIP_INTERFACE },
  { "gossip-ttl", required_argument, NULL, FLAG_OPTION + OPTION_GOSSIP_TTL },
  { "gossip-interval-ms", required_argument, NULL,
    FLAG_OPTION + OPTION_GOSSIP_INTERVAL_MS },
  { "gossip-secret-file", required_argument, NULL,
    FLAG_OPTION + OPTION_GOSSIP_SECRET_FILE },
  { NULL, 0, NULL, 0 },
};

static const char usage[] =
  "usage: holtd [--config FILE] --instance NAME ...\n"
  "\n"
  "Joins an Erlang cluster as a hidden node and holds a replica of each\n"
  "instance.\n"
  "\n"
  "  --config FILE        configuration file; flags override it\n"
  "  --check              validate the configuration and exit\n"
  "  --name NAME[@HOST]   node name (default: holtd on this host)\n"
  "  --sname              use short node names\n"
  "  --cookie-file FILE   file whose first line is the cluster's cookie\n"
  "                       (default: $RELEASE_COOKIE, then ~/.erlang.cookie)\n"
  "  --instance NAME      instance, entity type or singleton to replicate;\n"
  "                       Holt is the default instance; may be repeated\n"
  "  --option NAME=VALUE  option of the preceding --instance, such as\n"
  "                       keys=map or keys=children; may be repeated\n"
  "  --peer NODE          node to stay connected to; may be repeated\n"
  "  --listen ADDR[:PORT] listen address (default: all IPv4, any port)\n"
  "  --dist-port N        do not use epmd: every node listens on this port\n"
  "  --http [ADDR:]PORT   serve a status page, /metrics, /health and /ready\n"
  "                       (default: off; a port alone means 127.0.0.1)\n"
  "  --no-vote            do not count towards any quorum\n"
  "  --net-ticktime-s N   the cluster's net_ticktime (default: 60)\n"
  "  --silence-ms N       drop a member whose node sends nothing for so long\n"
  "                       (default: 8000; infinity leaves it to net_ticktime)\n"
  "  --log-level LEVEL    error, warning, info or debug (default: info)\n"
  "  --version, --help\n"
  "\n"
  "TLS, for clusters with -proto_dist inet_tls:\n"
  "  --tls-cert-file FILE      this node's certificate (PEM)\n"
  "  --tls-key-file FILE       its key (default: the certificate file)\n"
  "  --tls-ca-file FILE        CA certificates that peers are verified with\n"
  "  --tls-server-name NAME    name expected in a dialled peer's certificate\n"
  "                            (default: its host), or disable\n"
  "\n"
  "Snapshots of maps and supervisors:\n"
  "  --data-dir DIR            where to keep them (default: none are kept)\n"
  "  --snapshot-interval-ms N  time between snapshots (default: 5000)\n"
  "\n"
  "C programs; access to the socket is equivalent to having the cookie:\n"
  "  --socket PATH             Unix socket to serve them on (default: off)\n"
  "  --socket-mode MODE        its permissions, in octal (default: 600)\n"
  "\n"
  "Discovery by DNS:\n"
  "  --dns-query NAME          name to look up\n"
  "  --dns-basename NAME       the part of the nodes' names before the @\n"
  "  --dns-type TYPE           a, aaaa or srv (default: a; aaaa with IPv6)\n"
  "  --dns-interval-ms N       time between lookups (default: 2000)\n"
  "\n"
  "Discovery by UDP gossip; each of these flags turns it on:\n"
  "  --gossip                  use the defaults\n"
  "  --gossip-address ADDR     multicast, broadcast or unicast address; may\n"
  "                            be repeated (default: " GOSSIP_GROUP ")\n"
  "  --gossip-port N           UDP port (default: 24369)\n"
  "  --gossip-interface IF     interface name or address (default: by route)\n"
  "  --gossip-ttl N            multicast hop limit (default: 1)\n"
  "  --gossip-interval-ms N    time between announcements (default: 1000)\n"
  "  --gossip-secret-file FILE file whose first line is the secret\n"
  "                            (required)\n";

/*--------------------------------------------------------------------
 * Cookie and gossip secret */

static bool
copy(char **to, const char *text)
{
  free(*to);
  *to = strdup(text);
  if (*to == NULL) {
    fputs("holtd: out of memory\n", stderr);
  }
  return *to != NULL;
}

static bool
cookie_read(struct options *options)
{
  struct secret secret;
  const char *const wrong = secret_cookie(&secret, options->cookie_file);
  if (wrong == NULL) {
    options->cookie_exposed = secret.exposed;
    return copy(&options->cookie, secret.text) &&
           copy(&options->cookie_file, secret.source);
  }
  if (options->cookie_file != NULL) {
    report("holtd", "cookie file %s: %s", secret.source, wrong);
  } else {
    report("holtd",
           "no cookie in %s: %s; use --cookie-file or set RELEASE_COOKIE",
           secret.source, wrong);
  }
  return false;
}

static bool
gossip_secret_read(struct options_gossip *gossip)
{
  struct secret secret;
  const char *const wrong = secret_from_file(&secret, gossip->secret_file);
  if (wrong != NULL) {
    report("holtd", "gossip secret file %s: %s", secret.source, wrong);
    return false;
  }
  gossip->secret_exposed = secret.exposed;
  return copy(&gossip->secret, secret.text);
}

static bool
tls_check(const struct tls_settings *tls)
{
  char error[TLS_ERROR_BYTES];
  SSL_CTX *const context = tls_context_new(tls, error);
  if (context == NULL) {
    report("holtd", "%s", error);
    return false;
  }
  SSL_CTX_free(context);
  return true;
}

/*--------------------------------------------------------------------
 * What belongs together */

static bool
name_complain(const char *name, const char *what)
{
  report("holtd", "--name %s: %s", name, what);
  return false;
}

/* Add this machine's name where none was given. */
static bool
name_complete(struct options *options)
{
  const char *const alive = options->name != NULL ? options->name : "holtd";
  if (strchr(alive, '@') != NULL) {
    return true;
  }
  char host[UV_MAXHOSTNAMESIZE];
  size_t size = sizeof host;
  if (uv_os_gethostname(host, &size) != 0) {
    return name_complain(
      alive, "cannot read this machine's host name; use --name NAME@HOST");
  }
  if (options->short_names) {
    host[strcspn(host, ".")] = '\0';
  }
  const size_t bytes = strlen(alive) + 1 + strlen(host) + 1;
  char *const name = malloc(bytes);
  if (name == NULL) {
    return name_complain(alive, "out of memory");
  }
  (void)snprintf(name, bytes, "%s@%s", alive, host);
  free(options->name);
  options->name = name;
  return true;
}

/* A node of one kind of names refuses those of the other. */
static bool
name_fits(const struct options *options)
{
  const char *const host = strchr(options->name, '@') + 1;
  const bool is_long = strpbrk(host, ".:") != NULL;
  if (option_check(OPTION_NAME, options->name) != NULL) {
    return name_complain(
      options->name,
      "this machine's host name makes it invalid; use --name NAME@HOST");
  }
  if (is_long && options->short_names) {
    return name_complain(
      options->name,
      "with --sname the host must have no dot; remove one or the other");
  }
  if (!is_long && !options->short_names) {
    return name_complain(options->name,
                         "a long name needs a dot in its host; for a cluster "
                         "with short names, add --sname");
  }
  return true;
}

static bool
gossip_complete(struct options *options)
{
  struct options_gossip *const gossip = &options->gossip;
  if (gossip->addresses_count == 0 &&
      option_set(options, OPTION_GOSSIP_ADDRESS, GOSSIP_GROUP) != NULL) {
    fputs("holtd: out of memory\n", stderr);
    return false;
  }
  if (gossip->secret_file == NULL) {
    fputs("holtd: gossip needs the secret of the cluster's nodes; add "
          "--gossip-secret-file FILE or gossip_secret_file. In a rolling "
          "deploy from nodes without a secret, set it to the cookie's value, "
          "or old and new nodes do not meet. To change it later, restart holtd "
          "with the new secret while the nodes list both\n",
          stderr);
    return false;
  }
  return gossip_secret_read(gossip);
}

static bool
dns_complete(struct options_dns *dns)
{
  const bool wanted = dns->query != NULL || dns->basename != NULL ||
                      dns->type != OPTIONS_DNS_DEFAULT || dns->interval_ms != 0;
  dns->interval_ms = dns->interval_ms != 0 ? dns->interval_ms : 2000;
  if (wanted && (dns->query == NULL || dns->basename == NULL)) {
    report("holtd",
           "--dns-%s is missing; to find nodes such as app@10.0.0.7, give "
           "--dns-query app.example.org --dns-basename app",
           dns->query == NULL ? "query" : "basename");
    return false;
  }
  return true;
}

static bool
complete(struct options *options)
{
  if (!name_complete(options) || !name_fits(options)) {
    return false;
  }
  if (options->instances_count == 0) {
    fputs("holtd: no instance is configured; add --instance NAME\n", stderr);
    return false;
  }
  if (!option_add_parts(options)) {
    report("holtd", "out of memory");
    return false;
  }
  return dns_complete(&options->dns) && cookie_read(options) &&
         (!tls_is_enabled(&options->tls) || tls_check(&options->tls)) &&
         (!options->gossip.enabled || gossip_complete(options));
}

/*--------------------------------------------------------------------
 * Command line */

static const char *
flag_name(int flag)
{
  size_t i = 0;
  while (flags[i].name != NULL && flags[i].val != flag) {
    i++;
  }
  return flags[i].name != NULL ? flags[i].name : "";
}

static bool
take_flag(struct options *options, int flag, const char *value, bool file_only)
{
  if (flag == FLAG_CONFIG) {
    return !file_only || options_file_read(options, value);
  }
  if (file_only) {
    return true;
  }
  const enum option_id option = (enum option_id)(flag - FLAG_OPTION);
  const char *const text = value != NULL ? value : "";
  const char *wrong = option_check(option, text);
  if (wrong == NULL) {
    wrong = option_set(options, option, text);
  }
  if (wrong != NULL) {
    report("holtd", "--%s %s: %s", flag_name(flag), text, wrong);
  }
  return wrong == NULL;
}

/* One way through the command line: for the file only, or for the rest. */
static enum options_result
walk(struct options *options, int argc, char **argv, bool file_only)
{
  optind = 1;
  int flag;
  while ((flag = flags_next("holtd", argc, argv, flags)) != -1) {
    switch (flag) {
    case '?':
      return OPTIONS_WRONG;
    case FLAG_CHECK:
      options->check = true;
      break;
    case FLAG_HELP:
      fputs(usage, stdout);
      return OPTIONS_DONE;
    case FLAG_VERSION:
      puts("holtd " HOLT_VERSION);
      return OPTIONS_DONE;
    default:
      if (!take_flag(options, flag, optarg, file_only)) {
        return OPTIONS_WRONG;
      }
    }
  }
  if (optind < argc) {
    report("holtd", "unexpected argument \"%s\"; see holtd --help",
           argv[optind]);
    return OPTIONS_WRONG;
  }
  return OPTIONS_RUN;
}

enum options_result
options_read(struct options *options, int argc, char **argv)
{
  *options = (struct options){
    .ticktime_ms = 60000,
    .silence_ms = HOLT_SILENCE_MS,
    .snapshot_interval_ms = 5000,
    .socket_mode = 0600,
    .log_level = LOG_LEVEL_INFO,
    .gossip = { .port = GOSSIP_PORT, .ttl = 1, .interval_ms = 1000 },
  };
  enum options_result result = walk(options, argc, argv, true);
  if (result == OPTIONS_RUN) {
    options->instances_of_file = options->instances_count;
    result = walk(options, argc, argv, false);
  }
  if (result == OPTIONS_RUN && !complete(options)) {
    result = OPTIONS_WRONG;
  }
  return result;
}

bool
options_use_ipv6(const struct options *options)
{
  return strchr(options->listen_address != NULL ? options->listen_address
                                                : options->name,
                ':') != NULL;
}

bool
options_resolve(struct options *options)
{
  if (options->listen_address == NULL ||
      strchr(options->listen_address, ':') != NULL) {
    return true;
  }
  const struct addrinfo hints = {
    .ai_family = strchr(options->name, ':') != NULL ? AF_INET6 : AF_INET,
    .ai_socktype = SOCK_STREAM,
  };
  union address numeric;
  if (address_parse(&numeric, options->listen_address, 0)) {
    return true;
  }
  struct addrinfo *found = NULL;
  const int error = getaddrinfo(options->listen_address, NULL, &hints, &found);
  if (error != 0) {
    report("holtd",
           "--listen %s: %s; give an IP address or a host name of this machine",
           options->listen_address, gai_strerror(error));
    return false;
  }
  char address[INET6_ADDRSTRLEN] = "";
  (void)uv_ip_name(found->ai_addr, address, sizeof address);
  freeaddrinfo(found);
  return copy(&options->listen_address, address);
}

void
options_deinit(struct options *options)
{
  for (size_t i = 0; i < options->instances_count; i++) {
    free(options->instances[i].name);
  }
  for (size_t i = 0; i < options->peers_count; i++) {
    free(options->peers[i]);
  }
  for (size_t i = 0; i < options->gossip.addresses_count; i++) {
    free(options->gossip.addresses[i]);
  }
  free(options->gossip.addresses);
  free(options->gossip.interface);
  free(options->gossip.secret_file);
  free(options->gossip.secret);
  free(options->instances);
  free(options->peers);
  free(options->name);
  free(options->cookie_file);
  free(options->cookie);
  free(options->tls.cert_file);
  free(options->tls.key_file);
  free(options->tls.ca_file);
  free(options->tls.server_name);
  free(options->data_dir);
  free(options->socket);
  free(options->dns.query);
  free(options->dns.basename);
  free(options->listen_address);
  *options = (struct options){ .name = NULL };
}

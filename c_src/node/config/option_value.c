/* SPDX-License-Identifier: Apache-2.0 */
#include "config/option_value.h"
#include "base/address.h"
#include "base/policy.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>

#include <holt/etf.h>
#include <holt/key.h>

/* Room for "holt." in front, in characters of an atom. */
#define INSTANCE_NAME_BYTES_MAX (HOLT_ETF_ATOM_CHARS_MAX - 5u)

/* Longer than any of an instance. */
#define OPTION_NAME_BYTES_MAX 32u

#define TICKTIME_S_MIN 4
#define TICKTIME_S_MAX 86400

/* What holt_registry:start_link/1 takes, too. */
#define NUMBER_MAX INT64_C(0xffffffff)

#define WANTED(unit, max) "expected " unit " from 1 to " max
#define MS_WANTED WANTED("milliseconds", "4294967295")
#define BYTES_WANTED(max) WANTED("bytes", max)
static_assert(NUMBER_MAX == 4294967295 && HOLT_MESSAGE_BYTES_LIMIT == 262144 &&
                HOLT_KEY_BYTES_LIMIT == 65535 &&
                HOLT_VALUE_BYTES_LIMIT == 16777216,
              "as they are written below");

#define TUNING(field, size, max, wanted)                                       \
  {                                                                            \
#field, size, offsetof(struct holt_tuning, field), max, wanted             \
  }

const struct option_tuning option_tunings[OPTION_TUNINGS] = {
  TUNING(vector_interval_ms, false, NUMBER_MAX, MS_WANTED),
  TUNING(replica_restart_ms, false, NUMBER_MAX, MS_WANTED),
  TUNING(probe_ms, false, NUMBER_MAX, MS_WANTED),
  TUNING(vouch_ms, false, NUMBER_MAX, MS_WANTED),
  TUNING(forget_after_ms, false, NUMBER_MAX, MS_WANTED),
  TUNING(clock_bound_ms, false, NUMBER_MAX, MS_WANTED),
  TUNING(window_bytes, true, NUMBER_MAX, BYTES_WANTED("4294967295")),
  TUNING(message_bytes_max, true, HOLT_MESSAGE_BYTES_LIMIT,
         BYTES_WANTED("262144")),
  TUNING(key_bytes_max, true, HOLT_KEY_BYTES_LIMIT, BYTES_WANTED("65535")),
  TUNING(value_bytes_max, true, HOLT_VALUE_BYTES_LIMIT,
         BYTES_WANTED("16777216")),
};

const struct option_tuning *
option_tuning_find(const char *name)
{
  for (size_t i = 0; i < OPTION_TUNINGS; i++) {
    if (strcmp(option_tunings[i].name, name) == 0) {
      return &option_tunings[i];
    }
  }
  return NULL;
}

void
option_tuning_set(struct holt_tuning *tuning,
                  const struct option_tuning *option, uint64_t value)
{
  unsigned char *const field = (unsigned char *)tuning + option->offset;
  if (option->is_size) {
    const size_t size = (size_t)value;
    memcpy(field, &size, sizeof size);
  } else {
    memcpy(field, &value, sizeof value);
  }
}

/*--------------------------------------------------------------------
 * Checks */

static bool
is_alive_name(const char *name, size_t size)
{
  for (size_t i = 0; i < size; i++) {
    if (isalnum((unsigned char)name[i]) == 0 && name[i] != '_' &&
        name[i] != '-') {
      return false;
    }
  }
  return size > 0;
}

static bool
is_host(const char *host)
{
  for (const char *at = host; *at != '\0'; at++) {
    if (isalnum((unsigned char)*at) == 0 && strchr("._-:", *at) == NULL) {
      return false;
    }
  }
  return *host != '\0';
}

static bool
is_node(const char *value, bool host_may_miss)
{
  const char *const at = strchr(value, '@');
  if (strlen(value) > HOLT_ETF_ATOM_CHARS_MAX) {
    return false;
  }
  if (at == NULL) {
    return host_may_miss && is_alive_name(value, strlen(value));
  }
  return is_alive_name(value, (size_t)(at - value)) && is_host(at + 1);
}

/* A whole number within limits, or -1. */
static long
number_of(const char *value, long min, long max)
{
  char *end;
  errno = 0;
  const long number = strtol(value, &end, 10);
  const bool ok = errno == 0 && *value != '\0' && *end == '\0' &&
                  number >= min && number <= max;
  return ok ? number : -1;
}

/* "127.0.0.1", "localhost:9100", "[::1]:9100", ":9100" or "9100".  An empty
 * address stands for all of them. */
static bool
split_listen(const char *value, size_t *address_from, size_t *address_size,
             long *port)
{
  const char *colon = strrchr(value, ':');
  *port = 0;
  *address_from = 0;
  if (*value != '\0' && value[strspn(value, "0123456789")] == '\0') {
    *address_size = 0;
    *port = number_of(value, 0, UINT16_MAX);
  } else if (value[0] == '[') {
    const char *const end = strchr(value, ']');
    if (end == NULL || (end[1] != '\0' && end[1] != ':')) {
      return false;
    }
    *address_from = 1;
    *address_size = (size_t)(end - value - 1);
    colon = end[1] == ':' ? end + 1 : NULL;
  } else if (colon != NULL && strchr(value, ':') != colon) {
    colon = NULL; /* An IPv6 address without brackets. */
    *address_size = strlen(value);
  } else {
    *address_size = colon == NULL ? strlen(value) : (size_t)(colon - value);
  }
  if (colon != NULL) {
    *port = number_of(colon + 1, 0, UINT16_MAX);
  }
  return *port >= 0;
}

/* [ADDRESS:]PORT, on the loopback address unless another is given. */
static bool
parse_http(const char *value, union address *address)
{
  size_t from = 0;
  size_t size = 0;
  char host[INET6_ADDRSTRLEN] = "";
  long port = number_of(value, 0, UINT16_MAX);
  if (port < 0 &&
      (!split_listen(value, &from, &size, &port) ||
       strchr(value + from + size, ':') == NULL || size >= sizeof host)) {
    return false;
  }
  memcpy(host, value + from, size);
  const bool loopback = size == 0 || strcmp(host, "localhost") == 0;
  return address_parse(address, loopback ? "127.0.0.1" : host, (uint16_t)port);
}

static const char *
check_http(const char *value)
{
  union address address;
  return parse_http(value, &address)
           ? NULL
           : "expected a port, or an IP address and a port: 9106, 0.0.0.0:9106 "
             "or [::1]:9106";
}

static const char *
check_instance(const char *value)
{
  const size_t size = strlen(value);
  if (size == 0 || size > INSTANCE_NAME_BYTES_MAX ||
      !holt_etf_is_atom_name((const uint8_t *)value, size)) {
    return "expected an instance name of 1 to 250 bytes, such as my_registry "
           "or Elixir.MyApp.Names";
  }
  return NULL;
}

/* Splits "name=value"; false: it is none. */
static bool
split_pair(const char *pair, char name[OPTION_NAME_BYTES_MAX],
           const char **value)
{
  const size_t size = strcspn(pair, "=");
  if (pair[size] != '=' || size >= OPTION_NAME_BYTES_MAX) {
    return false;
  }
  memcpy(name, pair, size);
  name[size] = '\0';
  *value = pair + size + 1;
  return true;
}

static const char *
check_pair(const char *pair)
{
  char name[OPTION_NAME_BYTES_MAX];
  const char *value;
  if (!split_pair(pair, name, &value)) {
    return "expected NAME=VALUE, such as vouch_ms=1000";
  }
  if (strcmp(name, "keys") == 0) {
    return option_check(OPTION_KEYS, value);
  }
  const struct option_tuning *const tuning = option_tuning_find(name);
  if (tuning == NULL) {
    return "unknown instance option; expected keys or a replication option "
           "such as vouch_ms";
  }
  return number_of(value, 1, (long)tuning->max) > 0 ? NULL : tuning->wanted;
}

static const char *
check_gossip(enum option_id option, const char *value)
{
  union address address;
  switch (option) {
  case OPTION_GOSSIP_ADDRESS:
    return address_parse(&address, value, 0)
             ? NULL
             : "a gossip address must be an IPv4 or IPv6 address";
  case OPTION_GOSSIP_PORT:
    return number_of(value, 1, UINT16_MAX) > 0
             ? NULL
             : "the gossip port must be from 1 to 65535";
  case OPTION_GOSSIP_INTERFACE:
    return is_host(value)
             ? NULL
             : "the gossip interface must be a name or an IP address";
  case OPTION_GOSSIP_TTL:
    return number_of(value, 0, UINT8_MAX) >= 0
             ? NULL
             : "the gossip ttl must be from 0 to 255";
  case OPTION_GOSSIP_INTERVAL_MS:
    return number_of(value, 100, 60000) > 0
             ? NULL
             : "the gossip interval must be from 100 to 60000 ms";
  default:
    return NULL;
  }
}

static enum options_dns_type
dns_type_of(const char *value)
{
  if (strcasecmp(value, "a") == 0) {
    return OPTIONS_DNS_A;
  }
  if (strcasecmp(value, "aaaa") == 0) {
    return OPTIONS_DNS_AAAA;
  }
  return strcasecmp(value, "srv") == 0 ? OPTIONS_DNS_SRV : OPTIONS_DNS_DEFAULT;
}

static const char *
check_dns(enum option_id option, const char *value)
{
  switch (option) {
  case OPTION_DNS_QUERY:
    return is_host(value) ? NULL
                          : "expected a DNS name such as app.example.org";
  case OPTION_DNS_TYPE:
    return dns_type_of(value) != OPTIONS_DNS_DEFAULT
             ? NULL
             : "expected a, aaaa or srv";
  case OPTION_DNS_BASENAME:
    return is_alive_name(value, strlen(value))
             ? NULL
             : "expected the part of the nodes' names before the @";
  case OPTION_DNS_INTERVAL_MS:
    return number_of(value, 100, 3600000) > 0
             ? NULL
             : "the DNS interval must be from 100 to 3600000 ms";
  default:
    return check_gossip(option, value);
  }
}

static const char *
check_socket_path(const char *value)
{
  struct sockaddr_un address;
  return *value != '\0' && strlen(value) < sizeof address.sun_path
           ? NULL
           : "expected a path short enough for a Unix socket (107 bytes on "
             "Linux)";
}

static const char *
check_socket_mode(const char *value)
{
  char *end = NULL;
  const long mode = strtol(value, &end, 8);
  return *end == '\0' && mode >= 0600 && mode <= 0777
           ? NULL
           : "expected octal permissions from 600 to 777, such as 660";
}

const char *
option_check(enum option_id option, const char *value)
{
  size_t from;
  size_t size;
  long port;
  enum log_level level;
  switch (option) {
  case OPTION_NAME:
    return is_node(value, true) ? NULL
                                : "expected a node name such as holtd@host";
  case OPTION_PEER:
    return is_node(value, false) ? NULL
                                 : "expected a node name such as app@host";
  case OPTION_DIST_PORT:
    return number_of(value, 1, UINT16_MAX) > 0
             ? NULL
             : "the port must be from 1 to 65535";
  case OPTION_TLS_SERVER_NAME:
    return is_host(value) ? NULL : "expected a host name, or disable";
  case OPTION_SNAPSHOT_INTERVAL_MS:
    return number_of(value, 10, 86400000) > 0
             ? NULL
             : "the snapshot interval must be from 10 to 86400000 ms";
  case OPTION_TLS_CERT_FILE:
  case OPTION_TLS_KEY_FILE:
  case OPTION_TLS_CA_FILE:
  case OPTION_DATA_DIR:
  case OPTION_COOKIE_FILE:
  case OPTION_GOSSIP_SECRET_FILE:
    return *value != '\0' ? NULL : "the path must not be empty";
  case OPTION_LISTEN:
    return split_listen(value, &from, &size, &port)
             ? NULL
             : "expected an address such as 127.0.0.1, localhost:9100, "
               "[::1]:9100 or :9100";
  case OPTION_HTTP:
    return check_http(value);
  case OPTION_NET_TICKTIME_S:
    return number_of(value, TICKTIME_S_MIN, TICKTIME_S_MAX) > 0
             ? NULL
             : "expected seconds from 4 to 86400, equal to the cluster's "
               "net_ticktime";
  case OPTION_SILENCE_MS:
    return strcmp(value, "infinity") == 0 ||
               number_of(value, HOLT_SILENCE_MS_MIN, HOLT_SILENCE_MS_MAX) > 0
             ? NULL
             : "expected milliseconds from 100 to 3600000, or infinity";
  case OPTION_LOG_LEVEL:
    return log_level_parse(value, &level)
             ? NULL
             : "expected error, warning, info or debug";
  case OPTION_INSTANCE:
    return check_instance(value);
  case OPTION_KEYS:
    return policy_of(value) != 0 ? NULL
                                 : "expected one of " POLICY_NAMES
                                   ", as on the other members";
  case OPTION_OPTION:
    return check_pair(value);
  case OPTION_SOCKET:
    return check_socket_path(value);
  case OPTION_SOCKET_MODE:
    return check_socket_mode(value);
  default:
    return check_dns(option, value);
  }
}

/*--------------------------------------------------------------------
 * Setting */

static const char *const no_memory = "out of memory";

static bool
replace(char **text, const char *from, size_t size)
{
  char *const copy = strndup(from, size);
  if (copy == NULL) {
    return false;
  }
  free(*text);
  *text = copy;
  return true;
}

static const char *
set_listen(struct options *options, const char *value)
{
  size_t from;
  size_t size;
  long port;
  (void)split_listen(value, &from, &size, &port);
  options->listen_port = (uint16_t)port;
  if (size == 0) {
    free(options->listen_address);
    options->listen_address = NULL;
    return NULL;
  }
  return replace(&options->listen_address, value + from, size) ? NULL
                                                               : no_memory;
}

static bool
has_instance(const struct options *options, const char *name)
{
  for (size_t i = 0; i < options->instances_count; i++) {
    if (strcmp(options->instances[i].name, name) == 0) {
      return true;
    }
  }
  return false;
}

static bool
append_instance(struct options *options, const char *name,
                struct options_instance instance)
{
  struct options_instance *const instances = realloc(
    options->instances, (options->instances_count + 1) * sizeof *instances);
  if (instances == NULL) {
    return false;
  }
  options->instances = instances;
  instance.name = strdup(name);
  instance.policy = HOLT_POLICY_UNIQUE_KEEP_NEWEST;
  if (instance.name != NULL) {
    instances[options->instances_count++] = instance;
  }
  return instance.name != NULL;
}

static const char *
add_instance(struct options *options, const char *value)
{
  char buffer[PARTS_NAME_BYTES];
  const char *const name = parts_unalias(value, buffer);
  if (has_instance(options, name)) {
    return "this instance is named twice; remove one of them";
  }
  if (options->instances_count == OPTIONS_INSTANCES_MAX) {
    return "too many instances; the limit is 256";
  }
  struct options_instance instance = { .name = NULL };
  holt_tuning_init(&instance.tuning);
  return append_instance(options, name, instance) ? NULL : no_memory;
}

static bool
add_parts(struct options *options, struct options_instance whole,
          const char *const *suffixes, size_t count)
{
  const struct options_instance part = { .implied = true,
                                         .tuning = whole.tuning };
  bool ok = true;
  for (size_t i = 0; i < count && ok; i++) {
    char name[PARTS_NAME_BYTES];
    (void)snprintf(name, sizeof name, "%s%s", whole.name, suffixes[i]);
    ok = check_instance(name) != NULL || has_instance(options, name) ||
         append_instance(options, name, part);
  }
  return ok;
}

bool
option_add_parts(struct options *options)
{
  const size_t named = options->instances_count;
  bool ok = true;
  for (size_t i = 0; i < named && ok; i++) {
    const struct options_instance whole = options->instances[i];
    if (parts_is_part(whole.name)) {
      continue;
    }
    if (policy_is_unique(whole.policy) ||
        whole.policy == HOLT_POLICY_DUPLICATE) {
      ok = add_parts(options, whole, parts_suffixes, PARTS_COUNT);
    }
    if (ok && !whole.policy_given) {
      ok = add_parts(options, whole, parts_singleton_suffixes,
                     PARTS_OF_SINGLETONS);
    }
  }
  return ok;
}

static const char *
set_pair(struct options *options, const char *pair)
{
  char name[OPTION_NAME_BYTES_MAX];
  const char *value;
  if (options->instances_count == options->instances_of_file) {
    return "put it after the --instance that it applies to";
  }
  if (!split_pair(pair, name, &value)) {
    return "expected NAME=VALUE";
  }
  const struct option_tuning *const tuning = option_tuning_find(name);
  if (tuning == NULL) {
    return option_set(options, OPTION_KEYS, value);
  }
  option_tuning_set(&options->instances[options->instances_count - 1].tuning,
                    tuning, (uint64_t)number_of(value, 1, (long)tuning->max));
  return NULL;
}

static const char *
append(char ***list, size_t *count, const char *value)
{
  char **const longer = realloc(*list, (*count + 1) * sizeof *longer);
  if (longer == NULL) {
    return no_memory;
  }
  *list = longer;
  longer[*count] = strdup(value);
  if (longer[*count] == NULL) {
    return no_memory;
  }
  (*count)++;
  return NULL;
}

static const char *
set_text(char **text, const char *value)
{
  return replace(text, value, strlen(value)) ? NULL : no_memory;
}

static const char *
set_discovery(struct options *options, enum option_id option, const char *value)
{
  struct options_gossip *const gossip = &options->gossip;
  gossip->enabled = gossip->enabled || option >= OPTION_GOSSIP;
  switch (option) {
  case OPTION_DNS_QUERY:
    return set_text(&options->dns.query, value);
  case OPTION_DNS_TYPE:
    options->dns.type = dns_type_of(value);
    break;
  case OPTION_DNS_BASENAME:
    return set_text(&options->dns.basename, value);
  case OPTION_DNS_INTERVAL_MS:
    options->dns.interval_ms = (uint32_t)number_of(value, 1, INT32_MAX);
    break;
  case OPTION_GOSSIP_ADDRESS:
    return append(&gossip->addresses, &gossip->addresses_count, value);
  case OPTION_GOSSIP_PORT:
    gossip->port = (uint16_t)number_of(value, 0, UINT16_MAX);
    break;
  case OPTION_GOSSIP_INTERFACE:
    return set_text(&gossip->interface, value);
  case OPTION_GOSSIP_TTL:
    gossip->ttl = (uint8_t)number_of(value, 0, UINT8_MAX);
    break;
  case OPTION_GOSSIP_INTERVAL_MS:
    gossip->interval_ms = (uint16_t)number_of(value, 0, UINT16_MAX);
    break;
  case OPTION_GOSSIP_SECRET_FILE:
    return set_text(&gossip->secret_file, value);
  default:
    break;
  }
  return NULL;
}

const char *
option_set(struct options *options, enum option_id option, const char *value)
{
  switch (option) {
  case OPTION_NAME:
    return set_text(&options->name, value);
  case OPTION_SNAME:
    options->short_names = true;
    break;
  case OPTION_COOKIE_FILE:
    return set_text(&options->cookie_file, value);
  case OPTION_LISTEN:
    return set_listen(options, value);
  case OPTION_HTTP:
    (void)parse_http(value, &options->http);
    break;
  case OPTION_NET_TICKTIME_S:
    options->ticktime_ms =
      (uint32_t)number_of(value, TICKTIME_S_MIN, TICKTIME_S_MAX) * 1000u;
    break;
  case OPTION_SILENCE_MS:
    options->silence_ms =
      strcmp(value, "infinity") == 0
        ? 0
        : (uint32_t)number_of(value, HOLT_SILENCE_MS_MIN, HOLT_SILENCE_MS_MAX);
    break;
  case OPTION_LOG_LEVEL:
    (void)log_level_parse(value, &options->log_level);
    break;
  case OPTION_INSTANCE:
    return add_instance(options, value);
  case OPTION_PEER:
    return append(&options->peers, &options->peers_count, value);
  case OPTION_KEYS:
    options->instances[options->instances_count - 1].policy = policy_of(value);
    options->instances[options->instances_count - 1].policy_given = true;
    break;
  case OPTION_OPTION:
    return set_pair(options, value);
  case OPTION_DIST_PORT:
    options->dist_port = (uint16_t)number_of(value, 1, UINT16_MAX);
    break;
  case OPTION_TLS_CERT_FILE:
    return set_text(&options->tls.cert_file, value);
  case OPTION_TLS_KEY_FILE:
    return set_text(&options->tls.key_file, value);
  case OPTION_TLS_CA_FILE:
    return set_text(&options->tls.ca_file, value);
  case OPTION_TLS_SERVER_NAME:
    return set_text(&options->tls.server_name, value);
  case OPTION_DATA_DIR:
    return set_text(&options->data_dir, value);
  case OPTION_SNAPSHOT_INTERVAL_MS:
    options->snapshot_interval_ms = (uint32_t)number_of(value, 1, INT32_MAX);
    break;
  case OPTION_SOCKET:
    return set_text(&options->socket, value);
  case OPTION_SOCKET_MODE:
    options->socket_mode = (unsigned)strtol(value, NULL, 8);
    break;
  case OPTION_NO_VOTE:
    options->no_vote = true;
    break;
  default:
    return set_discovery(options, option, value);
  }
  return NULL;
}

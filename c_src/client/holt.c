/* SPDX-License-Identifier: Apache-2.0 */
/* holt: asks a daemon what it holds.  docs/reference/holtd.md. */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "run.h"
#include "spelling.h"
#include "text/flags.h"

#define TIMEOUT_MS 5000u
#define INTERVAL_MS 1000u
#define INTERVAL_MS_MIN 10u

static const char usage[] =
  "usage: holt [options] COMMAND\n"
  "\n"
  "Queries a running holtd. INST is an instance, entity type or singleton,\n"
  "such as my_registry or MyApp.Cart. A singleton takes no KEY.\n"
  "\n"
  "Commands:\n"
  "  whereis INST KEY     print the pid of a name, entity or singleton\n"
  "  call INST KEY REQUEST\n"
  "                       call a name, entity, child or singleton, and print\n"
  "                       its reply; an entity is started if necessary\n"
  "  cast INST KEY REQUEST\n"
  "                       the same without a reply\n"
  "  lookup INST KEY      print the pids and values registered under KEY\n"
  "  get MAP KEY          print the value of KEY in a map\n"
  "  list INST            list registrations, map entries or children\n"
  "  groups INST [GROUP]  list groups and their sizes; with GROUP, list its\n"
  "                       processes, their nodes and metadata\n"
  "  explain INST KEY     list all registrations of KEY by rank, or show\n"
  "                       where an entity, child or singleton runs\n"
  "  watch INST           print changes until interrupted\n"
  "  count INST [NODE]    count all entries, or the registrations of NODE\n"
  "  members INST         list the members that are present\n"
  "  ring INST [KEY]      show each member's share of the keys; with KEY,\n"
  "                       or of a singleton, list the owner and its fallbacks\n"
  "  peers INST           show the replication state of each peer\n"
  "  in_sync INST         check whether all members hold the same data\n"
  "  health [INST]        check that a BEAM node runs each instance\n"
  "  evict INST NODE      forget a node that is gone for good, and its vote;\n"
  "                       with absent for NODE, all absent nodes\n"
  "  status               print a line for each instance, type and singleton\n"
  "  top [INST]           show member activity live; press q to quit\n"
  "  metrics              print all metrics in Prometheus format\n"
  "  info [INST]          print statistics of the daemon or of one instance\n"
  "\n"
  "KEY, GROUP and REQUEST are Erlang or Elixir terms: '{user, 7}', '%{id: "
  "1}'.\n"
  "\n"
  "Options:\n"
  "  --node NODE          daemon to query (default: $HOLT_NODE, then holtd\n"
  "                       on this host)\n"
  "  --cookie-file FILE   cookie file (default: $RELEASE_COOKIE, then\n"
  "                       ~/.erlang.cookie)\n"
  "  --dist-port N        the daemon's port (default: $HOLT_DIST_PORT, then\n"
  "                       ask epmd)\n"
  "  --tls-cert-file FILE, --tls-key-file FILE, --tls-ca-file FILE,\n"
  "  --tls-server-name NAME\n"
  "                       as for holtd (default: $HOLT_TLS_CERT_FILE etc.)\n"
  "  --timeout-ms N       timeout (default: 5000)\n"
  "  --json               print JSON\n"
  "  --elixir             read and print Elixir terms: \"text\" is a binary\n"
  "  --modules            list: add each child's module, also in a pipe\n"
  "  --start              list: also add each child's start function\n"
  "  --all                members: include absent members;\n"
  "                       status, top: show the parts of instances\n"
  "  --prefix TEXT        list, groups, watch: binary keys with this prefix\n"
  "  --key KEY            watch: only this key\n"
  "  --limit N            list, groups: print about N entries and a cursor;\n"
  "                       with GROUP, or ring with KEY: at most N entries\n"
  "  --from CURSOR        list, groups: continue from a cursor\n"
  "  --interval-ms N      top: refresh interval (default: 1000)\n"
  "  --once               top: measure one interval, print it and exit\n"
  "  --version, --help\n"
  "\n"
  "Exit status: 0 success, 1 not found, not in sync or not ready,\n"
  "2 usage error, 3 daemon unreachable, 4 request refused,\n"
  "5 no reply to a call or cast, which may have been handled.\n";

/*--------------------------------------------------------------------
 * Command line */

struct command {
  const char *name;
  int arguments_min;
  int arguments_max;
  bool has_key;    /* The second one. */
  bool reads_copy; /* Its answer is only as current as the daemon's copy. */
  int (*run)(struct client *client);
};

static const struct command commands[] = {
  { "whereis", 1, 2, true, true, run_whereis },
  { "lookup", 2, 2, true, true, run_lookup },
  { "explain", 1, 2, true, true, run_explain },
  { "call", 2, 3, false, true, run_call },
  { "cast", 2, 3, false, true, run_cast },
  { "get", 2, 2, true, true, run_get },
  { "list", 1, 1, false, true, run_list },
  { "groups", 1, 2, true, true, run_groups },
  { "watch", 1, 1, false, false, run_watch },
  { "count", 1, 2, false, true, run_count },
  { "members", 1, 1, false, false, run_members },
  { "ring", 1, 2, true, true, run_ring },
  { "peers", 1, 1, false, false, run_peers },
  { "in_sync", 1, 1, false, false, run_in_sync },
  { "health", 0, 1, false, false, run_health },
  { "evict", 2, 2, false, false, run_evict },
  { "status", 0, 0, false, false, run_status },
  { "top", 0, 1, false, false, run_top },
  { "metrics", 0, 0, false, false, run_metrics },
  { "info", 0, 1, false, false, run_info },
};

enum {
  FLAG_NODE = 256,
  FLAG_COOKIE_FILE,
  FLAG_DIST_PORT,
  FLAG_TLS_CERT_FILE,
  FLAG_TLS_KEY_FILE,
  FLAG_TLS_CA_FILE,
  FLAG_TLS_SERVER_NAME,
  FLAG_TIMEOUT_MS,
  FLAG_JSON,
  FLAG_ELIXIR,
  FLAG_MODULES,
  FLAG_START,
  FLAG_ALL,
  FLAG_PREFIX,
  FLAG_KEY,
  FLAG_LIMIT,
  FLAG_FROM,
  FLAG_INTERVAL_MS,
  FLAG_ONCE,
  FLAG_VERSION,
  FLAG_HELP
};

static const struct option flags[] = {
  { "node", required_argument, NULL, FLAG_NODE },
  { "cookie-file", required_argument, NULL, FLAG_COOKIE_FILE },
  { "dist-port", required_argument, NULL, FLAG_DIST_PORT },
  { "tls-cert-file", required_argument, NULL, FLAG_TLS_CERT_FILE },
  { "tls-key-file", required_argument, NULL, FLAG_TLS_KEY_FILE },
  { "tls-ca-file", required_argument, NULL, FLAG_TLS_CA_FILE },
  { "tls-server-name", required_argument, NULL, FLAG_TLS_SERVER_NAME },
  { "timeout-ms", required_argument, NULL, FLAG_TIMEOUT_MS },
  { "json", no_argument, NULL, FLAG_JSON },
  { "elixir", no_argument, NULL, FLAG_ELIXIR },
  { "modules", no_argument, NULL, FLAG_MODULES },
  { "start", no_argument, NULL, FLAG_START },
  { "all", no_argument, NULL, FLAG_ALL },
  { "prefix", required_argument, NULL, FLAG_PREFIX },
  { "key", required_argument, NULL, FLAG_KEY },
  { "limit", required_argument, NULL, FLAG_LIMIT },
  { "from", required_argument, NULL, FLAG_FROM },
  { "interval-ms", required_argument, NULL, FLAG_INTERVAL_MS },
  { "interval_ms", required_argument, NULL, FLAG_INTERVAL_MS },
  { "once", no_argument, NULL, FLAG_ONCE },
  { "version", no_argument, NULL, FLAG_VERSION },
  { "help", no_argument, NULL, FLAG_HELP },
  { NULL, 0, NULL, 0 },
};

static uint64_t
number(const char *flag, const char *text, uint64_t min, uint64_t max)
{
  char *end;
  const unsigned long long value = strtoull(text, &end, 10);
  if (isdigit((unsigned char)*text) == 0 || *end != '\0' || value < min ||
      value > max) {
    client_fail(EXIT_USAGE,
                "--%s %s: expected an integer from %" PRIu64 " to %" PRIu64,
                flag, text, min, max);
  }
  return value;
}

static void
take_flag(struct client *client, int flag, char *value)
{
  switch (flag) {
  case FLAG_NODE:
    client->node = value;
    break;
  case FLAG_COOKIE_FILE:
    client->cookie_file = value;
    break;
  case FLAG_DIST_PORT:
    client->dist_port = value;
    break;
  case FLAG_TLS_CERT_FILE:
    client->route.tls.cert_file = value;
    break;
  case FLAG_TLS_KEY_FILE:
    client->route.tls.key_file = value;
    break;
  case FLAG_TLS_CA_FILE:
    client->route.tls.ca_file = value;
    break;
  case FLAG_TLS_SERVER_NAME:
    client->route.tls.server_name = value;
    break;
  case FLAG_TIMEOUT_MS:
    client->timeout_ms = (unsigned)number("timeout-ms", value, 0, 3600000);
    break;
  case FLAG_ELIXIR:
    client->syntax = SYNTAX_ELIXIR;
    break;
  case FLAG_MODULES:
    client->modules = true;
    break;
  case FLAG_START:
    client->start = true;
    break;
  case FLAG_ALL:
    client->all = true;
    break;
  case FLAG_JSON:
    client->json = true;
    break;
  case FLAG_PREFIX:
    client->prefix = value;
    break;
  case FLAG_KEY:
    client->key = value;
    break;
  case FLAG_LIMIT:
    client->limit = number("limit", value, 0, UINT32_MAX);
    break;
  case FLAG_FROM:
    client->from = number("from", value, 0, UINT64_MAX);
    break;
  case FLAG_INTERVAL_MS:
    client->interval_ms =
      number("interval-ms", value, INTERVAL_MS_MIN, 3600000);
    break;
  case FLAG_ONCE:
    client->once = true;
    break;
  case FLAG_VERSION:
    puts("holt " HOLT_VERSION);
    exit(EXIT_FOUND);
  case FLAG_HELP:
    fputs(usage, stdout);
    exit(EXIT_FOUND);
  default:
    exit(EXIT_USAGE);
  }
}

/* A negative number is a key, not an option: a blank before it tells so. */
static void
shield_numbers(int argc, char **argv)
{
  for (int i = 1; i < argc; i++) {
    if (argv[i][0] == '-' && isdigit((unsigned char)argv[i][1]) != 0) {
      const size_t size = strlen(argv[i]) + 2;
      char *const shielded = malloc(size); /* As long-lived as argv. */
      client_must(shielded != NULL);
      (void)snprintf(shielded, size, " %s", argv[i]);
      argv[i] = shielded;
    }
  }
}

int
main(int argc, char **argv)
{
  struct client client = { .timeout_ms = TIMEOUT_MS,
                           .interval_ms = INTERVAL_MS };
  shield_numbers(argc, argv);
  int flag;
  while ((flag = flags_next("holt", argc, argv, flags)) != -1) {
    take_flag(&client, flag, optarg);
  }
  const struct command *command = NULL;
  for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
    if (optind < argc && strcmp(argv[optind], commands[i].name) == 0) {
      command = &commands[i];
    }
  }
  if (command == NULL) {
    client_fail(EXIT_USAGE,
                optind < argc ? "%s: no such command; see holt --help"
                              : "%sa command is missing; see holt --help",
                optind < argc ? argv[optind] : "");
  }
  client.arguments = argv + optind + 1;
  client.arguments_count = argc - optind - 1;
  if (client.arguments_count < command->arguments_min) {
    client_fail(EXIT_USAGE, "%s: an argument is missing; see holt --help",
                command->name);
  }
  if (client.arguments_count > command->arguments_max) {
    client_fail(EXIT_USAGE, "%s: %s is one argument too many; see holt --help",
                command->name, client.arguments[command->arguments_max]);
  }
  if (command->has_key && client.arguments_count > 1) {
    client_check_term(&client, "key", client.arguments[1]);
  }
  if (command->run == run_call || command->run == run_cast) {
    check_request(&client);
  }
  if (client.key != NULL) {
    client_check_term(&client, "key", client.key);
  }
  client_connect(&client);
  if (client.arguments_count > 0) {
    spelling_resolve_instance(&client);
  }
  if (command->reads_copy) {
    warn_if_incomplete(&client);
  }
  const int status = command->run(&client);
  if (status == EXIT_NOTHING && command->has_key &&
      client.arguments_count > 1) {
    spelling_hint_key(&client, command->name);
  }
  ask_close(&client.ask);
  SSL_CTX_free(client.route.context);
  if (fflush(stdout) != 0 || ferror(stdout) != 0) {
    client_fail(EXIT_FAILURE, "cannot write to standard output");
  }
  return status;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* holt health: prints the readiness of instances and fails unless all are
 * ready. */
#include <poll.h>
#include <stdio.h>

#include "answer.h"
#include "json.h"
#include "run.h"
#include "syntax.h"
#include "text/report.h"

/* A daemon gets this long after its start to reach the cluster. */
#define STARTING_MS 1500
#define RETRY_MS 10

static struct holt_etf_token
field_of(const struct client *client, const struct holt_etf_reader *map,
         const char *key)
{
  struct holt_etf_reader value;
  struct holt_etf_token token;
  if (!answer_find(map, key, &value) || holt_etf_next(&value, &token) != 0) {
    answer_unexpected(client);
  }
  return token;
}

static void
print_field(const struct client *client, const struct holt_etf_reader *map,
            const char *key, char separator)
{
  const struct holt_etf_token token = field_of(client, map, key);
  if (token.type != HOLT_ETF_ATOM && token.type != HOLT_ETF_BINARY) {
    answer_unexpected(client);
  }
  struct text text = { .bytes = NULL };
  syntax_show_name(token.bytes, token.size, &text);
  text_put(&text, &separator, 1);
  (void)fputs(text.bytes, stdout);
  text_deinit(&text);
}

static bool
field_is(const struct holt_etf_reader *map, const char *key, const char *atom)
{
  struct holt_etf_reader value;
  return answer_find(map, key, &value) && answer_is_atom(&value, atom);
}

/* The copy is current in these states, but something else needs attention. */
static bool
is_degraded(const struct holt_etf_reader *health)
{
  return field_is(health, "state", "no_quorum") ||
         field_is(health, "state", "snapshot_failed");
}

static void
warn(const struct client *client, const struct holt_etf_reader *health,
     const char *what)
{
  const struct holt_etf_token name = field_of(client, health, "instance");
  const struct holt_etf_token detail = field_of(client, health, "detail");
  (void)fflush(stdout);
  report("holt", "warning: %.*s %s: %.*s", (int)name.size,
         (const char *)name.bytes, what, (int)detail.size,
         (const char *)detail.bytes);
}

/* Returns the number of instances in the answer, or 0 after a refusal. */
static uint32_t
ask_health(struct client *client, struct holt_etf_reader *answer)
{
  struct holt_etf_token token;
  *answer = client_try(client);
  return holt_etf_next(answer, &token) == 0 && token.type == HOLT_ETF_LIST
           ? token.arity
           : 0;
}

/* Maps and children stay valid while their nodes are down; names do not. */
static bool
holds_lasting_data(struct client *client)
{
  client_begin(client, "info", 2);
  const struct holt_etf_reader info = client_call(client);
  return (field_is(&info, "keys", "map") ||
          field_is(&info, "keys", "children")) &&
         field_of(client, &info, "count").integer > 0;
}

static bool
ask_is_replicating(struct client *client, struct holt_etf_reader *health)
{
  client_begin(client, "health", 2);
  return ask_health(client, health) == 0 || is_degraded(health) ||
         field_is(health, "state", "ready");
}

static bool
is_starting(struct client *client)
{
  client_begin_atom(client, "info");
  const struct holt_etf_reader info = client_call(client);
  return field_of(client, &info, "uptime_ms").integer < STARTING_MS;
}

void
warn_if_incomplete(struct client *client)
{
  const uint64_t until_ms = ask_now_ms() + client->timeout_ms;
  struct holt_etf_reader health;
  bool may_wait = true;
  while (!ask_is_replicating(client, &health)) {
    if (!may_wait) {
      warn(client, &health, "may be incomplete on this daemon");
      return;
    }
    const bool syncing = field_is(&health, "state", "syncing");
    if (!syncing && holds_lasting_data(client)) {
      return;
    }
    may_wait = (syncing || is_starting(client)) && ask_now_ms() < until_ms;
    (void)poll(NULL, 0, may_wait ? RETRY_MS : 0);
  }
}

void
warn_if_degraded(struct client *client)
{
  struct holt_etf_reader health;
  client_begin_atom(client, "health");
  const uint32_t count = ask_health(client, &health);
  for (uint32_t i = 0; i < count; i++) {
    if (is_degraded(&health)) {
      warn(client, &health, "is not ready");
    }
    (void)holt_etf_skip(&health);
  }
}

int
run_health(struct client *client)
{
  if (client->arguments_count > 0) {
    client_begin(client, "health", 2);
  } else {
    client_begin_atom(client, "health");
  }
  struct holt_etf_reader answer = client_call(client);
  if (client->json) {
    struct holt_etf_reader whole = answer;
    tell_json(json_of(&whole));
  }
  const uint32_t count = answer_list(client, &answer);
  bool ready = count > 0;
  for (uint32_t i = 0; i < count; i++) {
    struct holt_etf_reader value;
    ready = ready && answer_find(&answer, "ready", &value) &&
            answer_is_atom(&value, "true");
    if (!client->json) {
      print_field(client, &answer, "instance", '\t');
      print_field(client, &answer, "state", '\t');
      print_field(client, &answer, "detail", '\n');
    }
    if (holt_etf_skip(&answer) != 0) {
      answer_unexpected(client);
    }
  }
  return ready ? EXIT_FOUND : EXIT_NOTHING;
}

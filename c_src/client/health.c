/* SPDX-License-Identifier: Apache-2.0 */
/* holt health: prints the readiness of instances and fails unless all are
 * ready. */
#include <stdio.h>

#include "answer.h"
#include "json.h"
#include "run.h"
#include "syntax.h"
#include "text/report.h"

static void
print_field(const struct client *client, const struct holt_etf_reader *map,
            const char *key, char separator)
{
  struct holt_etf_reader value;
  struct holt_etf_token token;
  if (!answer_find(map, key, &value) || holt_etf_next(&value, &token) != 0 ||
      (token.type != HOLT_ETF_ATOM && token.type != HOLT_ETF_BINARY)) {
    answer_unexpected(client);
  }
  struct text text = { .bytes = NULL };
  syntax_show_name(token.bytes, token.size, &text);
  text_put(&text, &separator, 1);
  (void)fputs(text.bytes, stdout);
  text_deinit(&text);
}

void
warn_if_out_of_date(struct client *client)
{
  client_begin(client, "health", 2);
  struct holt_etf_reader answer = client_try(client);
  struct holt_etf_reader state;
  struct holt_etf_reader value;
  struct holt_etf_token token;
  /* The request itself reports an unknown instance. */
  if (holt_etf_next(&answer, &token) != 0 || token.type != HOLT_ETF_LIST ||
      !answer_find(&answer, "state", &state) ||
      answer_is_atom(&state, "ready") || answer_is_atom(&state, "no_quorum") ||
      answer_is_atom(&state, "snapshot_failed") ||
      !answer_find(&answer, "detail", &value) ||
      holt_etf_next(&value, &token) != 0 || token.type != HOLT_ETF_BINARY) {
    return;
  }
  report(
    "holt",
    "warning: the daemon's copy of %s may be incomplete or out of date: %.*s",
    client->arguments[0], (int)token.size, (const char *)token.bytes);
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

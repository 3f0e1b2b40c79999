/* SPDX-License-Identifier: Apache-2.0 */
/* Members, and numbers. */
#include <stdio.h>
#include <string.h>

#include "answer.h"
#include "json.h"
#include "run.h"

int
run_count(struct client *client)
{
  client_begin(client, "count", client->arguments_count + 1);
  if (client->arguments_count > 1) {
    client_put_node(client, client->arguments[1]);
  }
  struct holt_etf_reader answer = client_call(client);
  tell_term(client, &answer, '\n');
  return EXIT_FOUND;
}

/* A list of maps. */
static int
call_table(struct client *client)
{
  struct holt_etf_reader answer = client_call(client);
  if (client->json) {
    tell_json(json_of(&answer));
  } else {
    tell_table(client, &answer);
  }
  return EXIT_FOUND;
}

int
run_peers(struct client *client)
{
  client_begin(client, "peers", 2);
  return call_table(client);
}

/* The text comes as it is to be shown. */
int
run_metrics(struct client *client)
{
  client_begin_atom(client, client->json ? "metrics" : "metrics_text");
  struct holt_etf_reader answer = client_call(client);
  struct holt_etf_token text;
  if (client->json) {
    tell_json(json_of(&answer));
  } else if (holt_etf_next(&answer, &text) == 0 &&
             text.type == HOLT_ETF_BINARY) {
    print_escaped(text.bytes, text.size, TEXT_PROMETHEUS);
  } else {
    answer_unexpected(client);
  }
  return EXIT_FOUND;
}

int
run_in_sync(struct client *client)
{
  client_begin(client, "in_sync", 2);
  struct holt_etf_reader answer = client_call(client);
  struct holt_etf_reader ahead = answer;
  const bool in_sync = answer_is_atom(&ahead, "true");
  tell_term(client, &answer, '\n');
  return in_sync ? EXIT_FOUND : EXIT_NOTHING;
}

int
run_members(struct client *client)
{
  if (client->all) {
    client_begin(client, "members", 3);
    client_must(ei_x_encode_atom(&client->ask.request, "all") == 0);
    return call_table(client);
  }
  client_begin(client, "members", 2);
  struct holt_etf_reader answer = client_call(client);
  json_t *const array = client->json ? json_array() : NULL;
  const uint32_t count = answer_list(client, &answer);
  for (uint32_t i = 0; i < count; i++) {
    if (array == NULL) {
      tell_elements(client, &answer);
    } else {
      answer_tuple(client, &answer, 2);
      json_t *const name = json_of(&answer);
      json_t *const node = json_of(&answer);
      client_must(json_array_append_new(array, json_pack("{s:o,s:o}", "name",
                                                         name, "node", node)) ==
                  0);
    }
  }
  if (array != NULL) {
    tell_json(array);
  }
  return EXIT_FOUND;
}

int
run_evict(struct client *client)
{
  client_begin(client, "evict", 3);
  if (strcmp(client->arguments[1], "absent") == 0) {
    client_must(ei_x_encode_atom(&client->ask.request, "absent") == 0);
  } else {
    client_put_node(client, client->arguments[1]);
  }
  (void)client_call(client);
  return EXIT_FOUND;
}

int
run_info(struct client *client)
{
  client_begin_info(client);
  struct holt_etf_reader answer = client_call(client);
  if (client->json) {
    tell_json(json_of(&answer));
    return EXIT_FOUND;
  }
  const uint32_t pairs = answer_map(client, &answer);
  for (uint32_t i = 0; i < pairs; i++) {
    print_label(client, &answer, '\t');
    tell_term(client, &answer, '\n');
  }
  return EXIT_FOUND;
}

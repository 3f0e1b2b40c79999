/* SPDX-License-Identifier: Apache-2.0 */
/* Names: who has one; and what stands under a key of a map. */
#include <stdio.h>

#include "answer.h"
#include "json.h"
#include "run.h"

int
run_whereis(struct client *client)
{
  client_begin(client, "whereis", 3);
  client_put_key(client, client->arguments[1]);
  struct holt_etf_reader answer = client_call(client);
  const bool found = !answer_is_atom(&answer, "undefined");
  if (client->json) {
    json_t *const json = found ? json_object() : json_null();
    if (found) {
      json_put_pid(client, json, &answer);
    }
    tell_json(json);
  } else if (found) {
    tell_term(client, &answer, '\n');
  }
  return found ? EXIT_FOUND : EXIT_NOTHING;
}

int
run_lookup(struct client *client)
{
  client_begin(client, "lookup", 3);
  client_put_key(client, client->arguments[1]);
  struct holt_etf_reader answer = client_call(client);
  const uint32_t count = answer_list(client, &answer);
  fputs(client->json ? "[" : "", stdout);
  for (uint32_t i = 0; i < count; i++) {
    if (client->json) {
      print_json_element(json_of_holder(client, &answer, "value"), i);
    } else {
      tell_elements(client, &answer);
    }
  }
  fputs(client->json ? "]\n" : "", stdout);
  return count > 0 ? EXIT_FOUND : EXIT_NOTHING;
}

/* {ok, Value} | error, of a map. */
int
run_get(struct client *client)
{
  client_begin(client, "get", 3);
  client_put_key(client, client->arguments[1]);
  struct holt_etf_reader answer = client_call(client);
  const bool found = !answer_is_atom(&answer, "error");
  if (found) {
    answer_tuple(client, &answer, 2);
    (void)answer_is_atom(&answer, "ok");
  }
  if (client->json) {
    json_t *const value = found ? json_text_of(&answer, client->syntax) : NULL;
    tell_json(found ? json_pack("{s:o}", "value", value) : json_null());
  } else if (found) {
    tell_term(client, &answer, '\n');
  }
  return found ? EXIT_FOUND : EXIT_NOTHING;
}

int
run_explain(struct client *client)
{
  client_begin(client, "explain", 3);
  client_put_key(client, client->arguments[1]);
  struct holt_etf_reader answer = client_call(client);
  struct holt_etf_reader ahead = answer;
  const uint32_t count = answer_list(client, &ahead);
  if (!client->json) {
    tell_table(client, &answer);
  } else {
    json_t *const array = json_array();
    for (uint32_t i = 0; i < count; i++) {
      client_must(json_array_append_new(array, json_of_row(client, &ahead)) ==
                  0);
    }
    tell_json(array);
  }
  return count > 0 ? EXIT_FOUND : EXIT_NOTHING;
}

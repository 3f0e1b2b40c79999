/* SPDX-License-Identifier: Apache-2.0 */
#include "spelling.h"

#include <stdio.h>
#include <string.h>

#include "answer.h"
#include "parts.h"
#include "syntax.h"
#include "text/report.h"

static bool
is_held(struct client *client)
{
  client_begin(client, "count", 2);
  return !answer_is_error(client_try(client), "no_instance");
}

void
spelling_resolve_instance(struct client *client)
{
  static char name[PARTS_NAME_BYTES];
  char *const typed = client->arguments[0];
  const size_t size = strlen(typed);
  int length = 0;
  if (parts_unalias(typed, name) == name) {
    length = (int)strlen(name);
  } else if (*typed >= 'A' && *typed <= 'Z') {
    length = snprintf(name, sizeof name, "Elixir.%s", typed);
  } else if (*typed == ':' && size > 3 && typed[1] == '"' &&
             typed[size - 1] == '"') {
    length = snprintf(name, sizeof name, "%.*s", (int)size - 3, typed + 2);
  } else if (*typed == ':') {
    length = snprintf(name, sizeof name, "%s", typed + 1);
  }
  if (length > 0 && length <= (int)HOLT_ETF_ATOM_CHARS_MAX &&
      !is_held(client)) {
    client->arguments[0] = name;
    client->arguments[0] = is_held(client) ? name : typed;
  }
}

static bool
is_ambiguous(const char *text)
{
  ei_x_buff erlang;
  ei_x_buff elixir;
  const char *at;
  client_must(ei_x_new(&erlang) == 0 && ei_x_new(&elixir) == 0);
  const bool differs =
    syntax_read(text, SYNTAX_ERLANG, &erlang, &at) == NULL &&
    syntax_read(text, SYNTAX_ELIXIR, &elixir, &at) == NULL &&
    (erlang.index != elixir.index ||
     memcmp(erlang.buff, elixir.buff, (size_t)erlang.index) != 0);
  (void)ei_x_free(&erlang);
  (void)ei_x_free(&elixir);
  return differs;
}

bool
spelling_is_ambiguous(const struct client *client, const char *text)
{
  return client->syntax != SYNTAX_ELIXIR &&
         strncmp(client->arguments[0], "Elixir.", strlen("Elixir.")) == 0 &&
         is_ambiguous(text);
}

/* After an error, the request itself will report it. */
static bool
ask_kind(struct client *client, struct holt_etf_reader *kind)
{
  client_begin(client, "placement", 2);
  const struct holt_etf_reader answer = client_try(client);
  return answer_find(&answer, "kind", kind);
}

bool
spelling_check_id(struct client *client)
{
  if (client->syntax != SYNTAX_ELIXIR || client->arguments_count < 3) {
    return true;
  }
  const char *const id = client->arguments[1];
  struct respelling as = { .strings = { .bytes = NULL } };
  struct holt_etf_reader kind;
  ei_x_buff scratch;
  client_must(ei_x_new(&scratch) == 0);
  const bool is_bare = syntax_respell(id, &scratch, &as);
  (void)ei_x_free(&scratch);
  const bool has_kind = is_bare && ask_kind(client, &kind);
  if (has_kind && answer_is_atom(&kind, "entity_type")) {
    client_fail(EXIT_USAGE,
                "invalid id %s: a bare word is not an Elixir term; write '%s' "
                "for a string or '%s' for an atom",
                id, as.strings.bytes, as.atoms.bytes);
  }
  text_deinit(&as.strings);
  text_deinit(&as.atoms);
  return !has_kind || !answer_is_atom(&kind, "unknown");
}

/* Repeats the request with a key in Elixir syntax. */
static bool
exists(struct client *client, const char *request, const char *key)
{
  struct holt_etf_reader answer;
  struct holt_etf_token token;
  const char *ignored;
  client_begin(client, request, 3);
  if (syntax_read(key, SYNTAX_ELIXIR, &client->ask.request, &ignored) != NULL ||
      !ask_call(&client->ask, &answer, &ignored) ||
      holt_etf_next(&answer, &token) != 0) {
    return false;
  }
  return token.type == HOLT_ETF_PID || token.type == HOLT_ETF_LIST ||
         (token.type == HOLT_ETF_INTEGER && token.integer > 0) ||
         (token.type == HOLT_ETF_TUPLE && answer_is_atom(&answer, "ok"));
}

static void
print_hint(const char *key)
{
  ei_x_buff term;
  struct holt_etf_reader reader;
  struct text erlang = { .bytes = NULL };
  const char *at;
  client_must(ei_x_new(&term) == 0 &&
              syntax_read(key, SYNTAX_ELIXIR, &term, &at) == NULL);
  holt_etf_init(&reader, (const uint8_t *)term.buff, (size_t)term.index);
  client_must(syntax_show(&reader, SYNTAX_ERLANG, &erlang));
  (void)fflush(stdout);
  report("holt",
         "not found, but the binary key exists: write '%s' or --elixir '%s'",
         erlang.bytes, key);
  text_deinit(&erlang);
  (void)ei_x_free(&term);
}

void
spelling_hint_key(struct client *client, const char *command)
{
  const char *const typed = client->arguments[1];
  const char *const request =
    strcmp(command, "groups") == 0 ? "group_count" : command;
  struct text key = { .bytes = NULL };
  if (strchr(typed, '"') == NULL) {
    text_put_quoted(&key, (const uint8_t *)typed, strlen(typed), TEXT_ELIXIR,
                    '"');
  } else if (client->syntax == SYNTAX_ERLANG) {
    text_puts(&key, typed);
  }
  if (key.size > 0 && exists(client, request, key.bytes)) {
    print_hint(key.bytes);
  }
  text_deinit(&key);
}

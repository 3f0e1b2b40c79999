/* SPDX-License-Identifier: Apache-2.0 */
#include "client.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "answer.h"
#include "screen.h"
#include "syntax.h"
#include "text/report.h"

void
client_fail(int status, const char *format, ...)
{
  va_list arguments;
  screen_leave(); /* Or nobody would see it. */
  va_start(arguments, format);
  report_v("holt", format, arguments);
  va_end(arguments);
  exit(status);
}

void
client_note(const char *format, ...)
{
  va_list arguments;
  (void)fflush(stdout);
  va_start(arguments, format);
  (void)vfprintf(stderr, format, arguments);
  fputc('\n', stderr);
  va_end(arguments);
}

void
client_must(bool ok)
{
  if (!ok) {
    client_fail(EXIT_FAILURE, "out of memory");
  }
}

/*--------------------------------------------------------------------
 * Asking */

void
client_begin_atom(struct client *client, const char *command)
{
  client_must(ask_begin(&client->ask) &&
              ei_x_encode_atom(&client->ask.request, command) == 0);
}

void
client_begin_info(struct client *client)
{
  if (client->arguments_count > 0) {
    client_begin(client, "info", 2);
  } else {
    client_begin_atom(client, "info");
  }
}

void
client_begin(struct client *client, const char *command, int arity)
{
  const char *const instance = client->arguments[0];
  client_must(ask_begin(&client->ask) &&
              ei_x_encode_tuple_header(&client->ask.request, arity) == 0 &&
              ei_x_encode_atom(&client->ask.request, command) == 0);
  if (!holt_etf_is_atom_name((const uint8_t *)instance, strlen(instance)) ||
      ei_x_encode_atom_len_as(&client->ask.request, instance,
                              (int)strlen(instance), ERLANG_UTF8,
                              ERLANG_UTF8) != 0) {
    client_fail(
      EXIT_USAGE,
      "%s: invalid instance name; expected UTF-8 of at most 255 characters",
      instance);
  }
}

void
client_put_key(struct client *client, const char *text)
{
  const char *at;
  client_must(syntax_read(text, client->syntax, &client->ask.request, &at) ==
              NULL);
}

void
client_check_term(const struct client *client, const char *what,
                  const char *text)
{
  ei_x_buff scratch;
  const char *at;
  client_must(ei_x_new(&scratch) == 0);
  const char *const wrong = syntax_read(text, client->syntax, &scratch, &at);
  if (wrong != NULL) {
    client_fail(EXIT_USAGE, "invalid %s at %s\"%s\": %s", what,
                *at == '\0' ? "the end of " : "", *at == '\0' ? text : at,
                wrong);
  }
  (void)ei_x_free(&scratch);
}

void
client_put_text(struct client *client, const char *text)
{
  client_must(
    ei_x_encode_binary(&client->ask.request, text, (int)strlen(text)) == 0);
}

void
client_put_node(struct client *client, const char *node)
{
  if (strchr(node, '@') == NULL || strlen(node) > MAXNODELEN) {
    client_fail(EXIT_USAGE, "%s: expected a node name such as app@host", node);
  }
  client_must(ei_x_encode_atom_len_as(&client->ask.request, node,
                                      (int)strlen(node), ERLANG_UTF8,
                                      ERLANG_UTF8) == 0);
}

/* {error, {What, Text}}. */
void
client_check(const struct client *client, const struct holt_etf_reader *answer)
{
  struct holt_etf_reader reader = *answer;
  struct holt_etf_token what;
  struct holt_etf_token text;
  if (answer_is_tuple(&reader, 2) && answer_is_atom(&reader, "error") &&
      answer_is_tuple(&reader, 2) && holt_etf_next(&reader, &what) == 0 &&
      what.type == HOLT_ETF_ATOM && holt_etf_next(&reader, &text) == 0 &&
      text.type == HOLT_ETF_BINARY) {
    const char *const asked =
      client->arguments_count > 0 ? client->arguments[0] : client->node;
    client_fail(
      answer_is_error(*answer, "a_singleton") ? EXIT_USAGE : EXIT_REFUSED,
      "%s: %.*s (%.*s)", asked, (int)text.size, (const char *)text.bytes,
      (int)what.size, (const char *)what.bytes);
  }
}

struct holt_etf_reader
client_try(struct client *client)
{
  struct holt_etf_reader answer = { .at = NULL };
  const char *why = "";
  if (!ask_call(&client->ask, &answer, &why)) {
    client_fail(EXIT_UNREACHABLE, "%s: %s", client->node, why);
  }
  return answer;
}

struct holt_etf_reader
client_call(struct client *client)
{
  const struct holt_etf_reader answer = client_try(client);
  client_check(client, &answer);
  return answer;
}

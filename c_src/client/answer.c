/* SPDX-License-Identifier: Apache-2.0 */
#include "answer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "json.h"
#include "syntax.h"

bool
answer_is_atom(struct holt_etf_reader *reader, const char *name)
{
  struct holt_etf_reader ahead = *reader;
  struct holt_etf_token token;
  if (holt_etf_next(&ahead, &token) != 0 || token.type != HOLT_ETF_ATOM ||
      token.size != strlen(name) ||
      memcmp(token.bytes, name, token.size) != 0) {
    return false;
  }
  *reader = ahead;
  return true;
}

bool
answer_is_tuple(struct holt_etf_reader *reader, uint32_t arity)
{
  struct holt_etf_reader ahead = *reader;
  struct holt_etf_token token;
  if (holt_etf_next(&ahead, &token) != 0 || token.type != HOLT_ETF_TUPLE ||
      token.arity != arity) {
    return false;
  }
  *reader = ahead;
  return true;
}

bool
answer_is_error(struct holt_etf_reader answer, const char *reason)
{
  return answer_is_tuple(&answer, 2) && answer_is_atom(&answer, "error") &&
         answer_is_tuple(&answer, 2) && answer_is_atom(&answer, reason);
}

void
answer_unexpected(const struct client *client)
{
  client_fail(EXIT_UNREACHABLE,
              "%s: unexpected reply; use holt and holtd of the same release",
              client->node);
}

void
answer_tuple(const struct client *client, struct holt_etf_reader *reader,
             uint32_t arity)
{
  if (!answer_is_tuple(reader, arity)) {
    answer_unexpected(client);
  }
}

uint32_t
answer_arity(const struct client *client, struct holt_etf_reader *reader)
{
  struct holt_etf_token token;
  if (holt_etf_next(reader, &token) != 0 || token.type != HOLT_ETF_TUPLE) {
    answer_unexpected(client);
  }
  return token.arity;
}

uint32_t
answer_list(const struct client *client, struct holt_etf_reader *reader)
{
  struct holt_etf_token token;
  if (holt_etf_next(reader, &token) != 0 ||
      (token.type != HOLT_ETF_LIST && token.type != HOLT_ETF_NIL)) {
    answer_unexpected(client);
  }
  return token.type == HOLT_ETF_LIST ? token.arity : 0;
}

uint32_t
answer_map(const struct client *client, struct holt_etf_reader *reader)
{
  struct holt_etf_token map;
  if (holt_etf_next(reader, &map) != 0 || map.type != HOLT_ETF_MAP) {
    answer_unexpected(client);
  }
  return map.arity;
}

uint64_t
answer_number(const struct client *client, struct holt_etf_reader *reader)
{
  struct holt_etf_token token;
  if (holt_etf_next(reader, &token) != 0 || token.size > sizeof(uint64_t) ||
      (token.type != HOLT_ETF_INTEGER && token.type != HOLT_ETF_BIG)) {
    answer_unexpected(client);
  }
  uint64_t number = (uint64_t)token.integer;
  for (size_t i = token.size; token.type == HOLT_ETF_BIG && i > 0; i--) {
    number = number << 8 | token.bytes[i - 1];
  }
  return number;
}

bool
answer_find(const struct holt_etf_reader *map, const char *key,
            struct holt_etf_reader *value)
{
  struct holt_etf_token head;
  *value = *map;
  if (holt_etf_next(value, &head) != 0 || head.type != HOLT_ETF_MAP) {
    return false;
  }
  for (uint32_t i = 0; i < head.arity; i++) {
    if (answer_is_atom(value, key)) {
      return true;
    }
    if (holt_etf_skip(value) != 0 || holt_etf_skip(value) != 0) {
      return false;
    }
  }
  return false;
}

struct holt_etf_reader
answer_field(const struct client *client, const struct holt_etf_reader *map,
             const char *key)
{
  struct holt_etf_reader value;
  if (!answer_find(map, key, &value)) {
    answer_unexpected(client);
  }
  return value;
}

void
answer_text(const struct client *client, struct holt_etf_reader *reader,
            struct text *text)
{
  struct holt_etf_token token;
  if (holt_etf_next(reader, &token) != 0 ||
      (token.type != HOLT_ETF_ATOM && token.type != HOLT_ETF_BINARY)) {
    answer_unexpected(client);
  }
  text_puts(text, "");
  syntax_show_name(token.bytes, token.size, text);
}

/*--------------------------------------------------------------------
 * Telling */

void
print_escaped(const void *bytes, size_t size, enum text_escape escape)
{
  struct text text = { .bytes = NULL };
  text_put_escaped(&text, bytes, size, escape);
  (void)fwrite(text.bytes, 1, text.size, stdout);
  text_deinit(&text);
}

void
print_json(json_t *json)
{
  char *const bytes = json_dumps(json, JSON_ENCODE_ANY | JSON_COMPACT);
  client_must(bytes != NULL);
  print_escaped(bytes, strlen(bytes), TEXT_JSON);
  free(bytes);
  json_decref(json);
}

void
print_json_element(json_t *json, uint64_t index)
{
  fputs(index > 0 ? "," : "", stdout);
  print_json(json);
}

void
tell_json(json_t *json)
{
  print_json(json);
  putchar('\n');
}

static void
print_term(const struct client *client, struct holt_etf_reader *reader,
           enum syntax syntax, char after)
{
  struct text text = { .bytes = NULL };
  if (!syntax_show(reader, syntax, &text)) {
    answer_unexpected(client);
  }
  (void)fwrite(text.bytes, 1, text.size, stdout);
  putchar(after);
  text_deinit(&text);
}

void
tell_term(const struct client *client, struct holt_etf_reader *reader,
          char after)
{
  print_term(client, reader, client->syntax, after);
}

void
print_label(const struct client *client, struct holt_etf_reader *reader,
            char after)
{
  print_term(client, reader, SYNTAX_ERLANG, after);
}

void
json_put_pid(const struct client *client, json_t *object,
             struct holt_etf_reader *reader)
{
  struct holt_etf_reader ahead = *reader;
  struct holt_etf_token token;
  if (holt_etf_next(&ahead, &token) != 0 || token.type != HOLT_ETF_PID) {
    answer_unexpected(client);
  }
  client_must(json_object_set_new(object, "pid",
                                  json_text_of(reader, client->syntax)) == 0);
  client_must(json_object_set_new(
                object, "node",
                json_stringn((const char *)token.node, token.node_size)) == 0);
}

void
tell_elements(const struct client *client, struct holt_etf_reader *reader)
{
  const uint32_t arity = answer_arity(client, reader);
  for (uint32_t i = 1; i <= arity; i++) {
    tell_term(client, reader, i < arity ? '\t' : '\n');
  }
}

/* Appends a child's {M, F, A}.  A record may have {holt_encoded, Binary} for
 * the arguments, and other bytes may follow the term in that binary. */
static void
show_start(const struct client *client, struct holt_etf_reader *reader,
           struct text *text)
{
  struct holt_etf_reader arguments = *reader;
  struct holt_etf_token encoded;
  answer_tuple(client, &arguments, 3);
  (void)holt_etf_skip(&arguments);
  (void)holt_etf_skip(&arguments);
  const size_t head_size = (size_t)(arguments.at - reader->at);
  if (answer_is_tuple(&arguments, 2) &&
      answer_is_atom(&arguments, "holt_encoded") &&
      holt_etf_next(&arguments, &encoded) == 0 &&
      encoded.type == HOLT_ETF_BINARY && encoded.size > 1) {
    struct text term = { .bytes = NULL };
    text_put(&term, (const char *)reader->at, head_size);
    text_put(&term, (const char *)encoded.bytes + 1, encoded.size - 1);
    struct holt_etf_reader plain;
    holt_etf_init(&plain, (const uint8_t *)term.bytes, term.size);
    const bool is_shown = syntax_show(&plain, client->syntax, text);
    text_deinit(&term);
    if (is_shown) {
      (void)holt_etf_skip(reader);
      return;
    }
    text->size = 0;
  }
  if (!syntax_show(reader, client->syntax, text)) {
    answer_unexpected(client);
  }
}

void
tell_entry(const struct client *client, struct holt_etf_reader *reader)
{
  if (!answer_is_tuple(reader, 6)) {
    tell_elements(client, reader);
    return;
  }
  for (int i = 0; i < 5; i++) {
    tell_term(client, reader, '\t');
  }
  struct text start = { .bytes = NULL };
  show_start(client, reader, &start);
  printf("%.*s\n", (int)start.size, start.bytes);
  text_deinit(&start);
}

/* A line of a map: its keys, or its values. */
static void
tell_map(const struct client *client, struct holt_etf_reader *reader, bool keys)
{
  const uint32_t pairs = answer_map(client, reader);
  for (uint32_t i = 0; i < pairs; i++) {
    const char after = i + 1 < pairs ? '\t' : '\n';
    if (keys) {
      print_label(client, reader, after);
    }
    if (holt_etf_skip(reader) != 0) {
      answer_unexpected(client);
    }
    if (!keys) {
      tell_term(client, reader, after);
    }
  }
}

void
tell_values(const struct client *client, struct holt_etf_reader *reader)
{
  tell_map(client, reader, false);
}

void
tell_table(const struct client *client, struct holt_etf_reader *reader)
{
  const uint32_t count = answer_list(client, reader);
  if (count > 0) {
    struct holt_etf_reader ahead = *reader;
    tell_map(client, &ahead, true);
  }
  for (uint32_t i = 0; i < count; i++) {
    tell_map(client, reader, false);
  }
}

static void
json_put_text(const struct client *client, json_t *object, const char *name,
              struct holt_etf_reader *reader)
{
  client_must(json_object_set_new(object, name,
                                  json_text_of(reader, client->syntax)) == 0);
}

json_t *
json_of_holder(const struct client *client, struct holt_etf_reader *reader,
               const char *value)
{
  json_t *const object = json_object();
  answer_tuple(client, reader, 2);
  json_put_pid(client, object, reader);
  json_put_text(client, object, value, reader);
  return object;
}

static json_t *
json_of_child(const struct client *client, struct holt_etf_reader *reader)
{
  json_t *const id = json_text_of(reader, client->syntax);
  json_t *const state = json_of(reader);
  json_t *const node = json_of(reader);
  json_t *const pid = json_of(reader);
  return json_pack("{s:o,s:o,s:o,s:o}", "id", id, "state", state, "node", node,
                   "pid", pid);
}

json_t *
json_of_entry(const struct client *client, struct holt_etf_reader *reader)
{
  const uint32_t arity = answer_arity(client, reader);
  if (arity >= 4) {
    json_t *const child = json_of_child(client, reader);
    client_must(arity == 4 ||
                json_object_set_new(child, "module", json_of(reader)) == 0);
    if (arity == 6) {
      struct text start = { .bytes = NULL };
      show_start(client, reader, &start);
      json_t *const json = json_stringn(start.bytes, start.size);
      client_must(json_object_set_new(child, "start", json) == 0);
      text_deinit(&start);
    }
    return child;
  }
  json_t *const object = json_object();
  json_put_text(client, object, "key", reader);
  if (arity == 3) {
    json_put_pid(client, object, reader);
  }
  json_put_text(client, object, "value", reader);
  return object;
}

/* Whether the next term is the name of what users have chosen: any term. */
static const char *
users_own(struct holt_etf_reader *reader)
{
  static const char *const names[] = { "key", "value", "group", "meta" };
  for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
    if (answer_is_atom(reader, names[i])) {
      return names[i];
    }
  }
  return NULL;
}

json_t *
json_of_row(const struct client *client, struct holt_etf_reader *reader)
{
  json_t *const object = json_object();
  const uint32_t pairs = answer_map(client, reader);
  const char *value = "value"; /* It comes before who had the key, */
  bool held = false;           /* if anybody has it at all. */
  for (uint32_t i = 0; i < pairs; i++) {
    const char *const own = users_own(reader);
    if (own != NULL) {
      json_put_text(client, object, own, reader);
      value = own;
    } else if (answer_is_atom(reader, "pid")) {
      held = true;
      if (answer_is_atom(reader, "undefined")) { /* Of a child. */
        client_must(json_object_set_new(object, "pid", json_null()) == 0);
      } else {
        json_put_pid(client, object, reader);
      }
    } else if (!held && answer_is_atom(reader, "previous")) {
      json_put_text(client, object, "previous", reader);
    } else if (answer_is_atom(reader, "previous")) {
      json_t *const previous = answer_is_atom(reader, "undefined")
                                 ? json_null()
                                 : json_of_holder(client, reader, value);
      client_must(json_object_set_new(object, "previous", previous) == 0);
    } else {
      json_t *const name = json_of(reader);
      client_must(name != NULL && json_is_string(name) &&
                  json_object_set_new(object, json_string_value(name),
                                      json_of(reader)) == 0);
      json_decref(name);
    }
  }
  return object;
}

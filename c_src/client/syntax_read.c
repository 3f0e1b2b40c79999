/* SPDX-License-Identifier: Apache-2.0 */
/* Reads tuples, lists and maps, and chooses the syntax. */
#include <holt/key.h>

#include "parser.h"

static void read_term(struct parser *parser);

static bool
at_keyword(const struct parser *parser)
{
  struct parser ahead = *parser;
  const int index = parser->out->index;
  const bool found = parser_keyword(&ahead);
  parser->out->index = index;
  return found;
}

/* Reads a list without its brackets. */
static void
read_elements(struct parser *parser)
{
  const int count_at = count_begin(parser, 108);
  uint32_t count = 0;
  do {
    if (at_keyword(parser)) {
      count_end(parser, count_begin(parser, 105), 2);
      (void)parser_keyword(parser);
    }
    read_term(parser);
    count++;
  } while (parser->wrong == NULL && next_is(parser, ","));
  count_end(parser, count_at, count);
  if (next_is(parser, "|")) {
    read_term(parser);
  } else {
    put_u8(parser, 106);
  }
}

static void
read_tuple(struct parser *parser)
{
  const int count_at = count_begin(parser, 105);
  uint32_t count = 0;
  if (!next_is(parser, "}")) {
    do {
      /* {:a, b: 1} is {:a, [b: 1]}. */
      (count > 0 && at_keyword(parser) ? read_elements : read_term)(parser);
      count++;
    } while (parser->wrong == NULL && next_is(parser, ","));
    expect(parser, "}", "a comma or } is missing here");
  }
  count_end(parser, count_at, count);
}

static void
read_list(struct parser *parser)
{
  if (next_is(parser, "]")) {
    put_u8(parser, 106);
    return;
  }
  read_elements(parser);
  expect(parser, "]", "a comma or ] is missing here");
}

/* Reads a map or struct after its # or %. */
static void
read_map(struct parser *parser)
{
  static const char struct_key[] = "\x77\x0a__struct__";
  const int count_at = count_begin(parser, 116);
  uint32_t count = 0;
  if (parser->elixir && *parser->at >= 'A' && *parser->at <= 'Z') {
    put(parser, struct_key, sizeof struct_key - 1);
    (void)parser_alias(parser);
    count++;
  }
  expect(parser, "{", "a { is missing here");
  if (!next_is(parser, "}")) {
    do {
      if (!parser_keyword(parser)) {
        read_term(parser);
        expect(parser, "=>", "=> is missing here");
      }
      read_term(parser);
      count++;
    } while (parser->wrong == NULL && next_is(parser, ","));
    expect(parser, "}", "a comma or } is missing here");
  }
  count_end(parser, count_at, count);
}

static void
read_term(struct parser *parser)
{
  static_assert(HOLT_KEY_DEPTH_MAX == 64, "as in the message");
  if (parser->depth > HOLT_KEY_DEPTH_MAX) {
    fail(parser, "a key can be nested at most 64 deep");
  }
  if (parser->wrong != NULL || parser_literal(parser)) {
    return;
  }
  parser->depth++;
  if (parser->elixir && next_is(parser, "%")) {
    parser->only_elixir = true;
    read_map(parser);
  } else if (strncmp(parser->at, "#{", 2) == 0) {
    parser->at++;
    read_map(parser);
  } else if (next_is(parser, "{")) {
    read_tuple(parser);
  } else if (next_is(parser, "[")) {
    read_list(parser);
  } else {
    fail(parser,
         *parser->at == '\0' ? "a term is missing here" : "expected a term");
  }
  parser->depth--;
}

static struct parser
read_all(const char *text, bool elixir, ei_x_buff *out)
{
  struct parser parser = { .at = text, .out = out, .elixir = elixir };
  read_term(&parser);
  if (parser.wrong == NULL) {
    (void)next_is(&parser, ".");
    blanks(&parser);
    if (*parser.at != '\0') {
      fail(&parser, "unexpected text after the term; a string needs quotes "
                    "that survive the shell: '\"a b\"'");
    }
  }
  return parser;
}

const char *
syntax_read(const char *text, enum syntax syntax, ei_x_buff *out,
            const char **at)
{
  const int index = out->index;
  struct parser parser = read_all(text, syntax == SYNTAX_ELIXIR, out);
  if (parser.wrong != NULL && !parser.elixir) {
    out->index = index;
    const struct parser elixir = read_all(text, true, out);
    parser = elixir.only_elixir ? elixir : parser;
  }
  *at = parser.at;
  return parser.wrong;
}

/*--------------------------------------------------------------------
 * Bare words */

static bool
is_elixir_term(const char *word, size_t size)
{
  static const char *const terms[] = { "true", "false", "nil" };
  for (size_t i = 0; i < sizeof terms / sizeof terms[0]; i++) {
    if (strlen(terms[i]) == size && memcmp(word, terms[i], size) == 0) {
      return true;
    }
  }
  return false;
}

/* Copies the text up to a position, and adds a mark to each spelling. */
static void
respell_to(struct parser *parser, const char *end, const char *of_string,
           const char *of_atom)
{
  struct respelling *const respelling = parser->respelling;
  const size_t size = (size_t)(end - parser->respelled);
  text_put(&respelling->strings, parser->respelled, size);
  text_puts(&respelling->strings, of_string);
  text_put(&respelling->atoms, parser->respelled, size);
  text_puts(&respelling->atoms, of_atom);
  parser->respelled = end;
}

void
parser_note_word(struct parser *parser, const char *word)
{
  if (parser->respelling != NULL &&
      !is_elixir_term(word, (size_t)(parser->at - word))) {
    respell_to(parser, word, "\"", ":");
    respell_to(parser, parser->at, "\"", "");
  }
}

bool
syntax_respell(const char *text, ei_x_buff *scratch,
               struct respelling *respelling)
{
  struct parser parser = { .at = text,
                           .out = scratch,
                           .elixir = true,
                           .respelling = respelling,
                           .respelled = text };
  read_term(&parser);
  if (parser.respelled == text) {
    return false;
  }
  respell_to(&parser, parser.at, "", "");
  return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Prints containers.  A value may be nested millions deep, so the open ones are
 * on the heap, not on the call stack. */
#include "text/syntax_show.h"

#include <string.h>

#include "text/scalar.h"

/* Recognising Elixir's `key: value` form reads a whole container ahead.  Deeper
 * containers use the general form, which keeps the time linear. */
#define KEYWORDS_DEPTH_MAX 32u

struct container {
  enum holt_etf_type type;
  bool keywords;
  bool is_struct;
  bool started;
  uint64_t left; /* Terms, including a list's tail. */
};

struct printer {
  struct holt_etf_reader *reader;
  enum syntax syntax;
  struct text *text;
  struct container open;
  struct text outer; /* A stack of struct container. */
};

static void
put(const struct printer *printer, const char *erlang, const char *elixir)
{
  text_puts(printer->text, printer->syntax == SYNTAX_ELIXIR ? elixir : erlang);
}

/* Steps over the next token if it has this type. */
static bool
take(struct holt_etf_reader *reader, enum holt_etf_type type,
     struct holt_etf_token *token)
{
  struct holt_etf_reader ahead = *reader;
  if (holt_etf_next(&ahead, token) != 0 || token->type != type) {
    return false;
  }
  *reader = ahead;
  return true;
}

/* Prints a list as a string if it is all printable ASCII. */
static bool
show_charlist(const struct printer *printer, uint32_t arity)
{
  struct holt_etf_reader ahead = *printer->reader;
  struct holt_etf_token token;
  struct text chars = { .bytes = NULL };
  while (chars.size < arity && take(&ahead, HOLT_ETF_INTEGER, &token) &&
         token.integer >= ' ' && token.integer <= '~') {
    const char c = (char)token.integer;
    text_put(&chars, &c, 1);
  }
  const bool whole =
    arity > 0 && chars.size == arity && take(&ahead, HOLT_ETF_NIL, &token);
  if (whole) {
    token = (struct holt_etf_token){ .type = HOLT_ETF_STRING,
                                     .bytes = (const uint8_t *)chars.bytes,
                                     .size = chars.size };
    (void)scalar_show(&token, printer->syntax, printer->text);
    *printer->reader = ahead;
  }
  text_deinit(&chars);
  return whole;
}

/* Reads the key of a map's pair, or of a pair in a list. */
static bool
take_keyword(struct holt_etf_reader *reader, enum holt_etf_type container,
             struct holt_etf_token *key)
{
  return (container == HOLT_ETF_MAP ||
          (take(reader, HOLT_ETF_TUPLE, key) && key->arity == 2)) &&
         take(reader, HOLT_ETF_ATOM, key) && scalar_is_keyword(key);
}

/* Also sets *module to the value of __struct__, if there is one. */
static bool
has_keywords(struct holt_etf_reader ahead, const struct holt_etf_token *head,
             struct holt_etf_token *module)
{
  struct holt_etf_token token;
  for (uint32_t i = 0; i < head->arity; i++) {
    if (!take_keyword(&ahead, head->type, &token)) {
      return false;
    }
    const bool taken = scalar_is_atom(&token, "__struct__") &&
                       take(&ahead, HOLT_ETF_ATOM, module);
    if (!taken && holt_etf_skip(&ahead) != 0) {
      return false;
    }
  }
  return head->type == HOLT_ETF_MAP || take(&ahead, HOLT_ETF_NIL, &token);
}

static void
open_container(struct printer *printer, const struct holt_etf_token *head)
{
  struct container *const open = &printer->open;
  struct holt_etf_token module = { .type = HOLT_ETF_NIL };
  text_put(&printer->outer, (const char *)open, sizeof *open);
  *open =
    (struct container){ .type = head->type, .left = holt_etf_children(head) };
  open->keywords = printer->syntax == SYNTAX_ELIXIR &&
                   head->type != HOLT_ETF_TUPLE &&
                   printer->outer.size <= KEYWORDS_DEPTH_MAX * sizeof *open &&
                   has_keywords(*printer->reader, head, &module);
  if (head->type == HOLT_ETF_MAP) {
    put(printer, "#", "%");
    open->is_struct = open->keywords && scalar_is_alias(&module) &&
                      scalar_show(&module, SYNTAX_ELIXIR, printer->text);
  }
  text_puts(printer->text, head->type == HOLT_ETF_LIST ? "[" : "{");
}

static void
close_container(struct printer *printer)
{
  text_puts(printer->text, printer->open.type == HOLT_ETF_LIST ? "]" : "}");
  printer->outer.size -= sizeof printer->open;
  memcpy(&printer->open, printer->outer.bytes + printer->outer.size,
         sizeof printer->open);
}

/* Prints a scalar or opens a container. */
static bool
show_token(struct printer *printer)
{
  struct holt_etf_token token;
  if (holt_etf_next(printer->reader, &token) != 0) {
    return false;
  }
  if (token.type != HOLT_ETF_TUPLE && token.type != HOLT_ETF_LIST &&
      token.type != HOLT_ETF_MAP) {
    return scalar_show(&token, printer->syntax, printer->text);
  }
  if (token.type != HOLT_ETF_LIST || !show_charlist(printer, token.arity)) {
    open_container(printer, &token);
  }
  return true;
}

static void
put_comma(struct printer *printer)
{
  if (printer->open.started) {
    put(printer, ",", ", ");
  }
  printer->open.started = true;
}

static bool
show_element(struct printer *printer)
{
  struct container *const open = &printer->open;
  struct holt_etf_token token;
  open->left--;
  if (open->type == HOLT_ETF_LIST && open->left == 0) {
    if (take(printer->reader, HOLT_ETF_NIL, &token)) {
      return true;
    }
    put(printer, "|", " | ");
  } else if (open->keywords &&
             take_keyword(printer->reader, open->type, &token)) {
    open->left -= open->type == HOLT_ETF_MAP ? 1 : 0;
    if (open->is_struct && scalar_is_atom(&token, "__struct__")) {
      return holt_etf_skip(printer->reader) == 0;
    }
    put_comma(printer);
    text_put(printer->text, (const char *)token.bytes, token.size);
    text_puts(printer->text, ": ");
  } else if (open->type == HOLT_ETF_MAP && open->left % 2 == 0) {
    text_puts(printer->text, " => ");
  } else {
    put_comma(printer);
  }
  return show_token(printer);
}

bool
syntax_show(struct holt_etf_reader *reader, enum syntax syntax,
            struct text *text)
{
  struct printer printer = { .reader = reader, .syntax = syntax, .text = text };
  bool ok = show_token(&printer);
  while (ok && printer.outer.size > 0) {
    if (printer.open.left == 0) {
      close_container(&printer);
    } else {
      ok = show_element(&printer);
    }
  }
  text_deinit(&printer.outer);
  return ok;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "text/scalar.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* An integer with more bytes is printed in hexadecimal. */
#define DECIMAL_BYTES_MAX 512u

#define ALIAS_PREFIX "Elixir."
#define ALIAS_PREFIX_SIZE (sizeof ALIAS_PREFIX - 1)

static bool
is_plain_atom(const uint8_t *name, size_t size)
{
  static const char *const reserved[] = {
    "after", "and",     "andalso", "band",  "begin", "bnot", "bor",  "bsl",
    "bsr",   "bxor",    "case",    "catch", "cond",  "div",  "end",  "fun",
    "if",    "let",     "maybe",   "not",   "of",    "or",   "else", "orelse",
    "rem",   "receive", "try",     "when",  "xor"
  };
  for (size_t i = 0; i < sizeof reserved / sizeof reserved[0]; i++) {
    if (strlen(reserved[i]) == size && memcmp(reserved[i], name, size) == 0) {
      return false;
    }
  }
  for (size_t i = 0; i < size; i++) {
    const uint8_t c = name[i];
    const bool lower = c >= 'a' && c <= 'z';
    const bool other =
      (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '@';
    if (!lower && !(i > 0 && other)) {
      return false;
    }
  }
  return size > 0;
}

void
syntax_show_atom(const uint8_t *name, size_t size, struct text *text)
{
  if (is_plain_atom(name, size)) {
    text_put(text, (const char *)name, size);
    return;
  }
  text_put_quoted(text, name, size, TEXT_ERLANG, '\'');
}

void
syntax_show_name(const uint8_t *name, size_t size, struct text *text)
{
  text_put_escaped(text, name, size, TEXT_ERLANG);
}

static size_t
word_end(const uint8_t *bytes, size_t size, size_t at)
{
  while (at < size && bytes[at] < 0x80 &&
         (isalnum(bytes[at]) != 0 || bytes[at] == '_')) {
    at++;
  }
  return at;
}

size_t
syntax_alias_size(const uint8_t *bytes, size_t size)
{
  size_t end = 0;
  for (size_t at = 0; at < size && bytes[at] >= 'A' && bytes[at] <= 'Z';) {
    end = word_end(bytes, size, at);
    at = end < size && bytes[end] == '.' ? end + 1 : size;
  }
  return end;
}

bool
scalar_is_atom(const struct holt_etf_token *token, const char *name)
{
  return token->type == HOLT_ETF_ATOM && token->size == strlen(name) &&
         memcmp(token->bytes, name, token->size) == 0;
}

bool
scalar_is_alias(const struct holt_etf_token *token)
{
  return token->type == HOLT_ETF_ATOM && token->size > ALIAS_PREFIX_SIZE &&
         memcmp(token->bytes, ALIAS_PREFIX, ALIAS_PREFIX_SIZE) == 0 &&
         syntax_alias_size(token->bytes, token->size) == token->size;
}

bool
scalar_is_keyword(const struct holt_etf_token *token)
{
  if (token->type != HOLT_ETF_ATOM) {
    return false;
  }
  const uint8_t *const name = token->bytes;
  const size_t end = word_end(name, token->size, 0);
  return end > 0 && isdigit(name[0]) == 0 &&
         (end == token->size ||
          (end + 1 == token->size && (name[end] == '?' || name[end] == '!')));
}

static void
show_elixir_name(const struct holt_etf_token *atom, struct text *text)
{
  if (scalar_is_keyword(atom)) {
    text_put(text, (const char *)atom->bytes, atom->size);
  } else {
    text_put_quoted(text, atom->bytes, atom->size, TEXT_ELIXIR, '"');
  }
}

static void
show_elixir_atom(const struct holt_etf_token *atom, struct text *text)
{
  if (scalar_is_alias(atom)) {
    /* Without its prefix, Elixir.Elixir.A would read as another atom. */
    const size_t end = word_end(atom->bytes, atom->size, ALIAS_PREFIX_SIZE);
    const bool twice = end == strlen("Elixir.Elixir") &&
                       memcmp(atom->bytes, "Elixir.Elixir", end) == 0;
    const size_t from = twice ? 0 : ALIAS_PREFIX_SIZE;
    text_put(text, (const char *)atom->bytes + from, atom->size - from);
    return;
  }
  const bool bare = scalar_is_atom(atom, "nil") ||
                    scalar_is_atom(atom, "true") ||
                    scalar_is_atom(atom, "false");
  text_puts(text, bare ? "" : ":");
  show_elixir_name(atom, text);
}

static void
show_atom(const uint8_t *name, size_t size, bool latin1, enum syntax syntax,
          struct text *text)
{
  uint8_t utf8[2 * HOLT_ETF_ATOM_BYTES_MAX];
  struct holt_etf_token atom = { .type = HOLT_ETF_ATOM,
                                 .bytes = name,
                                 .size = size };
  if (latin1 && size > 0 && size <= sizeof utf8 / 2) {
    atom.bytes = utf8;
    atom.size = 0;
    for (size_t i = 0; i < size; i++) {
      if (name[i] < 0x80) {
        utf8[atom.size++] = name[i];
      } else {
        utf8[atom.size++] = (uint8_t)(0xc0 | name[i] >> 6);
        utf8[atom.size++] = (uint8_t)(0x80 | (name[i] & 0x3f));
      }
    }
  }
  if (syntax == SYNTAX_ELIXIR) {
    show_elixir_atom(&atom, text);
  } else {
    syntax_show_atom(atom.bytes, atom.size, text);
  }
}

static void
show_integer(int64_t value, struct text *text)
{
  char number[24];
  (void)snprintf(number, sizeof number, "%" PRId64, value);
  text_puts(text, number);
}

/* The bytes of a binary, bitstring or list, as numbers. */
static void
show_bytes(const struct holt_etf_token *token, bool elixir, struct text *text)
{
  for (size_t i = 0; i < token->size; i++) {
    text_puts(text, i == 0 ? "" : elixir ? ", " : ",");
    if (token->type == HOLT_ETF_BITS && i + 1 == token->size) {
      show_integer(token->bytes[i] >> (8 - token->bits), text);
      text_puts(text, elixir ? "::" : ":");
      show_integer(token->bits, text);
    } else {
      show_integer(token->bytes[i], text);
    }
  }
}

static void
show_binary(const struct holt_etf_token *token, bool elixir, struct text *text)
{
  bool ascii = true;
  const bool printable = token->type == HOLT_ETF_BINARY &&
                         text_is_printable(token->bytes, token->size, &ascii);
  if (printable && elixir) {
    text_put_quoted(text, token->bytes, token->size, TEXT_ELIXIR, '"');
    return;
  }
  text_puts(text, "<<");
  if (printable && token->size > 0) {
    text_put_quoted(text, token->bytes, token->size, TEXT_ERLANG, '"');
    text_puts(text, ascii ? "" : "/utf8");
  } else {
    show_bytes(token, elixir, text);
  }
  text_puts(text, ">>");
}

static void
show_byte_list(const struct holt_etf_token *token, bool elixir,
               struct text *text)
{
  bool ascii;
  if (text_is_printable(token->bytes, token->size, &ascii) && ascii) {
    text_puts(text, elixir ? "~c" : "");
    text_put_quoted(text, token->bytes, token->size,
                    elixir ? TEXT_ELIXIR : TEXT_ERLANG, '"');
    return;
  }
  text_puts(text, "[");
  show_bytes(token, elixir, text);
  text_puts(text, "]");
}

static void
show_float(double value, struct text *text)
{
  char number[40];
  int digits = 15;
  do { /* The shortest form that reads back as the same float. */
    (void)snprintf(number, sizeof number, "%.*g", digits, value);
    digits++;
  } while (digits <= 17 && strtod(number, NULL) != value);
  char *const exponent = strchr(number, 'e');
  if (strchr(number, '.') != NULL) {
    text_puts(text, number);
  } else if (exponent == NULL) {
    text_puts(text, number);
    text_puts(text, ".0");
  } else {
    text_put(text, number, (size_t)(exponent - number));
    text_puts(text, ".0");
    text_puts(text, exponent);
  }
}

static void
show_big(const struct holt_etf_token *token, bool elixir, struct text *text)
{
  text_puts(text, token->negative ? "-" : "");
  char digits[8];
  if (token->size > DECIMAL_BYTES_MAX) {
    text_puts(text, elixir ? "0x" : "16#");
    for (size_t i = token->size; i > 0; i--) {
      (void)snprintf(digits, sizeof digits, "%02x",
                     (unsigned)token->bytes[i - 1]);
      text_puts(text, digits);
    }
    return;
  }
  /* Divide by 10 until nothing is left; the digits come last to first. */
  uint8_t rest[DECIMAL_BYTES_MAX];
  char decimal[DECIMAL_BYTES_MAX * 5 / 2];
  size_t at = sizeof decimal;
  size_t size = token->size;
  memcpy(rest, token->bytes, size);
  while (size > 0) {
    unsigned carry = 0;
    for (size_t i = size; i > 0; i--) {
      carry = carry << 8 | rest[i - 1];
      rest[i - 1] = (uint8_t)(carry / 10);
      carry %= 10;
    }
    decimal[--at] = (char)('0' + carry);
    while (size > 0 && rest[size - 1] == 0) {
      size--;
    }
  }
  text_put(text, decimal + at, sizeof decimal - at);
}

/* Things that have no syntax: <node.1.2>, as the node itself would number
 * them. */
static void
show_identifier(const struct holt_etf_token *token, struct text *text)
{
  char numbers[80];
  text_puts(text, token->type == HOLT_ETF_PID    ? "<"
                  : token->type == HOLT_ETF_PORT ? "#Port<"
                                                 : "#Ref<");
  show_atom(token->node, token->node_size, token->node_latin1, SYNTAX_ERLANG,
            text);
  if (token->type == HOLT_ETF_PID) {
    (void)snprintf(numbers, sizeof numbers, ".%" PRIu64 ".%" PRIu32, token->id,
                   token->serial);
    text_puts(text, numbers);
  } else if (token->type == HOLT_ETF_PORT) {
    (void)snprintf(numbers, sizeof numbers, ".%" PRIu64, token->id);
    text_puts(text, numbers);
  }
  for (unsigned i = token->words_count; i > 0; i--) {
    (void)snprintf(numbers, sizeof numbers, ".%" PRIu32, token->words[i - 1]);
    text_puts(text, numbers);
  }
  text_puts(text, ">");
}

static bool
show_export(const struct holt_etf_token *token, enum syntax syntax,
            struct text *text)
{
  struct holt_etf_reader parts;
  struct holt_etf_token module;
  struct holt_etf_token name;
  struct holt_etf_token arity;
  holt_etf_init(&parts, token->bytes, token->size);
  if (holt_etf_next(&parts, &module) != 0 ||
      holt_etf_next(&parts, &name) != 0 || holt_etf_next(&parts, &arity) != 0) {
    return false;
  }
  text_puts(text, syntax == SYNTAX_ELIXIR ? "&" : "fun ");
  show_atom(module.bytes, module.size, module.latin1, syntax, text);
  if (syntax == SYNTAX_ELIXIR) {
    text_puts(text, ".");
    show_elixir_name(&name, text);
  } else {
    text_puts(text, ":");
    show_atom(name.bytes, name.size, name.latin1, syntax, text);
  }
  text_puts(text, "/");
  show_integer(arity.integer, text);
  return true;
}

bool
scalar_show(const struct holt_etf_token *token, enum syntax syntax,
            struct text *text)
{
  const bool elixir = syntax == SYNTAX_ELIXIR;
  switch (token->type) {
  case HOLT_ETF_INTEGER:
    show_integer(token->integer, text);
    return true;
  case HOLT_ETF_BIG:
    show_big(token, elixir, text);
    return true;
  case HOLT_ETF_FLOAT:
    show_float(token->real, text);
    return true;
  case HOLT_ETF_ATOM:
    show_atom(token->bytes, token->size, token->latin1, syntax, text);
    return true;
  case HOLT_ETF_BINARY:
  case HOLT_ETF_BITS:
    show_binary(token, elixir, text);
    return true;
  case HOLT_ETF_STRING:
    show_byte_list(token, elixir, text);
    return true;
  case HOLT_ETF_NIL:
    text_puts(text, "[]");
    return true;
  case HOLT_ETF_EXPORT:
    return show_export(token, syntax, text);
  case HOLT_ETF_FUN:
    text_puts(text, "#Fun<>");
    return true;
  default:
    show_identifier(token, text);
    return true;
  }
}

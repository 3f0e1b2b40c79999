/* SPDX-License-Identifier: Apache-2.0 */
/* The state that syntax_read.c (containers) and syntax_literal.c share. */
#ifndef HOLT_CLIENT_PARSER_H
#define HOLT_CLIENT_PARSER_H

#include <limits.h>
#include <string.h>

#include "syntax.h"

struct parser {
  const char *at;
  const char *wrong; /* The first error, or NULL. */
  ei_x_buff *out;
  unsigned depth;
  bool elixir;
  bool only_elixir;              /* The text has a form that Erlang lacks. */
  struct respelling *respelling; /* Or NULL. */
  const char *respelled;         /* It has the text before this position. */
};

/* Each reads one item, or returns false if none starts here. */
bool parser_literal(struct parser *parser);
bool parser_alias(struct parser *parser);
bool parser_keyword(struct parser *parser); /* `key:`, as an atom. */

/* Notes the unquoted atom that has just been read. */
void parser_note_word(struct parser *parser, const char *word);

static inline void
fail(struct parser *parser, const char *wrong)
{
  if (parser->wrong == NULL) {
    parser->wrong = wrong;
  }
}

static inline void
put(struct parser *parser, const void *bytes, size_t size)
{
  if (parser->wrong == NULL && size <= INT_MAX &&
      ei_x_append_buf(parser->out, bytes, (int)size) != 0) {
    fail(parser, "out of memory");
  }
}

static inline void
put_u8(struct parser *parser, unsigned value)
{
  const uint8_t byte = (uint8_t)value;
  put(parser, &byte, 1);
}

static inline void
big_endian(uint8_t *bytes, uint32_t value)
{
  bytes[0] = (uint8_t)(value >> 24);
  bytes[1] = (uint8_t)(value >> 16);
  bytes[2] = (uint8_t)(value >> 8);
  bytes[3] = (uint8_t)value;
}

static inline void
put_u32(struct parser *parser, uint32_t value)
{
  uint8_t bytes[4];
  big_endian(bytes, value);
  put(parser, bytes, sizeof bytes);
}

/* The count of a container is known at its end: written as 0, then set. */
static inline int
count_begin(struct parser *parser, unsigned tag)
{
  put_u8(parser, tag);
  const int at = parser->out->index;
  put_u32(parser, 0);
  return at;
}

static inline void
count_end(struct parser *parser, int at, uint32_t count)
{
  if (parser->wrong == NULL) {
    big_endian((uint8_t *)parser->out->buff + at, count);
  }
}

static inline void
blanks(struct parser *parser)
{
  parser->at += strspn(parser->at, " \t\r\n");
}

/* Step over a piece of punctuation, if it is next. */
static inline bool
next_is(struct parser *parser, const char *punctuation)
{
  blanks(parser);
  const size_t size = strlen(punctuation);
  if (strncmp(parser->at, punctuation, size) != 0) {
    return false;
  }
  parser->at += size;
  return true;
}

static inline void
expect(struct parser *parser, const char *punctuation, const char *wrong)
{
  if (parser->wrong == NULL && !next_is(parser, punctuation)) {
    fail(parser, wrong);
  }
}

#endif /* HOLT_CLIENT_PARSER_H */

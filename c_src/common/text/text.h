/* SPDX-License-Identifier: Apache-2.0 */
/* A growing string, and escaping of characters that control a terminal. */
#ifndef HOLT_TEXT_TEXT_H
#define HOLT_TEXT_TEXT_H

#include <stddef.h>
#include <stdint.h>

/* Zeroed, it is empty; bytes is NUL-terminated after the first append.  The
 * program exits if memory runs out. */
struct text {
  char *bytes;
  size_t size;
  size_t capacity;
};

void text_put(struct text *text, const char *bytes, size_t size);
void text_puts(struct text *text, const char *string);
void text_deinit(struct text *text);

/* Compares like strcmp(). */
int text_compare(const struct text *left, const struct text *right);

enum text_escape {
  TEXT_ERLANG,
  TEXT_ELIXIR,
  TEXT_JSON,
  TEXT_PROMETHEUS /* Keeps line ends and doubles an escape's backslash. */
};

/* Appends UTF-8, escaping invalid bytes and unprintable characters. */
void text_put_escaped(struct text *text, const uint8_t *bytes, size_t size,
                      enum text_escape escape);

/* Appends a literal between two of the given quotes. */
void text_put_quoted(struct text *text, const uint8_t *bytes, size_t size,
                     enum text_escape escape, char quote);

/* Returns whether the bytes are UTF-8 with no control characters but tab and
 * newline, and sets *ascii if they are all ASCII. */
bool text_is_printable(const uint8_t *bytes, size_t size, bool *ascii);

#endif /* HOLT_TEXT_TEXT_H */

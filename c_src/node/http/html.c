/* SPDX-License-Identifier: Apache-2.0 */
#include "http/html.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static void
put_escaped(struct term_writer *html, const char *text, size_t size)
{
  for (size_t i = 0; i < size; i++) {
    if (strchr("<>&\"'", text[i]) != NULL) {
      char entity[8];
      const int length = snprintf(entity, sizeof entity, "&#%d;", text[i]);
      term_put_raw(html, entity, (size_t)length);
    } else {
      term_put_u8(html, (uint8_t)text[i]);
    }
  }
}

static void
put_number(struct term_writer *html, size_t number)
{
  char digits[24];
  const int length = snprintf(digits, sizeof digits, "%zu", number);
  for (int i = 0; i < length; i++) {
    if (i > 0 && (length - i) % 3 == 0) {
      term_put_u8(html, ',');
    }
    term_put_u8(html, (uint8_t)digits[i]);
  }
}

static bool
skip_prefix(const char **text, const char *prefix)
{
  const bool found = strncmp(*text, prefix, strlen(prefix)) == 0;
  *text += found ? strlen(prefix) : 0;
  return found;
}

void
html_put(struct term_writer *html, const char *markup, ...)
{
  va_list arguments;
  va_start(arguments, markup);
  while (*markup != '\0') {
    if (skip_prefix(&markup, "%s")) {
      const char *const text = va_arg(arguments, const char *);
      put_escaped(html, text, strlen(text));
    } else if (skip_prefix(&markup, "%.*s")) {
      const int size = va_arg(arguments, int);
      put_escaped(html, va_arg(arguments, const char *), (size_t)size);
    } else if (skip_prefix(&markup, "%zu")) {
      put_number(html, va_arg(arguments, size_t));
    } else {
      const size_t size = 1 + strcspn(markup + 1, "%");
      term_put_raw(html, markup, size);
      markup += size;
    }
  }
  va_end(arguments);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "text/report.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "text/text.h"

void
report_v(const char *program, const char *format, va_list arguments)
{
  struct text line = { .bytes = NULL };
  char *message;
  const int size = vasprintf(&message, format, arguments);
  text_put_escaped(&line, (const uint8_t *)program, strlen(program),
                   TEXT_ERLANG);
  text_puts(&line, ": ");
  if (size < 0) {
    text_puts(&line, "out of memory");
  } else {
    text_put_escaped(&line, (const uint8_t *)message, (size_t)size,
                     TEXT_ERLANG);
    free(message);
  }
  fprintf(stderr, "%s\n", line.bytes);
  text_deinit(&line);
}

void
report(const char *program, const char *format, ...)
{
  va_list arguments;
  va_start(arguments, format);
  report_v(program, format, arguments);
  va_end(arguments);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "width.h"

#include <locale.h>
#include <stdint.h>
#include <string.h>
#include <wchar.h>
#ifdef __APPLE__
#include <xlocale.h>
#endif

/* What the C library knows of characters, whatever the user's locale is.  Where
 * it has no such locale each character counts as one column. */
static locale_t
utf8(void)
{
  static locale_t locale;
  static bool asked;
  if (!asked) {
    locale = newlocale(LC_CTYPE_MASK, "C.UTF-8", NULL);
    asked = true;
  }
  return locale;
}

/* The next character: its bytes, and its columns. */
static size_t
next(const char *text, size_t size, size_t *width)
{
  wchar_t c = 0;
  mbstate_t state;
  memset(&state, 0, sizeof state);
  const size_t length = mbrtowc(&c, text, size, &state);
  if (length == 0 || length > size) { /* Or an error. */
    *width = 1;
    return 1;
  }
  const int columns = wcwidth(c);
  *width = columns < 0 ? 1 : (size_t)columns;
  return length;
}

size_t
width_cut(const char *text, size_t size, size_t columns, size_t *width)
{
  const locale_t locale = utf8();
  const locale_t before = locale != NULL ? uselocale(locale) : NULL;
  size_t at = 0;
  *width = 0;
  while (at < size) {
    size_t more;
    const size_t length = next(text + at, size - at, &more);
    if (*width + more > columns) {
      break;
    }
    *width += more;
    at += length;
  }
  if (locale != NULL) {
    (void)uselocale(before);
  }
  return at;
}

size_t
width_of(const char *text, size_t size)
{
  size_t width;
  (void)width_cut(text, size, SIZE_MAX / 2, &width);
  return width;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <holt/etf.h>

static void
reserve(struct text *text, size_t size)
{
  if (text->capacity - text->size > size) {
    return;
  }
  size_t capacity = text->capacity * 2 + 64;
  if (capacity < text->size + size + 1) {
    capacity = text->size + size + 1;
  }
  char *const bytes = realloc(text->bytes, capacity);
  if (bytes == NULL) {
    fputs("holt: out of memory\n", stderr);
    exit(EXIT_FAILURE);
  }
  text->bytes = bytes;
  text->capacity = capacity;
}

void
text_put(struct text *text, const char *bytes, size_t size)
{
  reserve(text, size);
  if (size > 0) {
    memcpy(text->bytes + text->size, bytes, size);
  }
  text->size += size;
  text->bytes[text->size] = '\0';
}

void
text_puts(struct text *text, const char *string)
{
  text_put(text, string, strlen(string));
}

void
text_deinit(struct text *text)
{
  free(text->bytes);
  *text = (struct text){ .bytes = NULL };
}

int
text_compare(const struct text *left, const struct text *right)
{
  const size_t size = left->size < right->size ? left->size : right->size;
  const int order = memcmp(left->bytes, right->bytes, size);
  return order != 0                 ? order
         : left->size > right->size ? 1
         : left->size < right->size ? -1
                                    : 0;
}

static bool
is_control(uint32_t code)
{
  return code < 0x20 || (code >= 0x7f && code < 0xa0);
}

/* Invisible characters, some of which change the direction of a line. */
static bool
is_hidden(uint32_t code)
{
  static const struct {
    uint32_t first;
    uint32_t last;
  } ranges[] = {
    { 0xad, 0xad },       { 0x61c, 0x61c },   { 0x180e, 0x180e },
    { 0x200b, 0x200b },   { 0x200e, 0x200f }, { 0x2028, 0x202e },
    { 0x2060, 0x206f },   { 0xfeff, 0xfeff }, { 0xfff9, 0xfffb },
    { 0xe0000, 0xe007f },
  };
  for (size_t i = 0; i < sizeof ranges / sizeof ranges[0]; i++) {
    if (code >= ranges[i].first && code <= ranges[i].last) {
      return true;
    }
  }
  return false;
}

/* Decodes one character and returns its length, or 0 if it is invalid. */
static size_t
decode(const uint8_t *bytes, size_t size, uint32_t *code)
{
  *code = bytes[0];
  if (*code < 0x80) {
    return 1;
  }
  const size_t length = *code < 0xe0 ? 2 : *code < 0xf0 ? 3 : 4;
  if (length > size || !holt_etf_is_atom_name(bytes, length)) {
    return 0;
  }
  *code &= 0x7fu >> length;
  for (size_t i = 1; i < length; i++) {
    *code = *code << 6 | (bytes[i] & 0x3fu);
  }
  return length;
}

static void
put_escape(struct text *text, unsigned code, enum text_escape escape)
{
  char out[24];
  if (escape == TEXT_JSON && code > 0xffff) {
    (void)snprintf(out, sizeof out, "\\u%04x\\u%04x", 0xd7c0 + (code >> 10),
                   0xdc00 + (code & 0x3ff));
  } else if (escape == TEXT_JSON) {
    (void)snprintf(out, sizeof out, "\\u%04x", code);
  } else if (code == '\n' || code == '\t') {
    (void)snprintf(out, sizeof out, "\\%c", code == '\n' ? 'n' : 't');
  } else if (code < 0x80) {
    (void)snprintf(out, sizeof out, "\\x%02x", code);
  } else {
    (void)snprintf(out, sizeof out, "\\%c{%x}",
                   escape == TEXT_ELIXIR ? 'u' : 'x', code);
  }
  text_puts(text, escape == TEXT_PROMETHEUS ? "\\" : "");
  text_puts(text, out);
}

void
text_put_escaped(struct text *text, const uint8_t *bytes, size_t size,
                 enum text_escape escape)
{
  size_t from = 0;
  for (size_t at = 0; at < size;) {
    uint32_t code;
    const size_t length = decode(bytes + at, size - at, &code);
    const size_t next = at + (length == 0 ? 1 : length);
    if (length == 0 || (length > 1 && is_hidden(code)) ||
        (is_control(code) && (code != '\n' || escape != TEXT_PROMETHEUS))) {
      text_put(text, (const char *)bytes + from, at - from);
      put_escape(text, code, escape);
      from = next;
    }
    at = next;
  }
  text_put(text, from < size ? (const char *)bytes + from : "", size - from);
}

void
text_put_quoted(struct text *text, const uint8_t *bytes, size_t size,
                enum text_escape escape, char quote)
{
  size_t from = 0;
  text_put(text, &quote, 1);
  for (size_t at = 0; at < size; at++) {
    const bool interpolates = escape == TEXT_ELIXIR && bytes[at] == '#' &&
                              at + 1 < size && bytes[at + 1] == '{';
    if (bytes[at] == (uint8_t)quote || bytes[at] == '\\' || interpolates) {
      text_put_escaped(text, bytes + from, at - from, escape);
      text_puts(text, "\\");
      from = at;
    }
  }
  if (from < size) {
    text_put_escaped(text, bytes + from, size - from, escape);
  }
  text_put(text, &quote, 1);
}

bool
text_is_printable(const uint8_t *bytes, size_t size, bool *ascii)
{
  *ascii = true;
  for (size_t at = 0; at < size;) {
    uint32_t code;
    const size_t length = decode(bytes + at, size - at, &code);
    if (length == 0 || (is_control(code) && code != '\n' && code != '\t')) {
      return false;
    }
    *ascii = *ascii && length == 1;
    at += length;
  }
  return true;
}

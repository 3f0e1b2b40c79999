/* SPDX-License-Identifier: Apache-2.0 */
#include "config/source.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "text/report.h"

#define FILE_BYTES_MAX (16u << 20)

#define BOM "\xef\xbb\xbf"
#define NO_BREAK_SPACE "\xc2\xa0"

/* Reads the file, turning CR LF and CR into LF.  Returns NULL or the error. */
static const char *
read_lines(FILE *file, struct text *text)
{
  for (int c, previous = 0; (c = getc(file)) != EOF; previous = c) {
    if (c == 0) {
      return "the file has NUL bytes, as UTF-16 does; save it as UTF-8";
    }
    if (text->size == FILE_BYTES_MAX) {
      return "the file is larger than 16 MiB";
    }
    if (c != '\n' || previous != '\r') {
      const char byte = (char)(c == '\r' ? '\n' : c);
      text_put(text, &byte, 1);
    }
  }
  return ferror(file) != 0 ? strerror(errno) : NULL;
}

static bool
starts(const char *at, const char *prefix)
{
  return strncmp(at, prefix, strlen(prefix)) == 0;
}

static size_t
blank(char *at, size_t size)
{
  for (size_t i = 0; i < size; i++) {
    at[i] = at[i] == '\n' ? '\n' : ' ';
  }
  return size;
}

/* Returns the length of ${NAME}, or 0 if none starts here. */
static size_t
variable_size(const char *at)
{
  const size_t size = starts(at, "${") ? strcspn(at, "}\n") : 0;
  return size > 0 && at[size] == '}' ? size + 1 : 0;
}

/* Returns the length of a string, or 0 if its line ends first. */
static size_t
string_size(const char *at)
{
  size_t i = 1;
  while (at[i] != *at && at[i] != '\n' && at[i] != '\0') {
    const size_t variable = *at == '"' ? variable_size(at + i) : 0;
    i += variable > 0 ? variable : at[i] == '\\' && at[i + 1] != '\0' ? 2 : 1;
  }
  return at[i] == *at ? i + 1 : 0;
}

static size_t
word_size(const char *at)
{
  size_t size = 0;
  while (strchr(" \t\n#\"'={}()+,*", at[size]) == NULL &&
         !starts(at + size, NO_BREAK_SPACE)) {
    size++;
  }
  return size > 0 ? size : 1;
}

/* Returns the length of the token here, and blanks it if it has no meaning.
 * Returns 0 if it is invalid; only then does *wrong apply. */
static size_t
scan_token(char *at, const char **wrong)
{
  if (*at == '#' || starts(at, "//")) {
    return blank(at, strcspn(at, "\n"));
  }
  if (starts(at, "/*")) {
    const char *const end = strstr(at + 2, "*/");
    *wrong = "this comment is never closed; add */";
    return end == NULL ? 0 : blank(at, (size_t)(end + 2 - at));
  }
  if (starts(at, BOM) || starts(at, NO_BREAK_SPACE)) {
    return blank(at, strlen(starts(at, BOM) ? BOM : NO_BREAK_SPACE));
  }
  if (*at == '"' || *at == '\'') {
    *wrong = "a string is not closed on this line; add the missing quote";
    return string_size(at);
  }
  /* U+2018 to U+201F would become part of a name. */
  if (starts(at, "\xe2\x80") && ((uint8_t)at[2] & 0xf8u) == 0x98) {
    *wrong = "found a typographic quote; use a straight one (\")";
    return 0;
  }
  return variable_size(at) > 0 ? variable_size(at) : word_size(at);
}

static bool
is_text(const char *token)
{
  return strchr("={}()+,*", *token) == NULL;
}

static bool
is_instance(const char *token)
{
  return starts(token, "instance") && word_size(token) == strlen("instance");
}

/* Takes three consecutive tokens and returns the one that ends an incomplete
 * setting, or NULL.  The library would blame the next setting's line. */
static const char *
incomplete(const char *first, const char *second, const char *third,
           const char **wrong)
{
  *wrong = "a value is missing after =";
  if (*first == '=' && *third == '=') {
    return first;
  }
  if (*second == '\0' ||
      memchr(second, '\n', (size_t)(third - second)) == NULL) {
    return NULL;
  }
  if (*second == '=' && (*third == '}' || is_instance(third))) {
    return second;
  }
  *wrong = "this line is incomplete; add \"= VALUE\", a comma or {";
  return *first != '=' && is_text(second) && !is_instance(second) &&
             is_text(third)
           ? second
           : NULL;
}

/* Returns NULL, or the position of an error. */
static const char *
scan(char *at, const char **wrong)
{
  const char *opened = NULL;
  const char *last[2] = { "", "" };
  size_t depth = 0;
  while (*at != '\0') {
    if (*at == '{') {
      opened = depth++ == 0 ? at : opened;
    } else if (*at == '}' && depth > 0) {
      depth--;
    }
    const size_t size = scan_token(at, wrong);
    if (size == 0) {
      return at;
    }
    if (strchr(" \t\n", *at) == NULL) {
      const char *const error = incomplete(last[0], last[1], at, wrong);
      if (error != NULL) {
        return error;
      }
      last[0] = last[1];
      last[1] = at;
    }
    at += size;
  }
  *wrong = "this { is never closed; add the missing }";
  return depth > 0 ? opened : NULL;
}

bool
source_load(const char *path, struct text *text)
{
  text_puts(text, " "); /* Some C libraries cannot open an empty buffer. */
  FILE *const file = fopen(path, "re");
  const char *wrong = file == NULL ? strerror(errno) : read_lines(file, text);
  if (file != NULL) {
    (void)fclose(file);
  }
  if (wrong != NULL) {
    report("holtd", "%s: %s", path, wrong);
    return false;
  }
  const char *const error = scan(text->bytes, &wrong);
  if (error != NULL) {
    unsigned line = 1;
    for (const char *at = text->bytes; at < error; at++) {
      line += *at == '\n' ? 1 : 0;
    }
    report("holtd", "%s:%u: %s", path, line, wrong);
  }
  return error == NULL;
}

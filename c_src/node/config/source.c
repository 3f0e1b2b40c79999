/* SPDX-License-Identifier: Apache-2.0 */
#include "config/source.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "text/report.h"

#define FILE_BYTES_MAX (16u << 20)

/* More than there are options. */
#define SCOPE_NAMES_MAX 64u
#define WARNINGS_MAX 20u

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

static unsigned
line_of(const char *text, const char *position)
{
  unsigned line = 1;
  for (const char *at = text; at < position; at++) {
    line += *at == '\n' ? 1 : 0;
  }
  return line;
}

/* The names that have been assigned in one pair of braces, or outside all. */
struct scope {
  const char *names[SCOPE_NAMES_MAX];
  size_t count;
};

static bool
is_word(const char *token, const char *word)
{
  const size_t size = word_size(word);
  return word_size(token) == size && strncmp(token, word, size) == 0;
}

/* Returns whether the name is in the scope already, and adds it otherwise. */
static bool
is_repeated(struct scope *scope, const char *name)
{
  for (size_t i = 0; i < scope->count; i++) {
    if (is_word(name, scope->names[i])) {
      return true;
    }
  }
  if (scope->count < SCOPE_NAMES_MAX) {
    scope->names[scope->count++] = name;
  }
  return false;
}

/* Copies a valid source.  The library lets a second assignment replace the
 * first, so = becomes += for lists, and other repetitions get a warning. */
static void
copy_source(const char *path, char *source, struct text *text)
{
  struct scope scopes[2] = { { .count = 0 }, { .count = 0 } };
  struct scope *scope = &scopes[0];
  unsigned warnings = 0;
  const char *name = "+";
  const char *ignored = NULL;
  for (char *at = source; *at != '\0';) {
    const size_t size = scan_token(at, &ignored);
    if (*at == '{' || *at == '}') {
      scope = &scopes[*at == '{' ? 1 : 0];
      scopes[1].count = 0;
    } else if (*at == '=' &&
               (is_word(name, "peers") || is_word(name, "gossip_addresses"))) {
      text_puts(text, "+");
    } else if (*at == '=' && is_text(name) && is_repeated(scope, name) &&
               warnings++ < WARNINGS_MAX) {
      report("holtd",
             "%s:%u: warning: %.*s is set twice; the last value is used", path,
             line_of(source, at), (int)word_size(name), name);
    }
    if (strchr(" \t\n", *at) == NULL) {
      name = size > 1 && (*at == '"' || *at == '\'') ? at + 1 : at;
    }
    text_put(text, at, size);
    at += size;
  }
}

bool
source_load(const char *path, struct text *text)
{
  struct text source = { .bytes = NULL };
  text_puts(&source, " "); /* Some C libraries cannot open an empty buffer. */
  FILE *const file = fopen(path, "re");
  const char *wrong =
    file == NULL ? strerror(errno) : read_lines(file, &source);
  if (file != NULL) {
    (void)fclose(file);
  }
  const bool readable = wrong == NULL;
  const char *const error = readable ? scan(source.bytes, &wrong) : NULL;
  if (!readable) {
    report("holtd", "%s: %s", path, wrong);
  } else if (error != NULL) {
    report("holtd", "%s:%u: %s", path, line_of(source.bytes, error), wrong);
  } else {
    copy_source(path, source.bytes, text);
  }
  text_deinit(&source);
  return readable && error == NULL;
}

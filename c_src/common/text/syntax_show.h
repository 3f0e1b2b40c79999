/* SPDX-License-Identifier: Apache-2.0 */
/* Prints terms in Erlang or Elixir syntax, safe to write to a terminal. */
#ifndef HOLT_TEXT_SYNTAX_SHOW_H
#define HOLT_TEXT_SYNTAX_SHOW_H

#include <holt/etf.h>

#include "text/text.h"

enum syntax {
  SYNTAX_ERLANG,
  SYNTAX_ELIXIR
};

/* Appends the reader's next term, however deep, and steps over it.  Returns
 * false if it is malformed. */
bool syntax_show(struct holt_etf_reader *reader, enum syntax syntax,
                 struct text *text);

/* Append an Erlang atom, quoted if necessary; its name, never quoted. */
void syntax_show_atom(const uint8_t *name, size_t size, struct text *text);
void syntax_show_name(const uint8_t *name, size_t size, struct text *text);

/* Returns the length of the Elixir alias, such as MyApp.Registry, that the
 * bytes start with, or 0. */
size_t syntax_alias_size(const uint8_t *bytes, size_t size);

#endif /* HOLT_TEXT_SYNTAX_SHOW_H */

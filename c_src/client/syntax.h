/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a term in Erlang or Elixir syntax into external term format.  Pids,
 * ports, references and funs cannot be written. */
#ifndef HOLT_CLIENT_SYNTAX_H
#define HOLT_CLIENT_SYNTAX_H

#include <ei.h>

#include "text/syntax_show.h"

/* Appends one term to out, without the version byte.  Text that can only be
 * Elixir, such as {:user, "anna"}, is read as Elixir whatever the syntax.
 * Returns NULL, or an error message with *at set to the error's position. */
const char *syntax_read(const char *text, enum syntax syntax, ei_x_buff *out,
                        const char **at);

/* A text with its bare words, such as anna, written as Elixir terms. */
struct respelling {
  struct text strings; /* "anna" */
  struct text atoms;   /* :anna */
};

/* Returns whether a term in Elixir syntax has bare words, which syntax_read()
 * takes for atoms.  Only then does it append to the two texts. */
bool syntax_respell(const char *text, ei_x_buff *scratch,
                    struct respelling *respelling);

#endif /* HOLT_CLIENT_SYNTAX_H */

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

#endif /* HOLT_CLIENT_SYNTAX_H */

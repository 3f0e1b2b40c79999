/* SPDX-License-Identifier: Apache-2.0 */
/* Syntax: terms as people write them, and back.
 *
 *     {user, <<"anna">>, [1.5 | x]}   <->   external term format
 *
 * Read are integers (also 16#ff, $a, 1_000), floats, atoms, "strings", binaries
 * (<<"text">>, <<"text"/utf8>>, <<1, 2, 5:3>>), lists, tuples and maps.  Pids,
 * ports, references and funs can be shown, but not written.
 *
 * Text that is shown is a term again wherever it can be; lists of printable
 * characters come as strings, as in a shell.
 *
 * Memory:  results are in a struct ei_x_buff or struct text of the caller's.
 * Threads: none.
 */
#ifndef HOLT_CLIENT_SYNTAX_H
#define HOLT_CLIENT_SYNTAX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <ei.h>

#include "text/syntax_show.h"

/* How deep containers may be nested in what is read, and are shown. */
#define SYNTAX_DEPTH_MAX 64u

/* Append one term to out, in external term format without the version byte.
 * NULL, or what is wrong; *at is then where. */
const char *syntax_read(const char *text, ei_x_buff *out, const char **at);

#endif /* HOLT_CLIENT_SYNTAX_H */

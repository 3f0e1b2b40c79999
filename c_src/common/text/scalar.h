/* SPDX-License-Identifier: Apache-2.0 */
/* Prints the terms that consist of one token. */
#ifndef HOLT_TEXT_SCALAR_H
#define HOLT_TEXT_SCALAR_H

#include "text/syntax_show.h"

/* Returns false if the token is malformed. */
bool scalar_show(const struct holt_etf_token *token, enum syntax syntax,
                 struct text *text);

/* Return whether the token is an atom that Elixir writes as `name:`; as an
 * alias. */
bool scalar_is_keyword(const struct holt_etf_token *token);
bool scalar_is_alias(const struct holt_etf_token *token);

bool scalar_is_atom(const struct holt_etf_token *token, const char *name);

#endif /* HOLT_TEXT_SCALAR_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Asks the daemon about the other things that an argument could mean. */
#ifndef HOLT_CLIENT_SPELLING_H
#define HOLT_CLIENT_SPELLING_H

#include "client.h"

/* Replaces the first argument, if it is written like MyApp.Registry or :name,
 * with the atom's name, unless the daemon holds one named as written. */
void spelling_resolve_instance(struct client *client);

/* Returns whether the instance has an Elixir name, but the term is read as
 * Erlang and would be another one in Elixir. */
bool spelling_is_ambiguous(const struct client *client, const char *text);

/* Exits if the second argument is an entity's id with a bare word under
 * --elixir.  Returns false if it has such a word, and the daemon has yet to
 * learn whether the instance is an entity type. */
bool spelling_check_id(struct client *client);

/* After a command has not found its key, prints a hint if the key exists with
 * binaries for strings, or with the quotes that a shell has removed. */
void spelling_hint_key(struct client *client, const char *command);

#endif /* HOLT_CLIENT_SPELLING_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Answers: read piece by piece, and told as lines or as JSON.
 *
 * What is not as it has to be ends the program, but where a function says
 * whether it is.
 */
#ifndef HOLT_CLIENT_ANSWER_H
#define HOLT_CLIENT_ANSWER_H

#include <stdint.h>

#include <jansson.h>

#include <holt/etf.h>

#include "client.h"

/* Whether the next term is this atom, a tuple of this arity.  Steps over the
 * atom, and the head of the tuple, if so. */
bool answer_is_atom(struct holt_etf_reader *reader, const char *name);
bool answer_is_tuple(struct holt_etf_reader *reader, uint32_t arity);

/* Returns whether the answer is {error, {Reason, _}}. */
bool answer_is_error(struct holt_etf_reader answer, const char *reason);

/* The head of a tuple of this arity; of any, which it returns. */
void answer_tuple(const struct client *client, struct holt_etf_reader *reader,
                  uint32_t arity);
uint32_t answer_arity(const struct client *client,
                      struct holt_etf_reader *reader);

/* The head of a list, of a map: how many elements, or pairs, follow. */
uint32_t answer_list(const struct client *client,
                     struct holt_etf_reader *reader);
uint32_t answer_map(const struct client *client,
                    struct holt_etf_reader *reader);

/* A whole number of 64 bits, without sign. */
uint64_t answer_number(const struct client *client,
                       struct holt_etf_reader *reader);

/* Look for what a map has under this atom.  The map is not stepped over.
 * False: there is no such key, or no map. */
bool answer_find(const struct holt_etf_reader *map, const char *key,
                 struct holt_etf_reader *value);

/* Returns the value of a key that the map must have. */
struct holt_etf_reader answer_field(const struct client *client,
                                    const struct holt_etf_reader *map,
                                    const char *key);

/* Appends an atom's name or a binary, escaped for a terminal. */
void answer_text(const struct client *client, struct holt_etf_reader *reader,
                 struct text *text);

[[noreturn]] void answer_unexpected(const struct client *client);

/*--------------------------------------------------------------------
 * Telling */

/* The next term, and a character after it. */
void tell_term(const struct client *client, struct holt_etf_reader *reader,
               char after);

/* Like tell_term(), for a heading, which is the same in both syntaxes. */
void print_label(const struct client *client, struct holt_etf_reader *reader,
                 char after);

/* A tuple, as a line of its elements. */
void tell_elements(const struct client *client, struct holt_etf_reader *reader);

/* The same for an entry of a list, which may end in a start function. */
void tell_entry(const struct client *client, struct holt_etf_reader *reader);

/* The values of a map, as a line. */
void tell_values(const struct client *client, struct holt_etf_reader *reader);

/* A list of maps that have the same keys: a line of these, and one of the
 * values of each. */
void tell_table(const struct client *client, struct holt_etf_reader *reader);

/* A line.  Takes the value. */
void tell_json(json_t *json);

/* The same without the line end. */
void print_json(json_t *json);

/* Prints an element of an array that is too long to build in memory. */
void print_json_element(json_t *json, uint64_t index);

void print_escaped(const void *bytes, size_t size, enum text_escape escape);

/* A pid as an object's "pid" and "node". */
void json_put_pid(const struct client *client, json_t *object,
                  struct holt_etf_reader *reader);

/* {Pid, Value}, which gets this name; {Key, Pid, Value}, {Key, Value} or {Id,
 * State, Node, Pid[, Module[, Start]]}; a map that describes a registration, an
 * entry or a group member. */
json_t *json_of_holder(const struct client *client,
                       struct holt_etf_reader *reader, const char *value);
json_t *json_of_entry(const struct client *client,
                      struct holt_etf_reader *reader);
json_t *json_of_row(const struct client *client,
                    struct holt_etf_reader *reader);

#endif /* HOLT_CLIENT_ANSWER_H */

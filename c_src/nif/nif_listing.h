/* SPDX-License-Identifier: Apache-2.0 */
/* Lists and counts of children that never touch their start arguments.
 *
 * holt_child.erl writes the value of a record in one of these forms:
 *
 *     {State, Module, Function, Arguments}
 *     {State, Module, Function, Arguments, {Restart, Shutdown, Type, Modules}}
 *     {State, Module, Function, Arguments, {...}, Groups}
 *
 * The core stores it as bytes, with a summary that is made here, once.  The
 * summary's offset leads to Type, or in the first form to Module.  Its class
 * has the type, and a hash of the name of the process's node.
 *
 * Cost:    a summary steps over the arguments, except in the first form.  A
 *          list is O(children), and the totals are O(members * members).
 * Threads: any. */
#ifndef HOLT_NIF_LISTING_H
#define HOLT_NIF_LISTING_H

#include <erl_nif.h>
#include <holt/children.h>

/* A holt_summary_fn. */
struct holt_summary nif_listing_summary(const uint8_t *value, size_t size);

ERL_NIF_TERM nif_children_briefs(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_children_totals(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_LISTING_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a singleton from its instance; see holt_singleton_sup.erl.
 *
 * Without a store it is the only child of the supervisor NAME.singleton.  With
 * one, it holds the key `holder' in NAME.lease, with its token as the value.
 * NAME is the id, or the digest of an id that is not an atom. */
#ifndef HOLT_NODE_SINGLETON_H
#define HOLT_NODE_SINGLETON_H

#include "instance/instance.h"

/* The slices are valid until the instance changes. */
struct singleton {
  const char *state;      /* As in holt_singleton:explain/1. */
  struct term_pid pid;    /* Its node is empty unless the singleton runs. */
  struct term_slice node; /* That runs it or is to; may be empty. */
  struct term_slice id;   /* A term; empty without a child's record. */
};

/* Returns NAME, or nothing if the instance is not that of a singleton. */
struct term_slice singleton_name(const struct instance *instance);

/* O(members). */
struct singleton singleton_of(const struct instance *instance);

/* Writes the id as a canonical term. */
void singleton_put_id(struct term_writer *writer,
                      const struct instance *instance);

#endif /* HOLT_NODE_SINGLETON_H */

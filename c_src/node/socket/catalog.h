/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the server's lanes, trips and calls.  An entry is part of the thing
 * that it finds, so adding one cannot fail. */
#ifndef HOLT_NODE_SOCKET_CATALOG_H
#define HOLT_NODE_SOCKET_CATALOG_H

#include "base/list.h"
#include "base/term.h"

#define CATALOG_BUCKETS 16384u

enum catalog_kind {
  CATALOG_LANE,     /* By program, instance and key, or by program and pid. */
  CATALOG_SENDER,   /* Any lane of a program. */
  CATALOG_TRIP,     /* By number. */
  CATALOG_QUESTION, /* By number. */
  CATALOG_WAITING,  /* A call in a lane, by its program and id. */
  CATALOG_ASYNC     /* Likewise, for as long as the call is open. */
};

struct catalog_key {
  enum catalog_kind kind;
  uint32_t program;
  uint64_t number;
  struct term_slice bytes; /* Borrowed while the entry is in the catalog. */
};

/* list_remove() on the link takes it out. */
struct catalog_entry {
  struct list link;
  struct catalog_key key;
};

struct catalog {
  struct list buckets[CATALOG_BUCKETS];
};

void catalog_init(struct catalog *catalog);
void catalog_add(struct catalog *catalog, struct catalog_entry *entry,
                 struct catalog_key key);

/* Returns an entry with this key, or NULL. */
struct catalog_entry *catalog_find(struct catalog *catalog,
                                   struct catalog_key key);

#endif /* HOLT_NODE_SOCKET_CATALOG_H */

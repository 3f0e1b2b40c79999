/* SPDX-License-Identifier: Apache-2.0 */
/* The status page's table of the members of one declaration. */
#ifndef HOLT_NODE_HTTP_MEMBER_TABLE_H
#define HOLT_NODE_HTTP_MEMBER_TABLE_H

#include "api/declared.h"

/* Start with a zeroed struct. */
struct member_table {
  struct declared declared;
  struct member_row *rows;
  size_t count;
  uint64_t cursor;    /* Of the scan that counts children. */
  size_t not_running; /* Children. */
};

/* Does one slice of counting. Returns false when the table can be written. */
bool member_table_step(struct member_table *table,
                       const struct declared *declared);

size_t member_table_absent(const struct member_table *table);

void member_table_put(struct member_table *table, struct term_writer *html);

/* Frees the rows and zeroes the struct. */
void member_table_deinit(struct member_table *table);

#endif /* HOLT_NODE_HTTP_MEMBER_TABLE_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* The status page's table of one instance's members. */
#ifndef HOLT_NODE_HTTP_MEMBER_TABLE_H
#define HOLT_NODE_HTTP_MEMBER_TABLE_H

#include "api/commands.h"

/* Start with a zeroed struct. */
struct member_table {
  const struct commands *commands;
  const struct instance *instance;
  struct member_row *rows;
  size_t count;
  uint64_t cursor;    /* Of the scan that counts children. */
  size_t not_running; /* Children. */
};

/* Does one slice of counting. Returns false when the table can be written. */
bool member_table_step(struct member_table *table,
                       const struct commands *commands,
                       const struct instance *instance);

/* content is the heading of the column of counts. */
void member_table_put(struct member_table *table, const char *content,
                      struct term_writer *html);

/* Frees the rows and zeroes the struct. */
void member_table_deinit(struct member_table *table);

#endif /* HOLT_NODE_HTTP_MEMBER_TABLE_H */

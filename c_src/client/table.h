/* SPDX-License-Identifier: Apache-2.0 */
/* Tables: text in columns that fit into a terminal.
 *
 *     INSTANCE  MEMBER                STATE     ROWS
 *     chat      app@app1.example.org  present  1,200
 *     chat      app@app2.exam...      present    800
 *
 * Where there is not room for all, columns that may be cut give way, down to
 * TABLE_CUT_MIN; then those on the right are left out.
 *
 * Memory:  that of the text; when it runs out the program ends.
 */
#ifndef HOLT_CLIENT_TABLE_H
#define HOLT_CLIENT_TABLE_H

#include <stddef.h>

#include "syntax.h"

#define TABLE_COLUMNS_MAX 12u
#define TABLE_CUT_MIN 16u

struct table_column {
  const char *title;
  bool right; /* A number. */
  bool cut;   /* It may be cut. */
};

struct table {
  const struct table_column *columns; /* Borrowed. */
  size_t columns_count;
  struct text *cells; /* Owned; row by row. */
  size_t cells_count;
  size_t capacity;
};

void table_init(struct table *table, const struct table_column *columns,
                size_t columns_count);
void table_deinit(struct table *table);

/* The next cell, empty, to be filled by the caller before the next one. */
struct text *table_add(struct table *table);

/* How wide each column is on a terminal of this width; returns how many there
 * is room for. */
size_t table_fit(const struct table *table, size_t width,
                 size_t widths[TABLE_COLUMNS_MAX]);

/* Append a row as a line without its end, or the titles. */
void table_show_row(const struct table *table, const size_t *widths,
                    size_t count, size_t row, struct text *out);
void table_show_titles(const struct table *table, const size_t *widths,
                       size_t count, struct text *out);

#endif /* HOLT_CLIENT_TABLE_H */

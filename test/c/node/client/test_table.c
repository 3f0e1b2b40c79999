/* SPDX-License-Identifier: Apache-2.0 */
/* Columns on terminals of any width. */
#include <string.h>

#include <CUnit/CUnit.h>

#include "table.h"
#include "width.h"

#define JAPAN "\xe6\x97\xa5\xe6\x9c\xac"
#define CUT "\xe2\x80\xa6"

static const struct table_column columns[] = {
  { .title = "NAME", .cut = true },
  { .title = "STATE" },
  { .title = "ROWS", .right = true },
};

static void
widths_of_text(void)
{
  size_t width;
  CU_ASSERT_EQUAL(width_of("", 0), 0);
  CU_ASSERT_EQUAL(width_of("node", 4), 4);
  CU_ASSERT_EQUAL(width_of(JAPAN, 6), 4);
  CU_ASSERT_EQUAL(width_of("e\xcc\x81", 3), 1);
  CU_ASSERT_EQUAL(width_of("\xff\xc3", 2), 2);
  /* Half a character does not fit. */
  CU_ASSERT_EQUAL(width_cut(JAPAN, 6, 3, &width), 3);
  CU_ASSERT_EQUAL(width, 2);
  CU_ASSERT_EQUAL(width_cut(JAPAN, 6, 0, &width), 0);
}

static void
put(struct table *table, const char *name, const char *state, const char *rows)
{
  text_puts(table_add(table), name);
  text_puts(table_add(table), state);
  text_puts(table_add(table), rows);
}

/* The titles and the first row, as they are on a terminal of this width. */
static void
check(const struct table *table, size_t width, const char *titles,
      const char *row)
{
  size_t widths[TABLE_COLUMNS_MAX];
  struct text line = { .bytes = NULL };
  const size_t count = table_fit(table, width, widths);
  table_show_titles(table, widths, count, &line);
  CU_ASSERT_STRING_EQUAL(line.bytes, titles);
  text_deinit(&line);
  table_show_row(table, widths, count, 0, &line);
  CU_ASSERT_STRING_EQUAL(line.bytes, row);
  CU_ASSERT(width_of(line.bytes, line.size) <= width);
  text_deinit(&line);
}

static void
columns_give_way(void)
{
  struct table table;
  table_init(&table, columns, 3);
  put(&table, "a_name_of_23_characters", "up", "1,000");
  put(&table, "short", "absent", "7");
  check(&table, 80, "NAME                     STATE    ROWS",
        "a_name_of_23_characters  up      1,000");
  check(&table, 38, "NAME                     STATE    ROWS",
        "a_name_of_23_characters  up      1,000");
  check(&table, 37, "NAME                    STATE    ROWS",
        "a_name_of_23_characte" CUT "  up      1,000");
  check(&table, 31, "NAME              STATE    ROWS",
        "a_name_of_23_ch" CUT "  up      1,000");
  check(&table, 30, "NAME                    STATE ",
        "a_name_of_23_characte" CUT "  up    ");
  check(&table, 10, "NAME      ", "a_name_of" CUT);
  check(&table, 1, CUT, CUT);
  table_deinit(&table);
}

/* Columns stand below each other though characters are of two. */
static void
wide_characters_keep_the_line(void)
{
  struct table table;
  table_init(&table, columns, 3);
  put(&table, JAPAN, "up", "1");
  put(&table, "abcdef", "up", "1");
  check(&table, 80, "NAME    STATE  ROWS", JAPAN "    up        1");
  check(&table, 3, "NA" CUT, "\xe6\x97\xa5" CUT);
  check(&table, 2, "N" CUT, CUT " ");
  table_deinit(&table);
}

static void
nothing_is_a_table(void)
{
  size_t widths[TABLE_COLUMNS_MAX];
  struct table table;
  table_init(&table, columns, 3);
  CU_ASSERT_EQUAL(table_fit(&table, 80, widths), 3);
  CU_ASSERT_EQUAL(widths[0], 4);
  table_deinit(&table);
}

void test_table_suite(void);

void
test_table_suite(void)
{
  CU_pSuite suite = CU_add_suite("table", NULL, NULL);
  CU_ADD_TEST(suite, widths_of_text);
  CU_ADD_TEST(suite, columns_give_way);
  CU_ADD_TEST(suite, wide_characters_keep_the_line);
  CU_ADD_TEST(suite, nothing_is_a_table);
}

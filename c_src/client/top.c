/* SPDX-License-Identifier: Apache-2.0 */
/* Top: what each member does, looked at anew and anew. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "answer.h"
#include "json.h"
#include "look.h"
#include "run.h"
#include "screen.h"
#include "table.h"
#include "width.h"

/* A daemon that is away is called again so often, and for so long. */
#define AGAIN_MS 1000u

static bool
asks_for_all(const struct client *client)
{
  return client->arguments_count == 0;
}

/* Scripts rely on a line for each part. */
static bool
is_plain(const struct client *client)
{
  return client->once || client->json || !screen_is_there();
}

/* The answer becomes the look, and what that was before is gone. */
static void
take_look(struct look *look, const struct client *client,
          const struct holt_etf_reader *answer)
{
  struct look now = { .rows = NULL };
  look_read(&now, client, answer, asks_for_all(client), ask_now_ms());
  if (asks_for_all(client) && !client->all && !is_plain(client)) {
    look_fold(&now);
  }
  look_compare(&now, look);
  look_deinit(look);
  *look = now;
}

/*--------------------------------------------------------------------
 * Lines, and JSON */

static void
tell_lines(const struct look *look)
{
  puts("instance\tmember\tstate\trows\trate\tlag\tin_flight_bytes\t"
       "memory_bytes");
  for (size_t i = 0; i < look->count; i++) {
    const struct look_row *const row = &look->rows[i];
    struct text names = { .bytes = NULL };
    syntax_show_atom((const uint8_t *)row->instance.bytes, row->instance.size,
                     &names);
    text_puts(&names, "\t{");
    syntax_show_atom((const uint8_t *)row->name.bytes, row->name.size, &names);
    text_puts(&names, ",");
    syntax_show_atom((const uint8_t *)row->node.bytes, row->node.size, &names);
    printf("%s}\t%s\t%" PRIu64 "\t", names.bytes, row->state, row->rows);
    printf(row->has_rate ? "%.1f" : "undefined", row->rate);
    printf("\t%" PRIu64 "\t%" PRIu64 "\t", row->lag, row->in_flight_bytes);
    printf(row->has_memory ? "%" PRIu64 "\n" : "undefined\n",
           row->memory_bytes);
    text_deinit(&names);
  }
}

static json_t *
json_of_text(const struct text *text)
{
  return json_stringn(text->bytes, text->size);
}

static json_t *
json_of_look_row(const struct look_row *row)
{
  return json_pack("{s:o,s:[o,o],s:s,s:I,s:o,s:I,s:I,s:o}", "instance",
                   json_of_text(&row->instance), "member",
                   json_of_text(&row->name), json_of_text(&row->node), "state",
                   row->state, "rows", (json_int_t)row->rows, "rate",
                   row->has_rate ? json_real(row->rate) : json_null(), "lag",
                   (json_int_t)row->lag, "in_flight_bytes",
                   (json_int_t)row->in_flight_bytes, "memory_bytes",
                   row->has_memory ? json_integer((json_int_t)row->memory_bytes)
                                   : json_null());
}

static void
tell_look(const struct client *client, const struct look *look)
{
  if (client->json) {
    json_t *const array = json_array();
    for (size_t i = 0; i < look->count; i++) {
      client_must(
        json_array_append_new(array, json_of_look_row(&look->rows[i])) == 0);
    }
    tell_json(array);
  } else {
    tell_lines(look);
  }
  if (fflush(stdout) != 0) {
    client_fail(EXIT_FAILURE, "cannot write to standard output");
  }
}

/* Answer ticks until it is so late. */
static void
rest(struct client *client, uint64_t until_ms)
{
  struct holt_etf_reader ignored;
  const char *why = "";
  enum ask_heard heard;
  do {
    heard = ask_next(&client->ask, until_ms, &ignored, &why);
  } while (heard != ASK_NOTHING && heard != ASK_LOST);
  if (heard == ASK_LOST) {
    client_fail(EXIT_UNREACHABLE, "%s: %s", client->node, why);
  }
}

/* The first look has no rates: it is only there for the next one. */
static int
tell_looks(struct client *client)
{
  struct look look = { .rows = NULL };
  uint64_t next_ms = ask_now_ms();
  for (unsigned looks = 0; looks < 2 || !client->once; looks++) {
    rest(client, next_ms);
    next_ms = ask_now_ms() + client->interval_ms;
    client_begin_info(client);
    const struct holt_etf_reader answer = client_call(client);
    take_look(&look, client, &answer);
    if (looks > 0) {
      fputs(looks > 1 && !client->json ? "\n" : "", stdout);
      tell_look(client, &look);
    }
  }
  look_deinit(&look);
  return EXIT_FOUND;
}

/*--------------------------------------------------------------------
 * A table that is drawn anew */

#define BOLD "\033[1m"
#define REVERSE "\033[7m"
#define PLAIN "\033[m"

static const struct table_column columns[] = {
  { .title = "INSTANCE", .cut = true },
  { .title = "MEMBER", .cut = true },
  { .title = "STATE" },
  { .title = "ROWS", .right = true },
  { .title = "RATE/S", .right = true },
  { .title = "LAG", .right = true },
  { .title = "IN FLIGHT", .right = true },
  { .title = "MEMORY", .right = true },
};

struct top {
  struct client *client;
  struct look look;
  const char *trouble; /* Why nothing is seen; or NULL. */
  bool connected;
  bool asked;       /* And not answered yet. */
  uint64_t next_ms; /* Then something is to be done. */
  size_t first;     /* The row at the top, */
  size_t room;      /* and how many there is room for. */
};

/* 1,234,567 */
static void
put_number(struct text *out, uint64_t number)
{
  char digits[24];
  const int count = snprintf(digits, sizeof digits, "%" PRIu64, number);
  for (int i = 0; i < count; i++) {
    text_puts(out, i > 0 && (count - i) % 3 == 0 ? "," : "");
    text_put(out, &digits[i], 1);
  }
}

static void
put_bytes(struct text *out, uint64_t bytes)
{
  static const char *const units[] = { "B", "KiB", "MiB", "GiB", "TiB" };
  char text[32];
  double size = (double)bytes;
  size_t unit = 0;
  for (; size >= 1000 && unit + 1 < sizeof units / sizeof units[0]; unit++) {
    size /= 1024;
  }
  (void)snprintf(text, sizeof text, unit == 0 || size >= 100 ? "%.0f" : "%.1f",
                 size);
  text_puts(out, text);
  text_puts(out, " ");
  text_puts(out, units[unit]);
}

static void
put_name(struct text *out, const struct text *name)
{
  syntax_show_name((const uint8_t *)name->bytes, name->size, out);
}

/* A member has the name of the instance, as a rule. */
static void
put_row(struct table *table, const struct look_row *row)
{
  put_name(table_add(table), &row->instance);
  struct text *const member = table_add(table);
  put_name(member, &row->node);
  if (text_compare(&row->name, &row->instance) != 0) {
    text_puts(member, " ");
    put_name(member, &row->name);
  }
  text_puts(table_add(table), row->state);
  put_number(table_add(table), row->rows);
  struct text *const rate = table_add(table);
  if (row->has_rate) {
    put_number(rate, (uint64_t)(row->rate + 0.5));
  }
  put_number(table_add(table), row->lag);
  put_bytes(table_add(table), row->in_flight_bytes);
  struct text *const memory = table_add(table);
  if (row->has_memory) {
    put_bytes(memory, row->memory_bytes);
  }
}

/* What may be longer than a line is cut; marks steer the terminal. */
static void
put_line(struct text *out, const char *marks, const struct text *line,
         size_t width)
{
  size_t ignored;
  text_puts(out, marks);
  text_put(out, line->bytes,
           width_cut(line->bytes, line->size, width, &ignored));
  text_puts(out, PLAIN "\n");
}

/* 14:05:07  holtd@db1: the connection was lost */
static void
put_head(struct text *out, const struct top *top, size_t width)
{
  const char *const node = top->client->node;
  const time_t now = time(NULL);
  char clock[16];
  struct tm local;
  struct text head = { .bytes = NULL };
  (void)strftime(clock, sizeof clock, "%H:%M:%S  ", localtime_r(&now, &local));
  text_puts(&head, clock);
  syntax_show_name((const uint8_t *)node, strlen(node), &head);
  if (top->trouble != NULL) {
    text_puts(&head, ": ");
    text_puts(&head, top->trouble);
  }
  put_line(out, top->trouble != NULL ? REVERSE : "", &head, width);
  text_deinit(&head);
}

/* Of more rows than there is room for. */
static void
put_foot(struct text *out, const struct top *top, size_t width)
{
  char text[128];
  struct text foot = { .bytes = NULL };
  (void)snprintf(text, sizeof text,
                 "%zu to %zu of %zu; arrows and space for more, q to quit",
                 top->first + 1, top->first + top->room, top->look.count);
  text_puts(&foot, text);
  put_line(out, "", &foot, width);
  text_deinit(&foot);
}

static void
put_table(struct text *out, const struct top *top, size_t width)
{
  size_t widths[TABLE_COLUMNS_MAX];
  struct text line = { .bytes = NULL };
  struct table table;
  table_init(&table, columns, sizeof columns / sizeof columns[0]);
  for (size_t i = 0; i < top->look.count; i++) {
    put_row(&table, &top->look.rows[i]);
  }
  const size_t count = table_fit(&table, width, widths);
  table_show_titles(&table, widths, count, &line);
  put_line(out, BOLD, &line, width);
  for (size_t i = 0; i < top->room && top->first + i < top->look.count; i++) {
    table_show_row(&table, widths, count, top->first + i, out);
    text_puts(out, "\n");
  }
  text_deinit(&line);
  table_deinit(&table);
}

static void
draw(struct top *top)
{
  size_t rows;
  size_t width;
  struct text out = { .bytes = NULL };
  const size_t count = top->look.count;
  screen_size(&rows, &width);
  /* Without head and titles, and, if not all fit, the foot. */
  top->room = rows > 3 ? rows - 2 : 1;
  const bool foot = count > top->room;
  top->room -= foot && top->room > 1 ? 1 : 0;
  const size_t last = count > top->room ? count - top->room : 0;
  top->first = top->first < last ? top->first : last;
  put_head(&out, top, width);
  put_table(&out, top, width);
  if (foot) {
    put_foot(&out, top, width);
  }
  screen_draw(&out);
  text_deinit(&out);
}

/*--------------------------------------------------------------------
 * What happens */

static void
lose(struct top *top, const char *why)
{
  ask_close(&top->client->ask);
  top->connected = false;
  top->asked = false;
  top->trouble = why;
  top->next_ms = ask_now_ms() + AGAIN_MS;
}

/* Ask again; or the answer is late; or there is nobody to ask. */
static void
go_on(struct top *top)
{
  struct client *const client = top->client;
  const char *why = "";
  if (top->asked) {
    top->trouble = "it does not answer";
    top->next_ms = ask_now_ms() + AGAIN_MS;
    return;
  }
  top->connected =
    top->connected || client_connect_again(client, AGAIN_MS, &why);
  if (top->connected) {
    client_begin_info(client);
  }
  if (!top->connected || !ask_send(&client->ask, &why)) {
    lose(top, why);
    return;
  }
  top->asked = true;
  top->next_ms = ask_now_ms() + client->timeout_ms;
}

static void
hear(struct top *top)
{
  struct client *const client = top->client;
  struct holt_etf_reader answer;
  const char *why = "";
  const enum ask_heard heard =
    ask_next(&client->ask, ask_now_ms() + client->timeout_ms, &answer, &why);
  if (heard == ASK_LOST) {
    lose(top, why);
  } else if (heard == ASK_ANSWER) {
    client_check(client, &answer);
    take_look(&top->look, client, &answer);
    top->asked = false;
    top->trouble = NULL;
    top->next_ms = top->look.at_ms + client->interval_ms;
  }
}

static void
scroll(struct top *top, enum screen_event event)
{
  const size_t step =
    event == SCREEN_PAGE_UP || event == SCREEN_PAGE_DOWN ? top->room : 1;
  if (event == SCREEN_DOWN || event == SCREEN_PAGE_DOWN) {
    top->first += step; /* Too far is put right when it is drawn. */
  } else {
    top->first -= top->first < step ? top->first : step;
  }
}

static int
show_looks(struct client *client)
{
  struct top top = { .client = client, .connected = true };
  enum screen_event event = SCREEN_TIME;
  /* What is wrong from the beginning is told as by any other command. */
  client_begin_info(client);
  const struct holt_etf_reader answer = client_call(client);
  take_look(&top.look, client, &answer);
  top.next_ms = top.look.at_ms + client->interval_ms;
  screen_enter();
  while (event != SCREEN_QUIT) {
    draw(&top);
    event = screen_wait(top.connected ? client->ask.socket : -1, top.next_ms);
    if (event == SCREEN_TIME) {
      go_on(&top);
    } else if (event == SCREEN_SOCKET) {
      hear(&top);
    } else if (event != SCREEN_SIZE) {
      scroll(&top, event);
    }
  }
  screen_leave();
  look_deinit(&top.look);
  return EXIT_FOUND;
}

int
run_top(struct client *client)
{
  return is_plain(client) ? tell_looks(client) : show_looks(client);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "http/member_table.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/health.h"
#include "http/html.h"
#include "instance/child.h"

#define SCANS_PER_SLICE 16u

/* A copy, because members come and go between slices. */
struct member_row {
  char node[HOLT_ATOM_BYTES_MAX + 1];
  uint64_t actor;
  enum holt_sight sight;
  bool self;
  bool daemon;
  bool paused;
  size_t absent_s;
  size_t count;
  size_t lag;
};

/*--------------------------------------------------------------------
 * Counting */

static void
count_actor(void *user, const struct holt_actor_info *actor)
{
  size_t *const count = user;
  (void)actor;
  (*count)++;
}

static void
add_row(void *user, const struct holt_actor_info *actor)
{
  struct member_table *const table = user;
  struct member_row *const row = &table->rows[table->count++];
  *row = (struct member_row){
    .actor = actor->actor,
    .sight = actor->sight,
    .self = actor->self,
    .daemon = health_is_daemon(table->commands, actor),
    .paused = actor->paused,
    .absent_s = (size_t)(actor->absent_ms / 1000),
    .lag = (size_t)actor->behind,
  };
  if (instance_kind(table->instance) == INSTANCE_NAMES && actor->shown) {
    row->count = actor->rows;
  }
  (void)snprintf(row->node, sizeof row->node, "%.*s", actor->member.node_size,
                 (const char *)actor->member.node);
}

static bool
count_child(void *user, const struct holt_view *view)
{
  struct member_table *const table = user;
  struct holt_child child;
  struct term_slice pid;
  holt_child_of_view(instance_replica(table->instance), view, &child);
  (void)child_state(&child, &pid);
  if (pid.size == 0) {
    table->not_running += child.ended ? 0 : 1;
    return true;
  }
  for (size_t i = 0; i < table->count; i++) {
    table->rows[i].count += table->rows[i].actor == child.owner ? 1 : 0;
  }
  return true;
}

bool
member_table_step(struct member_table *table, const struct commands *commands,
                  const struct instance *instance)
{
  const struct holt_replica *const replica = instance_replica(instance);
  if (table->rows == NULL) {
    size_t count = 0;
    holt_replica_actors(replica, count_actor, &count);
    table->commands = commands;
    table->instance = instance;
    table->rows = calloc(count, sizeof *table->rows);
    if (table->rows == NULL) {
      return false;
    }
    holt_replica_actors(replica, add_row, table);
  }
  bool more = instance_kind(instance) == INSTANCE_CHILDREN;
  for (unsigned i = 0; i < SCANS_PER_SLICE && more; i++) {
    table->cursor = holt_map_scan(replica, table->cursor, count_child, table);
    more = table->cursor != 0;
  }
  return more;
}

void
member_table_deinit(struct member_table *table)
{
  free(table->rows);
  *table = (struct member_table){ .rows = NULL };
}

/*--------------------------------------------------------------------
 * Writing */

/* By name, with absent members last. */
static int
compare_rows(const void *left, const void *right)
{
  const struct member_row *const a = left;
  const struct member_row *const b = right;
  const int order =
    (a->sight == HOLT_SIGHT_ABSENT) - (b->sight == HOLT_SIGHT_ABSENT);
  return order != 0 ? order : strcmp(a->node, b->node);
}

static void
put_state(const struct member_row *row, struct term_writer *html)
{
  if (row->self) {
    html_put(html, "<td class=dim>this daemon");
  } else if (row->sight == HOLT_SIGHT_CONNECTED) {
    html_put(html, "<td class=good>present%s", row->daemon ? " (daemon)" : "");
  } else if (row->sight == HOLT_SIGHT_VOUCHED) {
    html_put(html, "<td class=warn>present (relayed)");
  } else if (row->sight == HOLT_SIGHT_SUSPECT) {
    html_put(html, "<td class=warn>suspect");
  } else {
    const bool minutes = row->absent_s >= 120;
    html_put(html, "<td class=%s>%s for %zu %s", row->paused ? "warn" : "bad",
             row->paused ? "paused" : "absent",
             minutes ? row->absent_s / 60 : row->absent_s,
             minutes ? "min" : "s");
  }
}

static void
put_number(struct term_writer *html, bool applies, size_t number)
{
  if (applies) {
    html_put(html, "<td class=number>%zu", number);
  } else {
    html_put(html, "<td class='number dim'>&ndash;");
  }
}

void
member_table_put(struct member_table *table, const char *content,
                 struct term_writer *html)
{
  if (table->rows == NULL) {
    html->error = HOLT_ERR_NOMEM;
    return;
  }
  if (table->not_running > 0) {
    html_put(html,
             "<p class=warn>Children waiting, restarting or quarantined: "
             "%zu</p>\n",
             table->not_running);
  }
  /* A map's entries belong to no node. */
  const bool counted = instance_kind(table->instance) != INSTANCE_MAP;
  html_put(html,
           "<table><thead><tr><th>Node<th>State<th class=number>%s"
           "<th class=number>Lag<tbody>",
           counted ? content : "");
  qsort(table->rows, table->count, sizeof *table->rows, compare_rows);
  for (size_t i = 0; i < table->count; i++) {
    const struct member_row *const row = &table->rows[i];
    html_put(html, "<tr><td>%s", row->node);
    put_state(row, html);
    if (counted) {
      put_number(html, !row->daemon, row->count);
    } else {
      html_put(html, "<td>");
    }
    put_number(html, !row->self && row->sight != HOLT_SIGHT_ABSENT, row->lag);
    html_put(html, "</tr>\n");
  }
  html_put(html, "</table>");
}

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
    .daemon = holt_actor_is_daemon(actor->actor) &&
              !holt_actor_is_call_only(actor->actor),
    .paused = actor->paused,
    .absent_s = (size_t)(actor->absent_ms / 1000),
    .lag = (size_t)actor->behind,
  };
  if (instance_kind(table->declared.main) == INSTANCE_NAMES && actor->shown) {
    row->count = actor->rows;
  }
  (void)snprintf(row->node, sizeof row->node, "%.*s", actor->member.node_size,
                 (const char *)actor->member.node);
}

/* The parts have actors of their own. */
static void
add_lag(void *user, const struct holt_actor_info *actor)
{
  struct member_table *const table = user;
  const struct term_slice node =
    term_slice(actor->member.node, actor->member.node_size);
  for (size_t i = 0; i < table->count; i++) {
    if (actor->sight != HOLT_SIGHT_ABSENT &&
        term_slice_is(node, table->rows[i].node)) {
      table->rows[i].lag += (size_t)actor->behind;
    }
  }
}

static bool
count_child(void *user, const struct holt_view *view)
{
  struct member_table *const table = user;
  struct holt_child child;
  struct term_slice pid;
  holt_child_of_view(instance_replica(table->declared.supervisor), view,
                     &child);
  (void)child_state(&child, &pid);
  if (pid.size == 0) {
    table->not_running++;
    return true;
  }
  for (size_t i = 0; i < table->count; i++) {
    table->rows[i].count += table->rows[i].actor == child.owner ? 1 : 0;
  }
  return true;
}

bool
member_table_step(struct member_table *table, const struct declared *declared)
{
  if (table->rows == NULL) {
    const struct holt_replica *const replica = instance_replica(declared->main);
    size_t count = 0;
    holt_replica_actors(replica, count_actor, &count);
    table->declared = *declared;
    table->rows = calloc(count, sizeof *table->rows);
    if (table->rows == NULL) {
      return false;
    }
    const struct holt_time now = instance_now(declared->main);
    holt_replica_actors_at(replica, &now, add_row, table);
    for (size_t i = 1; i < declared->parts_count; i++) {
      holt_replica_actors(instance_replica(declared->parts[i]), add_lag, table);
    }
  }
  const struct instance *const supervisor = table->declared.supervisor;
  bool more = supervisor != NULL;
  for (unsigned i = 0; i < SCANS_PER_SLICE && more; i++) {
    table->cursor = holt_map_scan(instance_replica(supervisor), table->cursor,
                                  count_child, table);
    more = table->cursor != 0;
  }
  return more;
}

size_t
member_table_absent(const struct member_table *table)
{
  size_t absent = 0;
  for (size_t i = 0; i < table->count; i++) {
    absent += table->rows[i].sight == HOLT_SIGHT_ABSENT ? 1 : 0;
  }
  return absent;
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
member_table_put(struct member_table *table, struct term_writer *html)
{
  if (table->rows == NULL) {
    html->error = HOLT_ERR_NOMEM;
    return;
  }
  if (table->not_running > 0 && table->declared.kind != DECLARED_SINGLETON) {
    html_put(html,
             "<p class=warn>Children waiting, restarting or quarantined: "
             "%zu</p>\n",
             table->not_running);
  }
  /* A map's entries belong to no node. */
  const bool counted = table->declared.kind != DECLARED_MAP;
  html_put(html,
           "<table><thead><tr><th>Node<th>State<th class=number>%s"
           "<th class=number>Lag<tbody>",
           counted ? declared_words(&table->declared)->content : "");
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

/* SPDX-License-Identifier: Apache-2.0 */
#include "look.h"

#include <stdlib.h>
#include <string.h>

#include "answer.h"

/*--------------------------------------------------------------------
 * Reading */

static uint64_t
number_of(const struct client *client, const struct holt_etf_reader *map,
          const char *key)
{
  struct holt_etf_reader value = answer_field(client, map, key);
  return answer_number(client, &value);
}

static bool
has(const struct client *client, const struct holt_etf_reader *map,
    const char *key, const char *atom)
{
  struct holt_etf_reader value = answer_field(client, map, key);
  return answer_is_atom(&value, atom);
}

static void
read_name(const struct client *client, struct holt_etf_reader *reader,
          struct text *name)
{
  struct holt_etf_token token;
  if (holt_etf_next(reader, &token) != 0 || token.type != HOLT_ETF_ATOM) {
    answer_unexpected(client);
  }
  text_put(name, (const char *)token.bytes, token.size);
}

/* {Name, Node} */
static void
read_member(const struct client *client, const struct holt_etf_reader *map,
            struct text *name, struct text *node)
{
  struct holt_etf_reader member = answer_field(client, map, "member");
  answer_tuple(client, &member, 2);
  read_name(client, &member, name);
  read_name(client, &member, node);
}

static const char *
state_of(const struct client *client, const struct holt_etf_reader *actor)
{
  static const char *const not_here[] = { "suspect", "absent" };
  if (has(client, actor, "paused", "true")) {
    return "paused";
  }
  for (size_t i = 0; i < sizeof not_here / sizeof not_here[0]; i++) {
    if (has(client, actor, "sight", not_here[i])) {
      return not_here[i];
    }
  }
  if (has(client, actor, "repairing", "true")) {
    return "repairing";
  }
  return has(client, actor, "sight", "vouched") ? "vouched" : "present";
}

static struct look_row *
add(struct look *look)
{
  if (look->count == look->capacity) {
    look->capacity = look->capacity * 2 + 16;
    look->rows = realloc(look->rows, look->capacity * sizeof look->rows[0]);
    client_must(look->rows != NULL);
  }
  struct look_row *const row = &look->rows[look->count++];
  *row = (struct look_row){ .state = "" };
  return row;
}

static void
read_actor(struct look *look, const struct client *client,
           const struct holt_etf_reader *info,
           const struct holt_etf_reader *actor)
{
  struct look_row *const row = add(look);
  struct holt_etf_reader name = answer_field(client, info, "name");
  read_name(client, &name, &row->instance);
  if (answer_find(info, "declared", &name)) {
    read_name(client, &name, &row->declared);
    row->is_part = has(client, info, "kind", "part");
  }
  read_member(client, actor, &row->name, &row->node);
  row->actor = number_of(client, actor, "actor");
  row->state = state_of(client, actor);
  row->rows = number_of(client, actor, "rows");
  row->cursor = number_of(client, actor, "cursor");
  row->lag = number_of(client, actor, "behind");
  row->has_memory = has(client, actor, "sight", "self");
  if (row->has_memory) {
    row->memory_bytes = number_of(client, info, "memory_bytes");
  }
}

/* What is on its way to a member, of which there is a row from `first' on. */
static void
read_peer(struct look *look, const struct client *client,
          const struct holt_etf_reader *peer, size_t first)
{
  struct text name = { .bytes = NULL };
  struct text node = { .bytes = NULL };
  read_member(client, peer, &name, &node);
  for (size_t i = first; i < look->count; i++) {
    struct look_row *const row = &look->rows[i];
    if (text_compare(&row->name, &name) == 0 &&
        text_compare(&row->node, &node) == 0) {
      row->in_flight_bytes = number_of(client, peer, "in_flight_bytes");
    }
  }
  text_deinit(&name);
  text_deinit(&node);
}

/* A map, as of {info, Inst}. */
static void
read_instance(struct look *look, const struct client *client,
              const struct holt_etf_reader *info)
{
  const size_t first = look->count;
  struct holt_etf_reader actors = answer_field(client, info, "actors");
  struct holt_etf_reader peers = answer_field(client, info, "peers");
  for (uint32_t left = answer_list(client, &actors); left > 0; left--) {
    read_actor(look, client, info, &actors);
    (void)holt_etf_skip(&actors);
  }
  for (uint32_t left = answer_list(client, &peers); left > 0; left--) {
    read_peer(look, client, &peers, first);
    (void)holt_etf_skip(&peers);
  }
}

/*--------------------------------------------------------------------
 * Order */

/* By instance, node and name; lives of one member by actor. */
static int
compare(const void *left_row, const void *right_row)
{
  const struct look_row *const left = left_row;
  const struct look_row *const right = right_row;
  int order = text_compare(&left->instance, &right->instance);
  order = order != 0 ? order : text_compare(&left->node, &right->node);
  order = order != 0 ? order : text_compare(&left->name, &right->name);
  return order != 0                   ? order
         : left->actor > right->actor ? 1
         : left->actor < right->actor ? -1
                                      : 0;
}

void
look_read(struct look *look, const struct client *client,
          const struct holt_etf_reader *answer, bool whole, uint64_t at_ms)
{
  look->at_ms = at_ms;
  if (whole) {
    struct holt_etf_reader infos = answer_field(client, answer, "instances");
    for (uint32_t left = answer_map(client, &infos); left > 0; left--) {
      (void)holt_etf_skip(&infos);
      read_instance(look, client, &infos);
      (void)holt_etf_skip(&infos);
    }
  } else {
    read_instance(look, client, answer);
  }
  if (look->count > 0) {
    qsort(look->rows, look->count, sizeof look->rows[0], compare);
  }
}

static void
row_deinit(struct look_row *row)
{
  text_deinit(&row->instance);
  text_deinit(&row->declared);
  text_deinit(&row->name);
  text_deinit(&row->node);
}

static void
add_part(struct look *look, const struct look_row *part)
{
  for (size_t i = 0; i < look->count; i++) {
    struct look_row *const row = &look->rows[i];
    if (!row->is_part && text_compare(&row->instance, &part->declared) == 0 &&
        text_compare(&row->node, &part->node) == 0) {
      row->cursor += part->cursor;
      row->lag += part->lag;
      row->in_flight_bytes += part->in_flight_bytes;
      row->memory_bytes += part->memory_bytes;
      return;
    }
  }
}

static void
rename_as_declared(struct look_row *row)
{
  if (text_compare(&row->name, &row->instance) == 0) {
    row->name.size = 0;
    text_put(&row->name, row->declared.bytes, row->declared.size);
  }
  row->instance.size = 0;
  text_put(&row->instance, row->declared.bytes, row->declared.size);
}

void
look_fold(struct look *look)
{
  for (size_t i = 0; i < look->count; i++) {
    if (look->rows[i].is_part) {
      add_part(look, &look->rows[i]);
    }
  }
  size_t kept = 0;
  for (size_t i = 0; i < look->count; i++) {
    struct look_row *const row = &look->rows[i];
    if (row->is_part) {
      row_deinit(row);
      continue;
    }
    if (row->declared.size > 0) {
      rename_as_declared(row);
    }
    look->rows[kept++] = *row;
  }
  look->count = kept;
  if (kept > 0) {
    qsort(look->rows, kept, sizeof look->rows[0], compare);
  }
}

void
look_compare(struct look *look, const struct look *before)
{
  if (before->count == 0 || look->at_ms <= before->at_ms) {
    return;
  }
  for (size_t i = 0; i < look->count; i++) {
    struct look_row *const row = &look->rows[i];
    const struct look_row *const was = bsearch(row, before->rows, before->count,
                                               sizeof before->rows[0], compare);
    row->has_rate = was != NULL && row->cursor >= was->cursor;
    if (row->has_rate) {
      row->rate = (double)(row->cursor - was->cursor) * 1000 /
                  (double)(look->at_ms - before->at_ms);
    }
  }
}

void
look_deinit(struct look *look)
{
  for (size_t i = 0; i < look->count; i++) {
    row_deinit(&look->rows[i]);
  }
  free(look->rows);
  *look = (struct look){ .rows = NULL };
}

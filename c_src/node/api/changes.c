/* SPDX-License-Identifier: Apache-2.0 */
#include "api/changes.h"

#include <string.h>

#include "api/lookup.h"

/* What is kept for writing the next one. */
#define WRITER_BYTES_KEPT 65536u

/*--------------------------------------------------------------------
 * Terms */

struct change_words {
  const char *registered;
  const char *updated;
  const char *unregistered;
  const char *key;
  const char *value;
};

static const struct change_words of_names = { "registered", "updated",
                                              "unregistered", "key", "value" };
static const struct change_words of_groups = { "joined", "updated", "left",
                                               "group", "meta" };
static const struct change_words of_maps = { "put", "put", "deleted", "key",
                                             "value" };

static const char *
type_name(const struct change_words *words, enum holt_change_type type)
{
  switch (type) {
  case HOLT_CHANGE_REGISTERED:
    return words->registered;
  case HOLT_CHANGE_UPDATED:
    return words->updated;
  case HOLT_CHANGE_UNREGISTERED:
    return words->unregistered;
  case HOLT_CHANGE_MEMBER_UP:
    return "member_up";
  case HOLT_CHANGE_MEMBER_DOWN:
    break;
  }
  return "member_down";
}

static const char *
reason_name(enum holt_reason reason)
{
  switch (reason) {
  case HOLT_REASON_USER:
    return "user";
  case HOLT_REASON_DOWN:
    return "down";
  case HOLT_REASON_CONFLICT:
    return "conflict";
  case HOLT_REASON_GIVEN_AWAY:
    return "given_away";
  case HOLT_REASON_MEMBER:
    return "member";
  case HOLT_REASON_UNKNOWN:
    break;
  }
  return "unknown";
}

static void
put_member(struct term_writer *writer, const struct holt_change *change)
{
  const struct holt_member *const member = &change->member;
  term_put_map(writer, 3);
  term_put_atom(writer, "type");
  term_put_atom(writer, type_name(&of_names, change->type));
  term_put_atom(writer, "member");
  term_put_tuple(writer, 2);
  term_put_atom_bytes(writer, member->name, member->name_size);
  term_put_atom_bytes(writer, member->node, member->node_size);
  term_put_atom(writer, "count");
  term_put_uint(writer, change->count);
}

/* Of an entry of a map: it has a value, or had one, or both. */
static void
put_entry(struct changes *changes, const struct holt_change *change,
          const struct holt_view *view, size_t *key_at)
{
  struct term_writer *const writer = &changes->writer;
  const bool has = change->type != HOLT_CHANGE_UNREGISTERED;
  term_put_map(writer, 2u + (has ? 1u : 0u) + (change->had ? 1u : 0u));
  term_put_atom(writer, "type");
  term_put_atom(writer, type_name(&of_maps, change->type));
  term_put_atom(writer, "key");
  *key_at = writer->size;
  term_put_raw(writer, view->key, view->key_size);
  if (has) {
    term_put_atom(writer, "value");
    lookup_put_value(writer, view);
  }
  if (change->had) {
    term_put_atom(writer, "previous");
    lookup_put_value(writer, &change->before);
  }
}

/* Of a key; *key_at is where that begins. */
static void
put_named(struct changes *changes, const struct holt_change *change,
          const struct holt_view *view, size_t *key_at)
{
  struct term_writer *const writer = &changes->writer;
  const struct change_words *const words = changes->words;
  term_put_map(writer, 6);
  term_put_atom(writer, "type");
  term_put_atom(writer, type_name(words, change->type));
  term_put_atom(writer, words->key);
  *key_at = writer->size;
  term_put_raw(writer, view->key, view->key_size);
  term_put_atom(writer, "pid");
  view_put_pid(writer, view);
  term_put_atom(writer, words->value);
  lookup_put_value(writer, view);
  term_put_atom(writer, "previous");
  if (change->had) {
    lookup_put(writer, &change->before);
  } else {
    term_put_atom(writer, "undefined");
  }
  term_put_atom(writer, "reason");
  term_put_atom(writer, reason_name(change->reason));
}

/*--------------------------------------------------------------------
 * The log */

static struct change **
place_of(const struct changes *changes, uint64_t number)
{
  return &changes->ring[number % CHANGES_MAX];
}

static void
drop_first(struct changes *changes)
{
  struct change **const place = place_of(changes, changes->first++);
  const size_t size = sizeof **place + (*place)->size;
  changes->bytes -= size;
  holt_mem_free(changes->mem, *place, size);
  *place = NULL;
}

/* The change that the writer holds; NULL: no memory for it. */
static struct change *
copy(const struct changes *changes, size_t key_at, size_t key_size)
{
  const struct term_writer *const writer = &changes->writer;
  if (writer->error != 0) {
    return NULL;
  }
  struct change *const change =
    holt_mem_alloc(changes->mem, sizeof *change + writer->size);
  if (change != NULL) {
    change->size = writer->size;
    change->key_at = key_at;
    change->key_size = key_size;
    memcpy(change->term, writer->data, writer->size);
  }
  return change;
}

static void
on_change(void *user, const struct holt_change *told)
{
  struct changes *const changes = user;
  struct term_writer *const writer = &changes->writer;
  const struct holt_view *const view =
    told->type == HOLT_CHANGE_UNREGISTERED ? &told->before : &told->now;
  const bool named = view->key != NULL;
  size_t key_at = 0;
  term_writer_clear(writer);
  if (named && changes->words == &of_maps) {
    put_entry(changes, told, view, &key_at);
  } else if (named) {
    put_named(changes, told, view, &key_at);
  } else {
    put_member(writer, told);
  }
  struct change *const change =
    copy(changes, key_at, named ? view->key_size : 0);
  if (writer->capacity > WRITER_BYTES_KEPT || writer->error != 0) {
    term_writer_deinit(writer);
  }
  const size_t size = change != NULL ? sizeof *change + change->size : 0;
  while (changes->first < changes->next &&
         (change == NULL || changes->next - changes->first == CHANGES_MAX ||
          changes->bytes + size > CHANGES_BYTES_MAX)) {
    drop_first(changes);
  }
  if (change != NULL) {
    *place_of(changes, changes->next) = change;
    changes->bytes += size;
  } else {
    changes->first++;
  }
  changes->next++;
  changes->news(changes->user);
}

int
changes_init(struct changes *changes, struct instance *instance,
             struct holt_mem *mem, void (*news)(void *user), void *user)
{
  *changes = (struct changes){ .mem = mem,
                               .first = 1,
                               .next = 1,
                               .news = news,
                               .user = user };
  changes->ring = holt_mem_zalloc(mem, CHANGES_MAX * sizeof(struct change *));
  if (changes->ring == NULL) {
    return HOLT_ERR_NOMEM;
  }
  term_writer_init(&changes->writer, mem, 0);
  changes_bind(changes, instance);
  return 0;
}

void
changes_bind(struct changes *changes, struct instance *instance)
{
  const bool map = instance_kind(instance) == INSTANCE_MAP;
  const bool groups = instance_is_group(instance);
  changes->instance = instance;
  changes->words = map ? &of_maps : groups ? &of_groups : &of_names;
  if (instance_kind(instance) != INSTANCE_CHILDREN) {
    changes_resume(changes);
  }
}

void
changes_pause(struct changes *changes)
{
  instance_subscribe(changes->instance, INSTANCE_SUBSCRIBER_API, NULL, NULL);
}

void
changes_resume(struct changes *changes)
{
  instance_subscribe(changes->instance, INSTANCE_SUBSCRIBER_API, on_change,
                     changes);
}

bool
changes_forget(struct changes *changes, uint64_t before, size_t count)
{
  for (; count > 0 && changes->first < before; count--) {
    drop_first(changes);
  }
  return changes->first >= before;
}

void
changes_deinit(struct changes *changes)
{
  changes_pause(changes);
  (void)changes_forget(changes, changes->next, CHANGES_MAX);
  term_writer_deinit(&changes->writer);
  holt_mem_free(changes->mem, changes->ring,
                CHANGES_MAX * sizeof(struct change *));
}

const struct change *
changes_at(const struct changes *changes, uint64_t number)
{
  return *place_of(changes, number);
}

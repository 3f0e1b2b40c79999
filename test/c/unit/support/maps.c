/* SPDX-License-Identifier: Apache-2.0 */
#include "support/maps.h"

#include <stdio.h>
#include <string.h>

#include <CUnit/CUnit.h>

#include "replica.h"

void
maps_init(struct maps *maps, unsigned ends)
{
  pair_begin(&maps->pair, &maps->heap, HOLT_POLICY_MAP, ends, ends);
}

void
maps_init_apart(struct maps *maps, unsigned ends)
{
  pair_begin(&maps->pair, &maps->heap, HOLT_POLICY_MAP, ends, 0);
  for (unsigned at = 0; at < ends; at++) {
    maps->pair.replica[at]->tuning.message_bytes_max = 200;
  }
}

void
maps_deinit(struct maps *maps)
{
  pair_end(&maps->pair, &maps->heap);
}

#define TERM_HEAD 6u

const char *
maps_text(const struct holt_view *view)
{
  static char text[64];
  const size_t head = view->value_size == 0 ? 0 : TERM_HEAD;
  memcpy(text, view->value + head, view->value_size - head);
  text[view->value_size - head] = '\0';
  return text;
}

int
maps_put(struct maps *maps, unsigned at, const char *text, const char *value)
{
  uint8_t key[64];
  const size_t size = pair_key(text, key);
  /* As term_to_binary/1 writes it, but for the empty one. */
  uint8_t term[64] = { 131, 109 };
  term[5] = (uint8_t)strlen(value);
  memcpy(term + TERM_HEAD, value, strlen(value));
  const struct holt_time now = pair_time(&maps->pair, at);
  return holt_map_put(maps->pair.replica[at], &now, key, size, term,
                      term[5] == 0 ? 0 : TERM_HEAD + strlen(value));
}

int
maps_delete(struct maps *maps, unsigned at, const char *text)
{
  uint8_t key[64];
  const size_t size = pair_key(text, key);
  const struct holt_time now = pair_time(&maps->pair, at);
  return holt_map_delete(maps->pair.replica[at], &now, key, size);
}

/* What one end reads, NULL: nothing. */
static const char *
get(struct maps *maps, unsigned at, const char *text)
{
  uint8_t key[64];
  const size_t size = pair_key(text, key);
  struct holt_view view;
  if (!holt_map_get(maps->pair.replica[at], key, size, &view)) {
    return NULL;
  }
  CU_ASSERT_EQUAL(view.key_size, size);
  CU_ASSERT_EQUAL(memcmp(view.key, key, size), 0);
  return maps_text(&view);
}

bool
maps_reads(struct maps *maps, unsigned at, const char *text, const char *value)
{
  const char *const is = get(maps, at, text);
  return is == NULL || value == NULL ? is == value : strcmp(is, value) == 0;
}

bool
maps_all_read(struct maps *maps, const char *text, const char *value)
{
  bool all = true;
  for (unsigned at = 0; at < maps->pair.ends; at++) {
    all = all &&
          (maps->pair.replica[at] == NULL || maps_reads(maps, at, text, value));
  }
  return all;
}

void
maps_write_range(struct maps *maps, unsigned at, unsigned from, unsigned to,
                 const char *value)
{
  for (unsigned i = from; i < to; i++) {
    char key[16];
    (void)snprintf(key, sizeof key, "k%u", i);
    CU_ASSERT_EQUAL(value != NULL ? maps_put(maps, at, key, value)
                                  : maps_delete(maps, at, key),
                    0);
  }
}

unsigned
maps_count_range(struct maps *maps, unsigned at, unsigned from, unsigned to,
                 const char *value)
{
  unsigned count = 0;
  for (unsigned i = from; i < to; i++) {
    char key[16];
    (void)snprintf(key, sizeof key, "k%u", i);
    count += maps_reads(maps, at, key, value) ? 1 : 0;
  }
  return count;
}

size_t
maps_stored(const struct maps *maps, unsigned at)
{
  const struct holt_entries *const entries =
    holt_entries_of(maps->pair.replica[at]);
  size_t count = 0;
  for (uint32_t origin = 1; origin <= entries->context.count; origin++) {
    for (uint32_t ref = holt_origin_at(&entries->context, origin)->first;
         ref != 0; ref = holt_entry_at(entries, ref)->next) {
      count++;
    }
  }
  return count;
}

bool
maps_converged(const struct maps *maps, size_t keys)
{
  const struct holt_replica *first = NULL;
  for (unsigned at = 0; at < maps->pair.ends; at++) {
    const struct holt_replica *const replica = maps->pair.replica[at];
    first = first == NULL ? replica : first;
    if (replica != NULL &&
        (holt_map_count(replica) != keys || maps_stored(maps, at) != keys ||
         holt_map_digest(replica) != holt_map_digest(first))) {
      return false;
    }
  }
  return true;
}

static void
count_change(void *user, const struct holt_change *change)
{
  struct maps_changes *const changes = user;
  changes->added += change->type == HOLT_CHANGE_REGISTERED ? 1 : 0;
  changes->updated += change->type == HOLT_CHANGE_UPDATED ? 1 : 0;
  changes->removed += change->type == HOLT_CHANGE_UNREGISTERED ? 1 : 0;
}

void
maps_watch(struct maps *maps, unsigned at, struct maps_changes *changes)
{
  *changes = (struct maps_changes){ .added = 0 };
  holt_replica_watch(maps->pair.replica[at], count_change, changes);
}

bool
maps_lose_vectors(struct pair *pair, unsigned from, unsigned to,
                  const struct holt_effect *effect)
{
  (void)pair;
  (void)from;
  return to == 2 && effect->bytes[0] == HOLT_PACKET_VECTOR;
}

/* The node is gone, at once. */
void
maps_kill(struct maps *maps, unsigned at)
{
  for (unsigned i = 0; i < maps->pair.ends; i++) {
    if (i != at && maps->pair.replica[i] != NULL) {
      const struct holt_time now = pair_time(&maps->pair, i);
      holt_replica_peer_down(maps->pair.replica[i], maps->pair.peer[i][at],
                             HOLT_DOWN_LINK, &now);
      maps->pair.peer[i][at] = 0;
    }
  }
  holt_replica_delete(maps->pair.replica[at]);
  maps->pair.replica[at] = NULL;
  memset(maps->pair.peer[at], 0, sizeof maps->pair.peer[at]);
}

/* And is there again, as another actor. */
void
maps_restart(struct maps *maps, unsigned at, uint64_t actor)
{
  CU_ASSERT_EQUAL_FATAL(pair_replica_new(&maps->pair, at, actor), 0);
  for (unsigned i = 0; i < maps->pair.ends; i++) {
    if (i != at && maps->pair.replica[i] != NULL) {
      CU_ASSERT_EQUAL(pair_connect(&maps->pair, at, i), 0);
    }
  }
  pair_run(&maps->pair);
}

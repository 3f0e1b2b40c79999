/* SPDX-License-Identifier: Apache-2.0 */
#include "socket/lost_keys.h"

#include <holt/key.h>
#include <holt/mirror.h>

/* As long as a message waits for its target. */
#define KEPT_S 60u

struct place {
  struct lost_slot *slot;
  uint32_t fingerprint;
  uint32_t now_s;
};

static struct place
place_of(struct lost_keys *keys, const struct instance *instance,
         struct term_slice key)
{
  const uint64_t seed[2] = { (uintptr_t)instance, 0 };
  uint64_t hash[2];
  holt_key_hash(seed, key.bytes, key.size, hash);
  return (struct place){ .slot = &keys->slots[hash[0] % LOST_KEYS_SLOTS],
                         .fingerprint = (uint32_t)hash[1],
                         .now_s = (uint32_t)(uv_now(keys->loop) / 1000) };
}

static enum lost_state
state_at(struct place place)
{
  return place.slot->fingerprint == place.fingerprint ? place.slot->state
                                                      : LOST_UNUSED;
}

static bool
is_lost(enum lost_state state)
{
  return state == LOST_OPEN || state == LOST_DOWN || state == LOST_SHARED;
}

static void
set_state(struct place place, enum lost_state state)
{
  struct lost_slot *const slot = place.slot;
  if (slot->fingerprint != place.fingerprint && is_lost(slot->state) &&
      slot->kept_until_s > slot->crowded_until_s) {
    slot->crowded_until_s = slot->kept_until_s;
  }
  slot->fingerprint = place.fingerprint;
  slot->state = state;
  slot->kept_until_s = place.now_s + KEPT_S;
}

/*--------------------------------------------------------------------
 * Changes of a replica */

static void
note_rows(void *user, struct term_slice key, enum lost_state state)
{
  const struct lost_feed *const feed = user;
  /* Entities come and go in masses, and a passive one is expected anyway. */
  if (instance_settings(feed->instance)->content == SETTINGS_ENTITIES) {
    return;
  }
  const struct place place = place_of(feed->keys, feed->instance, key);
  /* Each start that fails takes the key for a moment. */
  if (state != LOST_SHARED && state_at(place) == LOST_DOWN &&
      place.now_s < place.slot->kept_until_s) {
    return;
  }
  if (state != LOST_UNUSED || state_at(place) != LOST_UNUSED) {
    set_state(place, state);
  }
}

static void
on_one(void *user, const uint8_t *key, size_t key_size,
       const struct holt_holder *holder)
{
  (void)holder;
  note_rows(user, term_slice(key, key_size), LOST_UNUSED);
}

static void
on_several(void *user, const uint8_t *key, size_t key_size)
{
  note_rows(user, term_slice(key, key_size), LOST_SHARED);
}

static void
on_nobody(void *user, const uint8_t *key, size_t key_size)
{
  note_rows(user, term_slice(key, key_size), LOST_OPEN);
}

static void
ignore_member(void *user, uint32_t member, bool is_shown)
{
  (void)user;
  (void)member;
  (void)is_shown;
}

static void
ignore_key(void *user, const uint8_t *key, size_t key_size)
{
  (void)user;
  (void)key;
  (void)key_size;
}

/* It takes a mirror, because the changes of a replica do not name the keys of a
 * member that is removed. */
void
lost_keys_follow(struct lost_feed *feed)
{
  const struct holt_mirror mirror = { .one = on_one,
                                      .several = on_several,
                                      .nobody = on_nobody,
                                      .shown = ignore_member,
                                      .soon = ignore_key,
                                      .user = feed };
  instance_mirror(feed->instance, &mirror);
}

void
lost_keys_unfollow(const struct lost_feed *feed)
{
  instance_mirror(feed->instance, NULL);
}

/*--------------------------------------------------------------------
 * Questions */

static bool
has_rows(const struct instance *instance, struct term_slice key)
{
  struct holt_explained row;
  return holt_replica_explain(instance_replica(instance), key.bytes, key.size,
                              &row, 1) > 0;
}

bool
lost_keys_has(struct lost_keys *keys, const struct instance *instance,
              struct term_slice key)
{
  const struct place place = place_of(keys, instance, key);
  if (state_at(place) != LOST_UNUSED) {
    return is_lost(state_at(place));
  }
  return place.now_s < place.slot->crowded_until_s || has_rows(instance, key);
}

bool
lost_keys_is_down(struct lost_keys *keys, const struct instance *instance,
                  struct term_slice key)
{
  return state_at(place_of(keys, instance, key)) == LOST_DOWN;
}

void
lost_keys_confirm(struct lost_keys *keys, const struct instance *instance,
                  struct term_slice key)
{
  const struct place place = place_of(keys, instance, key);
  set_state(place, state_at(place) == LOST_SHARED ? LOST_SHARED : LOST_OPEN);
}

/* A key that was never lost takes no slot. */
static void
deny(struct lost_keys *keys, const struct instance *instance,
     struct term_slice key, enum lost_state state)
{
  const struct place place = place_of(keys, instance, key);
  if (state_at(place) != LOST_SHARED && lost_keys_has(keys, instance, key)) {
    set_state(place, state);
  }
}

void
lost_keys_deny(struct lost_keys *keys, const struct instance *instance,
               struct term_slice key)
{
  deny(keys, instance, key, LOST_DENIED);
}

void
lost_keys_deny_surplus(struct lost_keys *keys, const struct instance *instance,
                       struct term_slice key)
{
  deny(keys, instance, key, LOST_DOWN);
}

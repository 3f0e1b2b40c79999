/* SPDX-License-Identifier: Apache-2.0 */
/* Guesses: values that rest on a read of a replica that has met no peer.
 *
 * Such a replica may be a whole cluster, or a newcomer that lacks the cluster's
 * entries.  It cannot tell, so it writes with a timestamp in the past:
 *
 *     defaults of metadata  <  guesses, the newest replica's first  <  puts
 *                                                              2020-01-01
 *
 * Peers merge a guess like any other entry.  A replica's own writes replace
 * each other whatever their timestamps are. */
#include "base/varint.h"
#include "map/map_state.h"

#define GUESS_STAMP_MAX (UINT64_C(1577836800000) << HOLT_CLOCK_COUNTER_BITS)

/* The keys that one report lists: so many, until they take so much. */
#define LOST_KEYS_MAX 100u
#define LOST_BYTES 8192u
#define SIZE_BYTES 4u

bool
holt_map_has_met(const struct holt_replica *replica)
{
  return replica->met;
}

static bool
is_guess(const struct holt_map_entry *winner, enum holt_basis basis)
{
  return winner == NULL ? basis == HOLT_BASIS_READ
                        : winner->stamp < GUESS_STAMP_MAX;
}

int
holt_map_put_after_read(struct holt_replica *replica,
                        const struct holt_time *now, uint64_t opened_wall_ms,
                        enum holt_basis basis, const uint8_t *key,
                        size_t key_size, const uint8_t *value,
                        size_t value_size)
{
  if (replica->met || value_size > replica->tuning.value_bytes_max) {
    return holt_map_put(replica, now, key, key_size, value, value_size);
  }
  struct holt_siblings siblings;
  holt__map_find(replica, key, key_size, &siblings);
  struct holt_payload payload = { .type = HOLT_ENTRY_VALUE,
                                  .key = key,
                                  .key_size = key_size,
                                  .value = value,
                                  .value_size = value_size };
  if (is_guess(holt__map_winner(replica, &siblings), basis)) {
    payload.stamp = GUESS_STAMP_MAX - 1 -
                    holt_earlier(opened_wall_ms, HOLT_CLOCK_WALL_MS_MAX);
    holt_map_of(replica)->guesses.stamp = payload.stamp;
  } else {
    payload.stamp =
      holt_clock_tick(&replica->clock, now->mono_ms, now->wall_ms);
  }
  return holt__map_write(replica, &siblings, &payload, NULL);
}

void
holt__guess_outranked(struct holt_replica *replica,
                      const struct holt_map_entry *entry)
{
  struct holt_guesses *const guesses = &holt_map_of(replica)->guesses;
  if (entry->stamp != guesses->stamp) {
    return;
  }
  guesses->lost++;
  if (guesses->lost <= LOST_KEYS_MAX && guesses->keys.size < LOST_BYTES &&
      holt_buf_reserve(&guesses->keys, SIZE_BYTES + entry->key_size) == 0) {
    (void)holt_buf_put_u32be(&guesses->keys, entry->key_size);
    (void)holt_buf_put(&guesses->keys, entry->bytes, entry->key_size);
  }
}

size_t
holt_map_take_lost_guesses(struct holt_replica *replica, holt_key_fn visit,
                           void *user)
{
  struct holt_guesses *const guesses = &holt_map_of(replica)->guesses;
  const size_t lost = guesses->lost;
  if (lost == 0) {
    return 0;
  }
  for (size_t at = 0; at < guesses->keys.size;) {
    const size_t size =
      (size_t)holt_be_read(guesses->keys.data + at, SIZE_BYTES);
    visit(user, guesses->keys.data + at + SIZE_BYTES, size);
    at += SIZE_BYTES + size;
  }
  holt_buf_deinit(&guesses->keys);
  guesses->lost = 0;
  return lost;
}

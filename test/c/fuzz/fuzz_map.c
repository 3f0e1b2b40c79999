/* SPDX-License-Identifier: Apache-2.0 */
/* Three replicas of a map or a supervisor.  The input is a program of writes,
 * network faults, failed allocations, and forged or corrupted map packets.
 *
 * Whatever a replica accepts, its store stays consistent, its own packets stay
 * valid, and the traffic ends.  Without a bad packet, the replicas converge. */
#include <stdio.h>
#include <stdlib.h>

#include <holt/children.h>

#include "fuzz.h"
#include "map/map_state.h"
#include "support/pair.h"

#define ENDS 3u
#define KEYS 4u
#define STEPS_MAX 48u

/* A step is an operation, an argument, and for some a piece.  With HOLD the
 * replicas do not run after it. */
enum operation {
  PUT,
  DELETE,
  FORGE,
  CORRUPT,
  DISCONNECT,
  CONNECT,
  LOSE,
  BUSY,
  WAIT,
  POLL,
  SAVE,
  FAIL,
  OPERATIONS,
  HOLD = 0x80
};

struct cluster {
  struct pair pair;
  struct heap heap;
  bool forged;
  unsigned lost;      /* A bit for each kind of map packet. */
  unsigned corrupted; /* The kind whose next packet is changed, or 0. */
  uint8_t offset;
  uint8_t mask;
  struct holt_buf *recording; /* Of end 1's packets to end 0, or NULL. */
};

static size_t
key_of(unsigned number, uint8_t key[64])
{
  const char text[] = { (char)('a' + number % KEYS), 0 };
  return pair_key(text, key);
}

static bool
count_key(void *user, const struct holt_view *view)
{
  (void)view;
  ++*(size_t *)user;
  return true;
}

static void
check_store(const struct holt_replica *replica)
{
  const struct holt_entries *const entries = holt_entries_of(replica);
  const bool merging = holt_map_is_merging(holt_map_of(replica));
  uint64_t fingerprint = 0;
  size_t indexed = 0;
  for (uint32_t origin = 1; origin <= entries->context.count; origin++) {
    uint64_t seq = 0;
    for (uint32_t ref = holt_origin_at(&entries->context, origin)->first;
         ref != 0;) {
      const struct holt_map_entry *const entry = holt_entry_at(entries, ref);
      FUZZ_CHECK(entry->origin == origin && entry->seq > seq);
      FUZZ_CHECK((entry->state == HOLT_STATE_PINNED) == (entry->pins != 0));
      FUZZ_CHECK(merging || entry->state == HOLT_STATE_LIVE ||
                 entry->pins != 0);
      if (entry->state == HOLT_STATE_LIVE ||
          entry->state == HOLT_STATE_DOOMED) {
        fingerprint += holt_dot_hash(holt_entry_dot(entries, entry));
      }
      indexed += entry->pins == 0 ? 1 : 0;
      seq = entry->seq;
      ref = entry->next;
    }
    FUZZ_CHECK(merging ||
               seq <= holt_context_last(&entries->context, origin).seq);
  }
  FUZZ_CHECK(fingerprint == entries->fingerprint &&
             indexed == entries->index.count);
  size_t keys = 0;
  uint64_t cursor = 0;
  do {
    cursor = holt_map_scan(replica, cursor, count_key, &keys);
  } while (cursor != 0);
  FUZZ_CHECK(keys == holt_map_count(replica));
}

static bool
intercept(struct pair *pair, unsigned from, unsigned to,
          const struct holt_effect *effect)
{
  struct cluster *const cluster = pair->user;
  const unsigned kind = effect->bytes[0];
  if (effect->type != HOLT_EFFECT_SEND || kind < HOLT_PACKET_MAP_DELTAS ||
      kind > HOLT_PACKET_MAP_CHUNK) {
    return false;
  }
  struct holt_message message = { .kind = (enum holt_packet_kind)kind,
                                  .body = effect->bytes,
                                  .body_size = effect->size };
  struct holt_reader reader;
  holt_reader_init(&reader, effect->bytes + 1, effect->size - 1);
  holt__map_packet_open(&message, &reader);
  FUZZ_CHECK(reader.error == 0);
  if (cluster->recording != NULL && from == 1 && to == 0) {
    holt_buf_put_u8(cluster->recording, FORGE);
    holt_buf_put_u8(cluster->recording, 0);
    fuzz_put_piece(cluster->recording, effect->bytes, effect->size);
  }
  if (kind == cluster->corrupted) {
    pair->bytes[1 + cluster->offset % (pair->size - 1)] ^= cluster->mask;
    cluster->corrupted = 0;
    cluster->forged = true;
  }
  return from == 1 &&
         (cluster->lost >> (kind - HOLT_PACKET_MAP_DELTAS) & 1) != 0;
}

/* The packet claims to be from the next end. */
static void
forge(struct cluster *cluster, unsigned at, struct fuzz_input *input)
{
  struct hex body = fuzz_piece(input);
  const unsigned from = (at + 1) % ENDS;
  if (body.size > 0 && pair_peer(&cluster->pair, at, from) != NULL) {
    body.bytes[0] =
      (uint8_t)(HOLT_PACKET_MAP_DELTAS +
                (body.bytes[0] - (unsigned)HOLT_PACKET_MAP_DELTAS) % 4);
    (void)pair_apply_from(&cluster->pair, from, at, body.bytes, body.size);
    cluster->forged = true;
  }
  hex_delete(&body);
}

static void
write_key(struct pair *pair, unsigned at, unsigned number, bool deletes)
{
  static const uint8_t value[] = { 131, 97, 5 };
  struct holt_replica *const replica = pair->replica[at];
  uint8_t key[64];
  uint64_t seq;
  const size_t size = key_of(number, key);
  if (pair->policy == HOLT_POLICY_MAP) {
    (void)(deletes ? holt_map_delete(replica, &pair->now, key, size)
                   : holt_map_put(replica, &pair->now, key, size, value,
                                  sizeof value));
  } else if (deletes) {
    (void)holt_child_end(replica, &pair->now, key, size, &seq);
  } else if (number / KEYS % 2 == 1) {
    (void)holt_child_give(replica, &pair->now, key, size, 0, &seq);
  } else {
    (void)holt_child_run(replica, &pair->now, key, size, value, sizeof value,
                         true, &seq);
  }
}

static void
poll_once(struct pair *pair, unsigned at)
{
  (void)pair_step(pair, at);
  if (pair->policy == HOLT_POLICY_CHILDREN) {
    struct holt_task task;
    holt_children_next(pair->replica[at], &pair->now, 100, &task);
  }
}

/* Begins a save, or takes it one chunk further. */
static void
save(struct holt_replica *replica, bool aborts)
{
  const uint8_t *bytes;
  size_t size;
  if (aborts || (holt_map_save_begin(replica) != 0 &&
                 holt_map_save_next(replica, &bytes, &size) != HOLT_MORE)) {
    holt_map_save_end(replica);
  }
}

static void
pass_time(struct pair *pair, uint64_t ms)
{
  pair->now.mono_ms += ms;
  pair->now.wall_ms += ms;
}

static void
step(struct cluster *cluster, struct fuzz_input *input)
{
  struct pair *const pair = &cluster->pair;
  const unsigned code = fuzz_u8(input);
  const unsigned operation = code % HOLD % OPERATIONS;
  const unsigned argument = fuzz_u8(input);
  const unsigned at = argument % ENDS;
  switch (operation) {
  case PUT:
  case DELETE:
    write_key(pair, at, argument / ENDS, operation == DELETE);
    break;
  case FORGE:
    forge(cluster, at, input);
    break;
  case CORRUPT:
    cluster->corrupted = HOLT_PACKET_MAP_DELTAS + argument % 4;
    cluster->offset = fuzz_u8(input);
    cluster->mask = fuzz_u8(input);
    break;
  case DISCONNECT:
    pair_disconnect(pair, at, (at + 1) % ENDS);
    break;
  case CONNECT:
    (void)pair_connect(pair, at, (at + 1) % ENDS);
    break;
  case LOSE:
    cluster->lost = argument;
    break;
  case BUSY:
    pair->busy_every = argument % 8;
    break;
  case WAIT:
    pass_time(pair, UINT64_C(10) * argument);
    break;
  case POLL:
    poll_once(pair, at);
    break;
  case SAVE:
    save(pair->replica[at], argument >= 128);
    break;
  default:
    cluster->heap.fail_at = cluster->heap.requests + 1 + argument;
    break;
  }
  if (code < HOLD) {
    pair_run(pair);
  }
  for (unsigned i = 0; i < ENDS; i++) {
    check_store(pair->replica[i]);
  }
}

static bool
has_converged(const struct pair *pair)
{
  const uint64_t digest = holt_map_digest(pair->replica[0]);
  return holt_map_digest(pair->replica[1]) == digest &&
         holt_map_digest(pair->replica[2]) == digest;
}

static void
heal(struct cluster *cluster)
{
  struct pair *const pair = &cluster->pair;
  cluster->lost = 0;
  cluster->corrupted = 0;
  cluster->heap.fail_at = 0;
  pair->busy_every = 0;
  FUZZ_CHECK(pair_connect_all(pair) == 0);
  for (unsigned i = 0;
       i < (cluster->forged ? 3u : 100u) && !has_converged(pair); i++) {
    pass_time(pair, 1000);
    pair_run(pair);
  }
  FUZZ_CHECK(cluster->forged || has_converged(pair));
}

/* The first byte selects the kind of instance, and small packets and slices. */
static void
run(const uint8_t *bytes, size_t size, struct holt_buf *recording)
{
  struct fuzz_input input = fuzz_input(bytes, size);
  const unsigned head = fuzz_u8(&input);
  struct cluster *const cluster = calloc(1, sizeof *cluster);
  FUZZ_CHECK(cluster != NULL);
  struct pair *const pair = &cluster->pair;
  heap_init(&cluster->heap);
  FUZZ_CHECK(
    pair_init_ends(pair, &cluster->heap.mem,
                   (head & 1) != 0 ? HOLT_POLICY_CHILDREN : HOLT_POLICY_MAP,
                   ENDS) == 0);
  for (unsigned i = 0; i < ENDS && (head & 2) != 0; i++) {
    pair->replica[i]->tuning.message_bytes_max = 100;
    pair->replica[i]->tuning.window_bytes = 100;
    pair->budget = 1;
  }
  FUZZ_CHECK(pair_connect_all(pair) == 0);
  pair_run(pair);
  pair->filter = intercept;
  pair->user = cluster;
  cluster->recording = recording;
  for (unsigned i = 0; i < STEPS_MAX && !fuzz_is_used_up(&input); i++) {
    step(cluster, &input);
  }
  heal(cluster);
  pair_deinit(pair);
  fuzz_heap_end(&cluster->heap);
  free(cluster);
}

void
fuzz_one(const uint8_t *bytes, size_t size)
{
  run(bytes, size, NULL);
}

/* A netsplit and a relay; then the same with end 1's packets replayed. */
void
fuzz_seeds(fuzz_seed seed)
{
  static const uint8_t story[][2] = {
    { PUT, 1 },    { PUT, 4 },    { DISCONNECT, 0 }, { DISCONNECT, 1 },
    { PUT, 7 },    { DELETE, 4 }, { PUT, 9 },        { CONNECT, 0 },
    { WAIT, 100 }, { WAIT, 100 }, { PUT, 10 },       { SAVE, 0 },
    { DELETE, 1 }
  };
  struct heap heap;
  heap_init(&heap);
  for (uint8_t head = 0; head < 4; head++) {
    const uint8_t muted[] = { head, LOSE, 15 };
    struct holt_buf programs[2];
    holt_buf_init(&programs[0], &heap.mem, 0);
    holt_buf_init(&programs[1], &heap.mem, 0);
    holt_buf_put_u8(&programs[0], head);
    holt_buf_put(&programs[0], story, sizeof story);
    holt_buf_put(&programs[1], muted, sizeof muted);
    run(programs[0].data, programs[0].size, &programs[1]);
    for (unsigned i = 0; i < 2; i++) {
      char name[32];
      (void)snprintf(name, sizeof name, "story-%u-%u", (unsigned)head, i);
      seed(name, programs[i].data, programs[i].size);
      holt_buf_deinit(&programs[i]);
    }
  }
  fuzz_heap_end(&heap);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Snapshot files.  Each input is read as it is, and again with a valid checksum
 * appended.  Whatever loads must survive being saved and loaded again. */
#include <string.h>

#include <openssl/sha.h>

#include <holt/children.h>

#include "fuzz.h"
#include "snapshot/format.h"

static const struct holt_time now = { .mono_ms = 1000,
                                      .wall_ms = UINT64_C(1800000000000) };

static struct holt_replica *
replica_new(struct holt_mem *mem, uint64_t policy, uint64_t actor)
{
  struct holt_config config = {
    .mem = mem,
    .member = { (const uint8_t *)"m", (const uint8_t *)"d@h", 1, 3 },
    .actor = actor,
    .creation = 1,
    .policy = policy,
  };
  holt_tuning_init(&config.tuning);
  struct holt_replica *replica = NULL;
  FUZZ_CHECK(holt_replica_new(&replica, &config, &now) == 0);
  return replica;
}

static void
replica_delete(struct holt_replica *replica)
{
  if (replica != NULL) {
    while (!holt_replica_drain(replica, 4096)) {
    }
    holt_replica_delete(replica);
  }
}

static void
seal(struct term_writer *file)
{
  uint8_t sum[SNAPSHOT_CHECKSUM_BYTES];
  FUZZ_CHECK(SHA256(file->data, file->size, sum) != NULL);
  term_put_raw(file, sum, sizeof sum);
}

static void
save(struct term_writer *file, struct holt_replica *replica, uint64_t policy)
{
  const struct snapshot_header header = { policy, "m" };
  term_writer_clear(file);
  snapshot_put_header(file, &header);
  FUZZ_CHECK(holt_map_save_begin(replica) == 0);
  int rv = HOLT_MORE;
  while (rv == HOLT_MORE) {
    struct term_slice chunk = { 0 };
    rv = holt_map_save_next(replica, &chunk.bytes, &chunk.size);
    FUZZ_CHECK(rv >= 0);
    if (chunk.size > 0) {
      snapshot_put_chunk(file, chunk);
    }
  }
  holt_map_save_end(replica);
}

/* Returns NULL if the file is refused. */
static struct holt_replica *
load(const struct term_writer *bytes, uint64_t *policy)
{
  /* The actor id is new at each start, so no file can contain it. */
  uint64_t sum[SNAPSHOT_CHECKSUM_BYTES / sizeof(uint64_t)];
  FUZZ_CHECK(SHA256(bytes->data, bytes->size, (uint8_t *)sum) != NULL);
  FILE *const file = fmemopen(bytes->data, bytes->size, "rb");
  FUZZ_CHECK(file != NULL);
  struct snapshot_reader reader;
  struct holt_replica *replica = NULL;
  if (snapshot_read_header(&reader, file)) {
    *policy = reader.header.policy;
    replica = replica_new(bytes->mem, *policy, sum[0] << 1);
    if (!snapshot_read_chunks(&reader, replica, &now)) {
      replica_delete(replica);
      replica = NULL;
    }
  }
  FUZZ_CHECK((replica == NULL) == (reader.error[0] != '\0'));
  (void)fclose(file);
  return replica;
}

static bool
check_entry(void *other, const struct holt_view *view)
{
  struct holt_view found;
  FUZZ_CHECK(holt_map_get(other, view->key, view->key_size, &found));
  FUZZ_CHECK(term_slice_equal(term_slice(view->value, view->value_size),
                              term_slice(found.value, found.value_size)));
  return true;
}

static void
check_round_trip(struct term_writer *file, struct holt_replica *replica,
                 uint64_t policy)
{
  save(file, replica, policy);
  seal(file);
  struct holt_replica *const again = load(file, &policy);
  FUZZ_CHECK(again != NULL && holt_map_count(again) == holt_map_count(replica));
  uint64_t cursor = 0;
  do {
    cursor = holt_map_scan(replica, cursor, check_entry, again);
  } while (cursor != 0);
  replica_delete(again);
  file->data[holt_map_digest(replica) % file->size] ^= 1;
  FUZZ_CHECK(load(file, &policy) == NULL);
}

void
fuzz_one(const uint8_t *bytes, size_t size)
{
  if (size == 0) {
    return;
  }
  struct heap heap;
  struct term_writer file;
  uint64_t policy = 0;
  heap_init(&heap);
  term_writer_init(&file, &heap.mem, 0);
  term_put_raw(&file, bytes, size);
  replica_delete(load(&file, &policy));
  seal(&file);
  struct holt_replica *const replica = load(&file, &policy);
  if (replica != NULL) {
    check_round_trip(&file, replica, policy);
  }
  replica_delete(replica);
  term_writer_deinit(&file);
  fuzz_heap_end(&heap);
}

void
fuzz_seeds(fuzz_seed seed)
{
  struct heap heap;
  struct term_writer file;
  heap_init(&heap);
  term_writer_init(&file, &heap.mem, 0);
  struct holt_replica *const replica =
    replica_new(&heap.mem, HOLT_POLICY_MAP, 1);
  save(&file, replica, HOLT_POLICY_MAP);
  seed("empty", file.data, file.size);
  for (uint8_t i = 0; i < 8; i++) {
    const uint8_t term[] = { 131, 97, i };
    FUZZ_CHECK(holt_map_put(replica, &now, term + 1, 2, term, sizeof term) ==
               0);
    FUZZ_CHECK(i % 3 != 0 || holt_map_delete(replica, &now, term + 1, 2) == 0);
  }
  save(&file, replica, HOLT_POLICY_MAP);
  seed("map", file.data, file.size);
  replica_delete(replica);
  term_writer_deinit(&file);
  fuzz_heap_end(&heap);
}

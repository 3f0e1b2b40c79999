/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/map_row.h"

#include <string.h>

#include "base/invariant.h"
#include "base/mutant.h"
#include "base/varint.h"

#define FLAG_VALUE 0x01u
#define FLAG_ROOT 0x02u
#define FLAG_KILLS 0x04u
#define FLAG_CLAIM 0x08u

#define ROOT_BYTES 14u
#define COUNT_BYTES 2u
#define CLAIM_BYTES 16u

/*--------------------------------------------------------------------
 * Reading */

static struct holt_root
read_root(const uint8_t *bytes)
{
  return (struct holt_root){ .actor = holt_be_read(bytes, 8),
                             .birth = holt_be_read(bytes + 8, 6) };
}

static struct holt_claim
read_claim(const uint8_t *bytes)
{
  return (struct holt_claim){ .generation = (uint32_t)holt_be_read(bytes, 4),
                              .standing = (uint32_t)holt_be_read(bytes + 4, 4),
                              .owner = holt_be_read(bytes + 8, 8) };
}

bool
holt__has_value(const uint8_t *value, size_t size)
{
  return size > 0 && (value[0] & FLAG_VALUE) != 0;
}

bool
holt__has_claim(const uint8_t *value, size_t size)
{
  return holt_is_envelope(value, size) && (value[0] & FLAG_CLAIM) != 0;
}

struct holt_claim
holt__claim_before(const uint8_t *value)
{
  return read_claim(value - CLAIM_BYTES);
}

/* How many bytes stand in front of the value, or 0: they do not fit. */
static size_t
head_read(const uint8_t *bytes, size_t size, struct holt_map_row *map_row)
{
  size_t at = 1;
  if ((bytes[0] & FLAG_ROOT) != 0) {
    if (size < at + ROOT_BYTES) {
      return 0;
    }
    map_row->root = read_root(bytes + at);
    map_row->adopted = true;
    at += ROOT_BYTES;
  }
  if ((bytes[0] & FLAG_KILLS) != 0) {
    if (size < at + COUNT_BYTES) {
      return 0;
    }
    map_row->kill_count = (size_t)holt_be_read(bytes + at, COUNT_BYTES);
    map_row->kills = bytes + at + COUNT_BYTES;
    at += COUNT_BYTES + map_row->kill_count * ROOT_BYTES;
  }
  if ((bytes[0] & FLAG_CLAIM) != 0) {
    if (size < at + CLAIM_BYTES) {
      return 0;
    }
    map_row->claim = read_claim(bytes + at);
    at += CLAIM_BYTES;
  }
  return at <= size ? at : 0;
}

static bool
is_claim(const struct holt_claim *claim)
{
  return claim->generation > 0 && (claim->standing & HOLT_CLAIM_EPOCH) > 0;
}

int
holt_envelope_check(const uint8_t *bytes, size_t size, size_t *head)
{
  struct holt_map_row map_row = { .root = { .birth = 1 } };
  const unsigned flags = size == 0 ? 0 : bytes[0];
  *head = flags == 0 ? 0 : head_read(bytes, size, &map_row);
  bool good = *head > 0 && map_row.root.birth > 0 &&
              flags <= HOLT_ENVELOPE_FLAGS &&
              ((flags & FLAG_VALUE) != 0 ||
               (size == *head && (flags & (FLAG_ROOT | FLAG_CLAIM)) == 0)) &&
              ((flags & FLAG_CLAIM) == 0 || is_claim(&map_row.claim)) &&
              map_row.kill_count <= HOLT_KILLS_MAX &&
              (map_row.kill_count > 0) == ((flags & FLAG_KILLS) != 0);
  for (size_t i = 0; good && i < map_row.kill_count; i++) {
    good = holt__map_kill(&map_row, i).birth > 0;
  }
  return good ? 0 : HOLT_ERR_MALFORMED;
}

void
holt__map_read(const struct holt_rows *rows, const struct holt_row *row,
               struct holt_map_row *map_row)
{
  size_t size;
  const uint8_t *const bytes = holt_row_value(rows, row, &size);
  *map_row =
    (struct holt_map_row){ .root = { .actor = holt_row_actor(rows, row)->id,
                                     .birth = holt_row_seq(row) },
                           .stamp = row->stamp };
  holt_assert(size > 0);
  const size_t at = head_read(bytes, size, map_row);
  map_row->has_value = (bytes[0] & FLAG_VALUE) != 0;
  map_row->value = bytes + at;
  map_row->value_size = size - at;
}

struct holt_root
holt__map_kill(const struct holt_map_row *map_row, size_t index)
{
  holt_assert(index < map_row->kill_count);
  return read_root(map_row->kills + index * ROOT_BYTES);
}

bool
holt__map_kills(const struct holt_map_row *map_row,
                const struct holt_root *root)
{
  for (size_t i = 0; i < map_row->kill_count; i++) {
    const struct holt_root killed = holt__map_kill(map_row, i);
    if (holt_root_covers(&killed, root)) {
      return true;
    }
  }
  return false;
}

/*--------------------------------------------------------------------
 * Writing */

static void
write_root(uint8_t bytes[ROOT_BYTES], const struct holt_root *root)
{
  holt_be_write(bytes, 8, root->actor);
  holt_be_write(bytes + 8, 6, root->birth);
}

static void
put_root(struct holt_buf *out, const struct holt_root *root)
{
  uint8_t bytes[ROOT_BYTES];
  write_root(bytes, root);
  holt_buf_put(out, bytes, sizeof bytes);
}

void
holt__envelope_begin(struct holt_buf *out, const struct holt_root *root)
{
  holt_buf_clear(out);
  holt_buf_put_u8(out, root != NULL ? FLAG_ROOT : 0);
  if (root != NULL) {
    put_root(out, root);
  }
}

/* Where the number of kills is, if there are any. */
static size_t
count_offset(const struct holt_buf *out)
{
  return 1 + ((out->data[0] & FLAG_ROOT) != 0 ? ROOT_BYTES : 0);
}

size_t
holt__envelope_kill_count(const struct holt_buf *out)
{
  if (out->size == 0 || (out->data[0] & FLAG_KILLS) == 0) {
    return 0;
  }
  return (size_t)holt_be_read(out->data + count_offset(out), COUNT_BYTES);
}

void
holt__envelope_kill(struct holt_buf *out, const struct holt_root *root)
{
  if (out->error != 0) {
    return;
  }
  const size_t count = holt__envelope_kill_count(out);
  const size_t at = count_offset(out);
  for (size_t i = 0; i < count; i++) {
    uint8_t *const bytes = out->data + at + COUNT_BYTES + i * ROOT_BYTES;
    const struct holt_root killed = read_root(bytes);
    if (killed.actor == root->actor) {
      write_root(bytes, killed.birth > root->birth ? &killed : root);
      return;
    }
  }
  if (count == HOLT_KILLS_MAX) {
    out->error = HOLT_ERR_LIMIT;
    return;
  }
  if (holt_buf_reserve(out, COUNT_BYTES + ROOT_BYTES) != 0) {
    return;
  }
  if (count == 0) {
    out->data[0] |= FLAG_KILLS;
    holt_buf_put_u16be(out, 0);
  }
  put_root(out, root);
  out->data[at] = (uint8_t)((count + 1) >> 8);
  out->data[at + 1] = (uint8_t)(count + 1);
}

void
holt__envelope_claim(struct holt_buf *out, const struct holt_claim *claim)
{
  if (out->error == 0) {
    out->data[0] |= FLAG_CLAIM;
    holt_buf_put_u32be(out, claim->generation);
    holt_buf_put_u32be(out, claim->standing);
    holt_buf_put_u64be(out, claim->owner);
  }
}

int
holt__envelope_end(struct holt_buf *out, const uint8_t *value, size_t size)
{
  if (out->error == 0 && value != NULL) {
    out->data[0] |= FLAG_VALUE;
    holt_buf_put(out, value, size);
  }
  return out->error;
}

bool
holt__envelope_waits(const struct holt_buf *out)
{
  struct holt_map_row map_row = { .has_value = false };
  (void)head_read(out->data, out->size, &map_row);
  return map_row.kill_count > 0 || holt_claim_ended(&map_row.claim);
}

/*--------------------------------------------------------------------
 * The rows of a key */

struct holt_map_key
holt__map_key_of(const struct holt_rows *rows, const struct holt_row *row)
{
  const uint32_t first = holt_rows_first_beside(rows, row);
  return (struct holt_map_key){ .rows = rows,
                                .alone = first == 0 ? row : NULL,
                                .first = first };
}

/* False: the visit is over. */
static bool
visit_row(const struct holt_map_key *key, const struct holt_row *row,
          holt_map_row_fn visit, void *user)
{
  const struct holt_row *const as = row == key->changed ? key->as : row;
  struct holt_map_row map_row;
  if (as == NULL) {
    return true;
  }
  holt__map_read(key->rows, as, &map_row);
  return visit(user, as, &map_row);
}

bool
holt__map_each(const struct holt_map_key *key, holt_map_row_fn visit,
               void *user)
{
  if (key->alone != NULL) {
    return visit_row(key, key->alone, visit, user);
  }
  struct holt_walk walk = { .at = key->first, .over = HOLT_WALK_KEY };
  for (size_t i = 0; walk.at != 0 && i < HOLT_MAP_KEY_ROWS_MAX; i++) {
    if (!visit_row(key, holt_row_at(key->rows, walk.at), visit, user)) {
      return false;
    }
    holt_walk_next(key->rows, &walk);
  }
  return true;
}

static bool
spares(void *user, const struct holt_row *row,
       const struct holt_map_row *map_row)
{
  const struct holt_root *const root = user;
  (void)row;
  const bool same = holt_root_equal(&map_row->root, root);
  const bool later =
    map_row->has_value && holt_root_covers(&map_row->root, root);
  return same || !(later || holt__map_kills(map_row, root));
}

bool
holt__map_is_killed(const struct holt_map_key *key,
                    const struct holt_root *root)
{
  struct holt_root killed = *root;
  return !holt__map_each(key, spares, &killed);
}

bool
holt__claim_outranks(const struct holt_claim *left,
                     const struct holt_claim *right)
{
  const uint32_t counts =
    holt_mutant(ALL_CONFIRMED) ? ~HOLT_CLAIM_CONFIRMED : UINT32_MAX;
  return left->generation != right->generation
           ? left->generation > right->generation
           : (left->standing & counts) > (right->standing & counts);
}

/* The newest put, by what it was born with: of equal stamps the greater root,
 * so that all choose the same.  Of claims that of the higher rank, then the
 * oldest: who was first goes on. */
static bool
outranks(const struct holt_map_row *left, const struct holt_map_row *right)
{
  if (holt__claim_outranks(&left->claim, &right->claim) ||
      holt__claim_outranks(&right->claim, &left->claim)) {
    return holt__claim_outranks(&left->claim, &right->claim);
  }
  if (left->stamp != right->stamp) {
    return (left->stamp > right->stamp) == (left->claim.generation == 0);
  }
  if (left->root.actor != right->root.actor) {
    return left->root.actor > right->root.actor;
  }
  return left->root.birth > right->root.birth;
}

/* For the first of those that rank below one, if there is one. */
struct search {
  const struct holt_map_row *than;
  struct holt_map_row *first;
  const struct holt_row *row; /* NULL: none yet. */
};

static bool
search_visit(void *user, const struct holt_row *row,
             const struct holt_map_row *map_row)
{
  struct search *const search = user;
  if (map_row->has_value &&
      (search->row == NULL || outranks(map_row, search->first)) &&
      (search->than == NULL || outranks(search->than, map_row))) {
    *search->first = *map_row;
    search->row = row;
  }
  return true;
}

bool
holt__map_first(const struct holt_map_key *key, struct holt_map_row *first,
                const struct holt_row **row)
{
  struct holt_map_row killed;
  struct search search = { .first = first };
  for (;;) {
    search.row = NULL;
    (void)holt__map_each(key, search_visit, &search);
    *row = search.row;
    if (search.row == NULL || key->alone != NULL ||
        !holt__map_is_killed(key, &first->root)) {
      return search.row != NULL;
    }
    killed = *first;
    search.than = &killed;
  }
}

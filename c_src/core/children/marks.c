/* SPDX-License-Identifier: Apache-2.0 */
/* Marks: facts about a start that have to outlive its record.
 *
 * A mark is an anchor without a claim, under a key of its own:
 *
 *     {'$holt', <<Type:8, First:64, Second:64>>, Id}
 *
 *     REVOKED   the start request with the token `First` was repeated
 *     DROPPED   the start with the anchor {First, Second} has ended, but was
 *               not terminated; Id is []
 *
 * Every release replicates and saves such an anchor, and shows it to no reader.
 * Writes are applied in causal order, so a member that has a revocation has the
 * repeated start too, or its end.  A member that has the end of a dropped child
 * has its marks.  Neither holds while a snapshot is being merged.
 *
 * Nothing shows that a mark will never be needed.  So there is a limit for each
 * type, beyond which a new mark replaces an old one. */
#include <holt/key.h>
#include <string.h>

#include "base/mutant.h"
#include "base/varint.h"
#include "children/children_state.h"

static const uint8_t prefix[] = { 104, 3,   119, 5, '$', 'h', 'o',
                                  'l', 't', 109, 0, 0,   0,   17 };
static constexpr size_t type_at = sizeof prefix;
static constexpr size_t id_at = type_at + 17;
static constexpr uint8_t no_id = 106;

/* The limit grows with the map, which bounds the search for an old mark. */
static constexpr size_t children_per_mark = 32;

/* The oldest of so many marks is replaced, if so many buckets have them. */
static constexpr unsigned candidates = 16;
static constexpr unsigned buckets_max = 8192;

static struct holt_marks *
marks_of(const struct holt_replica *replica)
{
  return &holt_children_of(replica)->marks;
}

static void
head_write(uint8_t head[static id_at], enum holt_mark_type type, uint64_t first,
           uint64_t second)
{
  memcpy(head, prefix, sizeof prefix);
  head[type_at] = (uint8_t)type;
  holt_be_write(head + type_at + 1, 8, first);
  holt_be_write(head + type_at + 9, 8, second);
}

/* Returns HOLT_MARK_TYPES for the key of a child. */
static enum holt_mark_type
type_of(const struct holt_map_entry *entry)
{
  const bool is_mark = entry->key_size > id_at &&
                       memcmp(entry->bytes, prefix, sizeof prefix) == 0 &&
                       entry->bytes[type_at] < HOLT_MARK_TYPES;
  return is_mark ? (enum holt_mark_type)entry->bytes[type_at] : HOLT_MARK_TYPES;
}

static bool
has_mark(const struct holt_replica *replica, const uint8_t *key, size_t size)
{
  struct holt_siblings siblings;
  holt__map_find(replica, key, size, &siblings);
  return siblings.count > 0;
}

/*--------------------------------------------------------------------
 * Writing */

static bool
is_visible(const struct holt_map_entry *entry)
{
  return entry->state == HOLT_STATE_LIVE || entry->state == HOLT_STATE_DOOMED;
}

/* Each search goes on where the last one has stopped. */
static const struct holt_map_entry *
find_old(struct holt_replica *replica, enum holt_mark_type type)
{
  const struct holt_entries *const entries = holt_entries_of(replica);
  uint64_t *const cursor = &marks_of(replica)->cursor;
  const struct holt_map_entry *oldest = nullptr;
  unsigned seen = 0;
  for (unsigned i = 0; i < buckets_max && seen < candidates; i++) {
    uint32_t ref;
    const uint64_t next = holt_index_scan(&entries->index, *cursor, &ref);
    *cursor = next < HOLT_INDEX_SCAN_END ? next : 0;
    while (ref != 0) {
      const struct holt_map_entry *const entry = holt_entry_at(entries, ref);
      ref = entry->chain;
      if (is_visible(entry) && type_of(entry) == type) {
        seen++;
        if (oldest == nullptr || entry->stamp < oldest->stamp) {
          oldest = entry;
        }
      }
    }
  }
  return oldest;
}

/* Two may go for one, since members that were apart each fill the limit. */
static void
make_room(struct holt_replica *replica, const struct holt_time *now,
          enum holt_mark_type type)
{
  const size_t limit =
    HOLT_MARKS_KEPT + holt_map_count(replica) / children_per_mark;
  for (unsigned i = 0; i < 2 && marks_of(replica)->counts[type] >= limit; i++) {
    const struct holt_map_entry *const old = find_old(replica, type);
    if (old != nullptr) {
      (void)holt_map_delete(replica, now, old->bytes, old->key_size);
    }
  }
}

static int
mark(struct holt_replica *replica, const struct holt_time *now,
     const uint8_t *key, size_t size)
{
  if (has_mark(replica, key, size)) {
    return 0;
  }
  make_room(replica, now, (enum holt_mark_type)key[type_at]);
  const uint64_t stamp =
    holt_clock_tick(&replica->clock, now->mono_ms, now->wall_ms);
  return holt__map_write_anchor(replica, key, size, stamp);
}

/*--------------------------------------------------------------------
 * Drops */

static void
drop_key(uint8_t key[static id_at + 1], struct holt_dot anchor)
{
  head_write(key, HOLT_MARK_DROPPED, anchor.origin, anchor.seq);
  key[id_at] = no_id;
}

int
holt_child_note_drop(struct holt_replica *replica, const struct holt_time *now,
                     const uint8_t *id, size_t id_size)
{
  const struct holt_entries *const entries = holt_entries_of(replica);
  struct holt_siblings siblings;
  holt__map_find(replica, id, id_size, &siblings);
  int rv = 0;
  for (size_t i = 0; i < siblings.count && rv == 0; i++) {
    const struct holt_map_entry *const entry =
      holt_entry_at(entries, siblings.visible[i]);
    if (entry->type == HOLT_ENTRY_ANCHOR && type_of(entry) == HOLT_MARK_TYPES) {
      uint8_t key[id_at + 1];
      drop_key(key, holt_entry_dot(entries, entry));
      rv = mark(replica, now, key, sizeof key);
    }
  }
  return rv;
}

int
holt_child_was_dropped(const struct holt_replica *replica, uint64_t actor,
                       uint64_t seq)
{
  uint8_t key[id_at + 1];
  drop_key(key, (struct holt_dot){ actor, seq });
  if (has_mark(replica, key, sizeof key)) {
    return 0;
  }
  return holt_map_is_merging(holt_map_of(replica)) ? HOLT_ERR_BUSY
                                                   : HOLT_ERR_NOT_FOUND;
}

int
holt_child_drop(struct holt_replica *replica, const struct holt_time *now,
                const uint8_t *id, size_t id_size, uint64_t *seq)
{
  const struct holt_entries *const entries = holt_entries_of(replica);
  struct holt_siblings siblings;
  holt__map_find(replica, id, id_size, &siblings);
  for (size_t i = 0; i < siblings.count; i++) {
    const struct holt_map_entry *const entry =
      holt_entry_at(entries, siblings.visible[i]);
    const struct holt_dot dot = holt_entry_dot(entries, entry);
    if (entry->type == HOLT_ENTRY_ANCHOR &&
        holt_child_was_dropped(replica, dot.origin, dot.seq) != 0) {
      return HOLT_ERR_NOT_FOUND;
    }
  }
  return holt_child_end(replica, now, id, id_size, seq);
}

/*--------------------------------------------------------------------
 * Revocations */

/* The caller frees the key, also after an error. */
static int
revocation_key(const struct holt_replica *replica, struct holt_buf *key,
               const uint8_t *id, size_t id_size, uint64_t token)
{
  uint8_t head[id_at];
  head_write(head, HOLT_MARK_REVOKED, token, 0);
  holt_buf_init(key, replica->mem, 0);
  (void)holt_buf_put(key, head, sizeof head);
  (void)holt_buf_put(key, id, id_size);
  return key->error;
}

int
holt_child_revoke(struct holt_replica *replica, const struct holt_time *now,
                  const uint8_t *id, size_t id_size, uint64_t token,
                  uint64_t *seq)
{
  struct holt_buf key;
  int rv = revocation_key(replica, &key, id, id_size, token);
  if (rv == 0) {
    /* The id may be at the limit of a key's size or depth. */
    const bool fits = key.size <= HOLT_KEY_BYTES_LIMIT &&
                      holt_key_check(key.data, key.size) == 0;
    rv = fits ? mark(replica, now, key.data, key.size) : HOLT_ERR_TOO_LARGE;
  }
  holt_buf_deinit(&key);
  *seq = holt_map_written(replica);
  return rv;
}

/* The anchor of a renewal has the timestamp of the claim that it renews. */
static bool
is_same_start(const struct holt_map_entry *left,
              const struct holt_map_entry *right)
{
  return left->origin == right->origin && left->stamp == right->stamp;
}

/* Whether the child has had no other start that is still wanted. */
static bool
has_one_start(const struct holt_replica *replica, const uint8_t *id,
              size_t id_size)
{
  struct holt_siblings siblings;
  holt__map_find(replica, id, id_size, &siblings);
  const struct holt_map_entry *first = nullptr;
  for (size_t i = 0; i < siblings.count; i++) {
    const struct holt_map_entry *const entry =
      holt_entry_at(holt_entries_of(replica), siblings.visible[i]);
    if (entry->type != HOLT_ENTRY_ANCHOR) {
      continue;
    }
    if (first != nullptr && !is_same_start(first, entry)) {
      return false;
    }
    first = entry;
  }
  return true;
}

/* Returns 0 if the child is to end. */
static int
check_revoked(const struct holt_replica *replica, const uint8_t *id,
              size_t id_size, uint64_t token)
{
  struct holt_child child;
  if (marks_of(replica)->counts[HOLT_MARK_REVOKED] == 0 ||
      !holt_child_get(replica, id, id_size, &child) || !child.here ||
      holt_mutant(REVOKED_RUNS)) {
    return HOLT_ERR_NOT_FOUND;
  }
  struct holt_buf key;
  int rv = revocation_key(replica, &key, id, id_size, token);
  if (rv == 0 && !has_mark(replica, key.data, key.size)) {
    rv = HOLT_ERR_NOT_FOUND;
  }
  holt_buf_deinit(&key);
  if (rv != 0) {
    return rv;
  }
  if (holt_map_is_merging(holt_map_of(replica))) {
    return HOLT_ERR_BUSY;
  }
  return has_one_start(replica, id, id_size) || holt_mutant(WANTED_REVOKED)
           ? 0
           : HOLT_ERR_NOT_FOUND;
}

int
holt_child_end_revoked(struct holt_replica *replica,
                       const struct holt_time *now, const uint8_t *id,
                       size_t id_size, uint64_t token, uint64_t *seq)
{
  int rv = check_revoked(replica, id, id_size, token);
  rv = rv != 0 ? rv : holt_child_note_drop(replica, now, id, id_size);
  return rv != 0 ? rv : holt_child_end(replica, now, id, id_size, seq);
}

/*--------------------------------------------------------------------
 * Changes */

/* The task must not overtake the child's hearing. */
static void
review(struct holt_replica *replica, const uint8_t *id, size_t id_size)
{
  struct holt_child child;
  if (!holt_child_get(replica, id, id_size, &child) || !child.here) {
    return;
  }
  if (holt_children_of(replica)->taken.first == nullptr) {
    holt__notice_add(replica, id, id_size, HOLT_CAUSE_CHANGED);
  } else {
    holt__notice_hold(replica, id, id_size, HOLT_CAUSE_CHANGED);
  }
}

void
holt__marks_anchored(struct holt_replica *replica,
                     const struct holt_map_entry *entry, size_t before,
                     size_t now)
{
  size_t *const counts = marks_of(replica)->counts;
  const enum holt_mark_type type = type_of(entry);
  if (type == HOLT_MARK_TYPES) {
    /* The start that has ended may be the one that kept a revoked one alive. */
    if (now > 0 && now < before && counts[HOLT_MARK_REVOKED] > 0) {
      review(replica, entry->bytes, entry->key_size);
    }
  } else if (now == 0) {
    counts[type]--;
  } else if (before == 0) {
    counts[type]++;
    if (type == HOLT_MARK_REVOKED) {
      review(replica, entry->bytes + id_at, entry->key_size - id_at);
    }
  }
}

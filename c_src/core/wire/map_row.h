/* SPDX-License-Identifier: Apache-2.0 */
/* Rows of a map, as their values say them.
 *
 * An entry is a row, but a row can do two things more than have a value: take
 * away others, and stand for one whose member is gone.  Both are said in front
 * of the user's value, in an envelope, so the store and all that carries rows
 * about know nothing of maps:
 *
 *     flags  [actor seq]    [count  actor seq ...]  [claim]    [value]
 *      u8     u64be u48be    u16be  what it kills    16 bytes   the user's
 *             ROOT           KILLS                   CLAIM      VALUE
 *
 * Every put has a *root*, (actor, seq), which names it for ever.  It is that of
 * its row, which does not change but for another put; until somebody takes the
 * row over and says whose it was.  Kills name roots.  A row is seen while no
 * row of its key kills its root, or has a later one of the same actor.
 *
 * Of several that are seen the newest is read.  An entry may say more of its
 * rank: it is a *claim* on a child, as all entries are where there are children
 * (holt/children.h), and the one of the highest rank is read.
 *
 * So the first byte tells a value of a map from that of a registration, which
 * is a term and begins with 131.
 */
#ifndef HOLT_CORE_MAP_ROW_H
#define HOLT_CORE_MAP_ROW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "store/rows.h"

/* A row kills so many others at most, and so many rows of a key are looked at:
 * more there are only where a peer is wrong. */
#define HOLT_KILLS_MAX 1024u
#define HOLT_MAP_KEY_ROWS_MAX 8192u

struct holt_root {
  uint64_t actor;
  uint64_t birth;
};

static inline bool
holt_root_equal(const struct holt_root *left, const struct holt_root *right)
{
  return left->birth == right->birth && left->actor == right->actor;
}

/* Of two puts of one actor under one key the later has replaced the earlier, so
 * who has seen the later, and took it away, has taken away both. */
static inline bool
holt_root_covers(const struct holt_root *later, const struct holt_root *earlier)
{
  return later->actor == earlier->actor && later->birth >= earlier->birth;
}

/* Who runs a child, and with what right: the greater generation goes before the
 * lesser, then the greater standing. */
#define HOLT_CLAIM_ENDED 0x80000000u
#define HOLT_CLAIM_CONFIRMED 0x40000000u
#define HOLT_CLAIM_EPOCH 0x3fffffffu

struct holt_claim {
  uint32_t generation; /* From 1; 0: there is no claim. */
  uint32_t standing;   /* The two flags above, and the epoch, from 1. */
  uint64_t owner;      /* An actor, or 0: nobody. */
};

struct holt_map_row {
  struct holt_root root;
  uint64_t stamp;
  struct holt_claim claim;
  bool adopted; /* The root is another row's. */
  bool has_value;
  size_t kill_count;
  const uint8_t *kills; /* For holt__map_kill(). */
  const uint8_t *value; /* The user's. */
  size_t value_size;
};

/* A member's weight is an entry, too, without a claim, and under a key that no
 * term has: a 0 and 8 bytes more. */
#define HOLT_WEIGHT_KEY_BYTES 9u

static inline bool
holt__is_weight_key(const uint8_t *key, size_t size)
{
  return size == HOLT_WEIGHT_KEY_BYTES && key[0] == 0;
}

/* Which of the two the value of a row is, once it has been checked. */
#define HOLT_ENVELOPE_FLAGS 0x0fu

static inline bool
holt_is_envelope(const uint8_t *value, size_t size)
{
  return size > 0 && value[0] <= HOLT_ENVELOPE_FLAGS;
}

/* Is this an envelope?  *head becomes the size of what stands in front of the
 * value, which is left to others to check.  HOLT_ERR_MALFORMED. */
int holt_envelope_check(const uint8_t *bytes, size_t size, size_t *head);

/* Read the envelope of a row. */
void holt__map_read(const struct holt_rows *rows, const struct holt_row *row,
                    struct holt_map_row *map_row);

/* What a checked envelope has. */
bool holt__has_value(const uint8_t *value, size_t size);
bool holt__has_claim(const uint8_t *value, size_t size);

/* The claim in front of the value of an entry that has one. */
struct holt_claim holt__claim_before(const uint8_t *value);

static inline bool
holt_claim_ended(const struct holt_claim *claim)
{
  return (claim->standing & HOLT_CLAIM_ENDED) != 0;
}

/* The left claim is of a higher rank. */
bool holt__claim_outranks(const struct holt_claim *left,
                          const struct holt_claim *right);

/* What it kills, by index. */
struct holt_root holt__map_kill(const struct holt_map_row *map_row,
                                size_t index);
bool holt__map_kills(const struct holt_map_row *map_row,
                     const struct holt_root *root);

/*--------------------------------------------------------------------
 * Writing: begin, any kills, a claim or none, end.  Errors stay in the
 * buffer. */

/* root: NULL for a row's own. */
void holt__envelope_begin(struct holt_buf *out, const struct holt_root *root);

/* One for each actor is enough.  Sets HOLT_ERR_LIMIT beyond HOLT_KILLS_MAX. */
void holt__envelope_kill(struct holt_buf *out, const struct holt_root *root);
size_t holt__envelope_kill_count(const struct holt_buf *out);

/* Only with a value. */
void holt__envelope_claim(struct holt_buf *out, const struct holt_claim *claim);

/* value: NULL for none.  An empty one is not NULL. */
int holt__envelope_end(struct holt_buf *out, const uint8_t *value, size_t size);

/* Such a row waits for a round, to be done with killing, or to go, since it is
 * the claim on a child that has ended. */
bool holt__envelope_waits(const struct holt_buf *out);

/*--------------------------------------------------------------------
 * The rows of a key */

/* They are visited as they are; or, to know what a change has done, with one of
 * them as it was, or without it. */
struct holt_map_key {
  const struct holt_rows *rows;
  const struct holt_row *alone; /* It has the key for itself; or NULL: */
  uint32_t first;               /* the first of several. */
  const struct holt_row *changed;
  const struct holt_row *as; /* What it was; NULL: not there. */
};

/* All rows of the key that a row has. */
struct holt_map_key holt__map_key_of(const struct holt_rows *rows,
                                     const struct holt_row *row);

/* Who is read under the key?  False: nobody. */
bool holt__map_first(const struct holt_map_key *key, struct holt_map_row *first,
                     const struct holt_row **row);

/* Some row of the key kills this root.  None kills its own. */
bool holt__map_is_killed(const struct holt_map_key *key,
                         const struct holt_root *root);

/* Called with each row of the key; false ends the visit.
 * Returns false if it was ended.  Nothing may be changed meanwhile. */
typedef bool (*holt_map_row_fn)(void *user, const struct holt_row *row,
                                const struct holt_map_row *map_row);
bool holt__map_each(const struct holt_map_key *key, holt_map_row_fn visit,
                    void *user);

#endif /* HOLT_CORE_MAP_ROW_H */

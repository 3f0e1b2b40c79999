/* SPDX-License-Identifier: Apache-2.0 */
/* Rings: on which member does a key belong?
 *
 * Whoever knows the same members with the same weights gets the same answer,
 * whatever order they came in, on every machine, without asking anybody.  When
 * a member comes it takes its share from all others, when it goes its share
 * falls to all others, and no other key moves.
 *
 * This is rendezvous hashing (Thaler, Ravishankar: Using name-based mappings to
 * increase hit rates, 1998).  For each key every member draws a number that
 * depends on the two alone, and the best draw owns the key:
 *
 *     key "a"     m1 0.31    m2 0.97    m3 0.64      m2, then m3, then m1
 *     key "b"     m1 0.88    m2 0.12    m3 0.45      m1, then m3, then m2
 *
 * So all members stand in line for each key, and when the owner goes the second
 * one is the owner.  With weights the least -log(draw) / weight is the best
 * (Schindelhauer, Schomaker: Weighted distributed hash tables, 2005), which
 * gives each member the share weight / sum of the weights.  All of it is done
 * in integers: logarithms of C libraries differ in their last bits.
 *
 * A ring is 12 bytes for each member, made from the names, and holds no pointer
 * and no memory: it may be copied, compared, stored, and sent.  It speaks of
 * members by their places in it.
 *
 *     struct holt_ring_member members[3] = { { name, size, weight }, ... };
 *     uint8_t slots[3 * HOLT_RING_SLOT_BYTES];
 *     holt_ring_build(members, 3, slots);          sorts them
 *     const struct holt_ring ring = { slots, 3 };
 *     members[holt_ring_owner(&ring, key, key_size)]
 *
 * Keys and names of members are canonical bytes (holt/key.h).  The hashes are
 * known to everybody: who chooses keys can choose their owner, too.
 *
 * Order:   that of the members does not matter.
 * Cost:    holt_ring_owner() one hash of the key, and some 2 ns a member;
 *          holt_ring_build() O(n log n).
 * Memory:  none but the caller's.
 * Threads: pure functions.
 */
#ifndef HOLT_RING_H
#define HOLT_RING_H

#include <stddef.h>
#include <stdint.h>

#include <holt/error.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Rings of another version have other owners.  Members that are to agree use
 * the same one. */
#define HOLT_RING_VERSION 1u

/* What a member takes in a ring. */
#define HOLT_RING_SLOT_BYTES 12u

/* Nobody owns the key. */
#define HOLT_RING_NONE UINT32_MAX

struct holt_ring_member {
  const uint8_t *name; /* Borrowed, for holt_ring_build() only. */
  size_t name_size;
  uint32_t weight; /* 0: owns nothing. */
  uint32_t number; /* The caller's, who finds his own member by it again. */
  uint64_t seed;   /* Set by holt_ring_build(). */
};

struct holt_ring {
  const uint8_t *slots; /* Borrowed; any alignment. */
  uint32_t count;
};

/* One who stands in line for a key. */
struct holt_ring_claim {
  uint64_t draw;
  uint32_t weight;
  uint32_t member; /* Its place in the ring. */
};

/* Bring the members into the order of the ring, and write that to slots, which
 * has room for count * HOLT_RING_SLOT_BYTES.  No two members have the same
 * name. */
HOLT_API void holt_ring_build(struct holt_ring_member *members, uint32_t count,
                              uint8_t *slots);

/* The member that owns the key, or HOLT_RING_NONE if none has any weight. */
HOLT_API uint32_t holt_ring_owner(const struct holt_ring *ring, const void *key,
                                  size_t key_size);

/* The first owners_max members that stand in line for the key, the owner first.
 * Returns how many there are: fewer if fewer have any weight.
 * O(n log owners_max). */
HOLT_API uint32_t holt_ring_owners(const struct holt_ring *ring,
                                   const void *key, size_t key_size,
                                   struct holt_ring_claim *owners,
                                   uint32_t owners_max);

/* Is member the owner of the key?  For who looks for its share of many keys:
 * with many members this takes a fraction of holt_ring_owner(), since the first
 * one that is better will do. */
HOLT_API bool holt_ring_owns(const struct holt_ring *ring, uint32_t member,
                             const void *key, size_t key_size);

#ifdef __cplusplus
}
#endif

#endif /* HOLT_RING_H */

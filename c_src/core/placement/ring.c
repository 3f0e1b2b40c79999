/* SPDX-License-Identifier: Apache-2.0 */
#include <holt/ring.h>

#include <string.h>

#include "base/hash.h"

/* Whatever changes an answer is another HOLT_RING_VERSION.  Keys and names have
 * seeds of their own: a key may be the name of a member. */
static const struct holt_hash_seed key_seed = {
  .k0 = UINT64_C(0x686f6c742d72696e), /* "holt-rin" */
  .k1 = UINT64_C(0x672d312d6b657973), /* "g-1-keys" */
};
static const struct holt_hash_seed name_seed = {
  .k0 = UINT64_C(0x686f6c742d72696e),
  .k1 = UINT64_C(0x672d312d6e616d65), /* "g-1-name" */
};

/*--------------------------------------------------------------------
 * Slots: seed:64 weight:32, little-endian, the greatest weight first */

static inline uint32_t
load_32(const uint8_t *at)
{
  return (uint32_t)at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16 |
         (uint32_t)at[3] << 24;
}

static inline uint64_t
slot_seed(const struct holt_ring *ring, uint32_t member)
{
  const uint8_t *const at = ring->slots + (size_t)member * HOLT_RING_SLOT_BYTES;
  return (uint64_t)at[0] | (uint64_t)at[1] << 8 | (uint64_t)at[2] << 16 |
         (uint64_t)at[3] << 24 | (uint64_t)at[4] << 32 | (uint64_t)at[5] << 40 |
         (uint64_t)at[6] << 48 | (uint64_t)at[7] << 56;
}

static inline uint32_t
slot_weight(const struct holt_ring *ring, uint32_t member)
{
  return load_32(ring->slots + (size_t)member * HOLT_RING_SLOT_BYTES + 8);
}

static void
slot_write(uint8_t *at, const struct holt_ring_member *member)
{
  for (unsigned i = 0; i < 8; i++) {
    at[i] = (uint8_t)(member->seed >> (8 * i));
  }
  for (unsigned i = 0; i < 4; i++) {
    at[8 + i] = (uint8_t)(member->weight >> (8 * i));
  }
}

/*--------------------------------------------------------------------
 * Draws */

/* 2^31 * (1 - log2(1 + i / 128)) */
static const uint32_t logs[129] = {
  0x80000000, 0x7e901af5, 0x7d230d2f, 0x7bb8cb8b, 0x7a514b23, 0x78ec8152,
  0x778a63b0, 0x762ae811, 0x74ce0483, 0x7373af49, 0x721bdee0, 0x70c689f7,
  0x6f73a773, 0x6e232e69, 0x6cd5161e, 0x6b895606, 0x6a3fe5c6, 0x68f8bd2b,
  0x67b3d430, 0x667122f9, 0x6530a1d2, 0x63f24932, 0x62b611b4, 0x617bf419,
  0x6043e947, 0x5f0dea49, 0x5dd9f04a, 0x5ca7f49b, 0x5b77f0aa, 0x5a49de07,
  0x591db663, 0x57f3738a, 0x56cb0f68, 0x55a48407, 0x547fcb8c, 0x535ce037,
  0x523bbc65, 0x511c5a8b, 0x4ffeb53a, 0x4ee2c71a, 0x4dc88aee, 0x4caffb8e,
  0x4b9913eb, 0x4a83cf0d, 0x49702812, 0x485e1a2c, 0x474da0a6, 0x463eb6dc,
  0x45315840, 0x44258057, 0x431b2abc, 0x4212531a, 0x410af52e, 0x40050ccb,
  0x3f0095d2, 0x3dfd8c36, 0x3cfbebfd, 0x3bfbb13b, 0x3afcd815, 0x39ff5cc2,
  0x39033b86, 0x380870b4, 0x370ef8af, 0x3616cfea, 0x351ff2e3, 0x342a5e28,
  0x33360e55, 0x32430012, 0x31513015, 0x30609b22, 0x2f713e06, 0x2e83159d,
  0x2d961ed1, 0x2caa5693, 0x2bbfb9e4, 0x2ad645cd, 0x29edf766, 0x2906cbcd,
  0x2820c030, 0x273bd1c3, 0x2657fdc7, 0x25754187, 0x24939a56, 0x23b30594,
  0x22d380a7, 0x21f50901, 0x21179c1b, 0x203b377a, 0x1f5fd8a9, 0x1e857d3d,
  0x1dac22d4, 0x1cd3c713, 0x1bfc67a8, 0x1b260249, 0x1a5094b5, 0x197c1cb1,
  0x18a8980b, 0x17d60497, 0x17046032, 0x1633a8bf, 0x1563dc2a, 0x1494f864,
  0x13c6fb65, 0x12f9e32d, 0x122dadc3, 0x11625932, 0x1097e38d, 0x0fce4aee,
  0x0f058d74, 0x0e3da946, 0x0d769c8d, 0x0cb0657d, 0x0beb024b, 0x0b267136,
  0x0a62b07f, 0x099fbe6f, 0x08dd9953, 0x081c3f7e, 0x075baf48, 0x069be70e,
  0x05dce532, 0x051ea81d, 0x04612e39, 0x03a475f9, 0x02e87dd1, 0x022d443c,
  0x0172c7ba, 0x00b906ce, 0x00000000,
};

/* How far is a draw below the best one: -log2(draw / 2^64), in units of 2^-57,
 * by straight lines between 128 points of each octave.  Never 0, and never less
 * for a lesser draw, so members of the same weight may be compared by their
 * draws alone. */
static uint64_t
draw_far(uint64_t draw)
{
  const uint64_t octaves = (uint64_t)__builtin_clzll(draw | 1);
  const uint64_t top = (draw | 1) << octaves;
  const size_t point = top >> 56 & 127;
  const uint64_t before_next = (UINT64_C(1) << 32) - (uint32_t)(top >> 24);
  const uint64_t step = logs[point] - logs[point + 1];
  return (octaves << 57) + ((uint64_t)logs[point + 1] << 26) +
         (step * before_next >> 6);
}

/* far * weight, in 96 bits. */
struct product {
  uint64_t high;
  uint32_t low;
};

static struct product
multiply(uint64_t far, uint32_t weight)
{
  const uint64_t low = (far & UINT32_MAX) * weight;
  return (struct product){
    .high = (far >> 32) * weight + (low >> 32),
    .low = (uint32_t)low,
  };
}

/* Who wins the key?  The better draw, unless the other one weighs more; then
 * far / weight decides, compared without dividing.  Of equal ones it is the
 * first in the ring, about which all agree; it weighs more, if any does. */
static bool
outranks(const struct holt_ring_claim *left,
         const struct holt_ring_claim *right)
{
  if (left->draw == right->draw) {
    return left->member < right->member;
  }
  const bool better = left->draw > right->draw;
  if (left->weight == right->weight ||
      (left->weight > right->weight) == better) {
    return better;
  }
  const struct product l = multiply(draw_far(left->draw), right->weight);
  const struct product r = multiply(draw_far(right->draw), left->weight);
  if (l.high != r.high) {
    return l.high < r.high;
  }
  return l.low != r.low ? l.low < r.low : better;
}

static inline struct holt_ring_claim
claim_of(const struct holt_ring *ring, uint32_t member, uint64_t hash)
{
  return (struct holt_ring_claim){
    .draw = holt__hash_mix(hash ^ slot_seed(ring, member)),
    .weight = slot_weight(ring, member),
    .member = member,
  };
}

/*--------------------------------------------------------------------
 * A heap of members or of claims, whose last one is on top.  Inline, because
 * with a size and an order that are constant it takes half the time. */

struct heap {
  void *items;
  size_t item_bytes; /* At most ITEM_BYTES_MAX. */
  bool (*before)(const void *left, const void *right);
};

#define ITEM_BYTES_MAX sizeof(struct holt_ring_member)
static_assert(sizeof(struct holt_ring_claim) <= ITEM_BYTES_MAX,
              "heap_swap() has no room for a claim");

static inline uint8_t *
heap_at(const struct heap *heap, uint32_t at)
{
  return (uint8_t *)heap->items + at * heap->item_bytes;
}

static inline void
heap_swap(const struct heap *heap, uint32_t left, uint32_t right)
{
  uint8_t item[ITEM_BYTES_MAX];
  memcpy(item, heap_at(heap, left), heap->item_bytes);
  memcpy(heap_at(heap, left), heap_at(heap, right), heap->item_bytes);
  memcpy(heap_at(heap, right), item, heap->item_bytes);
}

/* The item at this place may come before those below it. */
static inline void
heap_sift(const struct heap *heap, uint32_t at, uint32_t count)
{
  while (count > 1 && at <= (count - 2) / 2) {
    uint32_t below = 2 * at + 1;
    if (below + 1 < count &&
        heap->before(heap_at(heap, below), heap_at(heap, below + 1))) {
      below++;
    }
    if (!heap->before(heap_at(heap, at), heap_at(heap, below))) {
      return;
    }
    heap_swap(heap, at, below);
    at = below;
  }
}

static inline void
heap_make(const struct heap *heap, uint32_t count)
{
  for (uint32_t at = count / 2; at > 0; at--) {
    heap_sift(heap, at - 1, count);
  }
}

/* What was a heap is then in order. */
static inline void
heap_sort(const struct heap *heap, uint32_t count)
{
  for (; count > 1; count--) {
    heap_swap(heap, 0, count - 1);
    heap_sift(heap, 0, count - 1);
  }
}

/*--------------------------------------------------------------------
 * Building */

/* The greatest weight first.  The seed is as good an order as the name, and
 * costs less to compare. */
static inline bool
member_before(const void *left, const void *right)
{
  const struct holt_ring_member *const l = left;
  const struct holt_ring_member *const r = right;
  if (l->weight != r->weight) {
    return l->weight > r->weight;
  }
  if (l->seed != r->seed) {
    return l->seed < r->seed;
  }
  if (l->name_size != r->name_size) {
    return l->name_size < r->name_size;
  }
  return memcmp(l->name, r->name, l->name_size) < 0;
}

void
holt_ring_build(struct holt_ring_member *members, uint32_t count,
                uint8_t *slots)
{
  for (uint32_t i = 0; i < count; i++) {
    members[i].seed =
      holt_hash_bytes(&name_seed, members[i].name, members[i].name_size);
  }
  const struct heap heap = { members, sizeof *members, member_before };
  heap_make(&heap, count);
  heap_sort(&heap, count);
  for (uint32_t i = 0; i < count; i++) {
    slot_write(slots + (size_t)i * HOLT_RING_SLOT_BYTES, &members[i]);
  }
}

/*--------------------------------------------------------------------
 * Owners */

/* Those without weight are behind all others, and own nothing. */
static inline bool
has_claim(const struct holt_ring *ring, uint32_t member)
{
  return member < ring->count && slot_weight(ring, member) > 0;
}

uint32_t
holt_ring_owner(const struct holt_ring *ring, const void *key, size_t key_size)
{
  if (!has_claim(ring, 0)) {
    return HOLT_RING_NONE;
  }
  const uint64_t hash = holt_hash_bytes(&key_seed, key, key_size);
  struct holt_ring_claim owner = claim_of(ring, 0, hash);
  /* Weights descend, so a worse draw has lost.  Its top bits nearly always
   * show that. */
  const struct holt_ring copy = *ring;
  uint64_t least = owner.draw & HOLT_HASH_MIX_TOP;
#ifndef __clang__ /* It warns where it does not unroll, as on 32-bit ARM. */
#pragma GCC unroll 4
#endif
  for (uint32_t i = 1; i < copy.count; i++) {
    if (__builtin_expect(
          holt__hash_mix_top(hash ^ slot_seed(&copy, i)) >= least, 0)) {
      const struct holt_ring_claim claim = claim_of(&copy, i, hash);
      if (claim.draw > owner.draw &&
          (claim.weight == owner.weight || outranks(&claim, &owner))) {
        owner = claim;
        least = claim.draw & HOLT_HASH_MIX_TOP;
      }
    }
  }
  return owner.member;
}

bool
holt_ring_owns(const struct holt_ring *ring, uint32_t member, const void *key,
               size_t key_size)
{
  if (!has_claim(ring, member)) {
    return false;
  }
  const uint64_t hash = holt_hash_bytes(&key_seed, key, key_size);
  const struct holt_ring_claim mine = claim_of(ring, member, hash);
  for (uint32_t i = 0; i < ring->count; i++) {
    const struct holt_ring_claim other = claim_of(ring, i, hash);
    if (outranks(&other, &mine)) {
      return false;
    }
  }
  return true;
}

static inline bool
claim_before(const void *left, const void *right)
{
  return outranks(left, right);
}

uint32_t
holt_ring_owners(const struct holt_ring *ring, const void *key, size_t key_size,
                 struct holt_ring_claim *owners, uint32_t owners_max)
{
  const uint64_t hash = holt_hash_bytes(&key_seed, key, key_size);
  const struct heap heap = { owners, sizeof *owners, claim_before };
  uint32_t count = 0;
  while (count < owners_max && has_claim(ring, count)) {
    owners[count] = claim_of(ring, count, hash);
    count++;
  }
  heap_make(&heap, count);
  for (uint32_t i = count; count > 0 && has_claim(ring, i); i++) {
    const struct holt_ring_claim claim = claim_of(ring, i, hash);
    if (claim.draw > owners[0].draw && outranks(&claim, &owners[0])) {
      owners[0] = claim;
      heap_sift(&heap, 0, count);
    }
  }
  heap_sort(&heap, count);
  return count;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Members: who takes part in an instance?
 *
 * A member is a name on a node, {my_registry, 'a@host'}: one replica of an
 * instance.  Members of one instance may have different names, and several may
 * live on one node.
 *
 * Memory: borrowed; whoever keeps a member copies the bytes.
 */
#ifndef HOLT_MEMBER_H
#define HOLT_MEMBER_H

#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The longest atom in UTF-8: 255 characters of 4 bytes. */
#define HOLT_ATOM_BYTES_MAX 1020u

struct holt_member {
  const uint8_t *name; /* The instance's name there, UTF-8. */
  const uint8_t *node; /* The node's name, UTF-8. */
  uint16_t name_size;
  uint16_t node_size;
};

/* Returns whether an actor runs no children: it belongs to holtd, or is
 * call-only.  These pick even actor ids, and other BEAM nodes pick odd ones. */
static inline bool
holt_actor_is_daemon(uint64_t actor)
{
  return actor % 2 == 0;
}

/* An actor whose id ends in these 24 bits has no vote, and no quorum counts it.
 * The ids of other members are never a multiple of four. */
#define HOLT_ACTOR_NO_VOTE UINT64_C(0x4e5600)
#define HOLT_ACTOR_NO_VOTE_MASK UINT64_C(0xffffff)

static inline bool
holt_actor_may_vote(uint64_t actor)
{
  return (actor & HOLT_ACTOR_NO_VOTE_MASK) != HOLT_ACTOR_NO_VOTE;
}

/* A BEAM node with the setting `hosting: false` is call-only.  Its ids are
 * those of a daemon without a vote, and have the ten highest bits set. */
#define HOLT_ACTOR_CALL_ONLY_MARK UINT64_C(0xffc0000000000000)

static inline bool
holt_actor_is_call_only(uint64_t actor)
{
  return !holt_actor_may_vote(actor) &&
         (actor & HOLT_ACTOR_CALL_ONLY_MARK) == HOLT_ACTOR_CALL_ONLY_MARK;
}

#ifdef __cplusplus
}
#endif

#endif /* HOLT_MEMBER_H */

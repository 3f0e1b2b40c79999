/* SPDX-License-Identifier: Apache-2.0 */
/* Remembers the keys that have lost their holder.
 *
 * Only the BEAM nodes know whether a child will take a key again.  But such a
 * key has had a holder, so the daemon need not ask them about any other.  A key
 * counts as lost from the removal of its last row, or while its rows are of an
 * absent member, until the nodes have denied it.
 *
 * A key has one slot, which it shares with others.  If it is displaced within a
 * minute, all keys of that slot count as lost for the rest of that minute.  So
 * many losses cost questions, and hide no move.
 *
 * Memory:  2 MiB.
 * Threads: that of the loop.
 */
#ifndef HOLT_NODE_SOCKET_LOST_KEYS_H
#define HOLT_NODE_SOCKET_LOST_KEYS_H

#include "base/term.h"
#include "instance/instance.h"

#define LOST_KEYS_SLOTS 131072u

enum lost_state {
  LOST_UNUSED,
  LOST_OPEN,   /* A child may take the key again. */
  LOST_DOWN,   /* Likewise, but no child is on its way to it. */
  LOST_SHARED, /* It has had several rows, whose changes are not reported. */
  LOST_DENIED
};

struct lost_slot {
  uint32_t fingerprint;
  enum lost_state state;
  uint32_t kept_until_s;
  uint32_t crowded_until_s; /* The latest kept_until_s of a displaced key. */
};

/* Ready when it is zeroed, and has its loop. */
struct lost_keys {
  const uv_loop_t *loop;
  struct lost_slot slots[LOST_KEYS_SLOTS];
};

/* The part of the table that belongs to one instance. */
struct lost_feed {
  struct lost_keys *keys;
  struct instance *instance;
};

/* Follows an instance, which must be empty.  The feed has to stay until
 * lost_keys_unfollow(). */
void lost_keys_follow(struct lost_feed *feed);
void lost_keys_unfollow(const struct lost_feed *feed);

/* Takes a canonical key without a holder. */
bool lost_keys_has(struct lost_keys *keys, const struct instance *instance,
                   struct term_slice key);

/* Returns whether a key was denied as a surplus.  For a minute, a new holder
 * does not end that. */
bool lost_keys_is_down(struct lost_keys *keys, const struct instance *instance,
                       struct term_slice key);

/* Note what the nodes have said about a key. */
void lost_keys_confirm(struct lost_keys *keys, const struct instance *instance,
                       struct term_slice key);
void lost_keys_deny(struct lost_keys *keys, const struct instance *instance,
                    struct term_slice key);
void lost_keys_deny_surplus(struct lost_keys *keys,
                            const struct instance *instance,
                            struct term_slice key);

#endif /* HOLT_NODE_SOCKET_LOST_KEYS_H */

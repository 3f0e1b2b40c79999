/* SPDX-License-Identifier: Apache-2.0 */
/* The interface between replication and a kind of instance.
 *
 * A replica stores the number of its kind, not a pointer to the functions, so
 * after a hot upgrade of the NIF the new code finds the new functions. */
#ifndef HOLT_CORE_KIND_H
#define HOLT_CORE_KIND_H

#include "sync/sync.h"

enum holt_sync_event {
  HOLT_ACTOR_FREED,  /* It is about to be forgotten. */
  HOLT_PEER_SESSION, /* A new session has begun. */
  HOLT_PEER_VECTOR_SENT,
  HOLT_PEER_UNREADABLE, /* It has sent an invalid packet. */
  HOLT_PEER_DROPPED
};

/* For a kind that keeps its data outside the rows and replicates it with its
 * own packets, over the same sessions. */
struct holt_channel {
  /* As holt_replica_apply(). */
  int (*apply)(struct holt_replica *replica, struct holt_message *message,
               struct holt_peer *peer, const struct holt_time *now,
               size_t budget);

  /* Whether a packet is due; produces it; the link did not take it. */
  bool (*wants)(const struct holt_replica *replica,
                const struct holt_peer *peer);
  bool (*send)(struct holt_replica *replica, struct holt_peer *peer,
               struct holt_effect *effect);
  void (*undo)(struct holt_replica *replica, struct holt_peer *peer);

  /* See census.c in sync.h. */
  uint64_t (*version)(const struct holt_replica *replica, uint64_t actor);
  uint64_t (*acked)(const struct holt_actor *actor);
  struct holt_progress (*progress)(const struct holt_replica *replica,
                                   const struct holt_actor *actor);
  uint64_t (*digest)(const struct holt_replica *replica);

  /* Whether nothing is outstanding with this peer: see rest.c. */
  bool (*is_settled)(const struct holt_replica *replica,
                     const struct holt_peer *peer);
};

struct holt_kind_ops {
  /* Validates a received row, calls holt__row_store(), and resolves conflicts.
   * After HOLT_ERR_NOMEM the row is sent again. */
  int (*row_received)(struct holt_replica *replica, struct holt_actor *actor,
                      const struct holt_row_spec *spec,
                      const struct holt_row_place *place,
                      const struct holt_time *now);

  /* Optional: a peer's row, whose key has other rows, is about to go. */
  void (*row_leaving)(struct holt_replica *replica, uint32_t row);

  /* Optional: peer is set for HOLT_PEER_ events, actor for the others. */
  void (*event)(struct holt_replica *replica, enum holt_sync_event event,
                struct holt_actor *actor, struct holt_peer *peer);

  /* Optional: whether to request the peer's version vector now. */
  bool (*wants_vector)(const struct holt_replica *replica,
                       const struct holt_peer *peer);

  /* Optional: whether the kind needs the periodic vectors to go on. */
  bool (*is_waiting)(const struct holt_replica *replica);

  /* Optional: a version vector has been applied. */
  void (*vector)(struct holt_replica *replica,
                 const struct holt_message *message, struct holt_peer *peer);

  const struct holt_channel *channel; /* Or NULL. */

  /* Hooks for the kind that this one is built on, or NULL. */
  const void *extension;
};

/* Defined in replica.c.  This is the only reference that points up. */
extern const struct holt_kind_ops *const holt__kinds[HOLT_KINDS];

static inline const struct holt_kind_ops *
holt_kind(const struct holt_replica *replica)
{
  return holt__kinds[replica->kind];
}

static inline const struct holt_channel *
holt_channel(const struct holt_replica *replica)
{
  return holt_kind(replica)->channel;
}

static inline void
holt_kind_event(struct holt_replica *replica, enum holt_sync_event event,
                struct holt_actor *actor, struct holt_peer *peer)
{
  if (holt_kind(replica)->event != NULL) {
    holt_kind(replica)->event(replica, event, actor, peer);
  }
}

static inline bool
holt_kind_wants_vector(const struct holt_replica *replica,
                       const struct holt_peer *peer)
{
  return holt_kind(replica)->wants_vector != NULL &&
         holt_kind(replica)->wants_vector(replica, peer);
}

/* The kind's own state for an actor and for a peer, initially zero. */
static inline void *
holt_kind_actor(const struct holt_actor *actor)
{
  return holt_presence_of(actor) + 1;
}

static inline void *
holt_kind_peer(const struct holt_peer *peer)
{
  return (void *)(peer + 1);
}

#endif /* HOLT_CORE_KIND_H */

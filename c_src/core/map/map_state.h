/* SPDX-License-Identifier: Apache-2.0 */
/* Maps: what their three files have between them, and tell of each other.
 *
 *     map.c      put, delete, get; rows that others have killed
 *     rounds.c   do all have what we had?  then kills have done their work
 *     heirs.c    the rows of members that will not be back
 *
 * A member writes its own rows and nobody else's, in a map as anywhere.  So who
 * replaces or takes away another's entry writes a row that kills it, and the
 * owner, who sees that, removes the entry:
 *
 *     a                                b
 *     put k = 1 ---------------------> 1
 *     1                                put k = 2: a row that kills 1
 *     1, 2 kills 1 <------------------ 1, 2 kills 1           all read 2
 *     removes 1 ---------------------> 2 kills 1
 *
 * When may a kill be forgotten?  Not when its victim is gone here: another
 * member may still have that, and would show it again.  A *round* answers it.
 * It notes which versions of all members we have, and is over when each of the
 * others has said in a vector that it has them, too:
 *
 *     the victim     a round begins:      vectors:
 *     is gone here   we have a 17, b 40   so have all others
 *     -------------------------------------------------> it is gone everywhere
 *
 * While a member is away that is not forgotten, no round ends, and kills stay.
 *
 * What is deleted its owner removes at once; what is replaced, after a round.
 * Else a third member, who hears from a before he hears from b, reads nothing.
 *
 * Two who put a key without having seen each other leave two rows, and the
 * newer one is read.  The owner of the other removes it, after a round in which
 * both were here.  All have both then, so whoever takes away the newer one
 * takes away the other, too; and who had done so before he had both is known
 * here, since a round also waits for all that the others had done when they had
 * what it is about.
 *
 * The rows of a member that is away are seen as ever.  Was it telling somebody
 * of news when it went, who has them in part, and alone?  Then he tells of them
 * as his own, and goes back to the version that the others have.  So all read
 * the same, and when it is back what he told gives way.
 *
 * If it will not be back, because it has started anew, has said so, was evicted
 * or forgotten, there is nobody left to remove them; so they are inherited, in
 * steps with a round between them, see enum holt_ending:
 *
 *     ENDED      all get the same rows of it: the last there will ever be
 *     FINAL      the heir, the least of those present, writes each that is seen
 *                as its own, with the root of the old one, by which it is known
 *                to be the same and is killed with it
 *     INHERITED  all get those
 *     OVER       everybody frees the old rows, and waits for who lists any
 *
 * The last that a member sent may have come in part, and to some only.  Such a
 * copy is no version, and nobody goes back from it to an older one: who has it
 * writes what the heir has not seen, when his turn comes.
 *
 * Should two inherit at once, one of them gives way, after a round.  Should the
 * dead come back after all, it kills what it has removed itself meanwhile.
 */
#ifndef HOLT_CORE_MAP_STATE_H
#define HOLT_CORE_MAP_STATE_H

#include <holt/map.h>

#include "sync/kind.h"
#include "wire/map_row.h"

/* What becomes of the rows of a map's member that will not be back. */
enum holt_ending {
  HOLT_LIVES,     /* Or may come back. */
  HOLT_ENDED,     /* All are to have the same rows of it. */
  HOLT_FINAL,     /* They have, and an heir takes them over. */
  HOLT_INHERITED, /* All are to have what was taken over. */
  HOLT_OVER       /* They go; remembered until nobody has any. */
};

struct holt_map_actor {
  enum holt_ending ending;
  uint64_t ending_round;  /* The next step is after this round. */
  uint64_t last_version;  /* From HOLT_FINAL on: all there will ever be. */
  uint64_t round_version; /* What all are to have, plus 1; 0: not in it. */
  bool listed;            /* In this round somebody still had rows of it. */
  uint64_t offered;       /* The newest version that others had this round. */
  uint64_t elsewhere;     /* The newest that others who are there have. */
  bool retold;            /* What we have beyond that is told as ours. */
  bool goes_back;         /* So rows may come that are older than ours. */
  uint64_t partial_at_ms; /* Nobody else has all of it, then. */
  unsigned turn;          /* HOLT_FINAL: so many heirs have been waited for. */
};

struct holt_map_peer {
  bool level; /* It has all that the round is about: rounds.c. */
};

/* The rows of ours that kill: a queue, in blocks, so that it grows without a
 * pause. */
struct holt_killers {
  struct holt_killers_block *first;
  struct holt_killers_block *last;
  struct holt_killers_block *spare; /* For the next that is needed, or NULL. */
  size_t count;
};

struct holt_map {
  struct holt_buf out; /* A value in the making. */
  size_t count;        /* Keys that are read. */

  /* rounds.c */
  struct holt_killers killers;
  uint64_t rounds;      /* That have ended. */
  bool running;         /* One more has begun. */
  uint64_t round_at_ms; /* The next one begins then. */
  bool news;            /* Poll is to look when that is. */
  size_t unlooked;      /* Killers to be looked at since the last one. */

  /* heirs.c */
  size_t ended;            /* Members that will not be back. */
  bool inheriting;         /* They are to be looked at since the last round. */
  struct holt_actor *from; /* Whose rows are being looked at. */
  struct holt_walk walk;
  size_t missing; /* So many of them are not inherited yet. */
  uint64_t adopted;
};

/* What is put under a key. */
struct holt_map_entry {
  const uint8_t *key; /* Borrowed, as is value; they may be another row's. */
  const uint8_t *value;
  size_t key_size;
  size_t value_size;
  const struct holt_claim *claim; /* NULL: none. */
  uint64_t stamp;                 /* 0: now. */
};

/* Implemented by a kind that is built on the map: holt_kind_ops.extension. */
struct holt_map_hooks {
  /* Reserves the memory that `changed` needs.  HOLT_ERR_NOMEM. */
  int (*reserve)(struct holt_replica *replica, size_t key_size);

  /* The visible entry of the row's key has changed; NULL stands for none. */
  void (*changed)(struct holt_replica *replica, const struct holt_row *row,
                  const struct holt_map_row *before,
                  const struct holt_map_row *now);

  /* Internal entries are not listed, counted or adopted.  internal_changed
   * returns false if the change concerns an ordinary entry. */
  bool (*is_internal)(const struct holt_map_row *map_row);
  bool (*internal_changed)(struct holt_replica *replica,
                           const struct holt_rows_change *change);

  /* Whether a local entry outranks its tombstone; if so, rewrite is called. */
  bool (*survives)(const struct holt_replica *replica,
                   const struct holt_map_key *key,
                   const struct holt_map_row *own);
  int (*rewrite)(struct holt_replica *replica, const struct holt_row *row,
                 const struct holt_map_row *own);
};

static inline bool
holt_is_map(const struct holt_replica *replica)
{
  return replica->rows.kind == HOLT_KIND_MAP;
}

static inline struct holt_map *
holt_map_of(const struct holt_replica *replica)
{
  return replica->kind_state[HOLT_KIND_MAP];
}

static inline struct holt_map_actor *
holt_map_actor(const struct holt_actor *actor)
{
  return holt_kind_actor(actor);
}

static inline struct holt_map_peer *
holt_map_peer(const struct holt_peer *peer)
{
  return holt_kind_peer(peer);
}

extern const struct holt_kind_ops holt__map_kind;

/*--------------------------------------------------------------------
 * map.c */

void holt__map_init(struct holt_replica *replica);
void holt__map_deinit(struct holt_replica *replica);

bool holt__map_is_internal(const struct holt_replica *replica,
                           const struct holt_map_row *map_row);

/* Stores a peer's row, and removes the local entries that it supersedes.
 * HOLT_ERR_MALFORMED, HOLT_ERR_NOMEM. */
int holt__map_receive(struct holt_replica *replica, struct holt_actor *actor,
                      const struct holt_row_spec *spec,
                      const struct holt_row_place *place,
                      const struct holt_time *now);

/* Settles the key of a row, where somebody has come back; for
 * holt_rows_settle(). */
void holt__map_settle_key(void *user, uint32_t row);

/* Put an entry of ours in the place of all that is under its key.  now may be
 * NULL if there is a stamp.  HOLT_ERR_LIMIT, HOLT_ERR_NOMEM. */
int holt__map_put(struct holt_replica *replica, const struct holt_time *now,
                  const struct holt_map_entry *entry);

/* Put a row of ours with the value in map->out.  The caller says the key; the
 * stamp, or 0: now; and the birth of the row it is written over, or 0: none.
 * It is noted if it waits for a round.  HOLT_ERR_NOMEM. */
int holt__map_write(struct holt_replica *replica, const struct holt_time *now,
                    struct holt_row_spec *spec);

/* Our row is to have no value any more.  What it has killed stays killed.
 * HOLT_ERR_NOMEM. */
int holt__map_drop_value(struct holt_replica *replica, uint32_t row);

/* The rows of a key, if there are any. */
bool holt__map_key_find(const struct holt_replica *replica, const uint8_t *key,
                        size_t key_size, struct holt_map_key *found);

/* Some member has a row with this root and a value, other than this one, which
 * may be NULL. */
bool holt__map_is_held(const struct holt_replica *replica,
                       const struct holt_map_key *key,
                       const struct holt_root *root,
                       const struct holt_actor *but);

/* What is read instead of our row, which is to go once all have both: a newer
 * put; or the same, which another has inherited, too, or whose it was.  Of one
 * that is killed, its own root.  Else the birth is 0. */
struct holt_root holt__map_gives_way(const struct holt_replica *replica,
                                     const struct holt_row *row);

/* For struct holt_rows. */
void holt__map_changed(void *user, const struct holt_rows_change *change);

/*--------------------------------------------------------------------
 * rounds.c */

/* Room for one more killer.  HOLT_ERR_NOMEM.  Then it is added. */
int holt__killers_reserve(struct holt_replica *replica);
void holt__killers_add(struct holt_replica *replica, uint32_t row);
void holt__killers_deinit(struct holt_replica *replica);

/* Our copy of one that will not be back is no version, and nobody has had all
 * of it for a while: the last thing it sent did not come whole. */
bool holt__is_partial(const struct holt_replica *replica,
                      const struct holt_actor *actor);

/* The round that will end after all that has happened so far. */
uint64_t holt__round_next(const struct holt_map *map);

/* A vector has come: does the peer have what this round is about? */
void holt__round_vector(struct holt_replica *replica,
                        const struct holt_message *message,
                        struct holt_peer *peer);

/* Begin and end rounds, look at what waited for one, and take off the budget
 * what that takes; is there more; when is there. */
void holt__rounds_poll(struct holt_replica *replica,
                       const struct holt_time *now, size_t *budget);
bool holt__rounds_wait(const struct holt_replica *replica);
uint64_t holt__rounds_due_ms(const struct holt_replica *replica);

/*--------------------------------------------------------------------
 * heirs.c */

/* Implements holt_kind_ops.event. */
void holt__heirs_event(struct holt_replica *replica, enum holt_sync_event event,
                       struct holt_actor *actor, struct holt_peer *peer);

/* It is gone, its rows are freed: is nothing to be known of it any more? */
bool holt__heirs_forget(struct holt_replica *replica,
                        const struct holt_actor *actor);

/* We have seen more of a member than this version of somebody else's copy: in a
 * map nobody goes back, before that has been told anew. */
bool holt__heirs_know_more(const struct holt_actor *actor, uint64_t version);

/* A vector tells of somebody's copy of a member that will not be back. */
void holt__heirs_offered(struct holt_replica *replica, struct holt_actor *actor,
                         uint64_t version);

/* This row comes from a version that others have, older than ours:
 * we know that it has been taken away since. */
bool holt__heirs_know_gone(const struct holt_replica *replica,
                           const struct holt_actor *actor,
                           const struct holt_row_spec *spec);

/* A vector tells of somebody's copy of another member. */
void holt__heirs_told(struct holt_replica *replica, struct holt_actor *actor,
                      uint64_t version);

/* A round has ended: the next step. */
void holt__heirs_round(struct holt_replica *replica);

/* Take over some rows.  False: nothing is left to do before the next round, or
 * before it is time; is there something now? */
bool holt__heirs_poll(struct holt_replica *replica, const struct holt_time *now,
                      size_t *budget);
bool holt__heirs_wait(const struct holt_replica *replica);
uint64_t holt__heirs_due_ms(const struct holt_replica *replica);

#endif /* HOLT_CORE_MAP_STATE_H */

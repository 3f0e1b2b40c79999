/* SPDX-License-Identifier: Apache-2.0 */
/* Children: what their files have between them, and tell of each other.
 *
 *     children.c   records: read, written; what a change of one brings
 *     duties.c     what is to be done here
 *     vacancy.c    who is there, who is in line, and whose children are free
 *     attributes.c what members say of themselves: weights, labels
 *     hearing.c    what was taken over waits until the others have been heard
 *     standing.c   claims that most members agree to are confirmed
 *     settling.c   a member settles its own claims after a netsplit
 *     exposure.c   which unconfirmed claims may have missed another side
 *     rank.c       the names of a child rank as its claim does
 *     marks.c      revoked starts and dropped children
 *     tally.c      records are counted by owner and class
 *     waking.c     a member that was paused gives way to its successors
 *
 * A record is two entries of the map under the child's id.  A start creates an
 * anchor, and the claim (claim.h) that names it holds the owner and the host's
 * value.  A takeover or a move overwrites the claim.  Termination removes the
 * anchor, and with it every claim, concurrent ones included (map/join.h).
 * Concurrent starts of one id keep their anchors until the child ends.  A start
 * concurrent with a termination can leave an anchor of about 60 bytes until
 * that id is next terminated.
 *
 * A member in a minority overwrites claims whose owners still run the child.
 * When the netsplit heals, such an owner sees its confirmed claim replaced by
 * one of lower rank, and writes its own again.  If its claim is unconfirmed, it
 * writes it with the takeover's epoch, and wins by age.  An owner that was
 * paused does neither (waking.c).
 *
 * All that is to be done follows from the records and from who is there.  A
 * change of a record puts its id into a queue; a change of who is there has all
 * records looked at, in slices, and those that call for something are put into
 * the same queue.  What is taken out is looked at as it is by then.
 */
#ifndef HOLT_CORE_CHILDREN_STATE_H
#define HOLT_CORE_CHILDREN_STATE_H

#include <holt/children.h>
#include <holt/ring.h>

#include "children/claim.h"
#include "map/map_state.h"

/* So many stand in line for a child one after the other; then all others. */
#define HOLT_LINE_MAX 16u

/* Who is there may have more of one who is gone than we have.  After so many
 * intervals we take over with what there is. */
#define HOLT_LEVEL_INTERVALS 4u

/* Why an id is in the queue. */
enum holt_cause {
  HOLT_CAUSE_DUE,   /* There is something to be done. */
  HOLT_CAUSE_ASKED, /* Or not: what is to be so is to be said. */
  /* Likewise; it has become ours just now, or is no more. */
  HOLT_CAUSE_CHANGED,
  /* As CHANGED; a majority has confirmed a takeover that began without one. */
  HOLT_CAUSE_PROMOTED,
  HOLT_CAUSE_RANK /* Only its names are concerned. */
};

/* An id in a queue. */
struct holt_notice {
  struct holt_notice *next;
  uint64_t seq;      /* Of our row, if it was taken over. */
  uint64_t since_ms; /* When it was queued. */
  size_t size;
  size_t capacity;
  enum holt_cause cause;
  uint8_t id[];
};

struct holt_notices {
  struct holt_notice *first;
  struct holt_notice **end;
};

/* Of which records is to be said what is to be so? */
enum holt_saying {
  HOLT_SAY_NEWS, /* Of those where it has changed. */
  HOLT_SAY_OURS, /* Of all that we are to run. */
  HOLT_SAY_ALL
};

/* Children whose owner is not there. */
struct holt_vacancy {
  uint64_t since_ms; /* The first in line is the next. */
  uint64_t level_ms; /* By then we have all of him that is to be had. */
  uint64_t turns;    /* So many of those in line may take them over. */
  bool waits;        /* Perhaps there are some. */
  bool found;        /* This time there were. */
};

struct holt_children_actor {
  struct holt_map_actor map;
  bool known;                  /* It has been looked at, */
  bool there;                  /* and was there then. */
  bool was_absent;             /* At any time. */
  struct holt_vacancy vacancy; /* Since it is not there. */
  struct holt_peer_set told;   /* Peers that have lost it too. */
  uint64_t vector;             /* The last vector that listed it. */
  uint64_t shared_stamp; /* It has the local claims up to this timestamp. */
};

/* A status follows each vector.  These are numbers of such statuses, for
 * comparing with holt_map_peer.synced. */
struct holt_children_peer {
  struct holt_map_peer map;
  uint64_t lost_at;   /* It last reported the loss of a member. */
  uint64_t agreed_at; /* It saw no member that this one does not; or 0. */
};

/* settling.c.  Rounds have increasing numbers. */
struct holt_settling {
  bool away;     /* It has lacked a majority, and not settled with one since. */
  bool outvoted; /* Another side may have had a majority meanwhile. */
  bool reunited; /* It has met the other side, and has yet to settle with it. */
  bool woken;    /* It was paused, and has not settled since. */
  uint64_t arrival;  /* Rounds up to this one began before that meeting. */
  uint64_t wanted;   /* The last round that was asked for, */
  uint64_t settled;  /* and the last that has ended. */
  uint64_t retry_ms; /* After a lack of memory. */

  uint64_t round;    /* Under way, or 0. */
  uint64_t seq;      /* Of its empty write. */
  uint64_t requests; /* It answers the peers' requests up to this number. */
  bool checking;     /* It has heard the others, and waits for the host. */
  bool had_majority; /* Among those. */
};

/* exposure.c.  Local claims up to either timestamp need no check. */
struct holt_exposure {
  bool has_met;
  uint64_t alone_stamp;  /* No peer can have run a child before this. */
  uint64_t shared_stamp; /* All members of the reunion knew those before. */
};

/* rank.c.  The local claims that may be from an unnoticed netsplit. */
struct holt_reranking {
  bool is_wanted;  /* The next look at all records announces them, */
  bool is_running; /* or the one under way. */
  uint64_t stamp;  /* They are not newer than this. */
  uint64_t acked;  /* The lost members have the local writes up to here. */
};

/* marks.c.  The numbers are part of the replicated keys. */
enum holt_mark_type {
  HOLT_MARK_REVOKED = 0,
  HOLT_MARK_DROPPED = 1,
  HOLT_MARK_TYPES
};

struct holt_marks {
  size_t counts[HOLT_MARK_TYPES];
  uint64_t cursor; /* Of the search for an old one. */
};

/* tally.c */
struct holt_tally_slot {
  uint64_t owner;
  uint64_t class_id;
  size_t count; /* From 1. */
};

struct holt_tallies {
  struct holt_tally_slot *slots;
  size_t count;
  size_t capacity;
  size_t untallied; /* Records that are in no slot. */
};

struct holt_children {
  size_t here; /* Children that are to run on this member. */
  uint32_t quorum;
  bool balance;
  bool hushed; /* The host is telling us what it does. */

  /* duties.c */
  struct holt_notices notices;
  struct holt_notice *spare; /* For the next one. */
  struct holt_notice *out;   /* The last one handed out. */
  bool quorate;              /* As we saw last. */
  bool returning;    /* It is so again; what the others did is yet to come. */
  uint64_t returned; /* The last local write at that time. */
  bool looking;      /* At all records; */
  enum holt_saying saying; /* for that. */
  uint64_t cursor;
  bool again; /* When that is done, or now; */
  enum holt_saying again_saying;
  uint64_t retry_ms; /* Or then. */

  /* vacancy.c */
  uint64_t ring_at_ms;  /* It is to be made anew then. */
  struct holt_buf ring; /* Slots, then the actor of each. */
  uint32_t ring_count;
  struct holt_vacancy nobody; /* Of children that no known actor runs. */
  uint64_t vectors;           /* So many have come. */
  bool caught_up;             /* We have what those who are there had. */
  bool suspects;              /* A member may have died. */
  bool minority;              /* No majority of the voters is present. */
  uint64_t steady_ms;         /* Nobody has come or gone for a while, then. */
  uint64_t minority_stamp;    /* The clock when a majority was last in doubt. */

  /* hearing.c */
  struct holt_notices taken; /* These wait. */

  uint64_t disputed_ms; /* Until then a child given to this member waits too. */

  /* standing.c */
  uint64_t claimed;   /* Our newest claim that is not confirmed. */
  uint64_t asked;     /* All up to there are being asked about, or 0; */
  uint64_t agreed;    /* and most agree up to there. */
  uint64_t looked_to; /* Our rows up to there have been looked at. */
  uint64_t urgent;    /* Claims up to there do not wait for periodic vectors. */
  uint64_t original;  /* Later unconfirmed claims only repeat earlier ones. */
  uint64_t asked_offset;  /* The end of the log when `asked` was set, */
  uint64_t asked_vectors; /* and `vectors` then. */
  uint64_t hurried;       /* The newest urgent claim that is not a first one. */
  uint64_t paced_ms;  /* First claims alone are not asked about before this. */
  uint64_t late_ms;   /* A majority that agrees later was cut off; or 0. */
  bool started_alone; /* Before it met a peer; no majority has agreed yet. */

  struct holt_settling settling;
  struct holt_exposure exposure;
  struct holt_reranking reranking;
  struct holt_marks marks;
  struct holt_tallies tallies;
  uint64_t poll_ms; /* The last poll asked for another by then. */

  /* waking.c */
  uint64_t paused_wall_ms; /* The host's last pause began then, */
  uint64_t woke_wall_ms;   /* and ended then. */
  uint64_t woke_ms;        /* The same by the monotonic clock. */
  uint64_t unsent_from;    /* Local claims after this seq, */
  uint64_t unsent_to;      /* up to this one or 0, have yet to be restated. */
  uint64_t waking_ms; /* Until then, news of takeovers may be on its way. */
};

static inline bool
holt_has_children(const struct holt_replica *replica)
{
  return replica->kind == HOLT_KIND_CHILDREN;
}

static inline struct holt_children *
holt_children_of(const struct holt_replica *replica)
{
  return replica->kind_state[HOLT_KIND_CHILDREN];
}

static inline struct holt_children_actor *
holt_children_actor(const struct holt_actor *actor)
{
  return holt_kind_actor(actor);
}

static inline struct holt_children_peer *
holt_children_peer(const struct holt_peer *peer)
{
  return holt_kind_peer(peer);
}

extern const struct holt_kind_ops holt__children_kind;

/*--------------------------------------------------------------------
 * children.c */

void holt__children_init(struct holt_replica *replica);
void holt__children_deinit(struct holt_replica *replica);

/* We are another actor now, who runs nothing yet. */
void holt__children_renamed(struct holt_replica *replica);

/* Writes the winning record again, with this claim.  HOLT_ERR_NOMEM. */
int holt__child_reclaim(struct holt_replica *replica,
                        const struct holt_siblings *siblings,
                        const struct holt_claim *claim);

/* Whether a child that was given to this member may still run elsewhere: the
 * giver may have taken it over from a member that it could not reach. */
bool holt__gift_is_disputed(struct holt_replica *replica,
                            const struct holt_child *child);

/* Take over a child that is known, as it is.  As holt_child_run(). */
int holt__child_take(struct holt_replica *replica, const struct holt_time *now,
                     const struct holt_child *child);

/*--------------------------------------------------------------------
 * marks.c */

/* Implements holt_map_hooks.anchored. */
void holt__marks_anchored(struct holt_replica *replica,
                          const struct holt_map_entry *entry, size_t before,
                          size_t now);

/*--------------------------------------------------------------------
 * tally.c */

void holt__tallies_deinit(struct holt_replica *replica);

/* A child's winning claim has changed; NULL stands for none. */
void holt__tallies_change(struct holt_replica *replica,
                          const struct holt_map_entry *before,
                          const struct holt_map_entry *now);

/*--------------------------------------------------------------------
 * duties.c */

/* Room for one more id of this size.  HOLT_ERR_NOMEM.  Then it is added. */
int holt__notice_reserve(struct holt_replica *replica, size_t size);
void holt__notice_add(struct holt_replica *replica, const uint8_t *id,
                      size_t size, enum holt_cause cause);

/* The same for a child that we have just taken over: it waits for a hearing.
 * Then it is for all to see. */
void holt__notice_hold(struct holt_replica *replica, const uint8_t *id,
                       size_t size, enum holt_cause cause);

/* Releases the held children claimed up to seq, or at least hold_ms ago. */
void holt__notices_release(struct holt_replica *replica, uint64_t seq,
                           uint64_t hold_ms);

/* Look at all records (again). */
void holt__duties_look(struct holt_replica *replica, enum holt_saying saying);
bool holt__duties_wait(const struct holt_replica *replica);
void holt__duties_deinit(struct holt_replica *replica);

/*--------------------------------------------------------------------
 * vacancy.c */

/* See who is there, and what follows. */
void holt__vacancies_look(struct holt_replica *replica,
                          const struct holt_time *now);

/* Who runs this child is there; else the vacancy it is part of. */
bool holt__is_there(const struct holt_replica *replica, uint64_t owner);
struct holt_vacancy *holt__vacancy_of(struct holt_replica *replica,
                                      uint64_t owner);

/* A child of somebody who is not there has come. */
void holt__vacancy_found(struct holt_replica *replica, uint64_t owner);

/* It is our turn to take over a child of this owner, who is not there. */
bool holt__is_our_turn(struct holt_replica *replica, uint64_t owner,
                       const uint8_t *id, size_t id_size);

/* So long the next in line waits, at least 1. */
uint64_t holt__takeover_ms(const struct holt_replica *replica);

/* When there is something to see, or UINT64_MAX. */
uint64_t holt__vacancies_due_ms(const struct holt_replica *replica);

/* The first in line but for us, or 0. */
uint64_t holt__line_other(const struct holt_replica *replica, const uint8_t *id,
                          size_t id_size);

/* We are the first in line. */
bool holt__line_is_ours(const struct holt_replica *replica, const uint8_t *id,
                        size_t id_size);

/* Of all whom we have lost lately we have what anybody here has.  Not while one
 * is vouched for: he may say more at any time. */
bool holt__lost_are_level(const struct holt_replica *replica);

/* A vector tells how much somebody has of those who are gone. */
void holt__vacancy_vector(struct holt_replica *replica,
                          const struct holt_message *message,
                          const struct holt_peer *peer);

/*--------------------------------------------------------------------
 * attributes.c */

/* Implements holt_kind_ops.row_received. */
int holt__attributes_received(struct holt_replica *replica,
                              struct holt_actor *actor,
                              const struct holt_row_spec *spec,
                              const struct holt_row_place *place,
                              const struct holt_time *now);
uint32_t holt__weight_of(const struct holt_replica *replica,
                         const struct holt_actor *actor);

/*--------------------------------------------------------------------
 * hearing.c */

/* Releases the children whose wait is over; tells whether there are any. */
void holt__hearing_look(struct holt_replica *replica);
bool holt__hearing_is_over(const struct holt_replica *replica);

/* The last local write that every peer has applied and answered. */
uint64_t holt__answered_by_all(const struct holt_replica *replica);

/* When the oldest held child is released at the latest, or UINT64_MAX. */
uint64_t holt__hearing_due_ms(const struct holt_replica *replica);

/*--------------------------------------------------------------------
 * standing.c */

/* We have written a claim that is not confirmed; ask about all of them anew,
 * since others are there now. */
void holt__standing_claimed(struct holt_replica *replica);
void holt__standing_anew(struct holt_replica *replica);

/* As holt__standing_claimed(), for the first claim of a child. */
void holt__standing_started(struct holt_replica *replica);

/* Whether the peer is to be asked for its vector now. */
bool holt__standing_wants(const struct holt_replica *replica,
                          const struct holt_peer *peer);

/* A vector tells what somebody has. */
void holt__standing_vector(struct holt_replica *replica,
                           const struct holt_message *message,
                           struct holt_peer *peer);

/* Confirm some claims; is there something to be done. */
void holt__standing_poll(struct holt_replica *replica, size_t *budget);
bool holt__standing_waits(const struct holt_replica *replica);

/* Tells settling.c if a majority that has now answered is late. */
void holt__standing_answered(struct holt_replica *replica);

/* When first claims are to be asked about, or UINT64_MAX. */
uint64_t holt__standing_due_ms(const struct holt_replica *replica);

/*--------------------------------------------------------------------
 * settling.c */

/* A member that was absent is present again. */
void holt__settling_returned(struct holt_replica *replica);

/* This member may have been cut off, or paused, without noticing. */
void holt__settling_was_cut_off(struct holt_replica *replica);
void holt__settling_woke(struct holt_replica *replica);

/* Notes whether this member has a majority. */
void holt__settling_look(struct holt_replica *replica);

/* Whether a peer may yet turn out to have a history that needs a check. */
bool holt__settling_awaits_stranger(const struct holt_replica *replica);

/* Advances the rounds; returns when the next one begins, or UINT64_MAX. */
void holt__settling_poll(struct holt_replica *replica,
                         const struct holt_time *now);
uint64_t holt__settling_due_ms(const struct holt_replica *replica);

/*--------------------------------------------------------------------
 * exposure.c */

/* Notes the peers that have come, and what they know. */
void holt__exposure_look(struct holt_replica *replica);

/* Decides whether the meeting with this peer, if it is a stranger, needs a
 * check.  Before the peer's first status it always does. */
void holt__exposure_met(struct holt_replica *replica, struct holt_peer *peer);

/* Whether an unconfirmed local claim with this timestamp has to be checked. */
bool holt__is_exposed(const struct holt_replica *replica, uint64_t stamp);

/*--------------------------------------------------------------------
 * waking.c */

/* Returns a local claim as it is to be written again. */
struct holt_claim holt__restated(const struct holt_replica *replica,
                                 struct holt_claim claim);

/* Restates some of the claims that a peer may not have got before the pause.
 * The replica sends nothing until that is done. */
void holt__restate_some(struct holt_replica *replica, size_t *budget);

static inline bool
holt_is_restating(const struct holt_replica *replica)
{
  return holt_children_of(replica)->unsent_to != 0;
}

/* Whether a member whose connection closed in the pause may yet reconnect. */
bool holt__awaits_return(const struct holt_replica *replica);

/* Whether the host has woken from a pause only just now. */
bool holt__is_waking(const struct holt_replica *replica);

/* Whether this rival claim may have been written during the host's pause. */
bool holt__slept_through(const struct holt_replica *replica,
                         const struct holt_map_entry *rival);

/* rank.c */

/* This member has noticed a netsplit, which may have begun after the local
 * write `acked`. */
void holt__rank_noticed(struct holt_replica *replica, uint64_t acked);

/* Whether the names of this local child may have been ranked without that. */
bool holt__rank_is_outdated(const struct holt_replica *replica,
                            const struct holt_view *view, bool is_confirmed);

/* Whether a move has to outrank takeovers by a minority (claim.h). */
bool holt__move_needs_lead(const struct holt_replica *replica);

/* Whether confirming this local claim raises the rank of the child's names
 * above those of an absent copy. */
bool holt__rank_rises(const struct holt_replica *replica,
                      const struct holt_map_entry *entry);

#endif /* HOLT_CORE_CHILDREN_STATE_H */

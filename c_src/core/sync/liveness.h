/* SPDX-License-Identifier: Apache-2.0 */
/* Failure detection.  presence.h describes the states of an actor. */
#ifndef HOLT_CORE_LIVENESS_H
#define HOLT_CORE_LIVENESS_H

#include "sync/sync.h"

/* With shares_departures: an ended member is listed in vectors for this many
 * intervals and a few round trips, and at most this many absent or ended
 * members are remembered. */
#define HOLT_ENDED_INTERVALS 8u
#define HOLT_DEPARTED_MAX 512u

/* An echo answers those who ask within this share of probe_ms, too. */
#define HOLT_ECHO_SHARE 2u

/*--------------------------------------------------------------------
 * Tokens of asks and numbers of probes: our clock, in 256ths of a millisecond,
 * so that each is greater than the one before. */

#define HOLT_TOKEN_SHIFT 8u

static inline uint64_t
holt_token_after(uint64_t last, uint64_t now_ms)
{
  const uint64_t clock = now_ms << HOLT_TOKEN_SHIFT;
  return clock > last ? clock : last + 1;
}

static inline uint64_t
holt_token_ms(uint64_t token)
{
  return token >> HOLT_TOKEN_SHIFT;
}

/* The actor went silent, and may not have noticed yet that it is cut off. */
static inline bool
holt_may_still_run(const struct holt_replica *replica,
                   const struct holt_actor *actor)
{
  return replica->mono_ms < holt_presence_of(actor)->silent_ms;
}

/*--------------------------------------------------------------------
 * liveness.c */

/* The actor will not be back: hide it, free its rows in slices. */
void holt__actor_end(struct holt_replica *replica, struct holt_actor *actor);

/* Show the actor if it is present and its copy has come to what it had when it
 * came. */
void holt__actor_show(struct holt_replica *replica, struct holt_actor *actor,
                      const struct holt_time *now);

/* Frees actors that are gone, and their rows, within the budget. */
void holt__free_gone_actors(struct holt_replica *replica, size_t *budget);

/* We hear the actor itself: its hello has come. */
void holt__sight_found(struct holt_replica *replica, struct holt_actor *actor,
                       struct holt_peer *peer, uint64_t now_ms);

/* We do not hear it any more: ask the others. */
void holt__sight_lost(struct holt_replica *replica, struct holt_actor *actor,
                      uint64_t now_ms);

/* It is not there, and nobody is to be asked: its rows are gone from the view
 * at once, at a cost that does not depend on how many there are. */
void holt__sight_absent(struct holt_replica *replica, struct holt_actor *actor,
                        uint64_t now_ms);

/* Another session with this peer begins: what is under way is void, and what it
 * was asked it is asked again.  Its vouches stand till they lapse. */
void holt__liveness_session(struct holt_replica *replica,
                            struct holt_peer *peer);

/* The peer is gone, and so are its vouches. */
void holt__liveness_drop(struct holt_replica *replica, struct holt_peer *peer);

/* What a vector of this peer says of an actor that is not the peer's own. */
void holt__liveness_vector(struct holt_replica *replica, struct holt_peer *peer,
                           const struct holt_vector_item *item,
                           struct holt_actor *actor, uint64_t now_ms);

/* An actor of whom we know through this peer only: ask it. */
void holt__liveness_ask(struct holt_actor *actor, struct holt_peer *peer);

int holt__liveness_apply(struct holt_replica *replica,
                         const struct holt_message *message,
                         struct holt_peer *peer, const struct holt_time *now);
bool holt__liveness_send(struct holt_replica *replica, struct holt_peer *peer,
                         struct holt_effect *effect, uint64_t now_ms);
bool holt__liveness_wants(const struct holt_peer *peer);
void holt__liveness_busy(struct holt_replica *replica, struct holt_peer *peer);

/* What time alone decides; when that is due next. */
void holt__liveness_expire(struct holt_replica *replica,
                           const struct holt_time *now);
uint64_t holt__liveness_due_ms(const struct holt_replica *replica);

/* The peer of the best vouch there is for this actor, or NULL; *version becomes
 * what that holds of it. */
struct holt_peer *holt__voucher(const struct holt_replica *replica,
                                const struct holt_actor *actor, uint64_t now_ms,
                                uint64_t *version);
bool holt__vouches(const struct holt_replica *replica, struct holt_actor *actor,
                   const struct holt_peer *peer, uint64_t now_ms);

/* What has been said so far decides; or there is nobody left to say more. */
void holt__decide(struct holt_replica *replica, struct holt_actor *actor,
                  const struct holt_time *now);

/*--------------------------------------------------------------------
 * ask.c */

/* Ask everybody who is there about this actor. */
void holt__ask_all(struct holt_replica *replica, struct holt_actor *actor,
                   uint64_t now_ms);
bool holt__ask_send(struct holt_replica *replica, struct holt_peer *peer,
                    struct holt_effect *effect, uint64_t now_ms);
void holt__ask_undo(struct holt_replica *replica, struct holt_peer *peer);
int holt__vouch_take(struct holt_replica *replica,
                     const struct holt_message *message, struct holt_peer *peer,
                     const struct holt_time *now);

/* Somebody vouches for the actor. */
bool holt__vouched(const struct holt_replica *replica,
                   const struct holt_actor *actor, uint64_t now_ms);

/* This peer does not, any more. */
void holt__vouch_withdraw(struct holt_replica *replica,
                          struct holt_actor *actor,
                          const struct holt_peer *peer);

/* None of the vouches counts any more; how many there were. */
unsigned holt__vouches_clear(struct holt_actor *actor);

/* They are asked for again in time, and those that have lapsed go; when that is
 * due next. */
void holt__vouches_renew(struct holt_replica *replica, struct holt_actor *actor,
                         uint64_t now_ms);
uint64_t holt__vouches_due_ms(const struct holt_replica *replica,
                              const struct holt_actor *actor);

/*--------------------------------------------------------------------
 * vouch.c */

/* There is news of the actor for those who have asked about it. */
void holt__askers_tell(struct holt_replica *replica,
                       const struct holt_actor *actor);
int holt__ask_take(struct holt_replica *replica,
                   const struct holt_message *message, struct holt_peer *peer,
                   const struct holt_time *now);
int holt__echo_take(struct holt_replica *replica, const struct holt_probe *echo,
                    struct holt_peer *peer);
bool holt__vouch_send(struct holt_replica *replica, struct holt_peer *peer,
                      struct holt_effect *effect, uint64_t now_ms);
void holt__vouch_undo(struct holt_replica *replica, struct holt_peer *peer);
bool holt__probe_send(struct holt_replica *replica, struct holt_peer *peer,
                      struct holt_effect *effect, uint64_t now_ms);
bool holt__echo_send(struct holt_replica *replica, struct holt_peer *peer,
                     struct holt_effect *effect, uint64_t now_ms);

#endif /* HOLT_CORE_LIVENESS_H */

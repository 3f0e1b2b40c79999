/* SPDX-License-Identifier: Apache-2.0 */
/* A lost connection opens a question: has the member died, or was only the
 * connection reset?
 *
 * The other members cannot answer it.  There may be none, and OTP's `global'
 * closes their connections too.  So the host dials the node, and meanwhile the
 * member is *held*: it stays present whatever the others say.  The hold ends
 *
 *   - with the member's hello;
 *   - when the host reports that the node refuses a connection; or
 *   - after probe_ms.
 *
 * A vouch does not end it, because the voucher may be lost next.
 *
 * While one suspect is held, the others stay too, for at most another probe_ms.
 * It may come back and vouch for them.  And a node that is cut off must lose
 * its members all at once.  Otherwise it would take over the children of the
 * first one, and count the others as its majority.
 *
 * With a quorum, a minority stops its children only when its holds have ended.
 * So such a replica ignores refusals, since the dials of the other side may
 * hang.  It holds for half of probe_ms, which leaves the other half for the
 * stops.  It takes nothing over until probe_ms after the latest sign that a
 * connection between the two sides has closed:
 *
 *     minority    loses A       loses C       stops
 *                    |-------------|------------|------------|
 *     A           loses it      C asks about it          takes over
 *
 * An entity has no record, and starts again as soon as its name is hidden.  So
 * the registry of such a supervisor holds a member until that same time.
 *
 * A *hasty* member takes over without any of these waits.  Beside one, a
 * replica with a quorum holds no member, so that it stops in time. */
#ifndef HOLT_CORE_QUESTION_H
#define HOLT_CORE_QUESTION_H

#include "sync/sync.h"

/* The connection to the actor's node has closed. */
void holt__question_open(struct holt_replica *replica,
                         struct holt_actor *actor);

/* A peer has lost the actor, or this replica has lost its last voucher. */
void holt__question_renew(const struct holt_replica *replica,
                          struct holt_actor *actor, uint64_t now_ms);

/* A peer has greeted, and may reach a member that is in question. */
void holt__question_ask(const struct holt_replica *replica,
                        struct holt_peer *peer);

/* Returns whether the suspects stay, whatever the answers are. */
bool holt__suspects_are_held(const struct holt_replica *replica,
                             uint64_t now_ms);

#endif /* HOLT_CORE_QUESTION_H */

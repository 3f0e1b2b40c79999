/* SPDX-License-Identifier: Apache-2.0 */
/* Mutants: would the tests notice?
 *
 * A test that cannot fail is worth nothing, and nobody knows whether it can
 * before there is a fault.  So here are faults, planted one at a time by
 * -DHOLT_MUTANT=n in a build of their own; `make mutants` builds each, runs the
 * simulator and the unit tests against it, and counts those that are noticed.
 * In every other build the condition is the constant false.
 *
 * Number, name and description: */
#ifndef HOLT_CORE_MUTANT_H
#define HOLT_CORE_MUTANT_H

#ifndef HOLT_MUTANT
#define HOLT_MUTANT 0
#endif

#define HOLT_MUTANTS(XX)                                                       \
  XX(1, OLD_SEQ, "a changed row keeps its old seq")                            \
  XX(2, SERVE_DIRTY, "a copy between two versions is served")                  \
  XX(3, STREAM_TORN, "a stream goes on during a repair")                       \
  XX(4, OLD_SESSION, "a message of an old session is accepted")                \
  XX(5, ARRIVAL_ORDER, "a name is won by arrival order")                       \
  XX(6, UNCAPPED, "the stamp is not capped at the median clock")               \
  XX(7, MARK_IGNORED, "rows are not marked as early")                          \
  XX(8, ACK_EARLY, "a delta counts as applied before it is")                   \
  XX(9, LIVE_OFF, "the live set is off by one")                                \
  XX(10, UPDATE_LOST, "an updated row is lost between two messages")           \
  XX(11, WINDOW_KEPT, "the window is not restored when the link is busy")      \
  XX(12, ACTOR_MIXED, "the rows of a past life count as those of the new one") \
  XX(13, SLICE_BY_KEY, "the rows of the dead are removed by key")              \
  XX(14, LENGTH_UNCHECKED, "the end of a delta is not checked")                \
  XX(15, NOTES_BY_SEQ, "a repair notes deaths by seq, not by birth")           \
  XX(16, AS_OF_IGNORED, "an older delta is taken after a newer one")           \
  XX(17, BASE_FORGOTTEN, "the full log of deaths forgets that it forgot")      \
  XX(18, GHOSTS, "an actor is shown before its copy has caught up")            \
  XX(19, UNCLEAN, "nobody tells a copy that it is complete")                   \
  XX(20, PAST_KEPT, "the past life of a member is not ended")                  \
  XX(21, BASE_KEPT, "an older holder repairs from a newer base")               \
  XX(22, NOT_SWEPT, "a repair leaves what died unseen")                        \
  XX(23, UNTOLD, "the loser of a conflict is not told")                        \
  XX(24, WALK_STANDS, "a walk stays on a row that has moved")                  \
  XX(25, LOST_UNSAID, "nobody says that a stream is lost")                     \
  XX(26, UNPROBED, "a vouch is given without a probe")                         \
  XX(27, VOUCH_FOREVER, "a vouch never lapses")                                \
  XX(28, FORWARD_AGAIN, "what was forwarded is forwarded")                     \
  XX(29, FORWARD_JUMP, "a stream is forwarded across a jump")                  \
  XX(30, FORGET_EARLY, "an actor is forgotten too early")                      \
  XX(31, SILENCE_YES, "silence counts as yes")                                 \
  XX(33, SUSPECT_HIDDEN, "a suspect is hidden before the answers")             \
  XX(130, UNHELD, "a member is given up while its node is dialled")            \
  XX(131, REFUSAL_COUNTS, "a refusal hides a member despite a quorum")         \
  XX(132, LATER_LOSS, "a takeover ignores that a peer's loss came later")      \
  XX(133, LOST_APART, "a node that is cut off loses its members one by one")   \
  XX(34, VOUCHER_GONE, "the vouches of a lost voucher stand")                  \
  XX(35, FOLLOW_KEPT, "a stream is followed beside the actor's own")           \
  XX(36, AGE_UNSHARED, "nobody is told for how long one is absent")            \
  XX(37, ECHO_OLD, "an echo of any age vouches")                               \
  XX(38, EVICT_PRESENT, "a member that is present is evicted")                 \
  XX(39, CHANGE_LOST, "the end of a process is not told to who watches")       \
  XX(40, CHANGE_DEAD_EARLY, "the dead have left before it is told")            \
  XX(41, CHANGE_UNSETTLED, "claims of several members are not told anew")      \
  XX(42, CONTEST_BOTH_GONE, "a row gives way to one that is gone")             \
  XX(43, CONTEST_BY_RANK, "contests are decided by rank")                      \
  XX(44, CONTEST_ONCE, "a contest that nobody decides is forgotten")           \
  XX(45, WHY_UNSAID, "a death does not say why")                               \
  XX(46, STRANGER_HURRIED, "who answers late about a stranger is not awaited") \
  XX(47, PAUSE_ANEW, "a pause of long ago hides who has been alive since")     \
  XX(48, CONTEXT_IGNORED, "the join adds a dot that was removed")              \
  XX(49, REMOVE_WINS, "a removal takes concurrent entries along")              \
  XX(50, NOT_CAUSAL, "a delta does not wait for its dependencies")             \
  XX(51, HALF_MERGED, "an abandoned snapshot is merged")                       \
  XX(52, NOT_DOOMED, "a snapshot removes nothing")                             \
  XX(53, UNPINNED, "a snapshot misses entries removed while it is read")       \
  XX(54, FUZZY_CONTEXT, "a snapshot reads the current context")                \
  XX(55, REMOVALS_FIRST, "a merge removes an entry before it adds one")        \
  XX(56, SERVED_MERGING, "a snapshot is opened during a merge")                \
  XX(57, HEADS_LOST, "writes do not depend on a merged snapshot")              \
  XX(58, ANY_ANCHOR, "concurrent starts merge into any anchor")                \
  XX(59, OLD_START_WINS, "a terminated copy evicts its successor")             \
  XX(60, EPOCH_KEPT, "what a repair cut short has confirmed stays confirmed")  \
  XX(61, UNLEVEL, "children are taken over before all is known of them")       \
  XX(62, NOT_LATER, "who takes a child over does not say that he is later")    \
  XX(63, TAKEN_EARLY, "all in line take a child over at once")                 \
  XX(64, TAKEOVER_WINS, "a concurrent takeover survives a termination")        \
  XX(65, EVICTED, "who was alone takes children from most members")            \
  XX(66, WEIGHT_IGNORED, "a member without weight is given children")          \
  XX(67, DUTY_LOST, "nobody is told that a child is (not) his any more")       \
  XX(68, ALL_CONFIRMED, "a claim ranks as if it were confirmed")               \
  XX(69, SELF_CONFIRMED, "who is alone confirms his claims")                   \
  XX(70, GIVEN_EARLY, "a child is given away before it has stopped")           \
  XX(71, RISEN, "who is late starts a child that has ended meanwhile")         \
  XX(72, UNHEARD, "what is taken over runs before others have had their say")  \
  XX(73, NOT_RELAYED, "deltas are not relayed around a broken link")           \
  XX(74, PASSED_ON, "what was taken over moves on before most agree")          \
  XX(75, DEAF_RETURN, "who was with too few goes on before he has heard most") \
  XX(76, LOST_UNHEARD, "of those who are lost only the owner has a say")       \
  XX(77, UNPRUNED, "the siblings of a key grow without a bound")               \
  XX(78, AGE_RESET, "a joiner resets the absence age of a dead member")        \
  XX(79, JOINER_WAITS, "a new supervisor ignores an inherited age")            \
  XX(80, ALL_VOTE, "every known member counts as a voter")                     \
  XX(81, MINORITY_ADMITS, "a minority changes the voter set")                  \
  XX(82, BOTH_HALVES, "either half of the voters admits newcomers")            \
  XX(83, VOTE_ASSUMED, "a connected voter is assumed to agree")                \
  XX(84, PROPOSAL_UNCOUNTED, "a quorum ignores the proposed voter set")        \
  XX(85, PROPOSAL_REPLACED, "a new ballot drops the accepted proposal")        \
  XX(86, UNREPORTED_VOTES, "a returning voter counts before it reports")       \
  XX(87, NEVER_SHRINKS, "only a newcomer removes an absent voter")             \
  XX(88, LEAVES_UNPAIRED, "a leaving voter releases only its own vote")        \
  XX(89, MINORITY_FORGETS, "a minority releases forgotten voters")             \
  XX(90, ADMITS_UNSEEN, "newcomers get votes before voters meet them")         \
  XX(91, YOUNGER_WINS, "the voter set of the younger cluster holds")           \
  XX(92, CONFIRMED_LATE, "confirmation waits for the periodic vector")         \
  XX(93, PAUSE_COUNTED, "a node counts its own pause as others' silence")      \
  XX(94, TRAFFIC_IGNORED, "only heartbeats are signs of life")                 \
  XX(95, NEVER_PINGS, "a node without heartbeats is not pinged")               \
  XX(96, NEVER_WAKES, "a local change does not wake resting links")            \
  XX(97, RESTS_BEHIND, "a link rests although the digests differ")             \
  XX(98, NOT_HELD, "a takeover does not wait for a silent minority to stop")   \
  XX(99, ANY_TICKET, "an outdated ticket admits a member")                     \
  XX(100, START_CONFIRMED, "a first start counts as confirmed at once")        \
  XX(101, STALE_START, "a minority's first start stays with a stale state")    \
  XX(102, MINORITY_RANKS, "the names of a minority rank as the majority's")    \
  XX(103, SHOWN_UNSETTLED, "a member is admitted before it has settled")       \
  XX(104, STALE_TAKEOVER, "a minority's takeover stays with a stale state")    \
  XX(105, SETTLED_UNHEARD, "a member settles before it has the claims")        \
  XX(106, MAP_BEHIND, "reads are checked before the map has caught up")        \
  XX(107, ENDED_SAVES, "a copy that the majority has ended is no duplicate")   \
  XX(108, SILENCE_MISSED, "an unnoticed netsplit causes no check")             \
  XX(109, MEETING_HEALS, "a first meeting counts as the end of a netsplit")    \
  XX(110, WOKEN_WRITES, "a replaced child writes after a pause")               \
  XX(111, TAKEOVER_SWAPS, "a takeover beats the owner's unconfirmed claim")    \
  XX(112, EQUAL_MISSED, "a write of an equal value counts as a change")        \
  XX(113, OLD_STATUS, "an overtaken status takes back an acknowledgement")     \
  XX(114, OLD_VOTERS, "an overtaken voter state takes back a vote")            \
  XX(115, STRANGER_UNHEARD, "a claim is confirmed before a stranger reports")  \
  XX(116, ADOPTED_SILENTLY, "an adopted voter state is not answered")          \
  XX(117, FEW_UNRELAYED, "fewer than four voters do not relay a change")       \
  XX(118, OWNER_UNTOLD, "a vote does not reach the ballot's owner")            \
  XX(134, RANKED_UNAWARE, "names keep their rank when a netsplit is noticed")  \
  XX(135, REVOKED_RUNS, "a revoked start outlives the repeated one")           \
  XX(136, WANTED_REVOKED, "a revocation ends a child that is still wanted")    \
  XX(137, GIVEN_TO_SUSPECT, "a child moves to a member that is suspect")       \
  XX(138, STOPPED_LATE, "a minority stops as late as the majority takes over")

/* True in the build of that mutant only. */
#define holt_mutant(name) (HOLT_MUTANT == HOLT_MUTANT_##name)

#define HOLT_MUTANT_NUMBER(number, name, text) HOLT_MUTANT_##name = number,
enum holt_mutant_number {
  HOLT_MUTANTS(HOLT_MUTANT_NUMBER) HOLT_MUTANT_NONE = 0
};

#endif /* HOLT_CORE_MUTANT_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Commands: what can be asked of {holtd, Node} by gen_server:call/2.
 *
 *     {whereis, Inst, Key}      pid() | undefined
 *     {whereis, Singleton}      pid() | undefined
 *     {lookup, Inst, Key}       [{pid(), Value}]
 *     {explain, Inst, Key}      [map()], the rows of the key, in order of rank
 *     {explain, Singleton}      [map()], see placement.h
 *     {placement, Inst}         map(), likewise
 *     {call | cast, Inst, Key, Request, Ms}
 *     {call | cast, Singleton, Request, Ms}
 *                               see calls.h
 *     {prefix, Inst, Binary}    [{Key, pid(), Value}]
 *     {list, Inst, Options}     {[{Key, pid(), Value}], Next | done}
 *     {count, Inst}             non_neg_integer()
 *     {count, Inst, Node}       non_neg_integer()
 *     {groups, Scope}           [Group], as holt_group:groups/1
 *     {groups, Scope, Options}  {[{Group, Count}], Next | done}
 *     {group_members, Scope, Group[, Options]}
 *                               [{pid(), Meta}], as holt_group:members/2,3
 *     {group_count, Scope[, Group[, Node]]}
 *                               non_neg_integer(), as holt_group:count/1,2,3
 *     {watch, Inst, What}       {ok, reference()}: messages follow, see watch.h
 *     {unwatch, Ref}            ok
 *     {members, Inst}           [{Name, node()}]
 *     {members, Inst, all}      [map()], as holt_cluster:members/2
 *     {peers, Inst}             [map()], as holt_cluster:peers/1
 *     {in_sync, Inst}           boolean(), false without a peer
 *     health, {health, Inst}    [map()], see health.h
 *     {info, Inst}              map(), as holt_cluster:info/1
 *     {evict, Inst, Which}      ok, see evict.h
 *     metrics                   [map()], as holt_metrics:collect/0
 *     metrics_text              binary(), as holt_metrics:text/0
 *     status                    [map()], each instance in short
 *     declared                  [map()], the same with parts added up
 *     info                      map(), of the daemon
 *
 * What is all, {key, Key} or {prefix, Binary}.  A scope of groups is an
 * instance whose keys are not unique: a group is a key, a member a
 * registration.  There whereis is a mistake; elsewhere all that is about
 * groups.
 *
 * Everything else, and every mistake, is answered {error, {What, Text}}.  A
 * gen_server:call is never left without an answer.
 *
 * Options of list and of groups are those of pages: see page.h.  Those of
 * group_members are `limit' (so many at the most) and `node' (of its processes
 * only).
 *
 * Cost:    most are O(what they return); lists look at all there is, in pieces
 *          (lookup.h, page.h).
 * Memory:  an answer is freed when it has been sent.
 * Threads: that of the loop.
 */
#ifndef HOLT_NODE_COMMANDS_H
#define HOLT_NODE_COMMANDS_H

#include <stddef.h>
#include <stdint.h>

#include "api/calls.h"
#include "api/lookup.h"
#include "api/reply.h"
#include "api/watch.h"
#include "discovery/gossip.h"
#include "dist/dist.h"
#include "instance/instance.h"

/* What there is to ask about. */
struct commands {
  uv_loop_t *loop;
  struct turn *turn;
  struct dist *dist;
  const struct gossip *gossip;            /* NULL while it is off. */
  const struct snapshots *snapshots;      /* Likewise. */
  const struct server_counters *programs; /* Likewise. */
  struct lookups lookups;
  struct watches watches;
  struct calls calls;
  struct holt_mem *mem;
  struct instance **instances;
  size_t instances_count;
  uint32_t process;    /* That answers. */
  uint64_t started_ms; /* Of the loop's clock. */
};

/* With loop, turn, mem and process set. */
void commands_init(struct commands *commands);

/* A peer is lost; a process of it that is watched has ended. */
void commands_peer_down(struct commands *commands, struct dist_peer *peer);
void commands_monitor_down(struct commands *commands, struct dist_peer *peer,
                           uint64_t monitor, struct term_slice reason);

/* Before the instances are stopped: nobody is answered or told any more.  The
 * loop has to close a handle. */
void commands_close(struct commands *commands);

/* Answer a message to the process.  False: it was no call, nobody waits. */
bool commands_answer(struct commands *commands,
                     const struct dist_message *message);

#endif /* HOLT_NODE_COMMANDS_H */

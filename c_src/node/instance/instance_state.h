/* SPDX-License-Identifier: Apache-2.0 */
/* The state of an instance, shared by instance.c (events) and effects.c. */
#ifndef HOLT_NODE_INSTANCE_STATE_H
#define HOLT_NODE_INSTANCE_STATE_H

#include "instance/awaited.h"
#include "instance/inbox.h"
#include "instance/instance.h"
#include "instance/roll.h"

/* Nodes named in a hello, and believed in one. */
#define NODES_MAX 256u

#define PROCESS_PREFIX "holt."
#define META_SUFFIX ".meta"

/* Of a hello, at least. */
#define HELLO_ARITY 5u

/* A node that is connected, and the member that may be on it. */
struct link {
  struct dist_peer *node;
  bool known;   /* peer is a handle of the replica. */
  bool refused; /* That it was, has been logged. */
  uint32_t peer;
  uint8_t *pid; /* Its replica process, a term; NULL before its hello. */
  size_t pid_size;
  uint64_t monitor; /* That watches it. */
  uint64_t invalid; /* Messages refused for their content. */
};

struct instance {
  uv_timer_t timer;
  struct turn *turn;
  struct turn_job job; /* Wanted when there is work. */
  bool leaving;        /* Goodbye: nothing but that is said any more. */
  bool quiet;          /* The replica has no more to say for now. */
  bool is_typed;
  bool no_vote;
  bool has_met_beam; /* The conflict rule is settled. */
  bool has_loaded;   /* A first copy has arrived. */
  uint64_t policy;
  struct settings settings;
  struct dist *dist;
  uint32_t process;
  char *name; /* Within process_name. */
  char *process_name;
  size_t process_name_size;
  struct holt_mem mem;
  struct holt_mem message_mem;
  struct holt_tuning tuning;
  struct holt_replica *replica;
  struct {
    holt_change_fn notify;
    void *user;
  } subscribers[INSTANCE_SUBSCRIBERS];
  struct holt_mirror mirror; /* Zeroed without one. */
  struct inbox inbox;
  struct roll roll;
  struct awaited awaited;
  struct link *links;
  size_t links_count;
  size_t links_capacity;
  void (*node_seen)(void *user, struct term_slice node);
  void (*typed)(void *user, struct instance *instance);
  void (*name_lost)(void *user, struct instance *instance,
                    const struct holt_effect *effect);
  void *user;
  void (*stopped)(void *user);
  void *stopped_user;
};

/* Carries out an effect of the replica other than HOLT_EFFECT_NONE. */
void effects_perform(struct instance *instance,
                     const struct holt_effect *effect,
                     const struct holt_time *time);

#endif /* HOLT_NODE_INSTANCE_STATE_H */

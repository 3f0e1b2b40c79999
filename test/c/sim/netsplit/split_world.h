/* SPDX-License-Identifier: Apache-2.0 */
/* The simulator of netsplits: a supervisor, a registry and a map on each node.
 *
 * The nodes, the wires and the supervisor's replica are those of map_world.h.
 * The other two replicas use the same wires, but each has its own mailbox and
 * falls behind on its own.
 *
 * Children start on demand and have a name.  Those with an even id keep a set
 * of items in the map: they load it when they start, and save it after each
 * write and when they stop.  They also read a setting, if nodes write one.  The
 * others use no map.
 *
 *     split_sides.c   the registry and the map on the wires
 *     split_host.c    processes, their tasks and their callers
 *     split_settle.c  the host's part in settling (holt/children.h)
 *     split_check.c   which writes must survive, and which children must not
 *     split_waking.c  pauses, and the writes that follow them
 *     split_play.c    random runs
 *     split_small.c   random runs of one to three nodes
 *     split_unaware.c random runs of starts in an unnoticed netsplit */
#ifndef HOLT_TEST_SPLIT_WORLD_H
#define HOLT_TEST_SPLIT_WORLD_H

#include <holt/children.h>

#include "map/map_world.h"

#define SPLIT_IDS_MAX 6u
#define SPLIT_SETTING SPLIT_IDS_MAX /* Its key in the map. */
#define SPLIT_WRITES_MAX 64u        /* One bit each. */
#define SPLIT_ENDS_MAX 256u

/* Longer than any wait in a run. */
#define SPLIT_ADMISSION_MS 1000000u

enum split_instance {
  SPLIT_REGISTRY,
  SPLIT_MAP,
  SPLIT_INSTANCES
};

/* The first byte of a message between hosts, or in a mailbox. */
enum split_tag {
  SPLIT_HELLO,
  SPLIT_PACKET,
  SPLIT_LINK_UP,
  SPLIT_LINK_DOWN,
  SPLIT_START,
  SPLIT_END,
  SPLIT_CALL
};

struct split_mail {
  struct split_mail *next;
  enum split_tag tag;
  unsigned from;
  uint64_t due_ms;
  size_t size;
  uint8_t bytes[];
};

/* The registry or the map of a node. */
struct split_side {
  struct holt_replica *replica;
  uint32_t peers[MAP_NODES_MAX];
  struct split_mail *mail;
  struct split_mail **mail_end;
  uint64_t stalled_ms; /* Its process does nothing until then. */
  uint64_t poll_ms;
};

/* A wait for the map to catch up. */
struct split_catch_up {
  uint64_t since_ms; /* The mail until then comes first. */
  uint64_t seq;      /* 0: it has not begun. */
};

enum split_stage {
  SPLIT_NONE,
  SPLIT_PREPARING, /* A restart waits for the map. */
  SPLIT_STARTING,
  SPLIT_RUNNING,
  SPLIT_STOPPING
};

/* What follows a stop. */
enum split_then {
  SPLIT_THEN_LEAVE,
  SPLIT_THEN_RESTART,
  SPLIT_THEN_GIVE,
  SPLIT_THEN_END
};

struct split_process {
  enum split_stage stage;
  enum split_then then;
  uint32_t number; /* New for each process. */
  uint64_t due_ms;
  struct split_catch_up catch_up;
  uint64_t items;
  uint64_t mark;
  uint64_t setting_mark;
  enum holt_rank_type rank; /* When its start began. */
  uint32_t token;           /* Of the request for a first start, or 0; */
  uint32_t revokes;         /* and of the request that it repeats. */
  bool is_reviewing; /* It has yet to learn whether its start is revoked. */
  bool is_held;      /* Its write waits after a pause. */
  bool is_first;     /* A caller has asked for it. */
  bool is_duplicate; /* It serves until it has stopped, but saves no more. */
  bool is_outranked; /* It waits for the verdict. */

  /* For split_check.c. */
  bool is_ended_by_peer;
  bool was_away;
  bool was_outvoted;
  bool is_confirmed;
  uint64_t claimed_ms;
};

struct split_host {
  struct heap heap;
  struct split_side sides[SPLIT_INSTANCES];
  struct split_process processes[SPLIT_IDS_MAX];
  uint64_t tasks_ms;
  struct split_catch_up restore; /* No first start comes before this. */
  bool is_restored;

  /* split_waking.c */
  uint64_t paused_ms;
  bool is_waking;

  /* split_settle.c */
  uint64_t check; /* The supervisor's round that is being checked, or 0. */
  uint64_t check_ms;
  struct split_catch_up check_catch_up;
  uint64_t report; /* The registry's number that is being answered, or 0. */
  uint64_t report_round;
  uint64_t report_ms;

  /* When it notices that a link is silent, and then closes it; or 0. */
  uint64_t notice_ms[MAP_NODES_MAX];
  uint64_t close_ms[MAP_NODES_MAX];

  /* When both its supervisor and its registry last lacked that node. */
  uint64_t lacked_ms[MAP_NODES_MAX];
};

struct split_call {
  unsigned id;
  uint32_t number; /* Of the process. */
  bool writes;
  uint64_t known; /* Items that the callee must not overwrite. */
};

struct split_write {
  unsigned id;
  unsigned at;
  uint64_t owner; /* The supervisor's actor. */
  uint32_t number;
  uint64_t actor; /* The map's, */
  uint64_t seq;   /* and the put. */
  uint64_t written_ms;
  uint64_t acknowledged_ms;
  uint32_t holders; /* The nodes that had it then. */
};

/* A termination of the start with this anchor. */
struct split_end {
  uint64_t anchor_actor;
  uint64_t anchor_seq;
  uint64_t actor;
  uint64_t seq;
};

struct split_total {
  struct map_total map;
  uint64_t started;
  uint64_t writes;
  uint64_t acknowledged; /* By a majority. */
  uint64_t excused;      /* Of those. */
  uint64_t losers;
  uint64_t stale;
  uint64_t superseded;
  uint64_t ended;
  uint64_t silences;
  uint64_t watched;
  uint64_t revoked;
  uint64_t refused; /* Writes of replaced children. */
};

struct split_world {
  struct map_world map; /* First: one is the other. */
  struct split_host hosts[MAP_NODES_MAX];
  uint32_t processes; /* The number of the last one. */
  uint32_t tokens;    /* Likewise. */
  struct split_write writes[SPLIT_WRITES_MAX];
  unsigned write_count;
  uint64_t acknowledged; /* Items. */
  uint64_t excused;
  struct split_end ends[SPLIT_ENDS_MAX];
  unsigned end_count;
  uint64_t trouble_ms; /* When the network or a node was last unwell. */

  /* While a clean netsplit heals: the majority's processes, or 0. */
  uint32_t winners[SPLIT_IDS_MAX];
  uint32_t majority;
  uint32_t faultless; /* No process of these nodes may be a duplicate. */
  struct split_total total;
};

static inline struct split_world *
split_of(struct map_world *world)
{
  return (struct split_world *)world;
}

static inline struct split_host *
split_host(struct map_world *world, unsigned at)
{
  return &split_of(world)->hosts[at];
}

static inline struct holt_replica *
split_replica(struct map_world *world, unsigned at,
              enum split_instance instance)
{
  return split_host(world, at)->sides[instance].replica;
}

static inline bool
split_uses_map(unsigned id)
{
  return id % 2 == 0;
}

static inline bool
split_is_daemon(const struct map_world *world, unsigned at)
{
  return world->options.split.has_daemon && at == world->options.nodes - 1;
}

/* split_sides.c */

void split_sides_begin(struct map_world *world, unsigned at);
void split_sides_end(struct map_world *world, unsigned at);

/* Puts a hello, a packet or a change of a link into a mailbox. */
void split_sides_post(struct map_world *world, unsigned at, unsigned from,
                      enum split_instance instance, enum split_tag tag,
                      const uint8_t *bytes, size_t size);

/* Handles the mail that is due, and polls.  Returns when to call again. */
uint64_t split_sides_work(struct map_world *world, unsigned at);
bool split_sides_are_idle(const struct split_world *split, unsigned at);

/* Whether the map has caught up.  The wait begins with since_ms set. */
bool split_has_caught_up(struct map_world *world, unsigned at,
                         struct split_catch_up *catch_up);

/* split_host.c */

extern const struct map_use split_use;

/* A caller on this node starts a child, terminates it, or calls it. */
void split_start(struct map_world *world, unsigned at, unsigned id, bool here);
void split_terminate(struct map_world *world, unsigned at, unsigned id);
void split_call(struct map_world *world, unsigned at, unsigned id, bool by_name,
                bool writes);

/* A start request with this token arrives, and may repeat another. */
void split_start_request(struct map_world *world, unsigned at, unsigned id,
                         uint32_t token, uint32_t revokes);

/* A running process exits: for good, or in a crash. */
void split_idle_out(struct map_world *world, unsigned at, unsigned id);
void split_crash(struct map_world *world, unsigned at, unsigned id);

void split_stop(struct map_world *world, unsigned at, unsigned id,
                enum split_then then);
void split_release_name(struct map_world *world, unsigned at, unsigned id);

/* Writes a record that names no process. */
bool split_vacate(struct map_world *world, unsigned at, unsigned id);

bool split_record(const struct map_world *world, unsigned at, unsigned id,
                  struct holt_child *child);
uint32_t split_number(const struct holt_child *child);
int split_node_of(const struct map_world *world, const uint8_t *node,
                  size_t size);

/* The items in a node's map. */
uint64_t split_saved(struct map_world *world, unsigned at, unsigned id);

/* split_settle.c */

enum holt_verdict split_verdict(struct map_world *world, unsigned at,
                                unsigned id);

/* Acts on the verdict about a process that is not to run here. */
void split_judge(struct map_world *world, unsigned at, unsigned id);

/* Advances the check and the report.  Returns when to call again. */
uint64_t split_settle(struct map_world *world, unsigned at);

/* split_waking.c */

void split_freeze(struct map_world *world, unsigned at);
void split_thaw(struct map_world *world, unsigned at);

/* Whether this process has to exit instead of writing. */
bool split_is_replaced(struct map_world *world, unsigned at, unsigned id);

/* Ends the waking once the replaced processes are gone. */
void split_watch_waking(struct map_world *world, unsigned at);

/* split_check.c */

/* Returns the bit of a new item, or 0; notes that its put has been made. */
uint64_t split_new_item(struct map_world *world);
void split_written(struct map_world *world, unsigned at, unsigned id);

/* A process is about to save its items, maybe for a call. */
void split_check_put(struct map_world *world, unsigned at, unsigned id,
                     const struct split_call *call);

/* The items that a call from one node to another must not overwrite. */
uint64_t split_known(struct map_world *world, unsigned from, unsigned to);

void split_ended(struct map_world *world, unsigned at, uint64_t anchor_actor,
                 uint64_t anchor_seq, uint64_t seq);
void split_check_restart(struct map_world *world, unsigned at, unsigned id);

bool split_is_silent(const struct map_world *world, unsigned from, unsigned to);

/* How long the members may take to notice a change, and to act on it. */
uint64_t split_bound_ms(const struct map_world *world);

/* For struct map_use. */
void split_look(struct map_world *world, unsigned at);
bool split_waits(const struct map_world *world, char *why, size_t why_size);
void split_check(struct map_world *world);

#endif /* HOLT_TEST_SPLIT_WORLD_H */

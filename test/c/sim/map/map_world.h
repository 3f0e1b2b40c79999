/* SPDX-License-Identifier: Apache-2.0 */
/* The simulator of maps, and of children: some nodes, wires between them,
 * virtual time.
 *
 * A registry's world (sim.h) is about processes and who is in sight.  A map has
 * neither: what counts is who has seen what when he wrote, and what becomes of
 * the entries of the dead.  So it has a world of its own, a small one:
 *
 *     node 0                     wires, one each way                 node 1
 *     replica -> poll -> effect -> [ message, message ] -> take -> replica
 *        |                                                            |
 *        '---- use->look(): what the node sees, beside the truth -----'
 *
 * What the replicas are used for, and what must be true of that, is said by a
 * struct map_use: map_entries is for maps, child_use (child_world.h) for
 * children, whose records are entries of a map.  All else is the same.
 *
 * A wire keeps the order, as Erlang's do, except that a routine packet may wait
 * in holt_packer and be overtaken.  What is on a wire when it is cut may be
 * lost.  That a link has come or gone travels on it, too.  The next event is
 * the earliest of all that wires and nodes have to do: there are so few that
 * they are looked through.  All is drawn from one seed.
 *
 *     map_world.c    time, nodes, wires
 *     map_host.c     what holds a replica: takes messages, polls, comes, goes
 *     map_rest.c     all is well, and nothing happens any more
 *     map_play.c     random runs: scripts
 *     map_trouble.c  what goes wrong in them
 *     map_shrink.c   what becomes of one that fails
 *
 * and of maps alone
 *
 *     map_work.c     puts and deletes
 *     map_check.c    what must be true
 *     map_game.c     random runs
 *     map_stories.c  stories with a known end
 *     map_twin.c     the naive map
 */
#ifndef HOLT_TEST_MAP_WORLD_H
#define HOLT_TEST_MAP_WORLD_H

#include <holt/map.h>

#include "heap.h"
#include "map/map_twin.h"
#include "prng.h"
#include "sim_apart.h"

#define MAP_NEVER UINT64_MAX
#define MAP_KEY_BYTES 16u
#define MAP_VALUE_BYTES_MIN 6u /* But for those that are empty. */
#define MAP_VALUE_BYTES_MAX 255u

enum map_kind {
  MAP_UP, /* The link has come; or has gone. */
  MAP_DOWN,
  MAP_PROCESS_DOWN, /* The process around the sender's replica has ended. */
  MAP_WORD,         /* What one host says to another. */
  MAP_HELLO,
  MAP_PACKET
};

struct map_message {
  struct map_message *next;
  enum map_kind kind;
  char sender[32]; /* Of a hello: the node may have another name by now. */
  uint64_t at_ms;
  struct map_heard heard; /* By the sender, when it was sent. */
  uint8_t header[HOLT_HEADER_BYTES];
  size_t size;
  uint8_t bytes[];
};

struct map_wire {
  struct map_message *first;
  uint64_t last_ms;      /* Of the last message that nothing overtakes. */
  uint64_t held_from_ms; /* What is due in this period arrives at its end. */
  uint64_t held_until_ms;
  uint64_t delivered;
};

struct map_world;

/* What replicas are used for.  NULL: nothing is done. */
struct map_use {
  uint64_t policy;

  /* The node has a replica; or has none any more. */
  void (*begin)(struct map_world *world, unsigned at);
  void (*end)(struct map_world *world, unsigned at);

  /* After every call of the replica; after a poll, which may have written
   * something, and may have said that there is nothing to do. */
  void (*look)(struct map_world *world, unsigned at);
  void (*polled)(struct map_world *world, unsigned at, bool wrote, bool idle);

  /* Something happens between two slices of a message. */
  void (*meddle)(struct map_world *world, unsigned at);

  /* It is time for what the node has put off until node->work_ms. */
  void (*work)(struct map_world *world, unsigned at);
  void (*word)(struct map_world *world, unsigned at, unsigned from,
               const uint8_t *bytes, size_t size);
  bool word_polls_itself; /* `word` has the replica polled, if need be. */

  /* The node learns that a link has come or gone. */
  void (*link)(struct map_world *world, unsigned at, unsigned from, bool up);

  /* The replica is about to say goodbye. */
  void (*leave)(struct map_world *world, unsigned at);

  /* At rest: is there more to wait for?  Then, what must be true. */
  bool (*waits)(const struct map_world *world, char *why, size_t why_size);
  void (*check)(struct map_world *world);
};

extern const struct map_use map_entries; /* map_work.c */

struct map_node {
  struct map_world *world;
  char name[32];
  struct holt_member member;
  struct heap heap;
  struct holt_replica *replica; /* NULL: the node is down. */
  uint64_t actor;
  uint32_t creation;
  uint64_t mono_base_ms;
  uint64_t wall_base_ms;
  bool linked[MAP_NODES_MAX]; /* As it has been told. */
  uint32_t peers[MAP_NODES_MAX];
  uint64_t poll_ms;
  uint64_t work_ms;   /* What its use has to do by itself. */
  uint64_t start_ms;  /* Of the process around the replica; 0: it runs. */
  uint64_t resume_ms; /* It has said that it pauses; 0: no. */
  uint64_t frozen_ms; /* It does nothing until then. */
  uint64_t short_ms;  /* It gets no memory until then. */
  bool is_awaited;    /* What it sends next is not packed. */
  unsigned goodbyes;  /* Polls since it has said that it goes; 0: it stays. */
  struct map_name *told; /* By key: what it has been told is there. */
  size_t told_count;
  size_t scanned;
  uint64_t digest;  /* When it was last checked. */
  bool writing;     /* The twin has yet to record the current change. */
  unsigned look_at; /* The key that is checked next. */
};

/* For child_world.h. */
struct child_options {
  uint64_t begin_max_ms; /* So long a child may take to start, and to stop. */
  uint64_t end_max_ms;
  unsigned fail_percent; /* Of starts. */
  uint32_t quorum;       /* As for holt_children_quorum(). */
  bool balance;
};

/* For split_world.h. */
struct split_options {
  bool admits; /* The registry hides a member until it has settled. */
  bool keeps_oldest;
  bool saves_on_stop;
  bool has_daemon;      /* The last node runs no children, as holtd. */
  unsigned settings;    /* A node writes one of so many values at its boot. */
  uint64_t host_max_ms; /* So long a host may take for a step of settling. */
};

struct map_options {
  const struct map_use *use;
  struct child_options children;
  struct split_options split;
  unsigned nodes;
  uint32_t absent; /* Those of them that are down at first. */
  unsigned keys;
  bool fresh_names; /* A node that starts again has a new name. */
  uint32_t hasty;   /* The nodes on which a lost link opens no question. */
  uint64_t delay_max_ms;
  size_t value_bytes_max;
  size_t budget_max;       /* Of a slice of a message. */
  unsigned meddle_percent; /* Something is written between two slices. */
  unsigned busy_percent;
  unsigned loss_percent;   /* Packets are lost, repeated or reordered. */
  unsigned packed_percent; /* Routine packets wait, and are overtaken. */
  unsigned nomem_permille; /* Of calls in which a request is refused. */
  struct holt_tuning tuning;
};

/* So that a run in which nothing happens is seen. */
struct map_total {
  uint64_t runs;
  uint64_t events;
  uint64_t puts;
  uint64_t deletes;
  uint64_t changes; /* Told. */
  uint64_t pruned;  /* Puts that went because of 16 newer ones. */
  uint64_t rests;
  uint64_t repairs;
};

struct map_world {
  struct prng prng;
  struct map_options options;
  uint64_t now_ms;
  uint64_t now_events; /* Since time went on. */
  struct map_node nodes[MAP_NODES_MAX];
  bool linked[MAP_NODES_MAX][MAP_NODES_MAX];
  struct map_wire wires[MAP_NODES_MAX][MAP_NODES_MAX]; /* [from][to] */
  struct map_twin twin;
  struct map_total total;
  bool tracing;
  bool failed;
  char failure[SIM_FAILURE_BYTES];
};

/*--------------------------------------------------------------------
 * map_world.c */

/* Whether all nodes are hasty by default. */
extern bool map_is_hasty;

void map_options_init(struct map_options *options);

/* All nodes are up, and connected. */
void map_world_init(struct map_world *world, uint64_t seed,
                    const struct map_options *options, bool tracing);

/* Free everything; a heap that is not empty is a failure. */
void map_world_deinit(struct map_world *world);

/* The first reason is the one that counts. */
__attribute__((format(printf, 2, 3))) void map_fail(struct map_world *world,
                                                    const char *format, ...);
__attribute__((format(printf, 2, 3))) void map_trace(
  const struct map_world *world, const char *format, ...);

/* Let time pass. */
void map_run(struct map_world *world, uint64_t duration_ms);

uint64_t map_below(struct map_world *world, uint64_t bound);
bool map_percent(struct map_world *world, unsigned percent);
struct holt_time map_time(const struct map_world *world, unsigned at);

/* False: there was nothing to do, or it cannot be done now. */
bool map_cut(struct map_world *world, unsigned left, unsigned right);
bool map_heal(struct map_world *world, unsigned left, unsigned right);
void map_heal_all(struct map_world *world);

/* Those with a bit on one side, the others on the other. */
bool map_partition(struct map_world *world, uint64_t side);

/* The node is gone at once; it is there again, and has nothing. */
bool map_kill(struct map_world *world, unsigned at);
bool map_start(struct map_world *world, unsigned at);

/* This node gives another one up, if that is away. */
void map_evict(struct map_world *world, unsigned at, unsigned other);

/* Send something; false: the link took nothing. */
bool map_send(struct map_world *world, unsigned from, unsigned to,
              enum map_kind kind, const uint8_t *header, const uint8_t *bytes,
              size_t size);

/* Sends a word that has another replica's packet after `head` bytes. */
void map_send_wrapped(struct map_world *world, unsigned from, unsigned to,
                      const uint8_t *bytes, size_t head, size_t size);

/*--------------------------------------------------------------------
 * map_host.c */

static inline bool
map_is_up(const struct map_world *world, unsigned at)
{
  return world->nodes[at].replica != NULL;
}

/* A message has come; it is time for what a node does by itself. */
void map_take(struct map_world *world, unsigned at, unsigned from,
              struct map_message *message);
void map_act(struct map_world *world, unsigned at);

/* A call of the replica begins, in which memory may be refused; it has ended.
 * Whoever has called looks at what the node sees now, and has it polled. */
void map_memory_arm(struct map_world *world, unsigned at);
void map_memory_disarm(struct map_world *world, unsigned at);
void map_touched(struct map_world *world, unsigned at);

/* The node is up, and not frozen. */
bool map_acts(const struct map_world *world, unsigned at);

/* The process around the replica ends, and is started again after a while. */
bool map_crash(struct map_world *world, unsigned at, uint64_t after_ms);

/* The node says goodbye: for good, and ends; or for a while. */
bool map_leave(struct map_world *world, unsigned at);
bool map_pause(struct map_world *world, unsigned at, uint64_t for_ms);
void map_resume(struct map_world *world, unsigned at);

/* The new process, or replica, learns which links there are. */
void map_greet(struct map_world *world, unsigned at);

/*--------------------------------------------------------------------
 * map_rest.c */

/* Let time pass until nothing happens any more, which is a failure when it does
 * not come within a bound; then all must see the same, and nothing else may be
 * left. */
void map_rest(struct map_world *world);

/* The same, after all troubles end: all are connected.  Nobody is evicted. */
void map_rest_well(struct map_world *world);

/* Entries that a node has allocated, in any state. */
size_t map_rows(const struct map_world *world, unsigned at);

/*--------------------------------------------------------------------
 * map_work.c */

/* What the replica says.  A new value is made up. */
int map_put(struct map_world *world, unsigned at, unsigned key);
int map_delete(struct map_world *world, unsigned at, unsigned key);

/*--------------------------------------------------------------------
 * map_check.c */

size_t map_key(unsigned number, uint8_t bytes[MAP_KEY_BYTES]);
unsigned map_key_number(const struct holt_view *view);

/* What somebody has put.  The caller frees it. */
uint8_t *map_value_new(const struct map_put *put);

/* Whoever watches is told; for holt_replica_watch(). */
void map_told(void *user, const struct holt_change *change);

/* After every call of a replica. */
void map_look(struct map_world *world, unsigned at);

/* Whether its state differs from that at the last call. */
bool map_has_changed(struct map_node *node);

/* One key, or all, as one node sees them; all that it says of them. */
void map_check_key(struct map_world *world, unsigned at, unsigned key);
void map_check_keys(struct map_world *world, unsigned at);
void map_check_node(struct map_world *world, unsigned at);

/* At rest: all see the same, and have no row but one for each entry. */
void map_check_all(struct map_world *world);

/* Who put what this node reads; or -1. */
int map_reads(const struct map_world *world, unsigned at, unsigned key);

#endif /* HOLT_TEST_MAP_WORLD_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* The simulator of children: hosts that do what their replicas say, and a book
 * of what they have really done.
 *
 *     users: start, end          replica of node 0             node 1 ...
 *          |                          ^    | holt_children_next()
 *          v                          |    v
 *        host  ---- processes: start, run, break, stop, end ----> the book
 *
 * Nodes, wires and troubles are those of map_world.h.  A host starts and stops
 * processes, which takes its time, and tells its replica; it asks another host
 * for what is to be done there, once.  Whether all was right is judged by the
 * processes, and by who had which word when; never by what replicas say of
 * children, except that at rest they have to say what is so.
 *
 *     child_host.c     hosts, and their processes
 *     child_book.c     who knows what has been said; when all has been well
 *     child_check.c    what must be true
 *     child_play.c     random runs
 *     child_stories.c  stories with a known end
 */
#ifndef HOLT_TEST_CHILD_WORLD_H
#define HOLT_TEST_CHILD_WORLD_H

#include <holt/children.h>

#include "map/map_world.h"

#define CHILD_IDS_MAX 64u
#define CHILD_NOBODY (-1)

enum child_stage {
  CHILD_NONE,
  CHILD_STARTING, /* There is a process, which is not ready. */
  CHILD_READY,    /* It is; the replica has yet to be told. */
  CHILD_RUNNING,
  CHILD_STOPPING, /* There is a process until due_ms. */
  CHILD_BROKEN,   /* There is none; another one is started in place. */
  CHILD_GIVING,   /* There is none; the replica has yet to be told */
  CHILD_ENDING    /* that it is to run elsewhere, or has ended for good. */
};

/* A child, as its host has it. */
struct child_process {
  enum child_stage stage;
  enum child_stage then; /* After STOPPING. */
  uint64_t number;       /* Of the process, new for each. */
  uint64_t due_ms;       /* Until then it stays in its stage. */
  bool asked;            /* A user has asked for it, and not the replica. */
  bool in_place;         /* Not the first one for this record. */
  uint64_t started_ms;   /* The last one for another record, */
  uint64_t life;         /* how often the child had begun by then, */
  uint32_t epoch;        /* and what the record said. */
};

struct child_host {
  struct child_process processes[CHILD_IDS_MAX];
  uint64_t ask_ms; /* When to ask for tasks. */
  bool away;       /* It has said goodbye; begins anew when it is back. */
  uint32_t weight;
  uint64_t weighed_ms; /* When it has said so; 0: never. */
  size_t voters;       /* At the last check. */
  uint64_t lone_ms;    /* Since when it has had no majority, or 0. */
};

/* Something that a replica was told, and took. */
enum child_saying {
  CHILD_SAID_BEGUN, /* It runs, and has not been known, or had ended. */
  CHILD_SAID_ENDED  /* For good. */
};

struct child_word {
  enum child_saying saying;
  unsigned id;
  uint64_t at_ms;
  uint64_t actor; /* Where it is written. */
  uint64_t seq;
  uint64_t relayed_ms[MAP_NODES_MAX]; /* Who had it of a third one, when. */
  uint32_t known; /* By these nodes, for sure, a bit each. */
  bool *saw;      /* Which of the earlier words its node knew. */
};

struct child_total {
  struct map_total map;
  uint64_t asked;   /* Processes that were started for a user; */
  uint64_t started; /* by the cluster itself. */
  uint64_t ended;   /* For good. */
  uint64_t stopped;
  uint64_t moved;
  uint64_t broken; /* Started again in place. */
  uint64_t weighs; /* Watched changes of weights, */
  uint64_t joins;  /* and members that joined. */
  uint64_t splits; /* Minorities watched while they came back. */
};

struct child_world {
  struct map_world map; /* First: one is the other. */
  struct child_host hosts[MAP_NODES_MAX];
  uint64_t processes; /* The number of the last one. */
  struct child_word *words;
  size_t word_count;
  size_t word_capacity;
  uint64_t lives[CHILD_IDS_MAX];    /* How often it has begun. */
  uint64_t asked_ms[CHILD_IDS_MAX]; /* When a user last asked for it. */
  uint64_t trouble_ms; /* When something was last not as it ought to be. */
  uint64_t together_ms[MAP_NODES_MAX][MAP_NODES_MAX]; /* The same of two. */
  bool watched; /* All is well, and nobody asks for anything. */
  struct child_total total;
};

extern const struct map_use child_use; /* child_host.c */

static inline struct child_world *
child_world_of(struct map_world *world)
{
  return (struct child_world *)world;
}

static inline const struct child_world *
child_world_seen(const struct map_world *world)
{
  return (const struct child_world *)world;
}

static inline bool
child_is_alive(const struct child_process *process)
{
  return process->stage >= CHILD_STARTING && process->stage <= CHILD_STOPPING;
}

/*--------------------------------------------------------------------
 * child_host.c */

/* A user asks the host of this node to start a child, wherever it belongs, or
 * here; to end it, wherever it is.  He is not told what becomes of that. */
void child_start(struct map_world *world, unsigned at, unsigned id, bool here);
void child_end(struct map_world *world, unsigned at, unsigned id);

/* The child breaks, and is started again in place; or ends by itself, for good.
 * False: it does not run there. */
bool child_break(struct map_world *world, unsigned at, unsigned id);
bool child_finish(struct map_world *world, unsigned at, unsigned id);

/* The host and all its processes end; a new one begins. */
void child_anew(struct map_world *world, unsigned at);

void child_weigh(struct map_world *world, unsigned at, uint32_t weight);

/* The node of a member, or CHILD_NOBODY. */
int child_node_of(const struct map_world *world,
                  const struct holt_member *member);

/* What the replica of this node says; false: nothing. */
bool child_get(const struct map_world *world, unsigned at, unsigned id,
               struct holt_child *child);

/* The number of the process that a record is about. */
uint64_t child_number(const struct holt_child *child);

/*--------------------------------------------------------------------
 * child_book.c */

/* The replica has taken this, and written it at seq. */
void child_say(struct map_world *world, unsigned at, unsigned id,
               enum child_saying saying, uint64_t seq);

/* After each call: who knows what now, and who has been well. */
void child_learn(struct map_world *world, unsigned at);

/* The node begins, or ends: it knows nothing. */
void child_forget(struct map_world *world, unsigned at);

void child_words_clear(struct map_world *world);

/* All is at rest, and agreed upon: begin a new page. */
void child_settle(struct map_world *world);

/* It has ended, has not begun again, and this node knows that, or somebody who
 * has been together with it for long. */
bool child_has_ended(const struct map_world *world, unsigned at, unsigned id);

/* Whether a node must have its record, by the words that the node knows. */
enum child_fate {
  CHILD_IS_NOT,
  CHILD_MAY_BE, /* A start was concurrent with an end. */
  CHILD_IS
};
enum child_fate child_fate(const struct map_world *world, unsigned at,
                           unsigned id);

/* It is up, does what it ought to, and gets what it needs. */
bool child_is_well(const struct map_world *world, unsigned at);

/* Until all that are in reach of each other have heard of each other, and of
 * what each of them knows. */
uint64_t child_bound_ms(const struct map_world *world);

/* All nodes have been well, and connected, for longer than that. */
bool child_is_calm(const struct map_world *world);

/*--------------------------------------------------------------------
 * child_check.c */

/* The host is about to start a process because its replica said so. */
void child_check_start(struct map_world *world, unsigned at, unsigned id);

/* The replica has taken the word that a new process runs. */
void child_check_run(struct map_world *world, unsigned at, unsigned id);

/* After each call. */
void child_look(struct map_world *world, unsigned at);

/* child_tally.c: the host's holt_summary_fn, and a check of what it yields. */
struct holt_summary child_summarize(const uint8_t *value, size_t size);
void child_check_tallies(struct map_world *world, unsigned at);

/* For struct map_use. */
bool child_waits(const struct map_world *world, char *why, size_t why_size);
void child_check(struct map_world *world);

/* Every node that is up sees a majority of the voters. */
bool child_has_majority(const struct map_world *world);

/* Where it runs: the node, or CHILD_NOBODY. */
int child_where(const struct map_world *world, unsigned id);

/* child_stories.c */
void child_stories(uint64_t *passed, uint64_t *failed, char *failure);

#endif /* HOLT_TEST_CHILD_WORLD_H */

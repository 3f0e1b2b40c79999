/* SPDX-License-Identifier: Apache-2.0 */
/* Instances: the replicas that live in this VM, by name.
 *
 * An instance is a resource of the VM that holds one replica of the core. It
 * outlives the processes that use it: names and the watching of their owners
 * are here, so a replica process that crashes finds them again.
 *
 *     library (priv_data)
 *       |  by name                       closed, being freed in slices
 *       v                                v
 *     instance --> instance ...          instance --> instance ...
 *
 * Lifetime: open makes an instance and the table keeps one reference. Each call
 *          takes another one for its time, so an instance never goes while it
 *          is in use; or it reads under the library's guard and takes none.
 *          close takes it out of the table; sweep frees its rows in slices,
 *          and its index, once nobody reads who could have found that, and
 *          drops the table's reference. The destructor runs when the last call
 *          has returned, on any thread; by then all that is large is gone, or
 *          the VM is.
 *          What an instance calls (its allocator, the indices' functions, the
 *          watching) is code of the library that opened it, so a library stays
 *          in memory when another has taken over: see the Makefile.
 * Monitors: an instance watches the process of every name that is registered
 *          here, from its first name on until it ends. That works only with
 *          resources allocated after load has returned; open is the only place
 *          that allocates one.
 * Threads: lock guards the replica: shared for reading, alone for all else, and
 *          then behind writers.  The read-write lock alone wakes writers
 *          slowly, and the mutex alone would serialize readers.  Writers spin
 *          for up to about 50 microseconds before they sleep.
 *          The library's lock guards
 *          the table; whoever needs both takes it first. A replica process that
 *          is killed on a dirty scheduler is dead at once but runs on: what it
 *          does there it does as long as no other process has its place, which
 *          it sees under the lock.
 */
#ifndef HOLT_NIF_INSTANCE_H
#define HOLT_NIF_INSTANCE_H

#include <stdatomic.h>
#include <stdint.h>

#include <erl_nif.h>
#include <holt/mem.h>
#include <holt/replica.h>

#include "nif_changes.h"
#include "nif_guard.h"
#include "nif_index.h"
#include "nif_owners.h"

/* Rows freed by one sweep. */
#define NIF_SWEEP_ROWS 64u

/* A quorum that is more than half of the voters, or of a list. */
#define NIF_MAJORITY UINT32_MAX

/* What an instance holds, and so which functions are for it. */
enum nif_kind {
  NIF_NAMES,
  NIF_MAP,     /* holt/map.h */
  NIF_CHILDREN /* holt/children.h */
};

struct nif_instance {
  struct nif_retired retired; /* Once it is closed. */
  _Atomic(bool) unread;       /* And nobody is left who could have found it. */
  ERL_NIF_TERM name;          /* An atom. */
  _Atomic(struct nif_instance *) next;
  struct nif_instance *next_closed;
  struct nif_index *index; /* Of unique names, for lookups; else NULL. */
  ErlNifMutex *writers;    /* First come, first served; cheap to wait for. */
  ErlNifRWLock *lock;
  struct holt_mem mem;
  struct holt_tuning tuning; /* Set once, as are the next nine. */
  uint64_t orphan_ms;        /* For whoever watches the root. */
  uint64_t options_hash;     /* Of the options that stay in Erlang. */
  uint64_t policy;           /* HOLT_POLICY_ */
  struct holt_time opened;
  enum nif_kind kind;
  bool duplicate;    /* Keys are. */
  bool group;        /* And a process has a key once. */
  bool owner_only;   /* Nobody else may unregister. */
  bool members_only; /* A publish skips the nodes without a known member. */
  uint64_t quorum;   /* Members present; or NIF_MAJORITY. */
  uint64_t declared; /* Members in a list; 0: there is none. */
  bool quorate;      /* They are, at the last look. */
  uint64_t actor;    /* Who the replica is. */
  uint32_t creation; /* Of the node, as the replica knows it. */
  struct holt_replica *replica;
  ErlNifPid process; /* The replica process. */
  bool unheard;      /* It has not heard of something: who unlocks wakes it. */
  struct nif_owners owners; /* To be watched. */
  _Atomic(bool) is_old;     /* A reader has found that it is no longer new. */
  bool closed;
  bool sealed;                 /* It is stopping, and refuses writes. */
  bool paused;                 /* Its peers have been told so. */
  struct nif_watch watch;      /* What has changed, if somebody watches. */
  struct nif_message *message; /* Half applied, between two calls, or NULL. */
  ErlNifPid attendant;         /* The process that runs children. */
  bool attendant_rests;        /* It has asked, and there was nothing to do. */
};

/* A message that is being read, with an account of its own.  It belongs to the
 * call that reads it, or to the instance until the next one. */
struct nif_message {
  struct holt_mem mem;
  struct holt_message *message;
};

struct nif_library;

/* Make the library's data and its resource type; for load and upgrade. */
struct nif_library *nif_library_new(ErlNifEnv *env);
bool nif_library_take_over(ErlNifEnv *env, struct nif_library *library);
void nif_library_release(struct nif_library *library);

/* The instance of this name, or NULL, to be read until nif_guard_end(*reader):
 * its index, and what is set once.  *reader is NULL without memory. */
struct nif_instance *nif_instance_peek(ErlNifEnv *env, ERL_NIF_TERM name,
                                       struct nif_reader **reader);

/* Free what nobody reads any more.  False: not yet all. */
bool nif_reclaim(ErlNifEnv *env);

/* The instance of this name, with a reference for the caller, or NULL. */
struct nif_instance *nif_instance_get(ErlNifEnv *env, ERL_NIF_TERM name);
void nif_instance_put(struct nif_instance *instance);

/* Lock for reading, beside others, or for all else, alone, if the instance is
 * still open; otherwise false, and nothing is held. */
bool nif_read_lock(struct nif_instance *instance);
void nif_read_unlock(struct nif_instance *instance);
bool nif_lock(struct nif_instance *instance);

/* As nif_lock(), but also fails after the final fence: a later write might
 * reach no peer before the instance closes. */
bool nif_lock_for_write(ErlNifEnv *env, struct nif_instance *instance);

/* Unlock what is locked alone, and tell who watches of changes. */
void nif_unlock(ErlNifEnv *env, struct nif_instance *instance);

/* Look anew whether there is a quorum.  Locked, alone. */
void nif_quorum_look(struct nif_instance *instance);

/* Both in one: the open instance of this name, to be read, or NULL. */
struct nif_instance *nif_read_begin(ErlNifEnv *env, ERL_NIF_TERM name);
void nif_read_end(struct nif_instance *instance);

/* Lock, open or not: for what must be undone. */
void nif_lock_anyway(struct nif_instance *instance);

/* Unlock after a change, and wake the replica process if there is work. */
void nif_unlock_wake(ErlNifEnv *env, struct nif_instance *instance);

/* Lock an instance alone and return it, for nif_write_end(), which takes over
 * the caller's reference.  One that is closed is put at once, and gives NULL
 * and the answer.  NULL gives NULL. */
struct nif_instance *nif_write_begin(ErlNifEnv *env,
                                     struct nif_instance *instance,
                                     ERL_NIF_TERM *answer);
void nif_write_end(ErlNifEnv *env, struct nif_instance *instance);

/* Lock if the instance is open and the caller is its replica process. */
bool nif_lock_as_process(ErlNifEnv *env, struct nif_instance *instance);

/* Close a message; NULL is allowed. */
void nif_message_close(struct nif_message *message);

/* Close the half applied message, if there is one.  Locked. */
void nif_message_drop(struct nif_instance *instance);

/* Read what load_nif/2 was given: by how many milliseconds the wall clock is to
 * be wrong.  0 but in tests. */
void nif_clock_init(ErlNifEnv *env, ERL_NIF_TERM offset_ms);

/* Milliseconds since the library was loaded, and since 1970. */
struct holt_time nif_now(ErlNifEnv *env);

/* The operating system's wall clock.  Erlang's lags after a suspension. */
uint64_t nif_os_wall_ms(void);

/* A deadline that the heartbeat process keeps extending.  Once it has passed,
 * the VM may have been paused for long enough to lose its children.  It is also
 * given on the operating system's wall clock, because the monotonic one stands
 * still in a suspended machine. */
void nif_set_awake(ErlNifEnv *env, uint64_t until_ms, uint64_t until_os_ms);
bool nif_is_awake_at(ErlNifEnv *env, uint64_t mono_ms);

/* {invalid, Reason}. */
ERL_NIF_TERM nif_invalid(ErlNifEnv *env, ERL_NIF_TERM reason);

/* Functions of holt_nif. */
ERL_NIF_TERM nif_open(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_renode(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_goodbye(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_resume(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_close(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_is_open(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_instances(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);
ERL_NIF_TERM nif_sweep(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[]);

#endif /* HOLT_NIF_INSTANCE_H */

/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_guard.h"

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <erl_nif.h>

#ifdef __linux__
#include <sys/syscall.h>
#include <unistd.h>
#endif

/* Readers of two threads share no line, nor a pair of lines. */
#define READER_ALIGN 128u

/* The thread's record.  Only the thread writes `count`; `seen` belongs to
 * whoever reclaims. */
struct nif_reader {
  _Atomic(uint64_t) count; /* Odd: it reads. */
  bool barrier;            /* It has to see to its own order. */
  const void *thread;
  struct nif_reader *next;
  void *block; /* As it was allocated. */
  uint64_t seen;
};

struct nif_guard {
  uint64_t id; /* Of all that there have been. */
  _Atomic(struct nif_reader *) readers;
  _Atomic(bool) retired; /* There is something in either list. */
  bool barrier;
  ErlNifMutex *lock;           /* Guards the rest. */
  struct nif_retired *waiting; /* For the readers that were there: `seen'. */
  struct nif_retired *fresh;   /* Since then. */
};

/* The record that this thread used last, good as long as the guard of that id
 * is there.  Its address names the thread. */
static thread_local struct {
  uint64_t guard;
  struct nif_reader *reader;
} mine;

static _Atomic(uint64_t) guards;

/*--------------------------------------------------------------------
 * The order of memory */

/* A reader stores its count and then loads a pointer; a reclaimer stores the
 * pointer and then loads the count.  At least one of them must see the other's
 * store, which takes a full fence on both sides.  membarrier(2) lets the
 * reclaimer pay for both. */

/* Of <linux/membarrier.h>, which needs the kernel's headers. */
#define PRIVATE_EXPEDITED 8
#define REGISTER_PRIVATE_EXPEDITED 16

/* Builds with HOLT_VERIFY do without, so that the tests run both paths. */
static bool
barrier_everywhere(int command)
{
#if defined(SYS_membarrier) && !defined(HOLT_VERIFY)
  return syscall(SYS_membarrier, command, 0, 0) == 0;
#else
  (void)command;
  return false;
#endif
}

/* atomic_thread_fence(memory_order_seq_cst), which gcc does not support under
 * ThreadSanitizer. */
static void
full_fence(void)
{
  __sync_synchronize();
}

/* False: the system call failed, and nothing may be freed yet. */
static bool
barrier_for_all(const struct nif_guard *guard)
{
  full_fence();
  return guard->barrier || barrier_everywhere(PRIVATE_EXPEDITED);
}

/*--------------------------------------------------------------------
 * Guards */

struct nif_guard *
nif_guard_new(void)
{
  struct nif_guard *const guard = enif_alloc(sizeof *guard);
  if (guard == NULL) {
    return NULL;
  }
  memset(guard, 0, sizeof *guard);
  guard->id = atomic_fetch_add(&guards, 1) + 1;
  guard->barrier = !barrier_everywhere(REGISTER_PRIVATE_EXPEDITED);
  guard->lock = enif_mutex_create("holt_guard");
  if (guard->lock == NULL) {
    enif_free(guard);
    return NULL;
  }
  return guard;
}

static void
free_all(struct nif_retired *retired)
{
  while (retired != NULL) {
    struct nif_retired *const next = retired->next;
    retired->free(retired);
    retired = next;
  }
}

void
nif_guard_delete(struct nif_guard *guard)
{
  if (guard == NULL) {
    return;
  }
  free_all(guard->waiting);
  free_all(guard->fresh);
  struct nif_reader *reader = atomic_load(&guard->readers);
  while (reader != NULL) {
    struct nif_reader *const next = reader->next;
    enif_free(reader->block);
    reader = next;
  }
  enif_mutex_destroy(guard->lock);
  enif_free(guard);
}

/*--------------------------------------------------------------------
 * Readers */

static struct nif_reader *
reader_new(struct nif_guard *guard)
{
  void *const block = enif_alloc(sizeof(struct nif_reader) + READER_ALIGN);
  if (block == NULL) {
    return NULL;
  }
  const uintptr_t at = (uintptr_t)block + READER_ALIGN - 1;
  struct nif_reader *const reader =
    (struct nif_reader *)(at - at % READER_ALIGN);
  memset(reader, 0, sizeof *reader);
  reader->barrier = guard->barrier;
  reader->thread = &mine;
  reader->block = block;
  struct nif_reader *next = atomic_load(&guard->readers);
  do {
    reader->next = next;
  } while (!atomic_compare_exchange_weak(&guard->readers, &next, reader));
  return reader;
}

/* This thread's record, which another one had that has ended, or a new one. */
static struct nif_reader *
reader_find(struct nif_guard *guard)
{
  struct nif_reader *reader = atomic_load(&guard->readers);
  while (reader != NULL && reader->thread != &mine) {
    reader = reader->next;
  }
  return reader != NULL ? reader : reader_new(guard);
}

struct nif_reader *
nif_guard_begin(struct nif_guard *guard)
{
  if (mine.guard != guard->id) {
    struct nif_reader *const found = reader_find(guard);
    if (found == NULL) {
      return NULL;
    }
    mine.reader = found;
    mine.guard = guard->id;
  }
  struct nif_reader *const reader = mine.reader;
  const uint64_t count =
    atomic_load_explicit(&reader->count, memory_order_relaxed);
  /* Release: a reclaimer takes any new count as the end of the last read. */
  atomic_store_explicit(&reader->count, count + 1, memory_order_release);
  if (reader->barrier) {
    full_fence();
  } else {
    atomic_signal_fence(memory_order_seq_cst);
  }
  return reader;
}

void
nif_guard_end(struct nif_reader *reader)
{
  const uint64_t count =
    atomic_load_explicit(&reader->count, memory_order_relaxed);
  atomic_store_explicit(&reader->count, count + 1, memory_order_release);
}

/*--------------------------------------------------------------------
 * Reclaiming */

/* Note who reads now. */
static void
readers_note(struct nif_guard *guard)
{
  struct nif_reader *reader = atomic_load(&guard->readers);
  for (; reader != NULL; reader = reader->next) {
    reader->seen = atomic_load(&reader->count);
  }
}

/* Has everybody finished who was reading then? */
static bool
readers_are_gone(const struct nif_guard *guard)
{
  const struct nif_reader *reader = atomic_load(&guard->readers);
  for (; reader != NULL; reader = reader->next) {
    if (reader->seen % 2 != 0 && atomic_load(&reader->count) == reader->seen) {
      return false;
    }
  }
  return true;
}

void
nif_guard_retire(struct nif_guard *guard, struct nif_retired *retired,
                 void (*free)(struct nif_retired *retired))
{
  retired->free = free;
  enif_mutex_lock(guard->lock);
  retired->next = guard->fresh;
  guard->fresh = retired;
  atomic_store_explicit(&guard->retired, true, memory_order_relaxed);
  enif_mutex_unlock(guard->lock);
}

bool
nif_guard_reclaim(struct nif_guard *guard)
{
  if (!atomic_load_explicit(&guard->retired, memory_order_relaxed)) {
    return true;
  }
  struct nif_retired *gone = NULL;
  enif_mutex_lock(guard->lock);
  if (guard->waiting != NULL && readers_are_gone(guard)) {
    gone = guard->waiting;
    guard->waiting = NULL;
  }
  if (guard->waiting == NULL && guard->fresh != NULL &&
      barrier_for_all(guard)) {
    guard->waiting = guard->fresh;
    guard->fresh = NULL;
    readers_note(guard);
    if (readers_are_gone(guard)) {
      /* Mostly nobody reads. */
      struct nif_retired **end = &gone;
      while (*end != NULL) {
        end = &(*end)->next;
      }
      *end = guard->waiting;
      guard->waiting = NULL;
    }
  }
  const bool done = guard->waiting == NULL && guard->fresh == NULL;
  if (done) {
    atomic_store_explicit(&guard->retired, false, memory_order_relaxed);
  }
  enif_mutex_unlock(guard->lock);
  free_all(gone);
  return done;
}

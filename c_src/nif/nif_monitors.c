/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_monitors.h"

constexpr size_t CHUNK_MONITORS = 100;
constexpr size_t LOOKS_PER_EXIT = 2;
/* Of one call.  So many take some 0.2 ms. */
constexpr size_t LOOKS_MAX = 512;
constexpr size_t CANCELS_MAX = 128;

struct nif_monitors_chunk {
  struct nif_monitors_chunk *next;
  size_t count;
  struct nif_monitor monitors[CHUNK_MONITORS];
};

static void
drop_first(struct nif_monitors *monitors)
{
  struct nif_monitors_chunk *const chunk = monitors->first;
  monitors->first = chunk->next;
  monitors->last = chunk->next == nullptr ? nullptr : monitors->last;
  monitors->taken = 0;
  enif_free(chunk);
}

void
nif_monitors_deinit(struct nif_monitors *monitors)
{
  while (monitors->first != nullptr) {
    drop_first(monitors);
  }
}

void
nif_monitors_add(struct nif_monitors *monitors,
                 const struct nif_monitor *monitor)
{
  struct nif_monitors_chunk *chunk = monitors->last;
  if (chunk == nullptr || chunk->count == CHUNK_MONITORS) {
    chunk = enif_alloc(sizeof *chunk);
    if (chunk == nullptr) {
      return;
    }
    chunk->next = nullptr;
    chunk->count = 0;
    *(monitors->last == nullptr ? &monitors->first : &monitors->last->next) =
      chunk;
    monitors->last = chunk;
  }
  chunk->monitors[chunk->count++] = *monitor;
}

static struct nif_monitor
take(struct nif_monitors *monitors)
{
  const struct nif_monitor oldest =
    monitors->first->monitors[monitors->taken++];
  if (monitors->taken == monitors->first->count) {
    drop_first(monitors);
  }
  return oldest;
}

void
nif_monitors_note_exit(struct nif_monitors *monitors)
{
  atomic_fetch_add_explicit(&monitors->looks_due, LOOKS_PER_EXIT,
                            memory_order_relaxed);
}

bool
nif_monitors_prune(ErlNifEnv *env, struct nif_monitors *monitors)
{
  const size_t due =
    atomic_load_explicit(&monitors->looks_due, memory_order_relaxed);
  const size_t looks = due < LOOKS_MAX ? due : LOOKS_MAX;
  atomic_fetch_sub_explicit(&monitors->looks_due, looks, memory_order_relaxed);
  for (size_t i = 0; i < looks && monitors->first != nullptr; i++) {
    struct nif_monitor oldest = take(monitors);
    if (enif_is_process_alive(env, &oldest.pid) != 0) {
      nif_monitors_add(monitors, &oldest);
    }
  }
  return due > looks;
}

ERL_NIF_TERM
nif_monitors_cancel(ErlNifEnv *env, void *instance,
                    struct nif_monitors *monitors)
{
  ERL_NIF_TERM owners = enif_make_list(env, 0);
  for (size_t i = 0; i < CANCELS_MAX && monitors->first != nullptr; i++) {
    const struct nif_monitor oldest = take(monitors);
    (void)enif_demonitor_process(env, instance, &oldest.handle);
    owners = enif_make_list_cell(env, enif_make_pid(env, &oldest.pid), owners);
  }
  return owners;
}

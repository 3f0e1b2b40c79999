/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_local.h"

#include <stdatomic.h>

#include "nif_term.h"

#define NUMBER_SHIFT 4u
#define NUMBER_BITS 28u
#define ID_BITS 15u

enum layout {
  LAYOUT_UNTRIED,
  LAYOUT_KNOWN,
  LAYOUT_OTHER
};

static _Atomic(enum layout) layout;

static uint64_t
number_of(const ErlNifPid *pid)
{
  return (uint32_t)nif_host_of(pid) >> NUMBER_SHIFT;
}

static struct nif_local
local_of(uint64_t number)
{
  return (struct nif_local){ .id = (uint32_t)number & ((1u << ID_BITS) - 1),
                             .serial = (uint32_t)(number >> ID_BITS) };
}

/* Is each bit where it is expected, in pids of the node of this process, and
 * is there no pid with one more? */
static bool
is_known(ErlNifEnv *env, const struct holt_process *process)
{
  for (unsigned bit = 0; bit <= NUMBER_BITS; bit++) {
    const uint64_t number = UINT64_C(1) << bit;
    const struct nif_local local = local_of(number);
    const struct holt_view view = { .node = process->node,
                                    .node_size = process->node_size,
                                    .creation = process->creation,
                                    .id = local.id,
                                    .serial = local.serial };
    ERL_NIF_TERM term;
    ErlNifPid pid;
    const bool made = nif_view_pid(env, &view, &term) &&
                      enif_get_local_pid(env, term, &pid) != 0;
    if (made ? number_of(&pid) != number : bit < NUMBER_BITS) {
      return false;
    }
  }
  return true;
}

bool
nif_local_of(ErlNifEnv *env, const ErlNifPid *pid, struct nif_local *out)
{
  const enum layout tried = atomic_load_explicit(&layout, memory_order_relaxed);
  *out = local_of(number_of(pid));
  if (tried == LAYOUT_KNOWN) {
    return true;
  }
  struct nif_process asked;
  if (!nif_process_of(env, enif_make_pid(env, pid), &asked)) {
    return false;
  }
  const struct holt_process *const process = &asked.process;
  if (tried == LAYOUT_UNTRIED) {
    const bool known = out->id == process->id &&
                       out->serial == process->serial && is_known(env, process);
    atomic_store_explicit(&layout, known ? LAYOUT_KNOWN : LAYOUT_OTHER,
                          memory_order_relaxed);
  }
  *out = (struct nif_local){ .id = process->id, .serial = process->serial };
  return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_local.h"

#include "nif_term.h"

bool
nif_local_of(ErlNifEnv *env, const ErlNifPid *pid, struct nif_local *out)
{
  struct nif_process parsed;
  if (!nif_process_of(env, enif_make_pid(env, pid), &parsed)) {
    return false;
  }
  *out = (struct nif_local){ .id = parsed.process.id,
                             .serial = parsed.process.serial };
  return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The id and serial of a local pid, read from its external format. */
#ifndef HOLT_NIF_LOCAL_H
#define HOLT_NIF_LOCAL_H

#include <stdint.h>

#include <erl_nif.h>

struct nif_local {
  uint32_t id;
  uint32_t serial;
};

/* False: there is no memory. */
bool nif_local_of(ErlNifEnv *env, const ErlNifPid *pid, struct nif_local *out);

#endif /* HOLT_NIF_LOCAL_H */

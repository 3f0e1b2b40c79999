/* SPDX-License-Identifier: Apache-2.0 */
/* What the daemon reports about the C programs on its socket. */
#ifndef HOLT_NODE_PROGRAMS_H
#define HOLT_NODE_PROGRAMS_H

#include <stdint.h>

struct server_counters {
  uint64_t attached; /* Now. */
  uint64_t accepted;
  uint64_t dropped; /* For breaking the protocol or a limit. */
};

#endif /* HOLT_NODE_PROGRAMS_H */

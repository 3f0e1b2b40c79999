/* SPDX-License-Identifier: Apache-2.0 */
/* The hints of a request to holt_relay_proxy.erl; see its header. */
#ifndef HOLT_NODE_RELAY_HINTS_H
#define HOLT_NODE_RELAY_HINTS_H

#include "base/term.h"

static inline void
relay_hints_put(struct term_writer *message, bool is_known, uint64_t timeout_ms)
{
  term_put_map(message, 2);
  term_put_atom(message, "timeout");
  term_put_uint(message, timeout_ms);
  term_put_atom(message, "is_known");
  term_put_bool(message, is_known);
}

#endif /* HOLT_NODE_RELAY_HINTS_H */

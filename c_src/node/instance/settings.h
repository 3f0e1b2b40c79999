/* SPDX-License-Identifier: Apache-2.0 */
/* The quorum that the BEAM members of an instance run with, as they send it
 * in {holt_settings, Map}. */
#ifndef HOLT_NODE_SETTINGS_H
#define HOLT_NODE_SETTINGS_H

#include <holt/replica.h>

#include "base/term.h"

/* Zeroed, there is no quorum. */
struct settings {
  bool majority;   /* The quorum is a majority, */
  uint64_t quorum; /* or else this many members. */
  uint64_t listed; /* The size of the member list; 0 without one. */
};

/* Reads the map, skipping unknown keys.  A failure changes nothing. */
bool settings_read(struct settings *settings, struct holt_etf_reader *reader);

bool settings_have_quorum(const struct settings *settings,
                          const struct holt_replica *replica);

#endif /* HOLT_NODE_SETTINGS_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Makes and recognises all references of the daemon and of its programs.
 *
 * Two words hold a number, and the third holds its owner.  A reader names the
 * owner that it expects, so equal numbers of two owners are never confused. */
#ifndef HOLT_NODE_DIST_REF_H
#define HOLT_NODE_DIST_REF_H

#include "dist/dist.h"

/* The first word of a reference holds 18 bits, and the second 32. */
#define REF_NUMBER_MAX ((UINT64_C(1) << 50) - 1)

/* The other owners are the socket server and its programs, by their process
 * ids.  Those begin at 65,535. */
enum ref_owner {
  REF_MONITORS, /* Of dist_monitor(). */
  REF_COMMANDS  /* The watches and calls of the command line. */
};

void ref_put(struct term_writer *writer, const struct dist *dist,
             uint32_t owner, uint64_t number);

/* Returns the number in a reference of this owner, or 0 for any other term. */
uint64_t ref_read(struct holt_etf_reader *reader, const struct dist *dist,
                  uint32_t owner);

#endif /* HOLT_NODE_DIST_REF_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Looks: what does each member do, as of now and since the last look?
 *
 * A look is made of what the daemon answers to `info': a row for each member of
 * each instance, in order.  How fast a member changes things is the difference
 * to the row that it had in the look before.
 *
 *     look_read(&look, client, &answer, true, now_ms);
 *     look_compare(&look, &before);
 *
 * Memory:  that of the text; when it runs out the program ends.
 * Threads: none.
 */
#ifndef HOLT_CLIENT_LOOK_H
#define HOLT_CLIENT_LOOK_H

#include <stddef.h>
#include <stdint.h>

#include <holt/etf.h>

#include "client.h"
#include "syntax.h"

struct look_row {
  struct text instance; /* Names as they are, in UTF-8. */
  struct text declared; /* What it belongs to, or empty. */
  bool is_part;
  struct text name;
  struct text node;
  uint64_t actor;
  const char *state;
  uint64_t rows;
  uint64_t cursor; /* So many changes of it have come. */
  uint64_t lag;    /* So many have not. */
  uint64_t in_flight_bytes;
  bool has_memory; /* Only of the daemon itself. */
  uint64_t memory_bytes;
  bool has_rate;
  double rate; /* Changes a second. */
};

struct look {
  uint64_t at_ms; /* Of any clock that does not go back. */
  struct look_row *rows;
  size_t count;
  size_t capacity;
};

/* Read the answer to `info', or, if whole is false, to {info, Inst}, into an
 * empty look, which is a zeroed one. */
void look_read(struct look *look, const struct client *client,
               const struct holt_etf_reader *answer, bool whole,
               uint64_t at_ms);

/* Adds the numbers of each part to the row of the same node in the main
 * instance, which gets the declared name. */
void look_fold(struct look *look);

/* Set the rates of those that are in both. */
void look_compare(struct look *look, const struct look *before);

void look_deinit(struct look *look);

#endif /* HOLT_CLIENT_LOOK_H */

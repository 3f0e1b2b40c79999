/* SPDX-License-Identifier: Apache-2.0 */
/* The status page's search over the keys of all instances.
 *
 * A key matches if its Erlang or Elixir spelling contains the query, ignoring
 * spaces and ASCII case. Values are neither searched nor shown. */
#ifndef HOLT_NODE_HTTP_SEARCH_H
#define HOLT_NODE_HTTP_SEARCH_H

#include "api/declared.h"
#include "text/syntax_show.h"

struct search_matches {
  struct term_writer rows; /* HTML. */
  size_t shown;
};

struct search {
  const struct commands *commands;
  struct text query;
  struct text scratch;
  size_t instance;          /* An index. */
  struct declared declared; /* Of that instance. */
  const struct instance *scanned;
  uint64_t cursor;
  size_t found;
  /* Kept apart so that partial matches cannot displace exact ones. */
  struct search_matches exact;
  struct search_matches partial;
};

void search_init(struct search *search, const struct commands *commands,
                 const char *query);
void search_deinit(struct search *search);

/* Examines a few keys. Returns false when none are left. */
bool search_step(struct search *search);

/* Appends the results, or nothing for a blank query. */
void search_put(const struct search *search, struct term_writer *html);

#endif /* HOLT_NODE_HTTP_SEARCH_H */

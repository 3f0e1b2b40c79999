/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the status page in slices: search results, then a card for each
 * declaration. */
#ifndef HOLT_NODE_HTTP_STATUS_PAGE_H
#define HOLT_NODE_HTTP_STATUS_PAGE_H

#include "http/member_table.h"
#include "http/search.h"

struct status_page {
  const struct commands *commands;
  struct term_writer html;
  bool searching;
  struct search search;
  size_t cards;    /* Counted only until they are many. */
  size_t instance; /* The index of the next one to write. */
  struct member_table members;
};

/* A blank query starts no search. */
void status_page_init(struct status_page *page, const struct commands *commands,
                      const char *query);
void status_page_deinit(struct status_page *page);

/* Does one slice of work. Returns false when html is complete. */
bool status_page_step(struct status_page *page);

#endif /* HOLT_NODE_HTTP_STATUS_PAGE_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Pages: how is everything in an instance read, without anybody waiting for it?
 *
 *     {list, Inst, Options}      {[{Key, pid(), Value}], Next | done}
 *                       a map    {[{Key, Value}], Next | done}
 *                a supervisor    {[{Id, State, node(), pid()}], Next | done}
 *     {groups, Scope, Options}   {[{Group, Count}], Next | done}
 *
 * Options are `limit' (entries of this page, about), `prefix' (a binary: only
 * binary keys that begin with it) and `from' (Next of the page before).  What
 * is there all the time is on one page exactly.  With `modules' set to true,
 * a child has its module as a fifth element.  With `start' it has that too, and
 * its start function as a sixth.
 *
 * Cost:    PAGE_VISITS are looked at, fewer when the turn is over: a page may
 *          be short, or empty, and still have a next one.
 * Memory:  the answer, about PAGE_BYTES.
 * Threads: that of the loop.
 */
#ifndef HOLT_NODE_PAGE_H
#define HOLT_NODE_PAGE_H

#include "base/term.h"
#include "base/turn.h"
#include "instance/instance.h"

#define PAGE_LIMIT 1000u
#define PAGE_LIMIT_MAX 10000u
#define PAGE_VISITS 20000u
#define PAGE_VISITS_MIN 256u
#define PAGE_BYTES (4u << 20)

struct page_request {
  const struct instance *instance;
  struct turn *turn;
  bool groups; /* Each key, and how many have it; else all that it holds. */
};

/* Read the options, and write the page.  False: an option is wrong, and nothing
 * was written. */
bool page_put(struct term_writer *writer, const struct page_request *request,
              struct holt_etf_reader *options);

#endif /* HOLT_NODE_PAGE_H */

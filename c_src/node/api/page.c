/* SPDX-License-Identifier: Apache-2.0 */
#include "api/page.h"

#include "api/lookup.h"
#include "instance/child.h"

struct page {
  const struct holt_replica *replica;
  struct term_writer *writer;
  struct term_slice prefix; /* Empty: every key. */
  uint64_t limit;
  uint64_t from;
  bool modules;
  bool start;
  uint32_t count;
  size_t visits;
};

static bool
read_options(struct holt_etf_reader *reader, struct page *page)
{
  uint32_t pairs = 0;
  bool ok = term_read_map(reader, &pairs);
  for (uint32_t i = 0; i < pairs && ok; i++) {
    if (term_read_atom_is(reader, "prefix")) {
      ok = term_read_binary(reader, &page->prefix);
    } else if (term_read_atom_is(reader, "limit")) {
      ok = term_read_uint(reader, &page->limit) && page->limit > 0 &&
           page->limit <= PAGE_LIMIT_MAX;
    } else if (term_read_atom_is(reader, "modules")) {
      page->modules = term_read_atom_is(reader, "true");
      ok = page->modules || term_read_atom_is(reader, "false");
    } else if (term_read_atom_is(reader, "start")) {
      page->start = term_read_atom_is(reader, "true");
      ok = page->start || term_read_atom_is(reader, "false");
    } else {
      ok = term_read_atom_is(reader, "from") &&
           term_read_uint(reader, &page->from);
    }
  }
  return ok;
}

static bool
is_wanted(struct page *page, const struct holt_view *view)
{
  page->visits++;
  return page->prefix.size == 0 ||
         lookup_has_prefix(term_slice(view->key, view->key_size), page->prefix);
}

static bool
put_entry(void *user, const struct holt_view *view)
{
  struct page *const page = user;
  if (is_wanted(page, view)) {
    lookup_put_entry(page->writer, view);
    page->count++;
  }
  return true;
}

static bool
put_pair(void *user, const struct holt_view *view)
{
  struct page *const page = user;
  if (is_wanted(page, view)) {
    lookup_put_pair(page->writer, view);
    page->count++;
  }
  return true;
}

static enum child_detail
detail_of(const struct page *page)
{
  if (page->start) {
    return CHILD_START;
  }
  return page->modules ? CHILD_MODULE : CHILD_BRIEF;
}

static bool
put_child(void *user, const struct holt_view *view)
{
  struct page *const page = user;
  struct holt_child child;
  holt_child_of_view(page->replica, view, &child);
  if (is_wanted(page, view)) {
    child_put(page->writer, &child, detail_of(page));
    page->count++;
  }
  return true;
}

static bool
put_group(void *user, const struct holt_view *view)
{
  struct page *const page = user;
  if (is_wanted(page, view)) {
    term_put_tuple(page->writer, 2);
    term_put_raw(page->writer, view->key, view->key_size);
    term_put_uint(page->writer,
                  holt_replica_count_key(page->replica, view->key,
                                         view->key_size, NULL, 0));
    page->count++;
  }
  return true;
}

/* Visit the next few. */
static uint64_t
scan(struct page *page, const struct page_request *request)
{
  const struct holt_replica *const replica = page->replica;
  switch (instance_kind(request->instance)) {
  case INSTANCE_MAP:
    return holt_map_scan(replica, page->from, put_pair, page);
  case INSTANCE_CHILDREN:
    return holt_map_scan(replica, page->from, put_child, page);
  case INSTANCE_NAMES:
    break;
  }
  return request->groups
           ? holt_replica_scan(replica, page->from, put_group, page)
           : holt_replica_scan_entries(replica, page->from, put_entry, page);
}

static bool
is_full(const struct page *page, struct turn *turn)
{
  return page->count >= page->limit || page->visits >= PAGE_VISITS ||
         page->writer->size >= PAGE_BYTES || page->writer->error != 0 ||
         (page->visits >= PAGE_VISITS_MIN && turn_is_over(turn));
}

bool
page_put(struct term_writer *writer, const struct page_request *request,
         struct holt_etf_reader *options)
{
  struct page page = { .replica = instance_replica(request->instance),
                       .writer = writer,
                       .limit = PAGE_LIMIT };
  if (!read_options(options, &page)) {
    return false;
  }
  term_put_tuple(writer, 2);
  const size_t opened = term_open_list(writer);
  do {
    page.from = scan(&page, request);
    page.visits++; /* An empty place is one, too. */
  } while (page.from != 0 && !is_full(&page, request->turn));
  term_close_list(writer, opened, page.count);
  if (page.from == 0) {
    term_put_atom(writer, "done");
  } else {
    term_put_uint(writer, page.from);
  }
  return true;
}

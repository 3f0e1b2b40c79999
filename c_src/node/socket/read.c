/* SPDX-License-Identifier: Apache-2.0 */
/* Reads maps and lists groups for programs, one bounded page per request. */
#include <inttypes.h>

#include <holt/map.h>

#include "api/lookup.h"
#include "api/page.h"
#include "socket/state.h"

/* Each removal of a row looks at every open listing of its instance. */
#define LISTINGS_MAX 256u
#define PROGRAM_LISTINGS_MAX 8u

/* When there is no room, a listing that has been idle this long expires. */
#define LISTING_IDLE_MS 2000u

/* An unfinished walk over the members of a group. */
struct listing {
  struct list link; /* In server->listings. */
  const struct program *program;
  struct instance *scope;
  struct holt_tour *tour;
  uint64_t cursor; /* Changes with each page, so a lost page is noticed. */
  uint64_t read_ms;
};

/* Sends and frees a result. */
static void
answer(struct program *program, uint32_t id, struct term_writer *result)
{
  if (result->error == 0) {
    program_result(program, id, SOCKET_OK, term_writer_slice(result));
  } else {
    program_refuse(program, id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
  }
  term_writer_deinit(result);
}

/*--------------------------------------------------------------------
 * Maps */

static void
serve_get(struct program *program, const struct request *request,
          const struct instance *map, const struct holt_key *key)
{
  struct holt_view view;
  struct term_writer value;
  if (!holt_map_get(instance_replica(map), holt_key_bytes(key),
                    holt_key_size(key), &view)) {
    program_refuse(program, request->id, SOCKET_NOT_FOUND, "%s has no such key",
                   instance_name(map));
    return;
  }
  term_writer_init(&value, &program->server->mem, 0);
  lookup_put_value(&value, &view);
  answer(program, request->id, &value);
}

static void
serve_entries(struct program *program, const struct request *request)
{
  struct server *const server = program->server;
  const struct page_request page = { .instance = names_find(program, request),
                                     .turn = server->config.turn };
  struct term_writer options;
  struct term_writer result;
  if (page.instance == NULL) {
    return;
  }
  term_writer_init(&options, &server->mem, 0);
  term_put_map(&options, 1);
  term_put_atom(&options, "from");
  term_put_uint(&options, request->number);
  struct holt_etf_reader reader = term_reader(term_writer_slice(&options));
  term_writer_init(&result, &server->mem, 0);
  if (options.error != 0 || !page_put(&result, &page, &reader)) {
    result.error = HOLT_ERR_NOMEM;
  }
  term_writer_deinit(&options);
  answer(program, request->id, &result);
}

/*--------------------------------------------------------------------
 * Groups */

static void
listing_delete(struct server *server, struct listing *listing)
{
  holt_tour_stop(instance_replica(listing->scope), listing->tour);
  list_remove(&listing->link);
  server->listings_count--;
  holt_mem_free(&server->mem, listing, sizeof *listing);
}

void
read_forget(struct server *server, const struct program *program)
{
  list_each(link, &server->listings)
  {
    struct listing *const listing = list_thing(link, struct listing, link);
    if (program == NULL || listing->program == program) {
      listing_delete(server, listing);
    }
  }
}

/* Returns whether the program may start a listing. */
static bool
make_room(const struct program *program)
{
  struct server *const server = program->server;
  struct listing *oldest = NULL;
  size_t count = 0;
  list_each(link, &server->listings)
  {
    struct listing *const listing = list_thing(link, struct listing, link);
    if (listing->program == program && count++ == 0) {
      oldest = listing;
    }
  }
  if (count < PROGRAM_LISTINGS_MAX) {
    if (server->listings_count < LISTINGS_MAX) {
      return true;
    }
    oldest = list_thing(server->listings.next, struct listing, link);
    if (uv_now(server->config.loop) - oldest->read_ms < LISTING_IDLE_MS) {
      return false;
    }
  }
  listing_delete(server, oldest);
  return true;
}

/* After NULL, the request has been answered. */
static struct listing *
start_listing(struct program *program, uint32_t id, struct instance *scope,
              const struct holt_key *group)
{
  static const uint8_t empty[] = "\x68\x02\x6a\x77\x04"
                                 "done";
  struct server *const server = program->server;
  struct holt_tour *tour = NULL;
  if (!make_room(program)) {
    program_refuse(program, id, SOCKET_BUSY,
                   "the daemon is listing %u groups already", LISTINGS_MAX);
    return NULL;
  }
  const int rv =
    holt_tour_start_key(instance_replica(scope), holt_key_bytes(group),
                        holt_key_size(group), &tour);
  if (rv == HOLT_ERR_NOT_FOUND) {
    program_result(program, id, SOCKET_OK, term_slice(empty, sizeof empty - 1));
    return NULL;
  }
  struct listing *const listing =
    rv == 0 ? holt_mem_alloc(&server->mem, sizeof *listing) : NULL;
  if (listing == NULL) {
    if (rv == 0) {
      holt_tour_stop(instance_replica(scope), tour);
    }
    program_refuse(program, id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
    return NULL;
  }
  *listing =
    (struct listing){ .program = program, .scope = scope, .tour = tour };
  list_add(&server->listings, &listing->link);
  server->listings_count++;
  return listing;
}

/* After NULL, the request has been refused. */
static struct listing *
find_listing(struct program *program, const struct request *request,
             const struct instance *scope)
{
  list_each(link, &program->server->listings)
  {
    struct listing *const listing = list_thing(link, struct listing, link);
    if (listing->cursor == request->number && listing->program == program &&
        listing->scope == scope) {
      return listing;
    }
  }
  program_refuse(
    program, request->id, SOCKET_NOT_FOUND,
    "cursor %" PRIu64
    " has been used or has expired; list the group again from cursor 0",
    request->number);
  return NULL;
}

struct member_page {
  struct term_writer writer;
  uint32_t count;
};

static bool
put_member(void *user, const struct holt_view *view)
{
  struct member_page *const page = user;
  lookup_put(&page->writer, view);
  page->count++;
  return true;
}

/* Answers with {[{Pid, Meta}], Cursor | done}. */
static void
send_members(struct program *program, uint32_t id, struct listing *listing)
{
  struct server *const server = program->server;
  struct member_page page = { .count = 0 };
  bool has_more = true;
  term_writer_init(&page.writer, &server->mem, 0);
  term_put_tuple(&page.writer, 2);
  const size_t opened = term_open_list(&page.writer);
  for (size_t visits = 0;
       has_more && visits < PAGE_LIMIT && page.writer.size < PAGE_BYTES;
       visits++) {
    has_more = holt_tour_next(instance_replica(listing->scope), listing->tour,
                              1, put_member, &page);
  }
  term_close_list(&page.writer, opened, page.count);
  if (has_more) {
    listing->cursor = ++server->last_cursor;
    listing->read_ms = uv_now(server->config.loop);
    list_remove(&listing->link);
    list_add(&server->listings, &listing->link);
    term_put_uint(&page.writer, listing->cursor);
  } else {
    listing_delete(server, listing);
    term_put_atom(&page.writer, "done");
  }
  answer(program, id, &page.writer);
}

static void
serve_members(struct program *program, const struct request *request,
              struct instance *scope, const struct holt_key *group)
{
  struct listing *const listing =
    request->number == 0 ? start_listing(program, request->id, scope, group)
                         : find_listing(program, request, scope);
  if (listing != NULL) {
    send_members(program, request->id, listing);
  }
}

/*--------------------------------------------------------------------
 * Requests */

void
read_request(struct program *program, const struct request *request)
{
  /* Small requests have large results, which would pile up unread. */
  if (!route_admit(program, request, program->connection.out.size)) {
    return;
  }
  if (request->op == SOCKET_ENTRIES) {
    serve_entries(program, request);
    return;
  }
  struct holt_key key;
  struct instance *const instance = names_open(program, request, &key);
  if (instance == NULL) {
    return;
  }
  if (request->op == SOCKET_GET) {
    serve_get(program, request, instance, &key);
  } else {
    serve_members(program, request, instance, &key);
  }
  holt_key_deinit(&key);
}

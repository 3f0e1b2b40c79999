/* SPDX-License-Identifier: Apache-2.0 */
#include "api/lookup.h"

#include <string.h>

#include "api/reply.h"

#define BINARY_TAG 109u
#define BINARY_HEAD_BYTES 5u

struct lookup {
  struct list link;
  struct turn_job job;
  struct lookups *lookups;
  struct lookup_request request; /* Its slices are in bytes. */
  struct holt_tour *tour;        /* Of KEY. */
  uint64_t cursor;               /* Of the others. */
  struct term_writer writer;
  size_t opened;
  uint32_t count;
  bool whole;    /* It waits for room on its way. */
  size_t visits; /* In this piece. */
  size_t size;
  uint8_t bytes[];
};

/* The core has checked that a value is empty, or 131 and a term. */
void
lookup_put_value(struct term_writer *writer, const struct holt_view *view)
{
  if (view->value_size < 2) {
    term_put_atom(writer, "undefined");
  } else {
    term_put_raw(writer, view->value + 1, view->value_size - 1);
  }
}

void
lookup_put(struct term_writer *writer, const struct holt_view *view)
{
  term_put_tuple(writer, 2);
  view_put_pid(writer, view);
  lookup_put_value(writer, view);
}

void
lookup_put_entry(struct term_writer *writer, const struct holt_view *view)
{
  term_put_tuple(writer, 3);
  term_put_raw(writer, view->key, view->key_size);
  view_put_pid(writer, view);
  lookup_put_value(writer, view);
}

void
lookup_put_pair(struct term_writer *writer, const struct holt_view *view)
{
  term_put_tuple(writer, 2);
  term_put_raw(writer, view->key, view->key_size);
  lookup_put_value(writer, view);
}

bool
lookup_has_prefix(struct term_slice key, struct term_slice prefix)
{
  return key.size >= BINARY_HEAD_BYTES + prefix.size &&
         key.bytes[0] == BINARY_TAG &&
         memcmp(key.bytes + BINARY_HEAD_BYTES, prefix.bytes, prefix.size) == 0;
}

/* The one of this peer that was asked for first; NULL: there is none. */
static struct lookup *
first_of(const struct lookups *lookups, const struct dist_peer *peer)
{
  list_each(link, &lookups->running)
  {
    struct lookup *const lookup = list_thing(link, struct lookup, link);
    if (lookup->request.peer == peer) {
      return lookup;
    }
  }
  return NULL;
}

static void
lookup_delete(struct lookup *lookup)
{
  struct lookups *const lookups = lookup->lookups;
  turn_cancel(&lookup->job);
  list_remove(&lookup->link);
  lookups->count--;
  if (lookup->tour != NULL) {
    holt_tour_stop(instance_replica(lookup->request.instance), lookup->tour);
  }
  term_writer_deinit(&lookup->writer);
  holt_mem_free(lookups->mem, lookup, lookup->size);
}

/*--------------------------------------------------------------------
 * The work */

/* One more is in the answer.  False: it is whole, or cannot be. */
static bool
is_counted(struct lookup *lookup)
{
  lookup->count++;
  return lookup->writer.error == 0 && lookup->count != lookup->request.limit;
}

static bool
put_holder(void *user, const struct holt_view *view)
{
  struct lookup *const lookup = user;
  const struct term_slice node = lookup->request.node;
  if (node.size > 0 &&
      !term_slice_equal(node, term_slice(view->node, view->node_size))) {
    return true;
  }
  lookup_put(&lookup->writer, view);
  return is_counted(lookup);
}

static bool
put_if_prefix(void *user, const struct holt_view *view)
{
  struct lookup *const lookup = user;
  lookup->visits++;
  if (!lookup_has_prefix(term_slice(view->key, view->key_size),
                         lookup->request.filter)) {
    return true;
  }
  lookup_put_entry(&lookup->writer, view);
  return is_counted(lookup);
}

static bool
put_group(void *user, const struct holt_view *view)
{
  struct lookup *const lookup = user;
  lookup->visits++;
  term_put_raw(&lookup->writer, view->key, view->key_size);
  return is_counted(lookup);
}

static void timer_fired(uv_timer_t *timer);

/* A piece.  True: there is more. */
static bool
gather(struct lookup *lookup)
{
  const struct holt_replica *const replica =
    instance_replica(lookup->request.instance);
  if (lookup->tour != NULL) {
    return holt_tour_next(replica, lookup->tour, LOOKUP_ROWS, put_holder,
                          lookup);
  }
  lookup->visits = 0;
  do {
    lookup->cursor =
      lookup->request.kind == LOOKUP_GROUPS
        ? holt_replica_scan(replica, lookup->cursor, put_group, lookup)
        : holt_replica_scan_entries(replica, lookup->cursor, put_if_prefix,
                                    lookup);
    lookup->visits++; /* An empty place is one, too. */
  } while (lookup->cursor != 0 && lookup->visits < LOOKUP_ROWS);
  return lookup->cursor != 0;
}

static void
answer(struct lookup *lookup)
{
  struct term_writer *const writer = &lookup->writer;
  term_close_list(writer, lookup->opened, lookup->count);
  const struct caller caller = { .peer = lookup->request.peer,
                                 .process = lookup->lookups->process,
                                 .from = lookup->request.from };
  (void)commands_reply(&caller, writer);
}

/* Those that are not wanted after this wait for the first one of their peer, or
 * for the timer. */
static bool
run(struct turn_job *job)
{
  struct lookup *const lookup = list_thing(job, struct lookup, job);
  struct lookups *const lookups = lookup->lookups;
  struct dist_peer *const peer = lookup->request.peer;
  if (lookup->writer.size > LOOKUP_BYTES_SMALL &&
      first_of(lookups, peer) != lookup) {
    return false;
  }
  if (!lookup->whole && gather(lookup)) {
    return true;
  }
  lookup->whole = true;
  if (dist_peer_queued(peer) > LOOKUP_QUEUED_BYTES) {
    if (uv_is_active((uv_handle_t *)&lookups->timer) == 0) {
      (void)uv_timer_start(&lookups->timer, timer_fired, LOOKUP_RETRY_MS, 0);
    }
    return false;
  }
  answer(lookup);
  lookup_delete(lookup);
  struct lookup *const next = first_of(lookups, peer);
  if (next != NULL) {
    turn_want(lookups->turn, &next->job);
  }
  return false;
}

static void
timer_fired(uv_timer_t *timer)
{
  struct lookups *const lookups = timer->data;
  list_each(link, &lookups->running)
  {
    struct lookup *const lookup = list_thing(link, struct lookup, link);
    if (lookup->whole) {
      turn_want(lookups->turn, &lookup->job);
    }
  }
}

/*--------------------------------------------------------------------
 * Begin and end */

void
lookups_init(struct lookups *lookups, uv_loop_t *loop, struct turn *turn,
             struct holt_mem *mem, uint32_t process)
{
  *lookups = (struct lookups){ .turn = turn, .mem = mem, .process = process };
  list_init(&lookups->running);
  (void)uv_timer_init(loop, &lookups->timer);
  lookups->timer.data = lookups;
}

/* Copy what a slice points to behind what is there. */
static void
keep(struct lookup *lookup, size_t *used, struct term_slice *slice)
{
  uint8_t *const bytes = lookup->bytes + *used;
  if (slice->size > 0) {
    memcpy(bytes, slice->bytes, slice->size);
  }
  slice->bytes = bytes;
  *used += slice->size;
}

/* One that has not begun. */
static struct lookup *
lookup_new(struct lookups *lookups, const struct lookup_request *request)
{
  const size_t size = sizeof(struct lookup) + request->from.size +
                      request->filter.size + request->node.size;
  struct lookup *const lookup = holt_mem_zalloc(lookups->mem, size);
  if (lookup != NULL) {
    size_t used = 0;
    lookup->lookups = lookups;
    lookup->size = size;
    lookup->request = *request;
    keep(lookup, &used, &lookup->request.from);
    keep(lookup, &used, &lookup->request.filter);
    keep(lookup, &used, &lookup->request.node);
  }
  return lookup;
}

int
lookup_start(struct lookups *lookups, const struct lookup_request *request)
{
  if (lookups->count == LOOKUPS_MAX) {
    return HOLT_ERR_BUSY;
  }
  struct lookup *const lookup = lookup_new(lookups, request);
  if (lookup == NULL) {
    return HOLT_ERR_NOMEM;
  }
  const int rv = request->kind == LOOKUP_KEY
                   ? holt_tour_start_key(instance_replica(request->instance),
                                         request->filter.bytes,
                                         request->filter.size, &lookup->tour)
                   : 0;
  if (rv != 0) {
    holt_mem_free(lookups->mem, lookup, lookup->size);
    return rv;
  }
  term_writer_init(&lookup->writer, lookups->mem, LOOKUP_BYTES_MAX);
  lookup->opened = term_open_list(&lookup->writer);
  turn_job_init(&lookup->job, run);
  list_add(&lookups->running, &lookup->link);
  lookups->count++;
  turn_want(lookups->turn, &lookup->job);
  return 0;
}

void
lookups_forget(struct lookups *lookups, const struct dist_peer *peer)
{
  list_each(link, &lookups->running)
  {
    struct lookup *const lookup = list_thing(link, struct lookup, link);
    if (lookup->request.peer == peer) {
      lookup_delete(lookup);
    }
  }
}

void
lookups_close(struct lookups *lookups)
{
  list_each(link, &lookups->running)
  {
    lookup_delete(list_thing(link, struct lookup, link));
  }
  uv_close((uv_handle_t *)&lookups->timer, NULL);
}

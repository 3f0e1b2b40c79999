/* SPDX-License-Identifier: Apache-2.0 */
/* The watches of programs on names and groups, and their standbys.
 *
 * A watcher of a name compares the holder with the one that it has reported, so
 * it needs no queue.  It then waits until the program has taken that event, or
 * the socket's buffers would become such a queue.  A watcher of a group reads
 * the topic's log, and reports a gap in it as SOCKET_RESYNC. */
#include "api/lookup.h"
#include "instance/view.h"
#include "socket/state.h"

/* Of the watchers of one program, with their keys. */
#define PROGRAM_WATCHER_BYTES_MAX MEBIBYTES(4)
#define WATCHER_BYTES 256u

/* While more is queued for a program, each of its watchers waits until its own
 * latest event has left the queue. */
#define QUEUED_BYTES_HIGH MEBIBYTES(1)

enum watcher_kind {
  WATCHER_NAME,
  WATCHER_GROUP,
  WATCHER_STANDBY
};

/* Tells one version of a registration from all others.  Zeros: no holder. */
struct version {
  uint64_t actor;
  uint64_t seq;
};

struct watcher {
  struct subscription subscription;
  struct list link;   /* In program->watchers. */
  struct list unread; /* In program->unread, or in no list. */
  struct program *program;
  enum watcher_kind kind;
  uint32_t id;         /* 0 for a standby. */
  uint64_t sent_bytes; /* The program's, after the latest event; 0 before. */
  union {
    struct version reported; /* Of a name. */
    uint64_t position;       /* In the log of a group. */
    bool is_promoted;        /* Of a standby. */
  };
};

/*--------------------------------------------------------------------
 * Events: instance, pid or undefined, term */

static bool
is_congested(const struct program *program)
{
  return program->connection.out.size > QUEUED_BYTES_HIGH;
}

static bool
may_send(const struct watcher *watcher)
{
  const struct program *const program = watcher->program;
  return !is_congested(program) || program->sent_bytes - watcher->sent_bytes >=
                                     program->connection.out.size;
}

static void
begin_event(struct term_writer *terms, const struct watcher *watcher)
{
  term_writer_init(terms, &watcher->program->server->mem, 0);
  term_put_text(terms, instance_name(watcher->subscription.topic->instance));
}

/* Sends and frees the terms. */
static void
send_event(struct watcher *watcher, enum socket_event event,
           struct term_writer *terms)
{
  const struct term_slice all = term_writer_slice(terms);
  if (terms->error == 0) {
    program_send(watcher->program, event, watcher->id, &all, 1);
  } else {
    program_drop(watcher->program, "the daemon has no memory for its messages");
  }
  watcher->sent_bytes = watcher->program->sent_bytes;
  term_writer_deinit(terms);
}

static void
put_holder(struct term_writer *terms, const struct holt_view *holder)
{
  if (holder->node != NULL) {
    view_put_pid(terms, holder);
  } else {
    term_put_atom(terms, "undefined");
  }
}

/* Returns zeros if the name is free. */
static struct holt_view
find_holder(const struct topic *topic)
{
  struct holt_view view;
  return holt_replica_find(instance_replica(topic->instance), topic->key.bytes,
                           topic->key.size, &view)
           ? view
           : (struct holt_view){ .node = NULL };
}

static void
notify_of_name(struct watcher *watcher)
{
  const struct holt_view holder = find_holder(watcher->subscription.topic);
  struct term_writer terms;
  const bool is_reported = watcher->sent_bytes != 0 &&
                           watcher->reported.actor == holder.actor &&
                           watcher->reported.seq == holder.seq;
  if (is_reported || !list_is_empty(&watcher->unread)) {
    return;
  }
  list_add(&watcher->program->unread, &watcher->unread);
  watcher->reported = (struct version){ holder.actor, holder.seq };
  begin_event(&terms, watcher);
  put_holder(&terms, &holder);
  lookup_put_value(&terms, &holder);
  send_event(watcher, SOCKET_HOLDER, &terms);
}

/* Events are taken in their order, so the watcher is the first in the list. */
void
watchers_resume(struct program *program, uint32_t id)
{
  list_each(link, &program->unread)
  {
    struct watcher *const watcher = list_thing(link, struct watcher, unread);
    if (watcher->id == id) {
      list_remove(&watcher->unread);
      notify_of_name(watcher);
      return;
    }
  }
}

static void
notify_standby(struct watcher *watcher)
{
  const struct topic *const topic = watcher->subscription.topic;
  const struct holt_view holder = find_holder(topic);
  const bool holds_name = holder.local && holder.id == watcher->program->id;
  struct term_writer terms;
  if (holds_name == watcher->is_promoted) {
    return;
  }
  watcher->is_promoted = holds_name;
  begin_event(&terms, watcher);
  put_holder(&terms, &holder);
  term_put_slice(&terms, topic->key);
  send_event(watcher, holds_name ? SOCKET_PROMOTED : SOCKET_DEMOTED, &terms);
}

static void
send_resync(struct watcher *watcher)
{
  const struct topic *const topic = watcher->subscription.topic;
  struct term_writer terms;
  watcher->position = topic_log_end(topic);
  begin_event(&terms, watcher);
  term_put_atom(&terms, "undefined");
  term_put_slice(&terms, topic->key);
  send_event(watcher, SOCKET_RESYNC, &terms);
}

static void
send_record(struct watcher *watcher)
{
  const struct topic *const topic = watcher->subscription.topic;
  const uint8_t *const record =
    topic->log.data + (watcher->position - topic->log_start);
  const size_t size = socket_read_u32(record + 1);
  struct term_writer terms;
  watcher->position += TOPIC_RECORD_HEAD_BYTES + size;
  begin_event(&terms, watcher);
  term_put_raw(&terms, record + TOPIC_RECORD_HEAD_BYTES, size);
  send_event(watcher, record[0] != 0 ? SOCKET_JOINED : SOCKET_LEFT, &terms);
}

/* Returns whether the watcher has reached the end of the log.  If it has not,
 * the log goes on without it, and its next event is a resync. */
static bool
notify_of_group(struct watcher *watcher)
{
  const struct topic *const topic = watcher->subscription.topic;
  if (watcher->position < topic->log_start) {
    send_resync(watcher);
  }
  while (watcher->position < topic_log_end(topic) && may_send(watcher)) {
    send_record(watcher);
  }
  return watcher->position == topic_log_end(topic);
}

bool
watchers_notify(struct subscription *subscription)
{
  struct watcher *const watcher =
    list_thing(subscription, struct watcher, subscription);
  if (watcher->program->exit_reason != NULL) {
    return true;
  }
  if (!may_send(watcher)) {
    return false;
  }
  switch (watcher->kind) {
  case WATCHER_GROUP:
    return notify_of_group(watcher);
  case WATCHER_NAME:
    notify_of_name(watcher);
    break;
  case WATCHER_STANDBY:
    notify_standby(watcher);
    break;
  }
  return true;
}

/*--------------------------------------------------------------------
 * Start and end */

/* After NULL, the request of this id has been refused. */
static struct watcher *
watcher_new(struct program *program, uint32_t id, struct instance *instance,
            struct term_slice key)
{
  struct server *const server = program->server;
  if (program->watcher_bytes + WATCHER_BYTES + key.size >
      PROGRAM_WATCHER_BYTES_MAX) {
    program_refuse(program, id, SOCKET_NO_MEMORY,
                   "this program's watches and standbys would exceed 4 MiB, at "
                   "256 bytes and a key each; end some");
    return NULL;
  }
  struct watcher *const watcher =
    holt_mem_zalloc(&server->mem, sizeof *watcher);
  if (watcher == NULL ||
      !topics_subscribe(&server->topics, &watcher->subscription, instance,
                        key)) {
    if (watcher != NULL) {
      holt_mem_free(&server->mem, watcher, sizeof *watcher);
    }
    program_refuse(program, id, SOCKET_NO_MEMORY,
                   "the daemon is out of memory");
    return NULL;
  }
  watcher->program = program;
  list_init(&watcher->unread);
  list_add(&program->watchers, &watcher->link);
  program->watcher_bytes += WATCHER_BYTES + key.size;
  return watcher;
}

static void
watcher_delete(struct watcher *watcher)
{
  struct server *const server = watcher->program->server;
  watcher->program->watcher_bytes -=
    WATCHER_BYTES + watcher->subscription.topic->key.size;
  topics_unsubscribe(&server->topics, &watcher->subscription);
  list_remove(&watcher->link);
  list_remove(&watcher->unread);
  holt_mem_free(&server->mem, watcher, sizeof *watcher);
}

void
watchers_request(struct program *program, const struct request *request)
{
  struct holt_key key;
  struct instance *const instance = names_open(program, request, &key);
  if (instance == NULL) {
    return;
  }
  struct watcher *const watcher =
    watcher_new(program, request->id, instance,
                term_slice(holt_key_bytes(&key), holt_key_size(&key)));
  holt_key_deinit(&key);
  if (watcher == NULL) {
    return;
  }
  watcher->id = request->id;
  program_ok(program, request->id);
  if (request->op == SOCKET_WATCH_NAME) {
    watcher->kind = WATCHER_NAME;
    notify_of_name(watcher);
  } else {
    watcher->kind = WATCHER_GROUP;
    send_resync(watcher);
  }
}

static struct watcher *
find_standby(const struct program *program, const struct instance *instance,
             struct term_slice key)
{
  const struct topic *const topic =
    program->watcher_bytes > 0
      ? topics_find(&program->server->topics, instance, key)
      : NULL;
  if (topic == NULL) {
    return NULL;
  }
  list_each(link, &topic->subscriptions)
  {
    struct watcher *const watcher =
      list_thing(link, struct watcher, subscription.link);
    if (watcher->program == program && watcher->kind == WATCHER_STANDBY) {
      return watcher;
    }
  }
  return NULL;
}

/* A standby whose name was given away keeps its watcher until the replica has
 * reported that as a conflict. */
bool
watchers_add_standby(struct program *program, uint32_t id,
                     struct instance *instance, struct term_slice key)
{
  struct watcher *watcher = find_standby(program, instance, key);
  watcher = watcher != NULL ? watcher : watcher_new(program, id, instance, key);
  if (watcher != NULL) {
    watcher->kind = WATCHER_STANDBY;
  }
  return watcher != NULL;
}

void
watchers_review_standby(struct program *program,
                        const struct instance *instance, struct term_slice key)
{
  struct watcher *const watcher = find_standby(program, instance, key);
  if (watcher == NULL) {
    return;
  }
  notify_standby(watcher);
  if (!names_has_row(program, instance, key)) {
    watcher_delete(watcher);
  }
}

void
watchers_cancel(struct program *program, uint32_t id)
{
  list_each(link, &program->watchers)
  {
    struct watcher *const watcher = list_thing(link, struct watcher, link);
    if (watcher->id == id) {
      watcher_delete(watcher);
      return;
    }
  }
}

void
watchers_release(struct program *program)
{
  list_each(link, &program->watchers)
  {
    watcher_delete(list_thing(link, struct watcher, link));
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Answers to other members that wait for programs or for acknowledgements. */
#include "socket/state.h"

#define PENDING_MAX 4096u
#define POLL_MS 2u
#define RESULTS_BYTES_MAX MEBIBYTES(32)

static void
pending_delete(struct pending *pending)
{
  struct server *const server = pending->server;
  list_remove(&pending->link);
  term_writer_deinit(&pending->terms);
  term_writer_deinit(&pending->results);
  holt_mem_free(&server->mem, pending, pending->size);
  if (--server->pending_count == 0) {
    (void)uv_timer_stop(&server->timer);
  }
}

void
pending_poll(struct pending *pending)
{
  const uint64_t now_ms = uv_now(pending->server->config.loop);
  if (pending->terms.error != 0 ||
      pending->finish(pending, now_ms >= pending->deadline_ms)) {
    pending_delete(pending);
  }
}

static void
on_timer(uv_timer_t *timer)
{
  struct server *const server = timer->data;
  list_each(link, &server->pending)
  {
    pending_poll(list_thing(link, struct pending, link));
  }
}

void *
pending_new(struct server *server, struct dist_peer *peer, size_t size,
            uint64_t timeout_ms,
            bool (*finish)(struct pending *pending, bool expired))
{
  if (server->pending_count == PENDING_MAX) {
    struct pending *const oldest =
      list_thing(server->pending.next, struct pending, link);
    oldest->deadline_ms = 0;
    pending_poll(oldest);
  }
  struct pending *const pending = holt_mem_zalloc(&server->mem, size);
  if (pending == NULL) {
    return NULL;
  }
  pending->server = server;
  pending->peer = peer;
  pending->number = ++server->pending_number;
  pending->deadline_ms = uv_now(server->config.loop) +
                         (timeout_ms < UINT32_MAX ? timeout_ms : UINT32_MAX);
  pending->size = size;
  pending->finish = finish;
  term_writer_init(&pending->terms, &server->mem, 0);
  term_writer_init(&pending->results, &server->mem, RESULTS_BYTES_MAX);
  list_add(&server->pending, &pending->link);
  if (server->pending_count++ == 0) {
    (void)uv_timer_start(&server->timer, on_timer, POLL_MS, POLL_MS);
  }
  return pending;
}

void
pending_forget(struct server *server, const struct dist_peer *peer)
{
  list_each(link, &server->pending)
  {
    struct pending *const pending = list_thing(link, struct pending, link);
    if (peer == NULL || pending->peer == peer) {
      pending_delete(pending);
    }
  }
}

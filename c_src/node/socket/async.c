/* SPDX-License-Identifier: Apache-2.0 */
/* Ends each async call exactly once: with its result, or at its timeout. */
#include "socket/state.h"

struct async {
  struct catalog_entry entry;
  struct list link; /* In program->asyncs. */
  uv_timer_t timer;
  struct program *program;
  struct holt_mem *mem; /* The timer closes after the program may have gone. */
  uint32_t timeout_ms;
};

static struct catalog_key
async_key(const struct program *program, uint32_t id)
{
  return (struct catalog_key){ .kind = CATALOG_ASYNC,
                               .program = program->id,
                               .number = id };
}

static struct async *
find(const struct program *program, uint32_t id)
{
  struct catalog_entry *const entry =
    program->asyncs_count > 0
      ? catalog_find(&program->server->catalog, async_key(program, id))
      : NULL;
  return entry != NULL ? list_thing(entry, struct async, entry) : NULL;
}

static void
on_closed(uv_handle_t *timer)
{
  struct async *const async = timer->data;
  holt_mem_free(async->mem, async, sizeof *async);
}

static void
forget(struct async *async)
{
  list_remove(&async->entry.link);
  list_remove(&async->link);
  async->program->asyncs_count--;
  uv_close((uv_handle_t *)&async->timer, on_closed);
}

static void
on_timeout(uv_timer_t *timer)
{
  const struct async *const async = timer->data;
  struct program *const program = async->program;
  const uint32_t id = (uint32_t)async->entry.key.number;
  program_refuse(program, id, SOCKET_TIMEOUT,
                 "the server did not answer within %u ms", async->timeout_ms);
  ties_cancel(program, id);
  lanes_cancel(program, id);
}

/* The library keeps the bound itself, and its ids are unique. */
bool
async_begin(struct program *program, const struct request *request)
{
  struct server *const server = program->server;
  if (program->asyncs_count == SOCKET_ASYNC_CALLS_MAX ||
      find(program, request->id) != NULL) {
    program_drop(program, "it has too many async calls, or two with one id");
    return false;
  }
  struct async *const async = holt_mem_zalloc(&server->mem, sizeof *async);
  if (async == NULL) {
    program_drop(program, "the daemon has no memory for its calls");
    return false;
  }
  async->program = program;
  async->mem = &server->mem;
  async->timeout_ms = (uint32_t)request->timeout_ms;
  catalog_add(&server->catalog, &async->entry, async_key(program, request->id));
  list_add(&program->asyncs, &async->link);
  program->asyncs_count++;
  (void)uv_timer_init(server->config.loop, &async->timer);
  async->timer.data = async;
  if (async->timeout_ms != UINT32_MAX) {
    (void)uv_timer_start(&async->timer, on_timeout, async->timeout_ms, 0);
  }
  return true;
}

bool
async_is_open(const struct program *program, uint32_t id)
{
  return find(program, id) != NULL;
}

bool
async_end(struct program *program, uint32_t id)
{
  struct async *const async = find(program, id);
  if (async != NULL) {
    forget(async);
  }
  return async != NULL;
}

void
async_release(struct program *program)
{
  list_each(link, &program->asyncs)
  {
    forget(list_thing(link, struct async, link));
  }
}

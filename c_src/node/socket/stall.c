/* SPDX-License-Identifier: Apache-2.0 */
/* Drops programs that have a long queue and make no progress. */
#include "socket/state.h"

#define QUEUE_BYTES_HIGH MEBIBYTES(32)

/* Counting checks instead of time leaves out any pause of the daemon itself. */
#define CHECK_MS 1000u
#define STALLS_MAX 5u

static bool
has_long_queue(const struct program *program)
{
  return program->exit_reason == NULL &&
         program->connection.out.size > QUEUE_BYTES_HIGH;
}

static void
check(struct program *program)
{
  if (!has_long_queue(program) ||
      program->progress_ms != program->connection.progress_ms) {
    program->stalls = 0;
  }
  program->progress_ms = program->connection.progress_ms;
  if (has_long_queue(program) && ++program->stalls > STALLS_MAX) {
    program_drop(program, "it is not reading; over 32 MiB are queued for it, "
                          "and it has taken no message for 5 s");
  }
}

static void
on_timer(uv_timer_t *timer)
{
  struct server *const server = timer->data;
  bool any_long = false;
  list_each(link, &server->programs)
  {
    struct program *const program = list_thing(link, struct program, link);
    check(program);
    any_long = any_long || has_long_queue(program);
  }
  if (!any_long) {
    (void)uv_timer_stop(timer);
  }
}

void
stall_watch(const struct program *program)
{
  uv_timer_t *const timer = &program->server->stall_timer;
  if (has_long_queue(program) && !uv_is_active((uv_handle_t *)timer)) {
    (void)uv_timer_start(timer, on_timer, 0, CHECK_MS);
  }
}

/* A program can work for a long time on what it has read in one go.  Its
 * replies show that, and so does the library's progress report.  A request with
 * an id does not count, because its result only lengthens the queue. */
void
stall_note_request(struct program *program, const struct request *request)
{
  if (request->id == 0) {
    program->stalls = 0;
  }
}

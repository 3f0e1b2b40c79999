/* SPDX-License-Identifier: Apache-2.0 */
#include "api/reply.h"

#include "base/log.h"

void
commands_put_error(struct term_writer *writer, const char *what,
                   const char *text)
{
  term_writer_clear(writer);
  term_put_tuple(writer, 2);
  term_put_atom(writer, "error");
  term_put_tuple(writer, 2);
  term_put_atom(writer, what);
  term_put_text(writer, text);
}

bool
commands_reply(const struct caller *caller, struct term_writer *answer)
{
  const int error = answer->error;
  if (error != 0) {
    term_writer_deinit(answer);
    commands_put_error(
      answer, holt_error_name(error),
      error == HOLT_ERR_TOO_LARGE
        ? "the reply would exceed 32 MiB; set a limit, or read it in pages"
        : holt_error_text(error));
  }
  const int rv =
    dist_reply_taken(caller->peer, caller->process, caller->from, answer);
  if (rv != 0) {
    log_debug("cannot reply to a caller on %s: %s",
              dist_peer_node(caller->peer), holt_error_text(rv));
  }
  return rv == 0 && error == 0;
}

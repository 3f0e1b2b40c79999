/* SPDX-License-Identifier: Apache-2.0 */
#include "instance/view.h"

struct term_pid
view_pid(const struct holt_view *view)
{
  return (struct term_pid){ .node = term_slice(view->node, view->node_size),
                            .id = view->id,
                            .serial = view->serial,
                            .creation = view->creation };
}

void
view_put_pid(struct term_writer *writer, const struct holt_view *view)
{
  const struct term_pid pid = view_pid(view);
  term_put_pid(writer, &pid);
}

const char *
view_key_error(int error)
{
  switch (error) {
  case HOLT_ERR_UNSUPPORTED:
    return "a key cannot contain a fun";
  case HOLT_ERR_TOO_DEEP:
    return "a key cannot be nested more than 64 deep";
  case HOLT_ERR_MALFORMED:
    return "a map in the key has the same key twice";
  default:
    return holt_error_text(error);
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Presents what the core returns. */
#ifndef HOLT_NODE_VIEW_H
#define HOLT_NODE_VIEW_H

#include <holt/replica.h>

#include "base/term.h"

struct term_pid view_pid(const struct holt_view *view);
void view_put_pid(struct term_writer *writer, const struct holt_view *view);

/* Explains an error of holt_key_finish() other than HOLT_ERR_TOO_LARGE. */
const char *view_key_error(int error);

#endif /* HOLT_NODE_VIEW_H */

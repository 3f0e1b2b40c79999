/* SPDX-License-Identifier: Apache-2.0 */
/* The set of a client's watches, and of its monitors that have not fired.
 *
 * holt_receive() discards the messages of any others, so holt_demonitor() and
 * holt_unwatch() need not search the buffered messages. */
#ifndef HOLT_LIBCLIENT_MONITORS_H
#define HOLT_LIBCLIENT_MONITORS_H

#include "stream.h"

/* Returns false if memory runs out. */
bool holt__monitors_add(holt_client *client, uint32_t id);

bool holt__monitors_has(const holt_client *client, uint32_t id);

/* Returns whether the monitor was in the set. */
bool holt__monitors_take(holt_client *client, uint32_t id);

void holt__monitors_clear(holt_client *client);

#endif /* HOLT_LIBCLIENT_MONITORS_H */

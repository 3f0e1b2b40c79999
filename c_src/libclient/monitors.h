/* SPDX-License-Identifier: Apache-2.0 */
/* The set of a client's monitors that have neither fired nor been ended.
 *
 * holt_receive() discards the HOLT_DOWN of any other monitor, so
 * holt_demonitor() need not search the buffered messages. */
#ifndef HOLT_LIBCLIENT_MONITORS_H
#define HOLT_LIBCLIENT_MONITORS_H

#include "stream.h"

/* Returns false if memory runs out. */
bool holt__monitors_add(holt_client *client, uint32_t id);

/* Returns whether the monitor was in the set. */
bool holt__monitors_take(holt_client *client, uint32_t id);

void holt__monitors_clear(holt_client *client);

#endif /* HOLT_LIBCLIENT_MONITORS_H */

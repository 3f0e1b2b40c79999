/* SPDX-License-Identifier: Apache-2.0 */
/* Builds requests, sends them and waits for their results. */
#ifndef HOLT_LIBCLIENT_REQUEST_H
#define HOLT_LIBCLIENT_REQUEST_H

#include "stream.h"

/* The functions that build a request return 0 or an error. */
int holt__request_begin(holt_client *client);
int holt__request_put_bytes(holt_client *client, const void *bytes,
                            size_t size);
int holt__request_put_number(holt_client *client, uint32_t number);

/* Check an argument and append it.  name is the argument's name, for errors. */
int holt__request_put_instance(holt_client *client, const char *name,
                               const char *instance);
int holt__request_put_term(holt_client *client, const char *name,
                           const ei_x_buff *term);

/* Sends the request without asking for a result. */
int holt__request_post(holt_client *client, enum socket_op op, int timeout_ms);

/* Cancels a call or a monitor if that needs no waiting.  Reports no error. */
void holt__request_post_cancel(holt_client *client, uint32_t id);

/* Sends the request, again while the daemon is loading or congested, and stores
 * the term of its result in result unless that is NULL.  The id of the request
 * is then client->last_id. */
int holt__request_run(holt_client *client, enum socket_op op, int timeout_ms,
                      ei_x_buff *result);

#endif /* HOLT_LIBCLIENT_REQUEST_H */

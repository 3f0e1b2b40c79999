/* SPDX-License-Identifier: Apache-2.0 */
/* Answers HTTP requests. None of them changes anything.
 *
 * A request for the status page is suspended while the page is built in slices.
 * All pages share one job, so they cannot crowd out replication. */
#ifndef HOLT_NODE_HTTP_ROUTES_H
#define HOLT_NODE_HTTP_ROUTES_H

#include <microhttpd.h>

#include "api/commands.h"

struct routes {
  const struct commands *commands;
  bool loopback; /* The server listens on a loopback address. */
  struct turn_job job;
  struct list pending;
  size_t pending_count;
  void (*resumed)(void *user); /* A suspended request has its response. */
  void *user;
};

void routes_init(struct routes *routes, const struct commands *commands,
                 bool loopback, void (*resumed)(void *user), void *user);

/* Resumes all suspended requests, as the library requires before it stops. */
void routes_close(struct routes *routes);

/* An MHD_AccessHandlerCallback; user is the struct routes. */
enum MHD_Result routes_handle(void *user, struct MHD_Connection *connection,
                              const char *path, const char *method,
                              const char *version, const char *upload,
                              size_t *upload_size, void **context);

#endif /* HOLT_NODE_HTTP_ROUTES_H */

/* SPDX-License-Identifier: Apache-2.0 */
#include "http/routes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/health.h"
#include "api/measure.h"
#include "base/address.h"
#include "http/assets.h"
#include "http/status_page.h"

#define PENDING_MAX 8u
#define PLAIN "text/plain; charset=utf-8"

struct pending {
  struct list link;
  struct MHD_Connection *connection;
  struct status_page page;
};

/*--------------------------------------------------------------------
 * Responses */

static enum MHD_Result
respond(struct MHD_Connection *connection, unsigned status, const char *type,
        const void *body, size_t size)
{
  const char *const headers[][2] = {
    { "Content-Type", type },
    { "Allow", "GET, HEAD" },
    { "Cache-Control", "no-store" },
    { "X-Content-Type-Options", "nosniff" },
    { "Content-Security-Policy",
      "default-src 'self'; img-src data:; base-uri 'none'" },
  };
  struct MHD_Response *const response =
    MHD_create_response_from_buffer(size, (void *)body, MHD_RESPMEM_MUST_COPY);
  if (response == NULL) {
    return MHD_NO;
  }
  bool ok = true;
  for (size_t i = 0; i < sizeof headers / sizeof headers[0] && ok; i++) {
    ok = MHD_add_response_header(response, headers[i][0], headers[i][1]) ==
         MHD_YES;
  }
  const enum MHD_Result result =
    ok ? MHD_queue_response(connection, status, response) : MHD_NO;
  MHD_destroy_response(response);
  return result;
}

static enum MHD_Result
respond_text(struct MHD_Connection *connection, unsigned status,
             const char *text)
{
  return respond(connection, status, PLAIN, text, strlen(text));
}

/* Frees the body. */
static enum MHD_Result
respond_written(struct MHD_Connection *connection, unsigned status,
                const char *type, struct term_writer *body)
{
  const enum MHD_Result result =
    body->error == 0 ? respond(connection, status, type, body->data, body->size)
                     : respond_text(connection, MHD_HTTP_INTERNAL_SERVER_ERROR,
                                    holt_error_text(body->error));
  term_writer_deinit(body);
  return result;
}

/*--------------------------------------------------------------------
 * Monitoring */

static enum MHD_Result
get_metrics(const struct commands *commands, struct MHD_Connection *connection)
{
  struct term_writer body;
  term_writer_init(&body, commands->mem, LOOKUP_BYTES_MAX);
  measure_write_scrape(&body, commands);
  return respond_written(connection, MHD_HTTP_OK,
                         "text/plain; version=0.0.4; charset=utf-8", &body);
}

static enum MHD_Result
get_ready(const struct commands *commands, struct MHD_Connection *connection)
{
  if (commands->instances_count == 0) {
    return respond_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE, "starting\n");
  }
  struct text body = { .bytes = NULL };
  for (size_t i = 0; i < commands->instances_count; i++) {
    const char *const name = instance_name(commands->instances[i]);
    const struct health health = health_of(commands, commands->instances[i]);
    syntax_show_name((const uint8_t *)name, strlen(name), &body);
    text_puts(&body, "\t");
    text_puts(&body, health.state);
    text_puts(&body, "\t");
    text_puts(&body, health.detail);
    text_puts(&body, "\n");
  }
  const unsigned status =
    health_all_ready(commands) ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE;
  const enum MHD_Result result =
    respond(connection, status, PLAIN, body.bytes, body.size);
  text_deinit(&body);
  return result;
}

/*--------------------------------------------------------------------
 * The status page */

/* Any other name may be a web site's that resolves to the loopback address in
 * order to read the page through the operator's browser (DNS rebinding). */
static bool
is_localhost_or_numeric(const char *host)
{
  if (host == NULL || host[0] == '[') {
    return true;
  }
  char name[INET6_ADDRSTRLEN];
  union address address;
  (void)snprintf(name, sizeof name, "%.*s", (int)strcspn(host, ":"), host);
  return strcasecmp(name, "localhost") == 0 || address_parse(&address, name, 0);
}

static enum MHD_Result
get_page(struct routes *routes, struct MHD_Connection *connection)
{
  const char *const host =
    MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Host");
  const char *const query =
    MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "q");
  if (routes->loopback && !is_localhost_or_numeric(host)) {
    return respond_text(connection, MHD_HTTP_FORBIDDEN,
                        "on a loopback address, the Host header must be "
                        "localhost or an IP address\n");
  }
  struct pending *const pending =
    routes->pending_count < PENDING_MAX ? malloc(sizeof *pending) : NULL;
  if (pending == NULL) {
    return respond_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE,
                        "too many pages are being built; try again\n");
  }
  pending->connection = connection;
  status_page_init(&pending->page, routes->commands,
                   query != NULL ? query : "");
  list_add(&routes->pending, &pending->link);
  routes->pending_count++;
  MHD_suspend_connection(connection);
  turn_want(routes->commands->turn, &routes->job);
  return MHD_YES;
}

static void
release(struct routes *routes, struct pending *pending)
{
  MHD_resume_connection(pending->connection);
  status_page_deinit(&pending->page);
  list_remove(&pending->link);
  routes->pending_count--;
  free(pending);
}

static bool
build_pages(struct turn_job *job)
{
  struct routes *const routes = list_thing(job, struct routes, job);
  struct pending *const pending =
    list_thing(routes->pending.next, struct pending, link);
  if (status_page_step(&pending->page)) {
    list_remove(&pending->link);
    list_add(&routes->pending, &pending->link);
    return true;
  }
  (void)respond_written(pending->connection, MHD_HTTP_OK,
                        "text/html; charset=utf-8", &pending->page.html);
  release(routes, pending);
  routes->resumed(routes->user);
  return routes->pending_count > 0;
}

/*--------------------------------------------------------------------
 * Dispatch */

enum MHD_Result
routes_handle(void *user, struct MHD_Connection *connection, const char *path,
              const char *method, const char *version, const char *upload,
              size_t *upload_size, void **context)
{
  struct routes *const routes = user;
  (void)version;
  (void)upload;
  if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0) {
    return respond_text(connection, MHD_HTTP_METHOD_NOT_ALLOWED,
                        "holtd is read-only; use GET or HEAD\n");
  }
  /* The library calls for the headers, for each part of a body, and once more
   * at the end. Responding only then keeps the connection reusable. */
  if (*context == NULL || *upload_size > 0) {
    *context = routes;
    *upload_size = 0;
    return MHD_YES;
  }
  if (strcmp(path, "/") == 0) {
    return get_page(routes, connection);
  }
  if (strcmp(path, "/metrics") == 0) {
    return get_metrics(routes->commands, connection);
  }
  if (strcmp(path, "/ready") == 0) {
    return get_ready(routes->commands, connection);
  }
  if (strcmp(path, "/health") == 0) {
    return respond_text(connection, MHD_HTTP_OK, "ok\n");
  }
  const struct asset *const asset = asset_find(path);
  if (asset != NULL) {
    return respond(connection, MHD_HTTP_OK, asset->type, asset->text,
                   strlen(asset->text));
  }
  return respond_text(connection, MHD_HTTP_NOT_FOUND,
                      "not found; use /, /metrics, /health or /ready\n");
}

void
routes_init(struct routes *routes, const struct commands *commands,
            bool loopback, void (*resumed)(void *user), void *user)
{
  *routes = (struct routes){ .commands = commands,
                             .loopback = loopback,
                             .resumed = resumed,
                             .user = user };
  list_init(&routes->pending);
  turn_job_init(&routes->job, build_pages);
}

void
routes_close(struct routes *routes)
{
  turn_cancel(&routes->job);
  list_each(link, &routes->pending)
  {
    release(routes, list_thing(link, struct pending, link));
  }
}

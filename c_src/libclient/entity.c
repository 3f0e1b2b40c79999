/* SPDX-License-Identifier: Apache-2.0 */
/* The functions of holt/client.h that make requests to entities.
 *
 * A BEAM node relays each attempt, and may be lost like any other.  So the
 * library is the one that repeats a request, and that gives it its identity: a
 * number and a deadline, which are the same in every attempt. */
#include <time.h>

#include "request.h"

static_assert(HOLT_RETRY == SOCKET_RETRY && HOLT_CONFIRM == SOCKET_CONFIRM,
              "the flags are sent as they are");

/* The relay gives up this much earlier, so that its last failure arrives. */
#define MARGIN_MS_MAX 50
#define MARGIN_DIVISOR 16

static uint64_t
relay_timeout_ms(const struct attempts *attempts)
{
  const uint64_t left = holt__request_time_left(attempts);
  const uint64_t margin = left / MARGIN_DIVISOR;
  return left - (margin < MARGIN_MS_MAX ? margin : MARGIN_MS_MAX);
}

/* Each request advances last_id, so no two have the same number. */
static int
put_identity(holt_client *client, const struct attempts *attempts)
{
  struct timespec now;
  (void)clock_gettime(CLOCK_REALTIME, &now);
  const uint64_t unix_ms =
    (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
  const int rv = holt__request_put_number(client, client->last_id);
  return rv != 0 ? rv
                 : holt__request_put_number(
                     client, unix_ms + holt__request_time_left(attempts));
}

/* A refusal of the last attempt says nothing about one that was lost. */
static int
after_lost_attempt(holt_client *client, int rv, ei_x_buff *reply)
{
  if (rv == 0 || rv == HOLT_CLIENT_TIMEOUT || rv == HOLT_CLIENT_DISCONNECTED ||
      rv == HOLT_CLIENT_OUTCOME_UNKNOWN) {
    return rv;
  }
  const holt_client_error latest = client->error;
  if (reply != NULL) {
    reply->index = 0;
    (void)ei_x_encode_atom(reply, "noconnection");
  }
  return holt__client_fail(client, HOLT_CLIENT_OUTCOME_UNKNOWN,
                           "the change may have been stored: %s", latest.text);
}

static bool
may_repeat(int rv, unsigned flags)
{
  return rv == HOLT_CLIENT_NOT_READY || rv == HOLT_CLIENT_BUSY ||
         (rv == HOLT_CLIENT_NO_CONNECTION && (flags & SOCKET_RETRY) != 0);
}

/* The flags and the timeout end the request, and are written anew each time. */
static int
run(holt_client *client, struct attempts *attempts, unsigned flags,
    ei_x_buff *reply)
{
  const size_t fixed_size = client->out.size;
  int rv = 0;
  do {
    client->out.size = fixed_size;
    rv = holt__request_put_number(client, flags);
    rv = rv != 0 ? rv
                 : holt__request_put_number(client, relay_timeout_ms(attempts));
    rv = rv != 0
           ? rv
           : holt__request_attempt(client, SOCKET_ENTITY, attempts, reply);
    if (rv == HOLT_CLIENT_NO_CONNECTION) {
      flags |= SOCKET_REPEAT;
    }
  } while (may_repeat(rv, flags) && holt__request_pause(attempts));
  return (flags & SOCKET_REPEAT) != 0 ? after_lost_attempt(client, rv, reply)
                                      : rv;
}

static int
put_request(holt_client *client, const char *type, const ei_x_buff *id,
            const ei_x_buff *request, const struct attempts *attempts)
{
  int rv = holt__request_put_instance(client, "type", type);
  rv = rv != 0 ? rv : holt__request_put_term(client, "id", id);
  rv = rv != 0 ? rv : holt__request_put_term(client, "request", request);
  return rv != 0 ? rv : put_identity(client, attempts);
}

int
holt_call_entity(holt_client *client, const char *type, const ei_x_buff *id,
                 const ei_x_buff *request, ei_x_buff *reply, int timeout_ms,
                 unsigned flags)
{
  if ((flags & ~(HOLT_RETRY | HOLT_CONFIRM)) != 0) {
    return holt__client_fail(client, HOLT_CLIENT_BADARG,
                             "flags is %#x; expected 0 or a combination of "
                             "HOLT_RETRY and HOLT_CONFIRM",
                             flags);
  }
  struct attempts attempts = holt__request_attempts(timeout_ms);
  int rv = holt__request_begin(client);
  rv = rv != 0 ? rv : put_request(client, type, id, request, &attempts);
  return rv != 0 ? rv : run(client, &attempts, flags, reply);
}

int
holt_cast_confirmed(holt_client *client, const char *type, const ei_x_buff *id,
                    const ei_x_buff *request, int timeout_ms)
{
  struct attempts attempts = holt__request_attempts(timeout_ms);
  int rv = holt__request_begin(client);
  rv = rv != 0 ? rv : put_request(client, type, id, request, &attempts);
  return rv != 0 ? rv
                 : run(client, &attempts, SOCKET_CAST | SOCKET_RETRY, NULL);
}

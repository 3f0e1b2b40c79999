/* SPDX-License-Identifier: Apache-2.0 */
/* The functions of holt/client.h that need no client. */
#include <stdlib.h>

#include <holt/client.h>

#define TEXT(token) #token
#define NUMBER(macro) TEXT(macro)

const char *
holt_client_version(void)
{
  return NUMBER(HOLT_CLIENT_VERSION_MAJOR) "." NUMBER(
    HOLT_CLIENT_VERSION_MINOR) "." NUMBER(HOLT_CLIENT_VERSION_PATCH);
}

const char *
holt_strerror(int code)
{
  static const char *const texts[] = {
    [0] = "success",
    [-HOLT_CLIENT_BADARG] = "an argument is invalid",
    [-HOLT_CLIENT_NO_INSTANCE] = "the daemon does not hold the instance",
    [-HOLT_CLIENT_NOT_READY] = "the instance is not ready",
    [-HOLT_CLIENT_NOT_FOUND] = "there is no such name or process",
    [-HOLT_CLIENT_TAKEN] = "the name is registered already",
    [-HOLT_CLIENT_NO_QUORUM] = "the registry lacks its quorum",
    [-HOLT_CLIENT_NO_CONNECTION] = "the destination's node is unreachable",
    [-HOLT_CLIENT_BUSY] = "too many requests are waiting",
    [-HOLT_CLIENT_EXITED] = "the server exited during the call",
    [-HOLT_CLIENT_NO_MEMORY] = "out of memory",
    [-HOLT_CLIENT_TIMEOUT] = "the timeout has passed",
    [-HOLT_CLIENT_DISCONNECTED] = "the client is disconnected from the daemon",
    [-HOLT_CLIENT_UNSUPPORTED] = "the daemon is too old for this library",
    [-HOLT_CLIENT_OUTCOME_UNKNOWN] = "the change may have been stored",
  };
  const int count = (int)(sizeof texts / sizeof texts[0]);
  return code <= 0 && code > -count ? texts[-code] : "unknown error code";
}

ei_x_buff *
holt_buffer_new(void)
{
  ei_x_buff *const buffer = malloc(sizeof *buffer);
  if (buffer != NULL && ei_x_new(buffer) != 0) {
    free(buffer);
    return NULL;
  }
  return buffer;
}

void
holt_buffer_free(ei_x_buff *buffer)
{
  if (buffer != NULL) {
    (void)ei_x_free(buffer);
    free(buffer);
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A gateway of which several copies run.  One holds the name, and the others
 * stand by.
 *
 *     cc gateway.c $(pkg-config --cflags --libs holt-client) -o gateway
 *     ./gateway /run/holt/socket east */
#include <stdio.h>
#include <string.h>

#include <holt/client.h>

#define NAMES "Elixir.Names"

static void
report(const char *state)
{
  puts(state);
  fflush(stdout);
}

/* A demoted program is still in line, unless its name was taken away. */
static int
stand_by(holt_client *client, const ei_x_buff *key)
{
  const int rv = holt_standby(client, NAMES, key, NULL);
  if (rv != 0 && rv != HOLT_CLIENT_TAKEN) {
    return rv;
  }
  report("standing by");
  return 0;
}

int
main(int argc, char **argv)
{
  holt_client_error error;
  if (argc != 3) {
    fprintf(stderr, "usage: gateway SOCKET LABEL\n");
    return 2;
  }
  holt_client *client = holt_connect(argv[1], &error);
  if (client == NULL) {
    fprintf(stderr, "gateway: %s\n", error.text);
    return 1;
  }
  ei_x_buff key, label;
  ei_x_new(&key);
  ei_x_encode_atom(&key, "gateway");
  ei_x_new(&label);
  ei_x_encode_binary(&label, argv[2], (int)strlen(argv[2]));

  holt_client_message message;
  int rv = stand_by(client, &key);
  while (rv == 0 && (rv = holt_receive(client, &message, -1)) == 0) {
    if (message.type == HOLT_PROMOTED) {
      report("active");
    } else if (message.type == HOLT_DEMOTED) {
      rv = stand_by(client, &key);
    } else if (message.type == HOLT_CALL) {
      rv = holt_reply(client, &message, &label);
    }
  }
  fprintf(stderr, "gateway: %s\n", holt_last_error(client));
  holt_close(client);
  ei_x_free(&key);
  ei_x_free(&label);
  return 1;
}

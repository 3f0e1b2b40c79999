/* SPDX-License-Identifier: Apache-2.0 */
/* A thermometer that Elixir calls by name, like a GenServer.
 *
 *     cc sensor.c $(pkg-config --cflags --libs holt-client) -o sensor
 *     ./sensor /run/holt/socket */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <holt/client.h>

#define NAMES "Elixir.Names"

static ei_x_buff *
atom(ei_x_buff *term, const char *name)
{
  term->index = 0;
  ei_x_encode_atom(term, name);
  return term;
}

/* Asks the GenServer named :calibration for the offset, and adds it. */
static void
measure(holt_client *client, ei_x_buff *key, ei_x_buff *term)
{
  double offset = 0;
  int index = 0;
  if (holt_call(client, NAMES, atom(key, "calibration"), atom(term, "offset"),
                term, 5000) != 0 ||
      ei_decode_double(term->buff, &index, &offset) != 0) {
    atom(term, "uncalibrated");
    return;
  }
  term->index = 0;
  ei_x_encode_double(term, 20.0 + offset);
}

int
main(int argc, char **argv)
{
  holt_client_error error;
  holt_client *client = holt_connect(argc > 1 ? argv[1] : NULL, &error);
  if (client == NULL) {
    fprintf(stderr, "sensor: %s\n", error.text);
    return 1;
  }
  ei_x_buff key, term;
  ei_x_new(&key);
  ei_x_new(&term);
  holt_client_message message;
  int rv = holt_register(client, NAMES, atom(&key, "sensor"), NULL);
  while (rv == 0 && (rv = holt_receive(client, &message, -1)) == 0) {
    char request[MAXATOMLEN] = "";
    int index = 0;
    if (message.type != HOLT_CALL) {
      continue;
    }
    ei_decode_atom(message.term.buff, &index, request);
    if (strcmp(request, "read_slowly") == 0) {
      puts("warming up");
      fflush(stdout);
      sleep(60);
    }
    measure(client, &key, &term);
    rv = holt_reply(client, &message, &term);
  }
  fprintf(stderr, "sensor: %s\n", holt_last_error(client));
  holt_close(client);
  ei_x_free(&key);
  ei_x_free(&term);
  return 1;
}

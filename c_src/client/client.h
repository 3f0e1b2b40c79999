/* SPDX-License-Identifier: Apache-2.0 */
/* Client: one run of the command line, and its way to the daemon.
 *
 *     client_connect(&client);
 *     client_begin(&client, "count", 2);      {count, Inst}
 *     answer = client_call(&client);          good until the next request
 *
 * Whatever goes wrong ends the program, with a line on standard error and the
 * exit code that docs/reference/holtd.md names.
 *
 * Threads: none.
 */
#ifndef HOLT_CLIENT_CLIENT_H
#define HOLT_CLIENT_CLIENT_H

#include <stdint.h>

#include <holt/etf.h>

#include "ask.h"
#include "text/syntax_show.h"

enum {
  EXIT_FOUND = 0,
  EXIT_NOTHING = 1,
  EXIT_USAGE = 2,
  EXIT_UNREACHABLE = 3,
  EXIT_REFUSED = 4,
  EXIT_NO_REPLY = 5 /* A call or cast may have been handled. */
};

struct client {
  const char *node;
  const char *cookie_file;
  struct secret cookie;
  char *dist_port;
  struct route route;
  unsigned timeout_ms;
  bool json;
  enum syntax syntax;
  bool all;
  bool modules;
  bool start;
  const char *prefix;
  const char *key;
  uint64_t limit; /* 0: all. */
  uint64_t from;
  uint64_t interval_ms;
  bool once;
  char **arguments; /* After the command. */
  int arguments_count;
  struct ask ask;
};

[[noreturn]] __attribute__((format(printf, 2, 3))) void client_fail(
  int status, const char *format, ...);

/* A line on standard error, behind what has been told. */
__attribute__((format(printf, 1, 2))) void client_note(const char *format, ...);

/* False: memory has run out. */
void client_must(bool ok);

void client_connect(struct client *client);

/* Again, after ask_close().  False: *why says what stood in the way. */
bool client_connect_again(struct client *client, unsigned timeout_ms,
                          const char **why);

/* Begin a request that is an atom. */
void client_begin_atom(struct client *client, const char *command);

/* {Command, Inst, ...}, with the first argument for Inst: a tuple of so many
 * elements, of which those from the third on have to be appended. */
void client_begin(struct client *client, const char *command, int arity);

/* info, or {info, Inst} with the first argument, if there is one. */
void client_begin_info(struct client *client);

/* Append a key as it was written, which has been checked. */
void client_put_key(struct client *client, const char *text);
void client_check_term(const struct client *client, const char *what,
                       const char *text);

/* Append a binary, an atom that is a node. */
void client_put_text(struct client *client, const char *text);
void client_put_node(struct client *client, const char *node);

/* Whether this answer is a refusal: then it ends the program, and says which
 * instance was asked about. */
void client_check(const struct client *client,
                  const struct holt_etf_reader *answer);

/* Send the request, and read the answer. */
struct holt_etf_reader client_call(struct client *client);

/* Like client_call(), but returns a refusal instead of exiting. */
struct holt_etf_reader client_try(struct client *client);

#endif /* HOLT_CLIENT_CLIENT_H */

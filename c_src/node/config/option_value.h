/* SPDX-License-Identifier: Apache-2.0 */
/* Option values: is this text one, and where does it go?
 *
 * Checking is apart from setting, so that the reader of the file can complain
 * while it still knows the line.
 */
#ifndef HOLT_NODE_OPTION_VALUE_H
#define HOLT_NODE_OPTION_VALUE_H

#include "config/options.h"

enum option_id {
  OPTION_NAME,
  OPTION_SNAME,
  OPTION_COOKIE_FILE,
  OPTION_LISTEN,
  OPTION_HTTP,
  OPTION_NET_TICKTIME_S,
  OPTION_SILENCE_MS,
  OPTION_LOG_LEVEL,
  OPTION_INSTANCE,
  OPTION_KEYS,   /* Of an instance. */
  OPTION_OPTION, /* NAME=VALUE of an instance of the command line. */
  OPTION_PEER,
  OPTION_DIST_PORT,
  OPTION_TLS_CERT_FILE,
  OPTION_TLS_KEY_FILE,
  OPTION_TLS_CA_FILE,
  OPTION_TLS_SERVER_NAME,
  OPTION_DATA_DIR,
  OPTION_SNAPSHOT_INTERVAL_MS,
  OPTION_SOCKET,
  OPTION_SOCKET_MODE,
  OPTION_NO_VOTE,
  OPTION_DNS_QUERY,
  OPTION_DNS_TYPE,
  OPTION_DNS_BASENAME,
  OPTION_DNS_INTERVAL_MS,
  OPTION_GOSSIP, /* This and all that follow enable gossip. */
  OPTION_GOSSIP_ADDRESS,
  OPTION_GOSSIP_PORT,
  OPTION_GOSSIP_INTERFACE,
  OPTION_GOSSIP_TTL,
  OPTION_GOSSIP_INTERVAL_MS,
  OPTION_GOSSIP_SECRET_FILE
};

/* NULL, or what is wrong with the value. */
const char *option_check(enum option_id option, const char *value);

/* Take a value that has been checked; what is an instance's is that of the last
 * one.  NULL, or what went wrong. */
const char *option_set(struct options *options, enum option_id option,
                       const char *value);

/* Adds the possible parts of the instances that were named, with the same
 * options.  Returns false if memory runs out. */
bool option_add_parts(struct options *options);

/* A limit or an interval of instances, by the name that it has in Erlang; so
 * have the numbers that are allowed. */
struct option_tuning {
  const char *name;
  bool is_size; /* Bytes, a size_t; otherwise milliseconds, a uint64_t. */
  size_t offset;
  int64_t max; /* The least is 1. */
  const char *wanted;
};

#define OPTION_TUNINGS 10u
extern const struct option_tuning option_tunings[OPTION_TUNINGS];

const struct option_tuning *option_tuning_find(const char *name);

void option_tuning_set(struct holt_tuning *tuning,
                       const struct option_tuning *option, uint64_t value);

#endif /* HOLT_NODE_OPTION_VALUE_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Options: what was the daemon told to do?
 *
 * By its command line and by one file, in that order of weight: what the
 * command line says replaces what the file says, and lists are added up.
 *
 *     holtd --config holtd.conf --log-level debug
 *
 *     name        = "holtd@db1.example.org"
 *     cookie_file = "/etc/holt/cookie"
 *     peers       = { "a@db2.example.org" }
 *     instance my_registry { }
 *     instance sessions    { keys = "duplicate" value_bytes_max = 65536 }
 *
 * The command line has the same names with hyphens; what stands in the braces
 * of an instance follows its name there:
 *
 *     holtd --instance sessions --option vouch_ms=1000 ...
 *
 * Everything is checked before anything is done; a complaint names the file and
 * the line, or the option.
 *
 * Memory:  owns every string in it.
 * Threads: none.
 */
#ifndef HOLT_NODE_OPTIONS_H
#define HOLT_NODE_OPTIONS_H

#include <stddef.h>
#include <stdint.h>

#include <holt/detector.h>
#include <holt/replica.h>

#include "base/address.h"
#include "base/log.h"
#include "parts.h"
#include "tls.h"

/* The most instances that may be named, and that may be held with their
 * parts. */
#define OPTIONS_INSTANCES_MAX 256u
#define OPTIONS_HELD_MAX                                                       \
  (OPTIONS_INSTANCES_MAX * (1u + PARTS_COUNT + PARTS_OF_SINGLETONS))

struct options_instance {
  char *name;
  uint64_t policy;   /* HOLT_POLICY_ */
  bool policy_given; /* Otherwise it is learned from peers. */
  bool implied;      /* A possible part of an instance that was named. */
  struct holt_tuning tuning;
};

enum options_dns_type {
  OPTIONS_DNS_DEFAULT, /* By the family of the listen address. */
  OPTIONS_DNS_A,
  OPTIONS_DNS_AAAA,
  OPTIONS_DNS_SRV
};

struct options_dns {
  char *query; /* NULL: no DNS discovery. */
  char *basename;
  enum options_dns_type type;
  uint32_t interval_ms; /* 0 until the options are complete. */
};

struct options_gossip {
  bool enabled;
  char **addresses; /* Numeric; the default group if none was given. */
  size_t addresses_count;
  char *interface; /* A name or an address; NULL: the routing table decides. */
  char *secret_file;
  char *secret; /* What it says. */
  bool secret_exposed;
  uint8_t ttl;
  uint16_t port;
  uint16_t interval_ms;
};

/* Read-only for everyone but options.c. */
struct options {
  char *name;           /* holtd@host, complete. */
  bool short_names;     /* The cluster uses -sname. */
  char *cookie_file;    /* Where the cookie was read. */
  char *cookie;         /* What it says. */
  bool cookie_exposed;  /* Others than the owner may read the file. */
  char *listen_address; /* An address or host name; NULL: all of them. */
  uint16_t listen_port; /* 0: any. */
  uint32_t ticktime_ms; /* The cluster's net_ticktime. */
  uint32_t silence_ms;  /* 0: infinity. */
  uint16_t dist_port;   /* The port of every node; 0: use epmd. */
  struct tls_settings tls;
  char *data_dir; /* NULL: no snapshots. */
  uint32_t snapshot_interval_ms;
  union address http; /* AF_UNSPEC: no HTTP server. */
  enum log_level log_level;
  struct options_instance *instances;
  size_t instances_count;
  size_t instances_of_file; /* The first so many. */
  char **peers;             /* Nodes to dial from the start. */
  size_t peers_count;
  struct options_gossip gossip;
  struct options_dns dns;
  char *socket; /* NULL: no C programs. */
  unsigned socket_mode;
  bool no_vote;
  bool check; /* Validate the configuration and exit. */
};

enum options_result {
  OPTIONS_RUN,  /* All is known. */
  OPTIONS_DONE, /* --help or --version: answered. */
  OPTIONS_WRONG /* Said so on standard error. */
};

/* Read the command line and the file it names.  Whatever is returned,
 * options_deinit() follows. */
enum options_result options_read(struct options *options, int argc,
                                 char **argv);

/* Replaces a host name in listen_address by its address, which may block.
 * Reports a failure. */
bool options_resolve(struct options *options);

/* Returns whether distribution uses IPv6.  Call options_resolve() first. */
bool options_use_ipv6(const struct options *options);

void options_deinit(struct options *options);

#endif /* HOLT_NODE_OPTIONS_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Hosts of children, for the tests of them: at each end of a struct pair one
 * that does what it is told, and remembers what runs there.
 *
 *     hosts_start(&hosts, 0, 7);      child 7 is started at end 0
 *     hosts_wait(&hosts, 1000);       all do what is to be done, for so long
 *     hosts_where(&hosts, 7);         1: it runs at end 0 alone
 */
#ifndef HOLT_TEST_HOSTS_H
#define HOLT_TEST_HOSTS_H

#include <holt/children.h>

#include "heap.h"
#include "support/pair.h"

#define HOSTS_CHILDREN 128u

struct hosts {
  struct heap heap;
  struct pair pair;
  bool runs[PAIR_ENDS][HOSTS_CHILDREN];
  bool idle[PAIR_ENDS];         /* It does nothing. */
  unsigned tasks[PAIR_ENDS][5]; /* It has been given, by type. */
  unsigned promotions[PAIR_ENDS];
  unsigned starts[HOSTS_CHILDREN];
  unsigned doubles; /* Times that a child was started beside another. */
};

/* So many ends, of which the first have met. */
void hosts_init(struct hosts *hosts, unsigned ends, unsigned met);
void hosts_deinit(struct hosts *hosts);

/* The id of a child. */
size_t hosts_id(unsigned child, uint8_t id[64]);

/* The host starts, or ends, a child of its own accord. */
int hosts_start(struct hosts *hosts, unsigned at, unsigned child);
int hosts_end(struct hosts *hosts, unsigned at, unsigned child);

/* It says that the child runs; that a user has just started it, or not. */
int hosts_say(struct hosts *hosts, unsigned at, unsigned child, bool anew);

/* What one end knows of it. */
bool hosts_get(const struct hosts *hosts, unsigned at, unsigned child,
               struct holt_child *known);
enum holt_verdict hosts_verdict(const struct hosts *hosts, unsigned at,
                                unsigned child);

/* All do what is to be done now; for so long. */
void hosts_run(struct hosts *hosts);
void hosts_wait(struct hosts *hosts, uint64_t duration_ms);

/* The ends at which a child runs, one bit each. */
unsigned hosts_where(const struct hosts *hosts, unsigned child);

/* So many of the first children run at this end; at one end each, all of
 * them. */
unsigned hosts_count(const struct hosts *hosts, unsigned at, unsigned children);
bool hosts_all_once(const struct hosts *hosts, unsigned children);

/* The node is gone, at once. */
void hosts_kill(struct hosts *hosts, unsigned at);

#endif /* HOLT_TEST_HOSTS_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's failure detector (holt/detector.h): exchanges heartbeats with
 * the nodes that run a member, and tells the instances of silent ones. */
#ifndef HOLT_NODE_HEARTBEAT_H
#define HOLT_NODE_HEARTBEAT_H

#include <holt/detector.h>

#include "base/list.h"
#include "instance/instance.h"

/* The registered name that receives heartbeats on every node. */
#define HEARTBEAT_NAME "holt_heartbeat"

struct heartbeat_config {
  uv_loop_t *loop;
  struct dist *dist;
  struct holt_mem *mem;
  struct instance *const *instances;
  const size_t *instances_count;
  uint32_t process;     /* Sends heartbeats, and ignores replies to pings. */
  uint32_t silence_ms;  /* 0: no detection. */
  uint32_t ticktime_ms; /* The cluster's net_ticktime. */
  /* Called after the instances have learned that a node is silent. */
  void (*silent)(void *user, struct dist_peer *peer);
  void *user;
};

struct heartbeat {
  struct heartbeat_config config;
  struct holt_detector detector;
  struct list watched;
  uv_timer_t timer;
};

void heartbeat_start(struct heartbeat *heartbeat,
                     const struct heartbeat_config *config);

/* The struct must stay until the loop has closed its handles. */
void heartbeat_stop(struct heartbeat *heartbeat);

/* Watches a node, unless it is watched already, until it disconnects. */
void heartbeat_watch(struct heartbeat *heartbeat, struct dist_peer *peer);
void heartbeat_peer_down(struct heartbeat *heartbeat, struct dist_peer *peer);

/* Handles a message to HEARTBEAT_NAME.  Returns false if it is no heartbeat. */
bool heartbeat_message(struct heartbeat *heartbeat,
                       const struct dist_message *message);

#endif /* HOLT_NODE_HEARTBEAT_H */

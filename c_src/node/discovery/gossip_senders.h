/* SPDX-License-Identifier: Apache-2.0 */
/* Tracks the senders of authentic gossip packets, and rejects replays.
 *
 * A packet is accepted if its timestamp is close to the local clock and later
 * than the last one from its sender.  A sender keeps its slot until the first
 * rule alone rejects its packets.  All times are wall clock microseconds.
 */
#ifndef HOLT_NODE_GOSSIP_SENDERS_H
#define HOLT_NODE_GOSSIP_SENDERS_H

#include "discovery/gossip_packet.h"

#define GOSSIP_SENDERS_MAX 1024u
#define GOSSIP_WINDOW_US UINT64_C(60000000)

struct gossip_sender {
  uint64_t last_us;
  uint64_t active_until_us; /* Three of its intervals, at least 3 s. */
  char name[GOSSIP_NAME_BYTES_MAX + 1];
};

/* Empty when count is 0. */
struct gossip_senders {
  size_t count;
  struct gossip_sender slots[GOSSIP_SENDERS_MAX];
};

/* Records a packet.  On GOSSIP_ACCEPTED, *is_new says that its sender was not
 * active. */
enum gossip_result gossip_senders_accept(struct gossip_senders *senders,
                                         const struct gossip_packet *packet,
                                         uint64_t now_us, bool *is_new);

/* Forgets the senders that are no longer needed.  If the clock was set back,
 * that includes those whose last packet now lies in the future. */
void gossip_senders_expire(struct gossip_senders *senders, uint64_t now_us);

/* Returns the timestamp for our next packet.  It is later than the last one,
 * unless the clock was set back so far that receivers would reject that. */
uint64_t gossip_next_time(uint64_t last_us, uint64_t now_us);

#endif /* HOLT_NODE_GOSSIP_SENDERS_H */

/* SPDX-License-Identifier: Apache-2.0 */
#include "discovery/gossip_senders.h"

#include <string.h>

static bool
is_fresh(uint64_t time_us, uint64_t now_us)
{
  return (time_us > now_us ? time_us - now_us : now_us - time_us) <=
         GOSSIP_WINDOW_US;
}

enum gossip_result
gossip_senders_accept(struct gossip_senders *senders,
                      const struct gossip_packet *packet, uint64_t now_us,
                      bool *is_new)
{
  if (!is_fresh(packet->time_us, now_us)) {
    return GOSSIP_STALE;
  }
  size_t i = 0;
  while (i < senders->count &&
         strcmp(senders->slots[i].name, packet->name) != 0) {
    i++;
  }
  if (i == GOSSIP_SENDERS_MAX) {
    return GOSSIP_TOO_MANY_NODES;
  }
  struct gossip_sender *const sender = &senders->slots[i];
  if (i == senders->count) {
    senders->count++;
    memcpy(sender->name, packet->name, sizeof sender->name);
    sender->active_until_us = 0;
  } else if (packet->time_us <= sender->last_us) {
    return GOSSIP_REPLAYED;
  }
  const uint64_t interval_ms =
    packet->interval_ms > 1000 ? packet->interval_ms : 1000;
  *is_new = sender->active_until_us <= now_us;
  sender->last_us = packet->time_us;
  sender->active_until_us = now_us + 3 * interval_ms * 1000;
  return GOSSIP_ACCEPTED;
}

void
gossip_senders_expire(struct gossip_senders *senders, uint64_t now_us)
{
  for (size_t i = senders->count; i > 0; i--) {
    struct gossip_sender *const sender = &senders->slots[i - 1];
    const bool active =
      sender->last_us < now_us && now_us < sender->active_until_us;
    if (!active && !is_fresh(sender->last_us, now_us)) {
      senders->count--;
      memmove(sender, &senders->slots[senders->count], sizeof *sender);
    }
  }
}

uint64_t
gossip_next_time(uint64_t last_us, uint64_t now_us)
{
  return last_us >= now_us && is_fresh(last_us + 1, now_us) ? last_us + 1
                                                            : now_us;
}

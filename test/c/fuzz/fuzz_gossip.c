/* SPDX-License-Identifier: Apache-2.0 */
/* Gossip packets.  Each input is decoded as it is, and again with a valid HMAC
 * appended, which the fuzzer could not find by itself. */
#include <stdlib.h>
#include <string.h>

#include <openssl/hmac.h>

#include "discovery/gossip_senders.h"
#include "dist/handshake.h"
#include "fuzz.h"

#define NOW_US UINT64_C(1800000000000000)

static void
check_round_trip(const struct gossip_packet *packet,
                 const struct gossip_key *key)
{
  uint8_t bytes[GOSSIP_PACKET_BYTES_MAX];
  struct gossip_packet again;
  const size_t size = gossip_packet_encode(packet, key, bytes);
  FUZZ_CHECK(gossip_packet_decode(&again, key, bytes, size) == GOSSIP_ACCEPTED);
  FUZZ_CHECK(again.query == packet->query && again.time_us == packet->time_us &&
             again.interval_ms == packet->interval_ms &&
             strcmp(again.name, packet->name) == 0);
}

static void
check_replay(const struct gossip_packet *packet)
{
  static struct gossip_senders senders;
  senders.count = 0;
  bool is_new;
  unsigned accepted = 0;
  for (uint64_t step = 0; step < 16; step++) {
    const uint64_t now_us = NOW_US + step * GOSSIP_WINDOW_US / 4;
    gossip_senders_expire(&senders, now_us);
    if (gossip_senders_accept(&senders, packet, now_us, &is_new) ==
        GOSSIP_ACCEPTED) {
      accepted++;
    }
  }
  FUZZ_CHECK(accepted <= 1);
}

void
fuzz_one(const uint8_t *bytes, size_t size)
{
  struct gossip_key key;
  struct gossip_packet packet;
  FUZZ_CHECK(gossip_key_derive(&key, "secret"));
  (void)gossip_packet_decode(&packet, &key, bytes, size);

  const size_t total = size + GOSSIP_MAC_BYTES;
  uint8_t *const sealed = calloc(1, total);
  FUZZ_CHECK(sealed != NULL);
  if (size > 0) {
    memcpy(sealed, bytes, size);
  }
  FUZZ_CHECK(HMAC(EVP_sha256(), key.bytes, sizeof key.bytes, sealed, size,
                  sealed + size, NULL) != NULL);
  if (gossip_packet_decode(&packet, &key, sealed, total) == GOSSIP_ACCEPTED) {
    FUZZ_CHECK(total <= GOSSIP_PACKET_BYTES_MAX);
    FUZZ_CHECK(handshake_is_name(packet.name, strlen(packet.name)));
    check_round_trip(&packet, &key);
    check_replay(&packet);
    sealed[packet.time_us % total] ^= 1;
    FUZZ_CHECK(gossip_packet_decode(&packet, &key, sealed, total) !=
               GOSSIP_ACCEPTED);
  }
  free(sealed);
}

void
fuzz_seeds(fuzz_seed seed)
{
  const struct gossip_packet packet = { true, 1000, NOW_US, "app@10.0.0.1" };
  struct gossip_key key;
  uint8_t bytes[GOSSIP_PACKET_BYTES_MAX] = { 0 };
  FUZZ_CHECK(gossip_key_derive(&key, "secret"));
  const size_t size = gossip_packet_encode(&packet, &key, bytes);
  seed("packet", bytes, size);
  seed("body", bytes, size - GOSSIP_MAC_BYTES);
  seed("largest", bytes, sizeof bytes - GOSSIP_MAC_BYTES);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "discovery/gossip_packet.h"

#include <string.h>

#include <openssl/crypto.h>
#include <openssl/hmac.h>

#define VERSION 1u
#define FLAG_QUERY 1u

/* The offsets of the fields. */
enum {
  AT_VERSION = 4,
  AT_FLAGS = 5,
  AT_INTERVAL = 6,
  AT_TIME = 8,
  AT_NAME_SIZE = 16,
  AT_NAME = 17
};

static const uint8_t magic[] = { 'H', 'O', 'L', 'T' };

static bool
mac(const void *key, size_t key_size, const uint8_t *data, size_t size,
    uint8_t *out)
{
  return HMAC(EVP_sha256(), key, (int)key_size, data, size, out, NULL) != NULL;
}

bool
gossip_key_derive(struct gossip_key *key, const char *secret)
{
  static const uint8_t label[] = "holt gossip key";
  return mac(secret, strlen(secret), label, sizeof label - 1, key->bytes);
}

static void
put_number(uint8_t *out, size_t size, uint64_t number)
{
  for (size_t i = size; i > 0; i--, number >>= 8) {
    out[i - 1] = (uint8_t)number;
  }
}

static uint64_t
get_number(const uint8_t *bytes, size_t size)
{
  uint64_t number = 0;
  for (size_t i = 0; i < size; i++) {
    number = number << 8 | bytes[i];
  }
  return number;
}

size_t
gossip_packet_encode(const struct gossip_packet *packet,
                     const struct gossip_key *key,
                     uint8_t out[GOSSIP_PACKET_BYTES_MAX])
{
  const size_t name_size = strnlen(packet->name, GOSSIP_NAME_BYTES_MAX);
  const size_t size = AT_NAME + name_size;
  memcpy(out, magic, sizeof magic);
  out[AT_VERSION] = VERSION;
  out[AT_FLAGS] = packet->query ? FLAG_QUERY : 0;
  put_number(out + AT_INTERVAL, 2, packet->interval_ms);
  put_number(out + AT_TIME, 8, packet->time_us);
  out[AT_NAME_SIZE] = (uint8_t)name_size;
  memcpy(out + AT_NAME, packet->name, name_size);
  return mac(key->bytes, sizeof key->bytes, out, size, out + size)
           ? size + GOSSIP_MAC_BYTES
           : 0;
}

/* name@host in printable ASCII. */
static bool
is_node_name(const uint8_t *name, size_t size)
{
  size_t ats = 0;
  for (size_t i = 0; i < size; i++) {
    if (name[i] <= ' ' || name[i] > '~') {
      return false;
    }
    ats += name[i] == '@' ? 1 : 0;
  }
  return ats == 1 && name[0] != '@' && name[size - 1] != '@';
}

enum gossip_result
gossip_packet_decode(struct gossip_packet *packet, const struct gossip_key *key,
                     const uint8_t *bytes, size_t size)
{
  if (size > GOSSIP_PACKET_BYTES_MAX) {
    return GOSSIP_OVERSIZED;
  }
  if (size <= AT_VERSION || memcmp(bytes, magic, sizeof magic) != 0) {
    return GOSSIP_MALFORMED;
  }
  if (bytes[AT_VERSION] != VERSION) {
    return GOSSIP_BAD_VERSION;
  }
  if (size < AT_NAME ||
      size - AT_NAME < bytes[AT_NAME_SIZE] + GOSSIP_MAC_BYTES) {
    return GOSSIP_MALFORMED;
  }
  const size_t body_size = size - GOSSIP_MAC_BYTES;
  uint8_t expected[GOSSIP_MAC_BYTES];
  if (!mac(key->bytes, sizeof key->bytes, bytes, body_size, expected) ||
      CRYPTO_memcmp(expected, bytes + body_size, sizeof expected) != 0) {
    return GOSSIP_BAD_HMAC;
  }
  if (!is_node_name(bytes + AT_NAME, bytes[AT_NAME_SIZE])) {
    return GOSSIP_MALFORMED;
  }
  *packet = (struct gossip_packet){
    .query = (bytes[AT_FLAGS] & FLAG_QUERY) != 0,
    .interval_ms = (uint16_t)get_number(bytes + AT_INTERVAL, 2),
    .time_us = get_number(bytes + AT_TIME, 8),
  };
  memcpy(packet->name, bytes + AT_NAME, bytes[AT_NAME_SIZE]);
  return GOSSIP_ACCEPTED;
}

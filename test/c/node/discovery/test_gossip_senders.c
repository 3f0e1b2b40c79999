/* SPDX-License-Identifier: Apache-2.0 */
#include "discovery/gossip_senders.h"

#include <stdio.h>

#include <CUnit/CUnit.h>

#define NOW UINT64_C(1800000000000000)
#define WINDOW GOSSIP_WINDOW_US

static struct gossip_senders senders;
static bool is_new;

static enum gossip_result
offer(unsigned node, uint64_t time_us, uint64_t now_us)
{
  struct gossip_packet packet = { .interval_ms = 1000, .time_us = time_us };
  (void)snprintf(packet.name, sizeof packet.name, "n%u@host", node);
  gossip_senders_expire(&senders, now_us);
  return gossip_senders_accept(&senders, &packet, now_us, &is_new);
}

static void
a_packet_is_accepted_once(void)
{
  senders.count = 0;
  CU_ASSERT_EQUAL(offer(1, NOW, NOW - WINDOW - 1), GOSSIP_STALE);
  CU_ASSERT_EQUAL(offer(1, NOW, NOW - WINDOW), GOSSIP_ACCEPTED);
  CU_ASSERT_EQUAL(offer(1, NOW, NOW + WINDOW), GOSSIP_REPLAYED);
  CU_ASSERT_EQUAL(offer(1, NOW, NOW + WINDOW + 1), GOSSIP_STALE);
  CU_ASSERT_EQUAL(senders.count, 0);
}

static void
a_sender_is_new_again_after_silence(void)
{
  senders.count = 0;
  CU_ASSERT(offer(1, NOW, NOW) == GOSSIP_ACCEPTED && is_new);
  CU_ASSERT(offer(1, NOW + 1, NOW + 2000000) == GOSSIP_ACCEPTED && !is_new);
  CU_ASSERT(offer(1, NOW + 2, NOW + 5000000) == GOSSIP_ACCEPTED && is_new);
}

static void
a_full_table_keeps_its_senders(void)
{
  senders.count = 0;
  for (unsigned i = 1; i <= GOSSIP_SENDERS_MAX; i++) {
    CU_ASSERT_EQUAL(offer(i, NOW, NOW), GOSSIP_ACCEPTED);
  }
  CU_ASSERT_EQUAL(offer(0, NOW, NOW), GOSSIP_TOO_MANY_NODES);
  CU_ASSERT_EQUAL(offer(GOSSIP_SENDERS_MAX, NOW + 1, NOW), GOSSIP_ACCEPTED);
  CU_ASSERT_EQUAL(offer(0, NOW + WINDOW, NOW + WINDOW + 1), GOSSIP_ACCEPTED);
  CU_ASSERT_EQUAL(senders.count, 2);
}

static void
gossip_survives_clocks_that_are_set_back(void)
{
  const uint64_t earlier = NOW - 2 * WINDOW;
  senders.count = 0;
  CU_ASSERT_EQUAL(gossip_next_time(NOW, NOW - 5), NOW + 1);
  CU_ASSERT_EQUAL(gossip_next_time(NOW, earlier), earlier);
  CU_ASSERT_EQUAL(offer(1, NOW, NOW), GOSSIP_ACCEPTED);
  CU_ASSERT_EQUAL(offer(1, earlier, earlier), GOSSIP_ACCEPTED);
}

void test_gossip_senders_suite(void);

void
test_gossip_senders_suite(void)
{
  CU_pSuite suite = CU_add_suite("gossip_senders", NULL, NULL);
  CU_ADD_TEST(suite, a_packet_is_accepted_once);
  CU_ADD_TEST(suite, a_sender_is_new_again_after_silence);
  CU_ADD_TEST(suite, a_full_table_keeps_its_senders);
  CU_ADD_TEST(suite, gossip_survives_clocks_that_are_set_back);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A claim says which member is to run a child, and ranks rival records. */
#ifndef HOLT_CORE_CLAIM_H
#define HOLT_CORE_CLAIM_H

#include "base/mutant.h"
#include "map/entries.h"

struct holt_claim {
  uint64_t owner;  /* An actor, or 0: nobody. */
  uint64_t former; /* Until it is confirmed: the displaced owner, or 0. */
  uint32_t epoch;  /* From 1; it grows with each change of owner. */
  uint32_t basis;  /* The last epoch that a majority confirmed, or 0. */
};

static inline bool
holt_claim_is_confirmed(const struct holt_claim *claim)
{
  return claim->basis == claim->epoch;
}

/* A move is unconfirmed until its target has asked a majority, and so ranks as
 * a takeover on the other side of a netsplit does.  For that time a majority
 * adds this lead to the epoch, which every release compares. */
#define HOLT_CLAIM_LEAD 1024u

static inline bool
holt_claim_leads(const struct holt_claim *claim)
{
  return claim->epoch > claim->basis &&
         claim->epoch - claim->basis > HOLT_CLAIM_LEAD;
}

/* The epoch without a lead: the number of owners. */
static inline uint32_t
holt_claim_owners(const struct holt_claim *claim)
{
  return claim->epoch - (holt_claim_leads(claim) ? HOLT_CLAIM_LEAD : 0);
}

/* The later confirmation wins, then a confirmed claim over its unconfirmed
 * successors, then the later epoch.  A minority therefore evicts nobody. */
static inline bool
holt_claim_outranks(const struct holt_claim *left,
                    const struct holt_claim *right)
{
  if (left->basis != right->basis && !holt_mutant(ALL_CONFIRMED)) {
    return left->basis > right->basis;
  }
  if (holt_claim_is_confirmed(left) != holt_claim_is_confirmed(right) &&
      !holt_mutant(ALL_CONFIRMED)) {
    return holt_claim_is_confirmed(left);
  }
  return left->epoch > right->epoch;
}

static inline void
holt_claim_write(uint8_t bytes[HOLT_CLAIM_BYTES],
                 const struct holt_claim *claim)
{
  holt_be_write(bytes, 8, claim->owner);
  holt_be_write(bytes + 8, 8, claim->former);
  holt_be_write(bytes + 16, 4, claim->epoch);
  holt_be_write(bytes + 20, 4, claim->basis);
}

static inline struct holt_claim
holt_claim_read(const uint8_t *bytes)
{
  return (struct holt_claim){ .owner = holt_be_read(bytes, 8),
                              .former = holt_be_read(bytes + 8, 8),
                              .epoch = (uint32_t)holt_be_read(bytes + 16, 4),
                              .basis = (uint32_t)holt_be_read(bytes + 20, 4) };
}

static inline struct holt_claim
holt_claim_of(const struct holt_map_entry *entry)
{
  return holt_claim_read(entry->bytes + entry->key_size + HOLT_ANCHOR_BYTES);
}

#endif /* HOLT_CORE_CLAIM_H */

/* SPDX-License-Identifier: Apache-2.0 */
#include "socket/catalog.h"

#include <holt/key.h>

void
catalog_init(struct catalog *catalog)
{
  for (size_t i = 0; i < CATALOG_BUCKETS; i++) {
    list_init(&catalog->buckets[i]);
  }
}

static struct list *
bucket_of(struct catalog *catalog, struct catalog_key key)
{
  const uint64_t seed[2] = { (uint64_t)key.kind << 32 | key.program,
                             key.number };
  uint64_t hash[2];
  holt_key_hash(seed,
                key.bytes.size > 0 ? key.bytes.bytes : (const uint8_t *)"",
                key.bytes.size, hash);
  return &catalog->buckets[hash[0] % CATALOG_BUCKETS];
}

void
catalog_add(struct catalog *catalog, struct catalog_entry *entry,
            struct catalog_key key)
{
  entry->key = key;
  list_add(bucket_of(catalog, key), &entry->link);
}

struct catalog_entry *
catalog_find(struct catalog *catalog, struct catalog_key key)
{
  struct list *const bucket = bucket_of(catalog, key);
  list_each(link, bucket)
  {
    struct catalog_entry *const entry =
      list_thing(link, struct catalog_entry, link);
    if (entry->key.kind == key.kind && entry->key.program == key.program &&
        entry->key.number == key.number &&
        term_slice_equal(entry->key.bytes, key.bytes)) {
      return entry;
    }
  }
  return NULL;
}

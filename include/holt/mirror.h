/* SPDX-License-Identifier: Apache-2.0 */
/* Mirrors: what does an index of the host need to know?
 *
 * A host with many threads wants to look names up without the lock of the
 * replica.  It keeps an index of its own beside it, and is told of each change
 * as it is made, inside the call that makes it:
 *
 *     one        a single row has the key: this process, of this member
 *     several    more than one have it, or had it: ask the replica
 *     nobody     no row has it
 *     shown      the rows of this member are in the view, or are not
 *
 * So who has a name, as holt_replica_find() says it, is the process of `one`,
 * if its member is shown and it lives.
 *
 * Cost:    one call for each row that comes, changes or goes, as long as it is
 *          alone under its key.
 * Memory:  none.
 * Threads: called in the thread that changes the replica.
 */
#ifndef HOLT_MIRROR_H
#define HOLT_MIRROR_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Members are numbered from 0; a number may be that of another member later,
 * and `shown` is then told again. */
#define HOLT_MIRROR_MEMBERS_MAX 4096u

struct holt_holder {
  uint32_t member;
  uint32_t creation; /* Of the member's node. */
  bool local;        /* It was registered here. */
  uint64_t host;     /* The host's word for a local process, else 0. */
};

/* None of them may call the replica.  A key is good for the call. */
struct holt_mirror {
  void (*one)(void *user, const uint8_t *key, size_t key_size,
              const struct holt_holder *holder);
  void (*several)(void *user, const uint8_t *key, size_t key_size);
  void (*nobody)(void *user, const uint8_t *key, size_t key_size);
  void (*shown)(void *user, uint32_t member, bool shown);
  /* This key, among others, will be told of soon: have memory fetched. */
  void (*soon)(void *user, const uint8_t *key, size_t key_size);
  void *user;
};

#ifdef __cplusplus
}
#endif

#endif /* HOLT_MIRROR_H */

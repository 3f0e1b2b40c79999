/* SPDX-License-Identifier: Apache-2.0 */
/* A mirror of each node with unique keys, as hosts keep one for their lookups:
 * whoever is found has to be in it. */
#include <stdlib.h>

#include "sim_core.h"

enum mirrored {
  MIRRORED_NOBODY,
  MIRRORED_ONE,
  MIRRORED_SEVERAL
};

struct sim_mirror {
  struct sim *sim;
  unsigned at;
  bool shown[HOLT_MIRROR_MEMBERS_MAX];
  struct {
    enum mirrored what;
    struct holt_holder holder;
  } keys[];
};

/* A key ends with its number in digits. */
static unsigned
number_of(const struct sim_mirror *mirror, const uint8_t *key, size_t key_size)
{
  unsigned number = 0;
  unsigned unit = 1;
  while (key_size > 0 && key[key_size - 1] >= '0' && key[key_size - 1] <= '9') {
    number += unit * (key[--key_size] - (unsigned)'0');
    unit *= 10;
  }
  if (number >= mirror->sim->options.keys) {
    abort();
  }
  return number;
}

static void
on_one(void *user, const uint8_t *key, size_t key_size,
       const struct holt_holder *holder)
{
  struct sim_mirror *const mirror = user;
  const unsigned number = number_of(mirror, key, key_size);
  mirror->keys[number].what = MIRRORED_ONE;
  mirror->keys[number].holder = *holder;
}

static void
on_several(void *user, const uint8_t *key, size_t key_size)
{
  struct sim_mirror *const mirror = user;
  mirror->keys[number_of(mirror, key, key_size)].what = MIRRORED_SEVERAL;
}

static void
on_nobody(void *user, const uint8_t *key, size_t key_size)
{
  struct sim_mirror *const mirror = user;
  const unsigned number = number_of(mirror, key, key_size);
  if (mirror->keys[number].what == MIRRORED_NOBODY) {
    sim_fail(mirror->sim, "n%u takes key %u off the mirror, where it is not",
             mirror->at, number);
  }
  mirror->keys[number].what = MIRRORED_NOBODY;
}

static void
on_shown(void *user, uint32_t member, bool shown)
{
  struct sim_mirror *const mirror = user;
  mirror->shown[member] = shown;
}

void
sim_mirror_new(struct sim *sim, unsigned at)
{
  sim->nodes[at].mirror = NULL;
  if (sim->options.duplicate) {
    return;
  }
  struct sim_mirror *const mirror =
    calloc(1, sizeof *mirror + sim->options.keys * sizeof mirror->keys[0]);
  if (mirror == NULL) {
    abort();
  }
  mirror->sim = sim;
  mirror->at = at;
  sim->nodes[at].mirror = mirror;
  const struct holt_mirror calls = { .one = on_one,
                                     .several = on_several,
                                     .nobody = on_nobody,
                                     .shown = on_shown,
                                     .user = mirror };
  holt_replica_mirror(sim->nodes[at].replica, &calls);
}

void
sim_mirror_delete(struct sim *sim, unsigned at)
{
  free(sim->nodes[at].mirror);
  sim->nodes[at].mirror = NULL;
}

void
sim_mirror_check(struct sim *sim, unsigned at, unsigned key,
                 const struct holt_view *found)
{
  const struct sim_mirror *const mirror = sim->nodes[at].mirror;
  if (mirror == NULL || mirror->keys[key].what == MIRRORED_SEVERAL) {
    return;
  }
  const struct holt_holder *const holder = &mirror->keys[key].holder;
  const bool there =
    mirror->keys[key].what == MIRRORED_ONE && mirror->shown[holder->member];
  /* Of one that is not found hosts see for themselves that it is dead. */
  const bool right = found == NULL ? !there || holder->local
                     : !there      ? false
                     : found->local
                       ? holder->local && holder->host == found->host
                       : !holder->local && holder->creation == found->creation;
  if (!right) {
    sim_fail(sim, "n%u: the mirror has something else under key %u", at, key);
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A large lookup index grows and shrinks in pieces of bounded size. */
#include "nif_index.h"
#include "scenario.h"

/* An eighth of the table for this many names is over 8 MiB. */
#define NAMES 2400000u
#define STEP_BYTES_MAX ((size_t)5 << 20)

/* The word of a local pid ends in two set bits. */
#define PID_OF(key) ((uint64_t)(key) << 4 | 3u)

void scenario_index(void);

static bool
has_name(const struct nif_index *index, uint32_t key)
{
  struct nif_print print;
  uint64_t pid = 0;
  ERL_NIF_TERM answer = 0;
  nif_index_print(index, (const uint8_t *)&key, sizeof key, &print);
  return nif_index_find(index, &print, false, &pid, &answer) ==
           NIF_FOUND_LOCAL &&
         pid == PID_OF(key);
}

/* Returns the most that the index grew or shrank for one name. */
static size_t
change_all(struct nif_index *index, bool add)
{
  struct holt_mirror mirror;
  nif_index_mirror(index, &mirror);
  size_t most = 0;
  size_t before = nif_index_bytes(index);
  for (uint32_t key = 0; key < NAMES; key++) {
    const struct holt_holder holder = { .local = true, .host = PID_OF(key) };
    if (add) {
      mirror.one(mirror.user, (const uint8_t *)&key, sizeof key, &holder);
    } else {
      mirror.nobody(mirror.user, (const uint8_t *)&key, sizeof key);
    }
    const size_t after = nif_index_bytes(index);
    const size_t step = after > before ? after - before : before - after;
    most = step > most ? step : most;
    before = after;
  }
  return most;
}

void
scenario_index(void)
{
  static const uint64_t seed[2] = { 1, 2 };
  struct nif_guard *const guard = nif_guard_new();
  struct nif_index *const index = nif_index_new(guard, seed);

  CHECK(change_all(index, true) <= STEP_BYTES_MAX);
  uint32_t found = 0;
  for (uint32_t key = 0; key < NAMES; key++) {
    found += has_name(index, key) ? 1u : 0u;
  }
  CHECK(found == NAMES);

  const size_t full = nif_index_bytes(index);
  CHECK(change_all(index, false) <= STEP_BYTES_MAX);
  CHECK(nif_index_bytes(index) < full / 2);

  nif_index_delete(index);
  nif_guard_delete(guard);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Lock-free reads, interrupted by a writer at each pair of their first atomic
 * loads.  One thread plays both roles, so every run is the same. */
#include <stdio.h>

#include "nif_instance.h"
#include "preempt.h"
#include "user.h"

#define FIRST_LOADS 8u
#define SECOND_LOADS 20u

/* One lookup for each value of the hash's low bits, and so for each bucket. */
#define PLACES 32u

/* The first key of the other names. */
#define OTHERS 0x10000u

/* The word of a local pid ends in two set bits. */
#define PID 0x13u

static struct {
  void (*write)(unsigned step); /* NULL: nothing is interrupted. */
  unsigned at[2];               /* The loads before which it runs. */
  unsigned loads;
  unsigned writes;
} schedule;

const void *
preempt(const void *object)
{
  void (*const write)(unsigned) = schedule.write;
  if (write == NULL) {
    return object;
  }
  schedule.write = NULL;
  for (unsigned step = 0; step < 2; step++) {
    if (schedule.at[step] == schedule.loads) {
      write(step);
      schedule.writes++;
    }
  }
  schedule.loads++;
  schedule.write = write;
  return object;
}

static unsigned passed;
static unsigned failed;

static void
interleave(const char *name, void (*read)(void))
{
  const unsigned before = check_failures();
  schedule.writes = 0;
  for (unsigned first = 0; first < FIRST_LOADS; first++) {
    for (unsigned second = first; second < SECOND_LOADS; second++) {
      schedule.at[0] = first;
      schedule.at[1] = second;
      read();
    }
  }
  CHECK(schedule.writes > 0);
  const bool good = check_failures() == before;
  *(good ? &passed : &failed) += 1;
  printf("%s: %s\n", name, good ? "passed" : "FAILED");
  (void)fflush(stdout);
}

/*--------------------------------------------------------------------
 * The index is resized during a lookup */

/* Numbers of other names: at the start, then two for each step of the writer.
 * 71 fill 18 buckets; 66 fill 17, the first half of the last chunk. */
static const struct resize {
  const char *name;
  uint32_t start;
  uint32_t steps[2][2];
} resizes[] = {
  { "a bucket splits and joins", 3, { { 4, 4 }, { 0, 0 } } },
  { "a chunk is freed", 71, { { 0, 0 }, { 0, 0 } } },
  { "a chunk is replaced", 71, { { 0, 0 }, { 71, 71 } } },
  { "a new chunk is half initialised", 71, { { 0, 66 }, { 71, 71 } } },
};

static const struct resize *resize;
static struct holt_mirror mirror;
static uint32_t others;

static void
add_name(uint32_t key)
{
  const struct holt_holder holder = { .local = true, .host = PID };
  mirror.one(mirror.user, (const uint8_t *)&key, sizeof key, &holder);
}

static void
set_others(uint32_t count)
{
  while (others < count) {
    add_name(OTHERS + others++);
  }
  while (others > count) {
    const uint32_t key = OTHERS + --others;
    mirror.nobody(mirror.user, (const uint8_t *)&key, sizeof key);
  }
}

static void
resize_index(unsigned step)
{
  set_others(resize->steps[step][0]);
  set_others(resize->steps[step][1]);
}

static void
find_names(void)
{
  static const uint64_t seed[2] = { 1, 2 };
  for (uint32_t place = 0; place < PLACES; place++) {
    struct nif_guard *const guard = nif_guard_new();
    struct nif_index *const index = nif_index_new(guard, seed);
    nif_index_mirror(index, &mirror);
    struct nif_print print;
    uint32_t key = 0;
    do {
      key++;
      nif_index_print(index, (const uint8_t *)&key, sizeof key, &print);
    } while (print.place % PLACES != place);
    add_name(key);
    others = 0;
    set_others(resize->start);

    uint64_t pid = 0;
    ERL_NIF_TERM answer = 0;
    schedule.loads = 0;
    schedule.write = resize_index;
    const enum nif_found found =
      nif_index_find(index, &print, false, &pid, &answer);
    schedule.write = NULL;
    CHECK(found == NIF_FOUND_LOCAL && pid == PID);

    nif_index_delete(index);
    nif_guard_delete(guard);
  }
}

/*--------------------------------------------------------------------
 * An instance closes while it is looked up */

static struct user closing;
static struct user neighbour;

/* Another name in the same chain of the table of instances. */
static ERL_NIF_TERM
colliding_name(ERL_NIF_TERM name)
{
  for (unsigned i = 0;; i++) {
    char text[16];
    const int size = snprintf(text, sizeof text, "n%u", i);
    const ERL_NIF_TERM other = fake_atom(text, (size_t)size);
    if ((((other ^ name) >> 6) & 0xff) == 0) {
      return other;
    }
  }
}

static void
close_instance(unsigned step)
{
  if (step == 0) {
    CHECK(user_close(&closing) == USER_OK);
  } else {
    (void)user_sweep(&closing);
  }
}

static void
find_instance(const struct user *wanted)
{
  CHECK(user_open(&closing) == USER_OK);
  CHECK(user_open(&neighbour) == USER_OK);
  struct nif_reader *reader = NULL;
  schedule.loads = 0;
  schedule.write = close_instance;
  const struct nif_instance *const found =
    nif_instance_peek(neighbour.env, wanted->instance, &reader);
  schedule.write = NULL;
  CHECK(found == NULL ? wanted == &closing : found->name == wanted->instance);
  nif_guard_end(reader);
  (void)user_close(&closing);
  (void)user_close(&neighbour);
  while (user_sweep(&closing)) {
  }
}

static void
find_instances(void)
{
  find_instance(&closing);
  find_instance(&neighbour);
}

int
main(void)
{
  struct fake_vm *const vm = fake_vm_new("a@host", 1);
  struct fake_library *const library = fake_load(vm);
  user_init(&closing, vm, library, "closing");
  user_init(&neighbour, vm, library, "neighbour");
  neighbour.instance = colliding_name(closing.instance);
  interleave("an instance closes", find_instances);
  user_deinit(&closing);
  user_deinit(&neighbour);
  fake_vm_end(vm);
  fake_unload(library);
  fake_vm_delete(vm);

  for (size_t i = 0; i < sizeof resizes / sizeof resizes[0]; i++) {
    resize = &resizes[i];
    interleave(resize->name, find_names);
  }
  printf("%u passed, %u failed\n", passed, failed);
  return failed == 0 ? 0 : 1;
}

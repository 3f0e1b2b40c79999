/* SPDX-License-Identifier: Apache-2.0 */
/* This file is instrumented like the sources of the NIF. */
#include "planted.h"

#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define COPY_BYTES 65536u

static ERL_NIF_TERM
loop(ErlNifEnv *env, unsigned steps)
{
  uint64_t hash = 1;
  for (volatile unsigned i = 0; i < steps; i++) {
    hash = (hash ^ (hash >> 31)) * UINT64_C(0x9e3779b97f4a7c15);
  }
  return enif_make_uint64(env, hash);
}

static ERL_NIF_TERM
touch_pages(ErlNifEnv *env, unsigned count)
{
  const size_t page = (size_t)sysconf(_SC_PAGESIZE);
  const size_t size = count * page;
  uint8_t *const memory = mmap(NULL, size, PROT_READ | PROT_WRITE,
                               MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) {
    return enif_make_badarg(env);
  }
  (void)madvise(memory, size, MADV_NOHUGEPAGE);
  for (size_t at = 0; at < size; at += page) {
    memory[at] = 1;
  }
  return enif_make_int(env, munmap(memory, size));
}

/* The buffer is small, so that its page faults stay within the budget. */
static ERL_NIF_TERM
copy(ErlNifEnv *env, const ErlNifBinary *from)
{
  ERL_NIF_TERM term;
  uint8_t *const to = enif_make_new_binary(env, COPY_BYTES, &term);
  for (size_t at = 0; at + COPY_BYTES <= from->size; at += COPY_BYTES) {
    memcpy(to, from->data + at, COPY_BYTES);
  }
  return term;
}

static bool
is_atom(ErlNifEnv *env, ERL_NIF_TERM term, const char *name)
{
  return enif_is_identical(term, enif_make_atom(env, name)) != 0;
}

ERL_NIF_TERM
planted(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  unsigned count;
  ErlNifBinary binary;
  if (is_atom(env, argv[0], "loop") && enif_get_uint(env, argv[1], &count)) {
    return loop(env, count);
  }
  if (is_atom(env, argv[0], "pages") && enif_get_uint(env, argv[1], &count)) {
    return touch_pages(env, count);
  }
  if (is_atom(env, argv[0], "copy") &&
      enif_inspect_binary(env, argv[1], &binary)) {
    return copy(env, &binary);
  }
  if (is_atom(env, argv[0], "encode") &&
      enif_term_to_binary(env, argv[1], &binary)) {
    return enif_make_binary(env, &binary);
  }
  return enif_make_badarg(env);
}

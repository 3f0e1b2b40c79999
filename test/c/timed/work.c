/* SPDX-License-Identifier: Apache-2.0 */
#include "work.h"

#include <stddef.h>
#include <sys/resource.h>

#include <erl_nif.h>

#define BLOCK_NS 6u
#define FAULT_NS 3200u
#define BYTES_PER_NS 8u
#define CODED_BYTE_NS 20u

static thread_local struct work done;

struct work
work_done(void)
{
  struct rusage usage = { .ru_minflt = 0 };
  (void)getrusage(RUSAGE_THREAD, &usage);
  done.faults = (uint64_t)usage.ru_minflt + (uint64_t)usage.ru_majflt;
  return done;
}

struct work
work_since(const struct work *start)
{
  const struct work end = work_done();
  return (struct work){ .blocks = end.blocks - start->blocks,
                        .faults = end.faults - start->faults,
                        .bytes = end.bytes - start->bytes,
                        .coded = end.coded - start->coded };
}

uint64_t
work_cost_ns(const struct work *work)
{
  return work->blocks * BLOCK_NS + work->faults * FAULT_NS +
         work->bytes / BYTES_PER_NS + work->coded * CODED_BYTE_NS;
}

/* -fsanitize-coverage=trace-pc calls this in every basic block. */
void count_block(void) __asm__("__sanitizer_cov_trace_pc");

void
count_block(void)
{
  done.blocks++;
}

/* Begins a function that the linker puts in the place of `name`.  The original
 * is real_name.  maintainers.mk passes --wrap for each of these lines. */
#define WRAP(name, type, ...)                                                  \
  type real_##name(__VA_ARGS__) __asm__("__real_" #name);                      \
  type wrap_##name(__VA_ARGS__) __asm__("__wrap_" #name);                      \
  type wrap_##name(__VA_ARGS__)

/* The NIF reads microseconds only to decide when to yield.  With the real
 * clock, the work of such a call would depend on the speed of the machine. */
WRAP(enif_monotonic_time, ErlNifTime, ErlNifTimeUnit unit)
{
  if (unit != ERL_NIF_USEC) {
    return real_enif_monotonic_time(unit);
  }
  const struct work work = work_done();
  return (ErlNifTime)(work_cost_ns(&work) / 1000);
}

/*--------------------------------------------------------------------
 * libc */

WRAP(memcpy, void *, void *to, const void *from, size_t size)
{
  done.bytes += size;
  return real_memcpy(to, from, size);
}

WRAP(memmove, void *, void *to, const void *from, size_t size)
{
  done.bytes += size;
  return real_memmove(to, from, size);
}

WRAP(memset, void *, void *to, int byte, size_t size)
{
  done.bytes += size;
  return real_memset(to, byte, size);
}

WRAP(memcmp, int, const void *a, const void *b, size_t size)
{
  done.bytes += size;
  return real_memcmp(a, b, size);
}

/* clang calls this for a memcmp() that only tests for equality. */
WRAP(bcmp, int, const void *a, const void *b, size_t size)
{
  return wrap_memcmp(a, b, size);
}

WRAP(memchr, void *, const void *bytes, int byte, size_t size)
{
  done.bytes += size;
  return real_memchr(bytes, byte, size);
}

WRAP(strlen, size_t, const char *text)
{
  const size_t size = real_strlen(text);
  done.bytes += size;
  return size;
}

/*--------------------------------------------------------------------
 * The VM's allocator.  Resizing may copy an allocation and freeing may unmap
 * it, so each one begins with its size. */

static void *
after_size(uint64_t *header, size_t size)
{
  if (header == NULL) {
    return NULL;
  }
  *header = size;
  return header + 1;
}

static uint64_t *
count_allocation(void *memory)
{
  if (memory == NULL) {
    return NULL;
  }
  uint64_t *const header = (uint64_t *)memory - 1;
  done.bytes += *header;
  return header;
}

WRAP(enif_alloc, void *, size_t size)
{
  return after_size(real_enif_alloc(sizeof(uint64_t) + size), size);
}

WRAP(enif_realloc, void *, void *memory, size_t size)
{
  uint64_t *const header = count_allocation(memory);
  return after_size(real_enif_realloc(header, sizeof *header + size), size);
}

WRAP(enif_free, void, void *memory)
{
  real_enif_free(count_allocation(memory));
}

/*--------------------------------------------------------------------
 * The VM's term functions */

WRAP(enif_term_to_binary, int, ErlNifEnv *env, ERL_NIF_TERM term,
     ErlNifBinary *binary)
{
  const int ok = real_enif_term_to_binary(env, term, binary);
  done.coded += ok != 0 ? binary->size : 0;
  return ok;
}

WRAP(enif_binary_to_term, size_t, ErlNifEnv *env, const unsigned char *bytes,
     size_t size, ERL_NIF_TERM *term, unsigned options)
{
  done.coded += size;
  return real_enif_binary_to_term(env, bytes, size, term, options);
}

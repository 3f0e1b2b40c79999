/* SPDX-License-Identifier: Apache-2.0 */
/* The NIF with a watch on it: how long do its calls keep a normal scheduler?
 *
 * The VM finds this nif_init() instead of the NIF's, which has another name in
 * this build, as has what opens a resource's type: see timed_FLAGS in the
 * Makefile.  So all that the VM calls goes through here, and the sources of the
 * NIF know nothing of it.
 *
 *     VM --> call_107 --> the clock, the NIF's eighth function, the clock
 *
 * Time is processor time of the thread: who waits for a processor has not
 * become slower.  What memory costs, page faults included, is in it.  So is
 * what no clock of a virtual machine can tell from work: its host halts it, or
 * has to find the memory behind a new page.  Such a call is disturbed: the
 * thread was switched, as the tick is overdue after a halt, or it got a few
 * pages, which alone take microseconds.
 *
 * Cost:    a microsecond for each call.
 * Threads: any.
 */

/* Here they are what the VM calls so. */
#undef nif_init
#undef enif_open_resource_type_x

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/resource.h>
#include <time.h>

#include <erl_nif.h>

/* What is promised of each call, and more than any disturbance takes. */
#define LONG_NS 1000000u
#define DISTURBED_NS_MAX 5000000u

/* A few pages. */
#define PAGES_FEW 16

/* Functions, and two kinds of callbacks. */
#define CALLS_MAX 112u
#define OWNER_DOWN 110u
#define DESTRUCTOR 111u

/* The names that the build has given them. */
ErlNifEntry *timed_nif_init(void);
ErlNifResourceType *timed_open_resource_type_x(
  ErlNifEnv *env, const char *name, const ErlNifResourceTypeInit *init,
  ErlNifResourceFlags flags, ErlNifResourceFlags *tried);

/* Since somebody has asked. */
static struct {
  _Atomic(uint64_t) count;
  _Atomic(uint64_t) ns;
  _Atomic(uint64_t) longest_ns; /* But for those that were disturbed. */
  _Atomic(uint64_t) long_ones;
  _Atomic(uint64_t) disturbed; /* And long. */
} calls[CALLS_MAX];

static ErlNifEntry *nif;
static ErlNifResourceTypeInit resource;

/*--------------------------------------------------------------------
 * The clock */

struct moment {
  uint64_t ns;
  long switches;
  long pages;
};

static struct moment
now(void)
{
  struct rusage usage = { .ru_minflt = 0 };
  struct timespec time = { .tv_sec = 0 };
  (void)getrusage(RUSAGE_THREAD, &usage);
  (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return (struct moment){ .ns = (uint64_t)time.tv_sec * 1000000000u +
                                (uint64_t)time.tv_nsec,
                          .switches = usage.ru_nvcsw + usage.ru_nivcsw,
                          .pages = usage.ru_minflt };
}

static bool
is_disturbed(const struct moment *start, const struct moment *end)
{
  const long pages = end->pages - start->pages;
  return end->ns - start->ns < DISTURBED_NS_MAX &&
         (end->switches != start->switches || (pages > 0 && pages < PAGES_FEW));
}

/* A call that began then is over. */
static void
note(unsigned call, const struct moment *start)
{
  const struct moment end = now();
  const uint64_t ns = end.ns - start->ns;
  if (enif_thread_type() != ERL_NIF_THR_NORMAL_SCHEDULER) {
    return;
  }
  (void)atomic_fetch_add(&calls[call].count, 1);
  (void)atomic_fetch_add(&calls[call].ns, ns);
  if (ns > LONG_NS && is_disturbed(start, &end)) {
    (void)atomic_fetch_add(&calls[call].disturbed, 1);
    return;
  }
  if (ns > LONG_NS) {
    (void)atomic_fetch_add(&calls[call].long_ones, 1);
  }
  uint64_t longest = atomic_load(&calls[call].longest_ns);
  while (ns > longest &&
         !atomic_compare_exchange_weak(&calls[call].longest_ns, &longest, ns)) {
  }
}

/*--------------------------------------------------------------------
 * Functions */

static ERL_NIF_TERM
timed(unsigned i, ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  const struct moment start = now();
  const ERL_NIF_TERM answer = nif->funcs[i].fptr(env, argc, argv);
  note(i, &start);
  return answer;
}

/* A function has to know by itself which one it is, and so has a number, from
 * 100 on: one that begins with 0 would be octal. */
#define TEN(XX, ten)                                                           \
  XX(ten##0)                                                                   \
  XX(ten##1)                                                                   \
  XX(ten##2)                                                                   \
  XX(ten##3)                                                                   \
  XX(ten##4)                                                                   \
  XX(ten##5)                                                                   \
  XX(ten##6)                                                                   \
  XX(ten##7)                                                                   \
  XX(ten##8)                                                                   \
  XX(ten##9)
#define ALL(XX)                                                                \
  TEN(XX, 10)                                                                  \
  TEN(XX, 11)                                                                  \
  TEN(XX, 12)                                                                  \
  TEN(XX, 13)                                                                  \
  TEN(XX, 14)                                                                  \
  TEN(XX, 15)                                                                  \
  TEN(XX, 16)                                                                  \
  TEN(XX, 17)                                                                  \
  TEN(XX, 18)                                                                  \
  TEN(XX, 19)                                                                  \
  TEN(XX, 20)

#define CALL(number)                                                           \
  static ERL_NIF_TERM call_##number(ErlNifEnv *env, int argc,                  \
                                    const ERL_NIF_TERM argv[])                 \
  {                                                                            \
    return timed(number - 100, env, argc, argv);                               \
  }
ALL(CALL)

typedef ERL_NIF_TERM (*function)(ErlNifEnv *env, int argc,
                                 const ERL_NIF_TERM argv[]);

#define CALL_NAME(number) call_##number,
static const function functions[] = { ALL(CALL_NAME) };

#define FUNCTIONS_MAX (sizeof functions / sizeof functions[0])

/*--------------------------------------------------------------------
 * Callbacks */

static void
owner_down(ErlNifEnv *env, void *object, ErlNifPid *pid, ErlNifMonitor *monitor)
{
  const struct moment start = now();
  resource.down(env, object, pid, monitor);
  note(OWNER_DOWN, &start);
}

static void
destructor(ErlNifEnv *env, void *object)
{
  const struct moment start = now();
  resource.dtor(env, object);
  note(DESTRUCTOR, &start);
}

ErlNifResourceType *
timed_open_resource_type_x(ErlNifEnv *env, const char *name,
                           const ErlNifResourceTypeInit *init,
                           ErlNifResourceFlags flags,
                           ErlNifResourceFlags *tried)
{
  resource = *init; /* There is one type. */
  ErlNifResourceTypeInit other = *init;
  other.dtor = destructor;
  other.down = owner_down;
  return enif_open_resource_type_x(env, name, &other, flags, tried);
}

/*--------------------------------------------------------------------
 * What has come of it */

static ERL_NIF_TERM
number(ErlNifEnv *env, _Atomic(uint64_t) *value)
{
  return enif_make_uint64(env, atomic_exchange(value, 0));
}

/* timings() -> [{Function, Arity, {Calls, Ns, LongestNs, Long, Disturbed}}], of
 * normal schedulers, since the last time. */
static ERL_NIF_TERM
timings(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  (void)argv;
  ERL_NIF_TERM list = enif_make_list(env, 0);
  for (unsigned i = 0; i < CALLS_MAX; i++) {
    const char *name = i == OWNER_DOWN ? "owner down" : "destructor";
    unsigned arity = 0;
    if (atomic_load(&calls[i].count) == 0) {
      continue;
    }
    if (i < (unsigned)nif->num_of_funcs) {
      name = nif->funcs[i].name;
      arity = nif->funcs[i].arity;
    }
    const ERL_NIF_TERM numbers = enif_make_tuple5(
      env, number(env, &calls[i].count), number(env, &calls[i].ns),
      number(env, &calls[i].longest_ns), number(env, &calls[i].long_ones),
      number(env, &calls[i].disturbed));
    const ERL_NIF_TERM timing = enif_make_tuple3(
      env, enif_make_atom(env, name), enif_make_uint(env, arity), numbers);
    list = enif_make_list_cell(env, timing, list);
  }
  return list;
}

ERL_NIF_INIT_EXPORT ErlNifEntry *nif_init(void);

ErlNifEntry *
nif_init(void)
{
  static ErlNifFunc funcs[FUNCTIONS_MAX + 1];
  static ErlNifEntry entry;
  nif = timed_nif_init();
  entry = *nif;
  entry.funcs = funcs;
  const unsigned count = (unsigned)nif->num_of_funcs;
  if (count > FUNCTIONS_MAX) {
    return NULL;
  }
  for (unsigned i = 0; i < count; i++) {
    funcs[i] = nif->funcs[i];
    funcs[i].fptr = functions[i];
  }
  funcs[count] = (ErlNifFunc){ .name = "timings", .fptr = timings };
  entry.num_of_funcs++;
  return &entry;
}

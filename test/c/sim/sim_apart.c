/* SPDX-License-Identifier: Apache-2.0 */
#define _GNU_SOURCE

#include "sim_apart.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* What takes longer hangs. */
#define SECONDS_MAX 20u

/* Where the child writes why it failed; the parent reads it. */
static char *
shared_text(void)
{
  static char *text;
  if (text == NULL) {
    text = mmap(NULL, SIM_FAILURE_BYTES, PROT_READ | PROT_WRITE,
                MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (text == MAP_FAILED) {
      abort();
    }
  }
  return text;
}

void
sim_limit_cpu(unsigned seconds)
{
  const struct itimerval limit = { .it_value = { .tv_sec = seconds } };
  if (setitimer(ITIMER_PROF, &limit, NULL) != 0) {
    abort();
  }
}

static void
play_and_exit(sim_play_fn play, const void *script, bool tracing)
{
  if (!tracing) {
    const int nowhere = open("/dev/null", O_WRONLY);
    (void)dup2(nowhere, STDERR_FILENO);
  }
  sim_limit_cpu(SECONDS_MAX);
  const bool good = play(script, tracing, shared_text());
  fflush(stderr);
  _exit(good ? 0 : 1);
}

bool
sim_await(pid_t child, char *failure)
{
  int status = 0;
  while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  if (WIFEXITED(status) && WEXITSTATUS(status) == 0) {
    return true;
  }
  if (failure[0] == '\0') {
    (void)snprintf(failure, SIM_FAILURE_BYTES, "%s",
                   WIFSIGNALED(status) ? strsignal(WTERMSIG(status))
                                       : "an assertion");
  }
  return false;
}

bool
sim_apart(sim_play_fn play, const void *script, bool tracing, char *failure)
{
  char *const text = shared_text();
  text[0] = '\0';
  fflush(stdout);
  const pid_t child = fork();
  if (child < 0) {
    abort();
  }
  if (child == 0) {
    play_and_exit(play, script, tracing);
  }
  const bool good = sim_await(child, text);
  if (!good) {
    memcpy(failure, text, SIM_FAILURE_BYTES);
  }
  return good;
}

/*--------------------------------------------------------------------
 * Cutting */

uint64_t
sim_seconds(void)
{
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (uint64_t)now.tv_sec;
}

bool
sim_fails(struct sim_cut *cut)
{
  const uint64_t net_seed = *cut->net_seed;
  for (unsigned i = 0; i <= cut->networks && sim_seconds() < cut->end_s; i++) {
    cut->tried++;
    *cut->net_seed = net_seed + i;
    if (!sim_apart(cut->play, cut->script, false, cut->failure)) {
      return true;
    }
  }
  *cut->net_seed = net_seed;
  return false;
}

static void
skip(const struct sim_cut *cut, const unsigned *steps, unsigned count,
     bool value)
{
  for (unsigned i = 0; i < count; i++) {
    *cut->skip(cut->script, steps[i]) = value;
  }
}

/* Leave out pieces of so many steps; true: one could be left out. */
static bool
cut_pieces(struct sim_cut *cut, unsigned *kept, unsigned *count, unsigned size)
{
  bool any = false;
  unsigned at = 0;
  while (at < *count) {
    const unsigned piece = *count - at < size ? *count - at : size;
    skip(cut, &kept[at], piece, true);
    if (sim_fails(cut)) {
      *count -= piece;
      memmove(&kept[at], &kept[at + piece], (*count - at) * sizeof *kept);
      any = true;
    } else {
      skip(cut, &kept[at], piece, false);
      at += piece;
    }
  }
  return any;
}

unsigned
sim_cut_steps(struct sim_cut *cut)
{
  unsigned *const kept = malloc((cut->count + 1) * sizeof *kept);
  if (kept == NULL) {
    abort();
  }
  unsigned count = 0;
  for (unsigned i = 0; i < cut->count; i++) {
    if (!*cut->skip(cut->script, i)) {
      kept[count++] = i;
    }
  }
  unsigned size = count / 2 > 0 ? count / 2 : 1;
  while (count > 0) {
    const bool any = cut_pieces(cut, kept, &count, size);
    if (size > 1) {
      size /= 2;
    } else if (!any) {
      break;
    }
  }
  free(kept);
  return count;
}

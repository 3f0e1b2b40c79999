/* SPDX-License-Identifier: Apache-2.0
 *
 * Runs a command, and writes the CPU seconds of all its processes to a file.
 *
 *     meter FILE COMMAND...
 *
 * A shell's `time` misses every program that a VM has started, such as a node.
 * So this uses a counter of Linux that all descendants inherit.  If the system
 * has none, or kernel.perf_event_paranoid forbids it, the file is not written.
 */
#include <stdint.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
  FAILED = 127,
  SIGNALLED = 128
};

#ifdef __linux__
#include <linux/perf_event.h>
#include <sys/syscall.h>

static int
open_counter(void)
{
  struct perf_event_attr counter = {
    .type = PERF_TYPE_SOFTWARE,
    .size = sizeof counter,
    .config = PERF_COUNT_SW_TASK_CLOCK,
    .inherit = 1,
    .exclude_kernel = 1, /* Needs less privilege; a clock ignores it. */
  };

  return (int)syscall(SYS_perf_event_open, &counter, 0, -1, -1,
                      PERF_FLAG_FD_CLOEXEC);
}
#else
static int
open_counter(void)
{
  return -1;
}
#endif

static void
write_seconds(int counter, const char *path)
{
  uint64_t ns = 0;

  if (counter < 0 || read(counter, &ns, sizeof ns) != sizeof ns) {
    return;
  }
  FILE *file = fopen(path, "w");

  if (file != NULL) {
    (void)fprintf(file, "%.0f\n", (double)ns / 1e9);
    (void)fclose(file);
  }
}

int
main(int argc, char **argv)
{
  if (argc < 3) {
    (void)fputs("usage: meter FILE COMMAND...\n", stderr);
    return FAILED;
  }
  int counter = open_counter();
  int status = 0;
  pid_t command = fork();

  if (command == 0) {
    execvp(argv[2], argv + 2);
  }
  if (command <= 0 || waitpid(command, &status, 0) < 0) {
    perror(argv[2]);
    return FAILED;
  }
  write_seconds(counter, argv[1]);
  return WIFEXITED(status) ? WEXITSTATUS(status) : SIGNALLED + WTERMSIG(status);
}

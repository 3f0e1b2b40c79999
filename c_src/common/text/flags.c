/* SPDX-License-Identifier: Apache-2.0 */
#include "text/flags.h"

#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "text/report.h"

static void
report_misuse(const char *program, int flag, const char *typed)
{
  const int size = (int)strcspn(typed, "=");
  if (optopt > UCHAR_MAX) {
    report(program, "%.*s %s; see %s --help", size, typed,
           flag == ':' ? "needs a value" : "takes no value", program);
  } else if (optopt != 0) {
    report(program, "unrecognized option -%c; options start with two hyphens",
           optopt);
  } else {
    report(program, "unrecognized option %.*s; %s --help lists the options",
           size, typed, program);
  }
}

int
flags_next(const char *program, int argc, char **argv,
           const struct option *flags)
{
  int index = 0;
  /* The colon silences getopt's own messages, which include the value. */
  const int flag = getopt_long(argc, argv, ":", flags, &index);
  if (flag == '?' || flag == ':') {
    report_misuse(program, flag, argv[optind - 1]);
    return '?';
  }
  if (flag == -1 || strstr(flags[index].name, "-file") == NULL) {
    return flag;
  }
  /* --cookie abbreviates --cookie-file, but its value may be the cookie. */
  const char *const name = flags[index].name;
  const char *const typed = argv[optind - (optarg == argv[optind - 1] ? 2 : 1)];
  const size_t size = strcspn(typed, "=");
  if (size < strlen("--") + strlen(name) && access(optarg, F_OK) != 0) {
    report(program,
           "%.*s: no such file; other users can read the command line, so put "
           "the secret in a file and use --%s FILE",
           (int)size, typed, name);
    return '?';
  }
  return flag;
}

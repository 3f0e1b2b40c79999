/* SPDX-License-Identifier: Apache-2.0 */
#include "config/paths.h"

#include <errno.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log.h"

/* Returns 0 for a writable directory, or else an errno. */
static int
directory_error(const char *path)
{
  struct stat status;
  if (stat(path, &status) != 0) {
    return errno;
  }
  if (!S_ISDIR(status.st_mode)) {
    return ENOTDIR;
  }
  return access(path, W_OK | X_OK) == 0 ? 0 : errno;
}

static int
parent_error(const char *path)
{
  char *const copy = strdup(path);
  const int error = copy != NULL ? directory_error(dirname(copy)) : ENOMEM;
  free(copy);
  return error;
}

static bool
check_socket(const char *path)
{
  struct stat status;
  const char *wrong = NULL;
  if (lstat(path, &status) == 0 && !S_ISSOCK(status.st_mode)) {
    wrong = "it exists and is not a socket";
  } else if (parent_error(path) != 0) {
    wrong = "its directory is missing or not writable";
  }
  if (wrong != NULL) {
    log_error("cannot use --socket %s: %s", path, wrong);
  }
  return wrong == NULL;
}

static bool
check_data_dir(const char *path)
{
  struct stat status;
  const int error =
    lstat(path, &status) == 0 ? directory_error(path) : parent_error(path);
  if (error != 0) {
    log_error("cannot use --data-dir %s: %s; each holtd needs a writable "
              "directory of its own",
              path, strerror(error));
  }
  return error == 0;
}

bool
paths_check(const struct options *options)
{
  const bool ok = options->socket == NULL || check_socket(options->socket);
  return (options->data_dir == NULL || check_data_dir(options->data_dir)) && ok;
}

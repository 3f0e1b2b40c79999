/* SPDX-License-Identifier: Apache-2.0 */
#include "secret.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char *
set_text(struct secret *secret, const char *line)
{
  const size_t size = strcspn(line, "\r\n");
  if (size == 0) {
    return "its first line is empty";
  }
  if (size > SECRET_BYTES_MAX) {
    return "its first line is longer than 255 bytes";
  }
  memcpy(secret->text, line, size);
  secret->text[size] = '\0';
  return NULL;
}

const char *
secret_from_file(struct secret *secret, const char *path)
{
  (void)snprintf(secret->source, sizeof secret->source, "%s", path);
  FILE *const file = fopen(path, "re");
  if (file == NULL) {
    return strerror(errno);
  }
  char line[SECRET_BYTES_MAX + 2] = "";
  const int error =
    fgets(line, sizeof line, file) == NULL && ferror(file) != 0 ? errno : 0;
  struct stat status;
  secret->exposed = fstat(fileno(file), &status) == 0 &&
                    (status.st_mode & (S_IRWXG | S_IRWXO)) != 0;
  (void)fclose(file);
  return error != 0 ? strerror(error) : set_text(secret, line);
}

static const char *
variable(const char *name)
{
  const char *const value = getenv(name);
  return value != NULL ? value : "";
}

const char *
secret_home_cookie(struct secret *secret)
{
  const char *const home = variable("HOME");
  const char *const config = variable("XDG_CONFIG_HOME");
  char first[sizeof secret->source];
  char second[sizeof secret->source];
  (void)snprintf(first, sizeof first, "%s/.erlang.cookie", home);
  (void)snprintf(second, sizeof second, "%s%s/erlang/.erlang.cookie",
                 *config != '\0' ? config : home,
                 *config != '\0' ? "" : "/.config");
  const bool use_second = access(first, F_OK) != 0 && access(second, F_OK) == 0;
  return secret_from_file(secret, use_second ? second : first);
}

const char *
secret_cookie(struct secret *secret, const char *path)
{
  if (path != NULL) {
    return secret_from_file(secret, path);
  }
  const char *const value = variable(SECRET_COOKIE_VARIABLE);
  if (*value == '\0') {
    return secret_home_cookie(secret);
  }
  *secret = (struct secret){ .source = SECRET_COOKIE_VARIABLE };
  return set_text(secret, value);
}

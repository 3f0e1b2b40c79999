/* SPDX-License-Identifier: Apache-2.0 */
#include "parts.h"

#include <stdio.h>
#include <string.h>

const char *const parts_suffixes[PARTS_COUNT] = { PARTS_PROCESSES, PARTS_GROUPS,
                                                  PARTS_STATE, PARTS_META };
const char *const parts_singleton_suffixes[PARTS_OF_SINGLETONS] = {
  PARTS_SINGLETON, PARTS_LEASE
};

static bool
is_suffix(const char *text)
{
  for (size_t i = 0; i < PARTS_COUNT; i++) {
    if (strcmp(text, parts_suffixes[i]) == 0) {
      return true;
    }
  }
  return false;
}

bool
parts_is_part(const char *name)
{
  const char *const dot = strrchr(name, '.');
  return dot != NULL && is_suffix(dot);
}

const char *
parts_short_name(const char *name)
{
  if (strcmp(name, "holt_default") == 0) {
    return "Holt";
  }
  return strncmp(name, "Elixir.", 7) == 0 ? name + 7 : name;
}

const char *
parts_unalias(const char *name, char buffer[PARTS_NAME_BYTES])
{
  const char *const module = strncmp(name, "Elixir.", 7) == 0 ? name + 7 : name;
  if (strncmp(module, "Holt", 4) != 0 ||
      (module[4] != '\0' && !is_suffix(module + 4))) {
    return name;
  }
  (void)snprintf(buffer, PARTS_NAME_BYTES, "holt_default%s", module + 4);
  return buffer;
}

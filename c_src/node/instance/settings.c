/* SPDX-License-Identifier: Apache-2.0 */
#include "instance/settings.h"

static const char *
strategy_named(struct term_slice atom)
{
  static const char *const names[] = { "hash", "random", "local" };
  for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
    if (term_is_atom(atom, names[i])) {
      return names[i];
    }
  }
  return "custom";
}

static bool
read_pair(struct settings *settings, struct holt_etf_reader *reader)
{
  struct term_slice key;
  struct term_slice value;
  if (!term_read_term(reader, &key) || !term_read_term(reader, &value)) {
    return false;
  }
  struct holt_etf_reader number = term_reader(value);
  if (term_is_atom(key, "quorum")) {
    settings->majority = term_is_atom(value, "majority");
    return settings->majority || term_read_uint(&number, &settings->quorum);
  }
  if (term_is_atom(key, "places")) {
    settings->content =
      term_is_atom(value, "entities") ? SETTINGS_ENTITIES : SETTINGS_CHILDREN;
  } else if (term_is_atom(key, "strategy")) {
    settings->strategy = strategy_named(value);
  } else if (term_is_atom(key, "publish")) {
    settings->members_only = term_is_atom(value, "members");
  }
  return !term_is_atom(key, "listed") ||
         term_read_uint(&number, &settings->listed);
}

bool
settings_read(struct settings *settings, struct holt_etf_reader *reader)
{
  struct settings found = { .content = settings->content,
                            .strategy = settings->strategy };
  uint32_t pairs = 0;
  bool ok = term_read_map(reader, &pairs);
  for (uint32_t i = 0; i < pairs && ok; i++) {
    ok = read_pair(&found, reader);
  }
  if (ok) {
    *settings = found;
  }
  return ok;
}

const char *
settings_strategy(const struct settings *settings)
{
  return settings->strategy != NULL ? settings->strategy : "hash";
}

bool
settings_have_quorum(const struct settings *settings,
                     const struct holt_replica *replica)
{
  struct holt_census census;
  if (!settings->majority && settings->quorum == 0) {
    return true;
  }
  if (settings->majority && settings->listed == 0) {
    holt_replica_votes(replica, &census);
    return 2 * census.present > census.known;
  }
  holt_replica_census(replica, &census);
  return settings->majority ? 2 * census.present > settings->listed
                            : census.present >= settings->quorum;
}

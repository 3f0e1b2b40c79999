/* SPDX-License-Identifier: Apache-2.0 */
#include "instance/settings.h"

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
  return !term_is_atom(key, "listed") ||
         term_read_uint(&number, &settings->listed);
}

bool
settings_read(struct settings *settings, struct holt_etf_reader *reader)
{
  struct settings found = { .majority = false };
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

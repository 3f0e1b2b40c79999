/* SPDX-License-Identifier: Apache-2.0 */
#include "api/evict.h"

#include <string.h>

#include "base/log.h"
#include "parts.h"

/* A copy of the name of one absent member. */
struct search {
  bool found;
  uint8_t name[HOLT_ATOM_BYTES_MAX];
  uint8_t node[HOLT_ATOM_BYTES_MAX];
  struct holt_member member;
  size_t skip; /* Absent members to pass over. */
  size_t seen;
};

static void
find_absent(void *user, const struct holt_actor_info *actor)
{
  struct search *const search = user;
  if (actor->sight == HOLT_SIGHT_ABSENT && search->seen++ == search->skip) {
    search->found = true;
    search->member = actor->member;
    search->member.name =
      memcpy(search->name, actor->member.name, actor->member.name_size);
    search->member.node =
      memcpy(search->node, actor->member.node, actor->member.node_size);
  }
}

static int
evict_absent(struct holt_replica *replica)
{
  struct search search = { .found = true };
  holt_replica_release_absent(replica);
  while (search.found) {
    search.found = false;
    search.seen = 0;
    holt_replica_actors(replica, find_absent, &search);
    /* An earlier incarnation of a present member stays. */
    if (search.found && holt_replica_evict(replica, &search.member) != 0) {
      search.skip++;
    }
  }
  return 0;
}

static int
evict_from(struct instance *instance, struct term_slice which)
{
  const char *const name = instance_name(instance);
  const struct holt_member member = { .name = (const uint8_t *)name,
                                      .name_size = (uint16_t)strlen(name),
                                      .node = which.bytes,
                                      .node_size = (uint16_t)which.size };
  struct holt_replica *const replica = instance_edit(instance);
  return term_slice_is(which, "absent") ? evict_absent(replica)
                                        : holt_replica_evict(replica, &member);
}

static bool
belongs_to(const char *name, const char *whole)
{
  const size_t size = strlen(whole);
  return strncmp(name, whole, size) == 0 &&
         (name[size] == '\0' ||
          (name + size == strrchr(name, '.') && parts_is_part(name)));
}

void
evict_put(struct term_writer *writer, const struct commands *commands,
          const struct instance *instance, struct term_slice which)
{
  bool evicted = false;
  bool present = false;
  for (size_t i = 0; i < commands->instances_count; i++) {
    struct instance *const part = commands->instances[i];
    if (belongs_to(instance_name(part), instance_name(instance))) {
      const int rv = evict_from(part, which);
      evicted |= rv == 0;
      present |= rv == HOLT_ERR_EXISTS;
    }
  }
  if (present) {
    commands_put_error(writer, "present",
                       "that node is present; stop it before evicting it");
  } else if (evicted) {
    log_warning("%s: evicted on request: %.*s", instance_name(instance),
                (int)which.size, (const char *)which.bytes);
    term_put_atom(writer, "ok");
  } else {
    commands_put_error(writer, "not_found",
                       "that node is neither a member nor a voter; see holt "
                       "members --all");
  }
}

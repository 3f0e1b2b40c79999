/* SPDX-License-Identifier: Apache-2.0 */
#include "api/health.h"

#include <stdio.h>
#include <string.h>

#include "snapshot/snapshots.h"

struct survey {
  bool running; /* A reachable BEAM node runs the instance. */
  bool copying; /* The first copy of such a node's data is incomplete. */
  bool peer_up;
  bool wrong_type;
  bool wrong_protocol;
  bool connected; /* To a BEAM node, whatever it runs. */
};

static void
survey_actor(void *user, const struct holt_actor_info *actor)
{
  struct survey *const survey = user;
  const bool reachable =
    actor->sight == HOLT_SIGHT_CONNECTED || actor->sight == HOLT_SIGHT_VOUCHED;
  if (reachable && !holt_actor_is_daemon(actor->actor)) {
    survey->running = true;
    survey->copying |= !actor->caught_up;
  }
}

static void
survey_peer(void *user, const struct holt_peer_info *peer)
{
  struct survey *const survey = user;
  survey->peer_up |= peer->up;
  survey->wrong_type |= !peer->up && peer->refused[-HOLT_ERR_POLICY] > 0;
  survey->wrong_protocol |= !peer->up && peer->refused[-HOLT_ERR_VERSION] > 0;
}

static void
survey_node(void *user, struct dist_peer *peer)
{
  struct survey *const survey = user;
  survey->connected |= dist_peer_is_beam(peer);
}

/* Nodes start a registry's metadata map at its first write, so an empty one
 * needs no peers as long as its registry is ready. */
static bool
is_unused_metadata(const struct commands *commands,
                   const struct instance *instance)
{
  const char *const name = instance_name(instance);
  const char *const suffix = strrchr(name, '.');
  if (suffix == NULL || strcmp(suffix, ".meta") != 0 ||
      instance_count(instance) > 0) {
    return false;
  }
  const struct term_slice registry = term_slice(name, (size_t)(suffix - name));
  for (size_t i = 0; i < commands->instances_count; i++) {
    if (term_slice_is(registry, instance_name(commands->instances[i]))) {
      return health_of(commands, commands->instances[i]).ready;
    }
  }
  return false;
}

static struct health
health_of_replication(const struct commands *commands,
                      const struct instance *instance)
{
  const struct holt_replica *const replica = instance_replica(instance);
  const struct holt_time now = instance_now(instance);
  struct survey survey = { .running = false };
  holt_replica_actors(replica, survey_actor, &survey);
  holt_replica_peers(replica, &now, survey_peer, &survey);
  dist_peers(commands->dist, survey_node, &survey);
  const bool in_sync = survey.peer_up && holt_replica_in_sync(replica);
  if (survey.copying || (survey.running && instance_awaits_members(instance))) {
    return (struct health){ false, in_sync, "syncing",
                            "a member's data is still being copied" };
  }
  if (survey.running && !instance_has_quorum(instance)) {
    return (struct health){
      false, in_sync, "no_quorum",
      "too few members are present for the quorum; start the missing "
      "nodes or, if they are gone for good, run: holt evict INST absent"
    };
  }
  if (survey.running) {
    return (struct health){ true, in_sync, "ready",
                            "replicating from the cluster" };
  }
  if (survey.wrong_type) {
    return (struct health){ false, in_sync, "refused",
                            "peers run an instance of another type under this "
                            "name; correct the keys option" };
  }
  if (survey.wrong_protocol) {
    return (struct health){ false, in_sync, "refused",
                            "peers use an incompatible wire protocol; run the "
                            "same holt version on both sides" };
  }
  if (is_unused_metadata(commands, instance)) {
    return (struct health){ true, true, "ready",
                            "the registry has no metadata yet" };
  }
  if (survey.connected) {
    return (struct health){ false, in_sync, "no_peers",
                            "no connected BEAM node shares this instance; "
                            "check its name and its member list" };
  }
  return (struct health){ false, in_sync, "disconnected",
                          "no BEAM node is connected; check the peers, the "
                          "cookie and the log" };
}

struct health
health_of(const struct commands *commands, const struct instance *instance)
{
  struct health health = health_of_replication(commands, instance);
  const int error = commands->snapshots != NULL
                      ? snapshots_error(commands->snapshots, instance)
                      : 0;
  if (error != 0) {
    const size_t kept = health.ready ? 0 : strlen(health.detail);
    (void)snprintf(health.detail + kept, sizeof health.detail - kept,
                   "%sthe snapshot cannot be saved (%s); free space or fix "
                   "access in --data-dir",
                   kept > 0 ? "; also, " : "", strerror(error));
    health.state = health.ready ? "snapshot_failed" : health.state;
    health.ready = false;
  }
  return health;
}

bool
health_all_ready(const struct commands *commands)
{
  bool ready = commands->instances_count > 0;
  for (size_t i = 0; i < commands->instances_count && ready; i++) {
    ready = health_of(commands, commands->instances[i]).ready;
  }
  return ready;
}

static void
put_one(struct term_writer *writer, const struct commands *commands,
        const struct instance *instance)
{
  const struct health health = health_of(commands, instance);
  term_put_map(writer, 4);
  term_put_atom(writer, "instance");
  term_put_atom(writer, instance_name(instance));
  term_put_atom(writer, "ready");
  term_put_bool(writer, health.ready);
  term_put_atom(writer, "state");
  term_put_atom(writer, health.state);
  term_put_atom(writer, "detail");
  term_put_text(writer, health.detail);
}

void
health_put_all(struct term_writer *writer, const struct commands *commands)
{
  term_put_list(writer, (uint32_t)commands->instances_count);
  for (size_t i = 0; i < commands->instances_count; i++) {
    put_one(writer, commands, commands->instances[i]);
  }
  term_put_nil(writer);
}

void
health_put(struct term_writer *writer, const struct commands *commands,
           const struct instance *instance)
{
  term_put_list(writer, 1);
  put_one(writer, commands, instance);
  term_put_nil(writer);
}

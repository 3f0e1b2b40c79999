/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the messages of a lane while its target's node is out of reach.
 *
 * The replicas hide the keys of such a node, so a relay elsewhere would drop
 * the messages.  They wait until the node is back or the key has a new holder.
 * An entity on a silent node is not waited for, because a request to another
 * node starts it. */
#include "socket/lane.h"

#include <assert.h>

static bool
has_message(const struct list *errands)
{
  list_each(link, errands)
  {
    if (errand_at(link)->request.op == SOCKET_SEND) {
      return true;
    }
  }
  return false;
}

static void
mark_lanes(struct list *lanes, const struct dist_peer *peer, enum outage outage)
{
  list_each(link, lanes)
  {
    struct lane *const lane = list_thing(link, struct lane, link);
    /* A message by pid has no other way, and later ones must not pass it. */
    if (outage == OUTAGE_SILENT && !lane->has_had_key &&
        lane->trip.relay != NULL && lane->trip.relay->peer == peer) {
      lane->trip.is_kept = true;
    }
    if (lane->home != peer) {
      continue;
    }
    const bool is_sending = has_message(&lane->sent);
    if (outage == OUTAGE_DISCONNECTED) {
      lane->home = NULL;
      lane->outage = outage;
      lane->outage_ms = uv_now(lane->server->config.loop);
    } else if ((is_sending || has_message(&lane->waiting)) &&
               !names_are_entity_ids(lane->server, lane->instance)) {
      assert(!is_sending || lane->trip.relay != NULL);
      lane->outage = outage;
      lane->trip.is_kept = is_sending && lane->trip.relay->peer == peer;
      lane_stall(lane);
    }
  }
}

static void
mark(struct server *server, const struct dist_peer *peer, enum outage outage)
{
  list_each(link, &server->programs)
  {
    mark_lanes(&list_thing(link, struct program, link)->lanes, peer, outage);
  }
  mark_lanes(&server->orphans, peer, outage);
}

void
outages_peer_silent(struct server *server, const struct dist_peer *peer)
{
  mark(server, peer, OUTAGE_SILENT);
}

void
outages_peer_down(struct server *server, const struct dist_peer *peer)
{
  mark(server, peer, OUTAGE_DISCONNECTED);
}

struct search {
  const struct lane *lane;
  bool is_found;
};

/* Any relay will do after a disconnection, which the other nodes may not have
 * had.  It is also how each node of a deploy ends. */
static void
find_way(void *user, const struct holt_actor_info *actor)
{
  struct search *const search = user;
  const struct lane *const lane = search->lane;
  const struct dist_peer *const peer =
    !actor->self && actor->shown && actor->sight == HOLT_SIGHT_CONNECTED
      ? dist_peer_by_node(lane->server->config.dist, actor->member.node,
                          actor->member.node_size)
      : NULL;
  search->is_found |=
    peer != NULL && dist_peer_is_beam(peer) &&
    (lane->outage == OUTAGE_DISCONNECTED || peer == lane->home);
}

bool
outage_lasts(struct lane *lane)
{
  struct search search = { .lane = lane };
  if (lane->outage == OUTAGE_DISCONNECTED &&
      uv_now(lane->server->config.loop) - lane->outage_ms > MESSAGE_MS) {
    lane->outage = OUTAGE_NONE;
  }
  if (lane->outage == OUTAGE_NONE) {
    return false;
  }
  holt_replica_actors(instance_replica(lane->instance), find_way, &search);
  if (search.is_found && lane->outage == OUTAGE_SILENT) {
    lane->outage = OUTAGE_NONE;
  }
  return !search.is_found;
}

/* A request that is not accepted yet learns of a disconnection at once. */
bool
outage_holds(struct errand *errand, const struct choice *choice)
{
  struct lane *const lane = errand->lane;
  if (!outage_lasts(lane) || errand->instance == NULL) {
    return false;
  }
  if (lane->outage == OUTAGE_DISCONNECTED) {
    return errand->request.id == 0;
  }
  /* The daemon may show the key for longer than the other nodes do. */
  return !choice->is_known || choice->holder == lane->home;
}

void
outage_note_holder(struct lane *lane, struct instance *instance,
                   const struct dist_peer *peer)
{
  if (peer == NULL || peer == lane->home) {
    return;
  }
  /* The successor is not to wait for what the silent node has got. */
  if (lane->trip.relay != NULL && lane->trip.is_kept &&
      lane->trip.relay->peer != peer) {
    trip_abandon(lane, "has fallen silent");
  }
  lane->home = peer;
  lane->instance = instance;
  lane->outage = OUTAGE_NONE;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Decides when an instance has its first copy of the cluster's data. */
#include "instance/instance_state.h"

struct sources {
  size_t complete;
  size_t arriving;
};

static void
count_source(void *user, const struct holt_actor_info *actor)
{
  struct sources *const sources = user;
  if (!actor->self && actor->sight == HOLT_SIGHT_CONNECTED) {
    *(actor->caught_up ? &sources->complete : &sources->arriving) += 1;
  }
}

bool
instance_awaits_members(const struct instance *instance)
{
  return !instance->has_loaded &&
         awaited_is_pending(&instance->awaited, instance->replica,
                            uv_now(instance->timer.loop));
}

bool
instance_is_loading(struct instance *instance)
{
  if (instance_awaits_members(instance)) {
    return true;
  }
  struct sources sources = { .complete = 0 };
  if (!instance->has_loaded) {
    holt_replica_actors(instance->replica, count_source, &sources);
    instance->has_loaded = sources.complete > 0 && sources.arriving == 0;
  }
  return !instance->is_typed || sources.arriving > 0;
}

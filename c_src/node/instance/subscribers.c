/* SPDX-License-Identifier: Apache-2.0 */
/* Passes each change of a replica to the subscribers of its instance. */
#include "instance/instance_state.h"

static void
notify_all(void *user, const struct holt_change *change)
{
  const struct instance *const instance = user;
  for (size_t i = 0; i < INSTANCE_SUBSCRIBERS; i++) {
    if (instance->subscribers[i].notify != NULL) {
      instance->subscribers[i].notify(instance->subscribers[i].user, change);
    }
  }
}

void
instance_subscribe(struct instance *instance,
                   enum instance_subscriber subscriber, holt_change_fn notify,
                   void *user)
{
  bool has_any = false;
  instance->subscribers[subscriber].notify = notify;
  instance->subscribers[subscriber].user = user;
  for (size_t i = 0; i < INSTANCE_SUBSCRIBERS; i++) {
    has_any = has_any || instance->subscribers[i].notify != NULL;
  }
  holt_replica_watch(instance->replica, has_any ? notify_all : NULL, instance);
}

void
instance_mirror(struct instance *instance, const struct holt_mirror *mirror)
{
  instance->mirror =
    mirror != NULL ? *mirror : (struct holt_mirror){ .one = NULL };
  if (instance_is_unique(instance)) {
    holt_replica_mirror(instance->replica, mirror);
  }
}

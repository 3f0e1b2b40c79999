/* SPDX-License-Identifier: Apache-2.0 */
/* Assembles a replica from the layers, and polls them in order. */
#include "replica.h"

#include "base/invariant.h"
#include "sync/admission.h"
#include "sync/liveness.h"
#include "sync/repair.h"

/* Every kind's state is present, because the public functions that read it
 * accept a replica of any kind. */
struct layers {
  struct holt_replica replica;
  struct holt_registry registry;
  struct holt_map map;
  struct holt_children children;
};

const struct holt_kind_ops *const holt__kinds[HOLT_KINDS] = {
  [HOLT_KIND_UNIQUE] = &holt__registry_kind,
  [HOLT_KIND_DUPLICATE] = &holt__registry_kind,
  [HOLT_KIND_MAP] = &holt__map_kind,
  [HOLT_KIND_CHILDREN] = &holt__children_kind,
};

void
holt_tuning_init(struct holt_tuning *tuning)
{
  *tuning = (struct holt_tuning){ .vector_interval_ms = 1000,
                                  .replica_restart_ms = 2000,
                                  .probe_ms = 500,
                                  .vouch_ms = 2000,
                                  .forget_after_ms = 86400000,
                                  .clock_bound_ms = 5000,
                                  .takeover_ms = 1000,
                                  .window_bytes = 262144,
                                  .message_bytes_max = 65536,
                                  .key_bytes_max = 8192,
                                  .value_bytes_max = 1048576 };
}

static enum holt_kind
kind_of(uint64_t policy)
{
  switch (policy & 0xffu) {
  case HOLT_KIND_DUPLICATE:
    return HOLT_KIND_DUPLICATE;
  case HOLT_KIND_MAP:
  case HOLT_KIND_CHILDREN:
    return HOLT_KIND_MAP;
  default:
    return HOLT_KIND_UNIQUE;
  }
}

/* What others refuse must not be sent. */
static void
tuning_limit(struct holt_tuning *tuning)
{
  tuning->message_bytes_max =
    (size_t)holt_earlier(tuning->message_bytes_max, HOLT_MESSAGE_BYTES_LIMIT);
  tuning->value_bytes_max =
    (size_t)holt_earlier(tuning->value_bytes_max, HOLT_VALUE_BYTES_LIMIT);
}

static void
kinds_init(struct layers *layers)
{
  struct holt_replica *const replica = &layers->replica;
  replica->kind = (replica->policy & 0xffu) == HOLT_KIND_CHILDREN
                    ? HOLT_KIND_CHILDREN
                    : replica->rows.kind;
  replica->kind_state[HOLT_KIND_UNIQUE] = &layers->registry;
  replica->kind_state[HOLT_KIND_MAP] = &layers->map;
  replica->kind_state[HOLT_KIND_CHILDREN] = &layers->children;
  /* The state of children begins with that of the map. */
  replica->rows.actor_extra =
    sizeof(struct holt_presence) + sizeof(struct holt_children_actor);
  layers->registry.conflicts_end = &layers->registry.conflicts;
  if (holt_is_map(replica)) {
    replica->peer_extra = sizeof(struct holt_children_peer);
    holt__map_init(replica);
    holt__children_init(replica);
  }
}

int
holt_replica_new(struct holt_replica **out, const struct holt_config *config,
                 const struct holt_time *now)
{
  holt_assert(config->actor != 0);

  struct layers *const layers = holt_mem_zalloc(config->mem, sizeof *layers);
  if (layers == NULL) {
    return HOLT_ERR_NOMEM;
  }
  struct holt_replica *const replica = &layers->replica;
  replica->mem = config->mem;
  replica->tuning = config->tuning;
  tuning_limit(&replica->tuning);
  replica->policy = config->policy;
  replica->entropy = config->entropy;
  replica->mono_ms = now->mono_ms;
  replica->next_peer = 1;
  replica->quiet = true;
  replica->memory_at_ms = UINT64_MAX;
  holt_clock_init(&replica->clock, config->tuning.clock_bound_ms);
  holt_deaths_init(&replica->deaths, config->mem);
  holt_buf_init(&replica->out, config->mem, 0);
  holt_buf_init(&replica->live, config->mem, 0);
  const struct holt_hash_seed seed = { .k0 = config->hash_seed[0],
                                       .k1 = config->hash_seed[1] };
  holt_rows_init(&replica->rows, config->mem, seed, kind_of(config->policy));
  replica->rows.on_death = holt__serve_death;
  replica->rows.user = replica;
  kinds_init(layers);

  const int rv =
    holt_rows_actor_add(&replica->rows, config->actor, &config->member,
                        config->creation, &replica->self);
  if (rv != 0) {
    holt_replica_delete(replica);
    return rv;
  }
  replica->self->local = true;
  replica->self->rule = (enum holt_rule)(config->policy >> 8 & 0xffu);
  holt_presence_of(replica->self)->sight = HOLT_SIGHT_CONNECTED;
  holt_rows_show(&replica->rows, replica->self, true);
  holt__reconfig_init(replica, holt_has_children(replica) ? now->wall_ms : 0);
  *out = replica;
  return 0;
}

bool
holt_replica_drain(struct holt_replica *replica, size_t budget)
{
  holt_replica_watch(replica, NULL, NULL);
  holt_replica_mirror(replica, NULL);
  replica->rows.on_change = NULL;
  holt__peers_drop(replica, replica->mono_ms);
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    while (actor->rows_head != 0) {
      if (budget == 0) {
        return false;
      }
      budget--;
      holt_rows_remove(&replica->rows, actor->rows_head, HOLT_REASON_MEMBER);
    }
  }
  return !holt_is_map(replica) || holt__map_drain(replica, budget);
}

void
holt_replica_delete(struct holt_replica *replica)
{
  (void)holt_replica_drain(replica, SIZE_MAX);
  holt__conflicts_deinit(replica);
  holt__contests_deinit(replica);
  if (holt_is_map(replica)) {
    holt__map_deinit(replica);
    holt__children_deinit(replica);
  }
  holt_rows_deinit(&replica->rows);
  holt_deaths_deinit(&replica->deaths);
  holt_buf_deinit(&replica->out);
  holt_buf_deinit(&replica->live);
  holt_mem_free(replica->mem, replica, sizeof(struct layers));
}

int
holt_replica_rename(struct holt_replica *replica, uint64_t actor,
                    const struct holt_member *member, uint32_t creation,
                    const struct holt_time *now)
{
  /* Who watches sees one member go and another come; entries stay. */
  holt_rows_show(&replica->rows, replica->self, holt_is_map(replica));
  const int rv = holt_rows_actor_rename(&replica->rows, replica->self, actor,
                                        member, creation);
  holt_rows_show(&replica->rows, replica->self, true);
  if (rv == 0) {
    holt__peers_drop(replica, now->mono_ms);
    holt__reconfig_init(replica, replica->voting.started_ms);
    holt__map_renamed(replica);
    holt__children_renamed(replica);
  }
  return rv;
}

void
holt_replica_counters(const struct holt_replica *replica,
                      struct holt_counters *counters)
{
  *counters = replica->counters;
  counters->stamps_refused = replica->clock.refused;
  counters->stamps_capped = replica->clock.capped;
}

/*--------------------------------------------------------------------
 * Polling */

static void
settle(void *user, uint32_t row)
{
  holt__key_settle(user, row);
}

bool
holt__background_waits(const struct holt_replica *replica)
{
  return replica->dead_owners != 0 || replica->gone_actors ||
         replica->rows.settling > 0 ||
         (holt_is_map(replica) &&
          (holt_map_of(replica)->work || holt__standing_waits(replica)));
}

/* Does one slice of background work.  Returns true if more is left. */
static bool
background(struct holt_replica *replica, const struct holt_time *now)
{
  if (now->mono_ms >= replica->memory_at_ms) {
    replica->memory_at_ms = UINT64_MAX;
    holt_rows_settle_all(&replica->rows, replica->self);
  }
  size_t budget = HOLT_SLICE_ROWS;
  holt__free_dead_owners(replica, &budget);
  (void)holt_rows_settle(&replica->rows, &budget,
                         replica->kind == HOLT_KIND_UNIQUE ? settle : NULL,
                         replica);
  if (replica->gone_actors) {
    holt__free_gone_actors(replica, &budget);
  }
  if (holt_is_map(replica)) {
    holt__map_poll(replica, now, &budget);
  }
  if (holt_has_children(replica)) {
    holt__vacancies_look(replica, now);
    holt__settling_poll(replica, now);
    holt__standing_poll(replica, &budget);
  }
  holt__admission_poll(replica, now);
  return holt__background_waits(replica);
}

static uint64_t
children_due_ms(const struct holt_replica *replica)
{
  return holt_earlier(holt__standing_due_ms(replica),
                      holt__settling_due_ms(replica));
}

static uint64_t
timeout_ms(struct holt_replica *replica, uint64_t now_ms)
{
  uint64_t due_ms = holt_is_map(replica) ? holt__map_due_ms(replica)
                                         : holt__contest_due_ms(replica);
  if (holt_has_children(replica)) {
    holt_children_of(replica)->poll_ms = children_due_ms(replica);
    due_ms = holt_earlier(due_ms, holt_children_of(replica)->poll_ms);
  }
  return holt_earlier(holt__sync_timeout_ms(replica, now_ms),
                      holt_until(due_ms, now_ms));
}

void
holt_replica_poll(struct holt_replica *replica, const struct holt_time *now,
                  struct holt_effect *effect)
{
  const uint64_t now_ms = now->mono_ms;
  *effect = (struct holt_effect){ .type = HOLT_EFFECT_NONE };
  replica->quiet = false;
  holt__sync_expire(replica, now);
  if (replica->news && holt__news_tell(replica, effect)) {
    return; /* Before those who have gone are freed. */
  }
  if (holt_is_restating(replica)) {
    size_t budget = HOLT_SLICE_ROWS;
    holt__restate_some(replica, &budget);
    return; /* The host polls again at once. */
  }
  const bool more = background(replica, now);
  /* A row may give way while contests are looked at. */
  if (holt__contest_send(replica, effect, now_ms) ||
      holt__conflict_send(replica, effect) ||
      holt__settled_effect(replica, effect) ||
      holt__sync_send(replica, effect, now)) {
    return;
  }
  effect->timeout_ms = more ? 0 : timeout_ms(replica, now_ms);
  replica->quiet = effect->timeout_ms > 0;
  replica->undecided = replica->undecided || !replica->quiet;
}

static bool
children_need_poll(const struct holt_replica *replica)
{
  return holt__duties_wait(replica) ||
         children_due_ms(replica) < holt_children_of(replica)->poll_ms;
}

bool
holt_replica_wake(struct holt_replica *replica)
{
  if (!replica->quiet) {
    return false;
  }
  const bool work =
    holt_registry_of(replica)->conflicts != NULL || replica->news ||
    holt__contest_due_ms(replica) == 0 || holt_settled_is_due(replica) ||
    (holt_has_children(replica) && children_need_poll(replica)) ||
    holt__background_waits(replica) || holt__sync_wants(replica);
  replica->quiet = !work;
  return work;
}

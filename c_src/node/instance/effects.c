/* SPDX-License-Identifier: Apache-2.0 */
/* Carries out what the replica asks for: hellos, data, log lines, conflicts. */
#include <string.h>

#include "base/log.h"
#include "instance/instance_state.h"

static struct link *
link_of_peer(struct instance *instance, uint32_t peer)
{
  for (size_t i = 0; i < instance->links_count; i++) {
    if (instance->links[i].known && instance->links[i].peer == peer) {
      return &instance->links[i];
    }
  }
  return NULL;
}

static void
put_nodes(const struct instance *instance, struct term_writer *writer)
{
  const size_t opened = term_open_list(writer);
  uint32_t count = 0;
  for (size_t i = 0; i < instance->links_count && count < NODES_MAX; i++) {
    if (instance->links[i].pid != NULL) {
      term_put_atom(writer, dist_peer_node(instance->links[i].node));
      count++;
    }
  }
  term_close_list(writer, opened, count);
}

/* How much of our process' name is that of a registry whose data we hold, and
 * have some of; or 0. */
static size_t
registry_size(const struct instance *instance)
{
  const size_t size = strlen(instance->process_name);
  const size_t end = strlen(META_SUFFIX);
  return instance_kind(instance) == INSTANCE_MAP &&
             instance_count(instance) > 0 && strlen(instance->name) > end &&
             strcmp(instance->process_name + size - end, META_SUFFIX) == 0
           ? size - end
           : 0;
}

/* A node starts the map with the data of a registry once it hears that there is
 * something in it: {holt_meta, Registry, Pid}, to the registry there. */
static void
call_registry(struct instance *instance, const struct link *link)
{
  char to[HOLT_ETF_ATOM_BYTES_MAX];
  const size_t size = registry_size(instance);
  if (size == 0 || size >= sizeof to || link->pid != NULL) {
    return;
  }
  memcpy(to, instance->process_name, size);
  to[size] = '\0';
  struct term_writer writer;
  term_writer_init(&writer, &instance->message_mem, 0);
  term_put_tuple(&writer, 3);
  term_put_atom(&writer, "holt_meta");
  term_put_atom(&writer, to + strlen(PROCESS_PREFIX));
  dist_pid_encode(&writer, instance->dist, instance->process, 0);
  if (writer.error == 0) {
    const struct term_slice payload = term_writer_slice(&writer);
    (void)dist_send_to_name(link->node, instance->process, to, &payload, 1);
  }
  term_writer_deinit(&writer);
}

static int
send_hello(struct instance *instance, struct link *link,
           const struct holt_effect *effect)
{
  struct term_writer writer;
  call_registry(instance, link);
  term_writer_init(&writer, &instance->message_mem, 0);
  const struct term_slice roll = roll_term(&instance->roll);
  term_put_tuple(&writer, HELLO_ARITY + (roll.size > 0 ? 1 : 0));
  term_put_atom(&writer, "holt_hello");
  dist_pid_encode(&writer, instance->dist, instance->process, 0);
  term_put_atom(&writer, instance->name);
  term_put_binary(&writer, effect->bytes, effect->size);
  put_nodes(instance, &writer);
  term_put_slice(&writer, roll);
  int rv = writer.error;
  if (rv == 0) {
    const struct term_slice payload = term_writer_slice(&writer);
    rv = dist_send_to_name(link->node, instance->process,
                           instance->process_name, &payload, 1);
  }
  term_writer_deinit(&writer);
  return rv;
}

/* {holt_data, Header, Body}: the same head for each, the body as it is. */
static int
send_data(struct link *link, const struct holt_target *target,
          const struct holt_effect *effect)
{
  static const uint8_t tuple[] = { 104, 3,   119, 9,   'h', 'o',
                                   'l', 't', '_', 'd', 'a', 't',
                                   'a', 109, 0,   0,   0,   HOLT_HEADER_BYTES };
  if (link->pid == NULL) {
    return HOLT_ERR_BUSY;
  }
  const uint8_t binary[] = { 109, (uint8_t)(effect->size >> 24),
                             (uint8_t)(effect->size >> 16),
                             (uint8_t)(effect->size >> 8),
                             (uint8_t)effect->size };
  const struct term_slice parts[] = {
    term_slice(tuple, sizeof tuple),
    term_slice(target->header, HOLT_HEADER_BYTES),
    term_slice(binary, sizeof binary),
    term_slice(effect->bytes, effect->size),
  };
  return dist_send_to_pid(link->node, term_slice(link->pid, link->pid_size),
                          parts, sizeof parts / sizeof parts[0]);
}

/* Who comes and who says goodbye is logged with the link. */
static void
tell_news(const struct instance *instance, const struct holt_effect *effect)
{
  static const char *const words[] = {
    [HOLT_NEWS_SUSPECT] =
      "is disconnected; asking the other members to probe it",
    [HOLT_NEWS_ABSENT] = "is unreachable from all connected members",
    [HOLT_NEWS_PAUSED] = "is paused",
    [HOLT_NEWS_BACK] = "is back",
    [HOLT_NEWS_REPAIRED] = "has been resynchronized",
  };
  const char *const word =
    effect->news <= HOLT_NEWS_REPAIRED ? words[effect->news] : NULL;
  if (word != NULL) {
    log_info("%s on %.*s %s", instance->name, (int)effect->member.node_size,
             (const char *)effect->member.node, word);
  }
}

void
effects_perform(struct instance *instance, const struct holt_effect *effect,
                const struct holt_time *time)
{
  if (effect->type == HOLT_EFFECT_NEWS) {
    tell_news(instance, effect);
  } else if (effect->type == HOLT_EFFECT_CONFLICT &&
             instance->name_lost != NULL) {
    instance->name_lost(instance->user, instance, effect);
  }
  for (size_t i = 0; i < effect->target_count; i++) {
    const struct holt_target *const target = &effect->targets[i];
    struct link *const link = link_of_peer(instance, target->peer);
    int rv = HOLT_ERR_DEAD;
    if (link != NULL) {
      rv = effect->type == HOLT_EFFECT_HELLO
             ? send_hello(instance, link, effect)
             : send_data(link, target, effect);
    }
    if (rv != 0) {
      holt_replica_peer_busy(instance->replica, target->peer, time);
    }
  }
}

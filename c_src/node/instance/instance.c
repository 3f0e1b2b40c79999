/* SPDX-License-Identifier: Apache-2.0 */
#include "instance/instance.h"

#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "base/memory.h"
#include "base/policy.h"
#include "instance/child.h"
#include "instance/instance_state.h"

/* Rows freed at a time when an instance ends. */
#define DRAIN_ROWS 4096u

/* A replica that has told all of its end has nothing to do for longer. */
#define GOODBYE_RETRY_MS 50u

static bool work(struct turn_job *job);

struct holt_time
instance_now(const struct instance *instance)
{
  uv_timeval64_t wall = { 0, 0 };
  (void)uv_gettimeofday(&wall);
  return (struct holt_time){ .mono_ms = uv_now(instance->timer.loop),
                             .wall_ms = (uint64_t)wall.tv_sec * 1000u +
                                        (uint64_t)wall.tv_usec / 1000u };
}

/* Something has happened: ask the replica before the loop waits. */
static void
touch(struct instance *instance)
{
  instance->quiet = false;
  turn_want(instance->turn, &instance->job);
}

/*--------------------------------------------------------------------
 * Begin and end */

static struct holt_member
member_of(const struct instance *instance, const char *node)
{
  return (struct holt_member){ .name = (const uint8_t *)instance->name,
                               .node = (const uint8_t *)node,
                               .name_size = (uint16_t)strlen(instance->name),
                               .node_size = (uint16_t)strlen(node) };
}

static void
replica_free(struct holt_replica *replica)
{
  while (!holt_replica_drain(replica, DRAIN_ROWS)) {
  }
  holt_replica_delete(replica);
}

struct transfer {
  const struct holt_replica *from;
  struct holt_replica *to;
  const struct holt_time *time;
  int error;
};

static bool
transfer_row(void *user, const struct holt_view *view)
{
  struct transfer *const transfer = user;
  const struct holt_registration row = { .key = view->key,
                                         .key_size = view->key_size,
                                         .value = view->value,
                                         .value_size = view->value_size,
                                         .id = view->id,
                                         .flags = view->standby
                                                    ? HOLT_REGISTER_STANDBY
                                                    : 0 };
  if (transfer->error == 0) {
    (void)holt_replica_owner_add(transfer->to, view->id, 0, view->host);
    transfer->error =
      holt_replica_register(transfer->to, transfer->time, &row, NULL);
  }
  return true;
}

/* A scan shows only the holder of a key, and not its standbys. */
static bool
transfer_key(void *user, const struct holt_view *view)
{
  const struct transfer *const transfer = user;
  (void)holt_replica_members(transfer->from, view->key, view->key_size, true,
                             transfer_row, user);
  return true;
}

/* Registers the names of this daemon's processes in another replica. */
static int
transfer_names(struct transfer transfer)
{
  uint64_t cursor = 0;
  do {
    cursor = holt_replica_scan(transfer.from, cursor, transfer_key, &transfer);
  } while (cursor != 0);
  return transfer.error;
}

/* See holt/member.h.  Without its highest bit, an id is never call-only. */
static uint64_t
actor_id(const struct instance *instance, uint64_t random)
{
  return instance->no_vote
           ? (random >> 1 & ~HOLT_ACTOR_NO_VOTE_MASK) | HOLT_ACTOR_NO_VOTE
           : (random | 1u) << 1;
}

/* How long the names of a member that has not settled stay hidden. */
#define ADMISSION_MS 30000u

/* Creates the replica, replacing the registry that is there, if any. */
static int
replica_make(struct instance *instance, uint64_t policy)
{
  uint64_t random[4];
  if (uv_random(NULL, NULL, random, sizeof random, 0, NULL) != 0) {
    return HOLT_ERR_NOMEM;
  }
  const struct holt_config config = {
    .mem = &instance->mem,
    .member = member_of(instance, dist_name(instance->dist)),
    .actor = actor_id(instance, random[0]),
    .creation = dist_creation(instance->dist),
    .hash_seed = { random[1], random[2] },
    .entropy = random[3],
    .policy = policy,
    .tuning = instance->tuning,
  };
  const struct holt_time time = instance_now(instance);
  struct holt_replica *replica;
  const int rv = holt_replica_new(&replica, &config, &time);
  if (rv != 0) {
    return rv;
  }
  if ((policy & 0xffu) == HOLT_POLICY_UNIQUE_KEEP_NEWEST) {
    holt_replica_await_settled(replica, ADMISSION_MS);
  }
  if (instance->mirror.one != NULL && policy_is_unique(policy)) {
    holt_replica_mirror(replica, &instance->mirror);
  }
  /* The weight must be 0 before a peer can assign children to this member. */
  if ((policy == HOLT_POLICY_CHILDREN &&
       holt_children_weigh(replica, &time, 0) != 0) ||
      (instance->replica != NULL &&
       transfer_names(
         (struct transfer){ instance->replica, replica, &time, 0 }) != 0)) {
    replica_free(replica);
    return HOLT_ERR_NOMEM;
  }
  if (instance->replica != NULL) {
    inbox_deinit(&instance->inbox);
    replica_free(instance->replica);
  }
  instance->replica = replica;
  instance->policy = policy;
  inbox_init(&instance->inbox, replica, &instance->tuning,
             &instance->message_mem, INSTANCE_QUEUE_BYTES_MAX);
  return 0;
}

static void
instance_free(struct instance *instance)
{
  if (instance->replica != NULL) {
    inbox_deinit(&instance->inbox);
    replica_free(instance->replica);
  }
  roll_deinit(&instance->roll);
  awaited_deinit(&instance->awaited, &instance->mem);
  holt_mem_free(&instance->mem, instance->links,
                instance->links_capacity * sizeof *instance->links);
  holt_mem_free(&instance->mem, instance->process_name,
                instance->process_name_size);
  struct holt_mem mem = instance->mem;
  holt_mem_free(&mem, instance, sizeof *instance);
}

int
instance_new(struct instance **out, const struct instance_config *config)
{
  struct holt_mem mem;
  memory_init(&mem);
  struct instance *const instance = holt_mem_zalloc(&mem, sizeof *instance);
  if (instance == NULL) {
    return HOLT_ERR_NOMEM;
  }
  instance->mem = mem;
  memory_init(&instance->message_mem);
  roll_init(&instance->roll, &instance->mem);
  instance->dist = config->dist;
  instance->turn = config->turn;
  instance->is_typed = config->policy != 0;
  instance->no_vote = config->no_vote;
  instance->typed = config->typed;
  instance->name_lost = config->name_lost;
  instance->process = config->process;
  instance->tuning = config->tuning;
  instance->node_seen = config->node_seen;
  instance->user = config->user;
  instance->timer.loop = config->loop;
  instance->process_name_size = sizeof PROCESS_PREFIX + strlen(config->name);
  instance->process_name =
    holt_mem_alloc(&instance->mem, instance->process_name_size);
  if (instance->process_name == NULL) {
    instance->process_name_size = 0;
    instance_free(instance);
    return HOLT_ERR_NOMEM;
  }
  (void)snprintf(instance->process_name, instance->process_name_size,
                 PROCESS_PREFIX "%s", config->name);
  instance->name = instance->process_name + strlen(PROCESS_PREFIX);
  const int rv =
    replica_make(instance, instance->is_typed ? config->policy
                                              : HOLT_POLICY_UNIQUE_KEEP_NEWEST);
  if (rv != 0) {
    instance_free(instance);
    return rv;
  }
  (void)uv_timer_init(config->loop, &instance->timer);
  instance->timer.data = instance;
  turn_job_init(&instance->job, work);
  touch(instance);
  *out = instance;
  return 0;
}

static void
handle_closed(uv_handle_t *handle)
{
  struct instance *const instance = handle->data;
  void (*const stopped)(void *) = instance->stopped;
  void *const user = instance->stopped_user;
  instance_free(instance);
  if (stopped != NULL) {
    stopped(user);
  }
}

static void
link_unbind(struct instance *instance, struct link *link)
{
  if (link->pid != NULL) {
    dist_demonitor(link->node, link->monitor);
    holt_mem_free(&instance->mem, link->pid, link->pid_size);
    link->pid = NULL;
    link->pid_size = 0;
  }
}

void
instance_stop(struct instance *instance, void (*stopped)(void *user),
              void *user)
{
  instance->stopped = stopped;
  instance->stopped_user = user;
  for (size_t i = 0; i < instance->links_count; i++) {
    link_unbind(instance, &instance->links[i]);
  }
  turn_cancel(&instance->job);
  uv_close((uv_handle_t *)&instance->timer, handle_closed);
}

static void
count_up(void *user, const struct holt_peer_info *peer)
{
  size_t *const count = user;
  *count += peer->up ? 1 : 0;
}

size_t
instance_goodbye(struct instance *instance)
{
  const struct holt_time time = instance_now(instance);
  size_t count = 0;
  inbox_finish(&instance->inbox, &time);
  instance->leaving = true;
  holt_replica_goodbye(instance->replica, HOLT_GOODBYE_ENDED);
  holt_replica_peers(instance->replica, &time, count_up, &count);
  touch(instance);
  return count;
}

bool
instance_said_goodbye(const struct instance *instance)
{
  return instance->leaving && instance->quiet;
}

/*--------------------------------------------------------------------
 * Links */

static struct link *
link_of(struct instance *instance, const struct dist_peer *node)
{
  for (size_t i = 0; i < instance->links_count; i++) {
    if (instance->links[i].node == node) {
      return &instance->links[i];
    }
  }
  return NULL;
}

static struct link *
link_add(struct instance *instance, struct dist_peer *node)
{
  if (instance->links_count == instance->links_capacity) {
    const size_t capacity = instance->links_capacity * 2 + 8;
    struct link *const links = holt_mem_resize(
      &instance->mem, instance->links, instance->links_capacity * sizeof *links,
      capacity * sizeof *links);
    if (links == NULL) {
      return NULL;
    }
    instance->links = links;
    instance->links_capacity = capacity;
  }
  struct link *const link = &instance->links[instance->links_count++];
  *link = (struct link){ .node = node };
  return link;
}

/* The replica cannot take this member; say so once. */
static void
link_refused(struct instance *instance, struct link *link, int error)
{
  if (!link->refused) {
    log_warning("%s cannot sync with %s: %s%s", instance->name,
                dist_peer_node(link->node), holt_error_text(error),
                error == HOLT_ERR_VERSION
                  ? "; upgrade the older side (docs/guides/upgrading.md)"
                  : "");
  }
  link->refused = true;
}

/* A refused delta is sent again and again, and holds up all later ones.  Log
 * the 4th refusal, the 8th, the 16th and so on. */
static void
log_stall(struct instance *instance, const struct dist_peer *node, int error)
{
  if (error != HOLT_ERR_MALFORMED && error != HOLT_ERR_TOO_DEEP &&
      error != HOLT_ERR_TOO_LARGE) {
    return;
  }
  struct link *const link = link_of(instance, node);
  if (link != NULL && ++link->invalid >= 4 &&
      (link->invalid & (link->invalid - 1)) == 0) {
    log_error("%s: replication from %s is stalled: its messages keep being "
              "refused (%s); upgrade holt on that node, or remove the entry "
              "that it cannot replicate",
              instance->name, dist_peer_node(node), holt_error_name(error));
  }
}

/* Neither of us is kept out by the list. */
static bool
may_meet(const struct instance *instance, const struct dist_peer *node)
{
  const struct holt_member self =
    member_of(instance, dist_name(instance->dist));
  const struct holt_member other = member_of(instance, dist_peer_node(node));
  return roll_has(&instance->roll, &self) && roll_has(&instance->roll, &other);
}

/* A hello states the type, so an instance without one asks the peer to greet it
 * first: {holt_meet, Node}. */
static void
request_hello(struct instance *instance, const struct link *link)
{
  struct term_writer writer;
  term_writer_init(&writer, &instance->message_mem, 0);
  term_put_tuple(&writer, 2);
  term_put_atom(&writer, "holt_meet");
  term_put_atom(&writer, dist_name(instance->dist));
  if (writer.error == 0) {
    const struct term_slice payload = term_writer_slice(&writer);
    (void)dist_send_to_name(link->node, instance->process,
                            instance->process_name, &payload, 1);
  }
  term_writer_deinit(&writer);
}

static void
meet(struct instance *instance, struct link *link)
{
  if (instance->leaving || !may_meet(instance, link->node)) {
    return;
  }
  if (!instance->is_typed) {
    request_hello(instance, link);
    return;
  }
  const struct holt_time time = instance_now(instance);
  const struct holt_member member =
    member_of(instance, dist_peer_node(link->node));
  inbox_finish(&instance->inbox, &time);
  const int rv =
    holt_replica_peer_up(instance->replica, &member, &time, &link->peer);
  link->known = rv == 0;
  if (rv != 0) {
    link_refused(instance, link, rv);
  }
  touch(instance);
}

void
instance_peer_up(struct instance *instance, struct dist_peer *peer)
{
  struct link *link = link_of(instance, peer);
  if (link == NULL && !instance->leaving) {
    link = link_add(instance, peer);
  }
  if (link != NULL) {
    meet(instance, link);
  }
  /* Otherwise its own hello makes another attempt. */
}

/* The member is gone: its link, or it said so. */
static void
link_part(struct instance *instance, struct link *link, enum holt_down down)
{
  const struct holt_time time = instance_now(instance);
  inbox_finish(&instance->inbox, &time);
  if (link->pid != NULL) {
    log_info("%s on %s left", instance->name, dist_peer_node(link->node));
  }
  if (link->known) {
    holt_replica_peer_down(instance->replica, link->peer, down, &time);
    link->known = false;
  }
  link_unbind(instance, link);
  touch(instance);
}

void
instance_peer_down(struct instance *instance, struct dist_peer *peer)
{
  struct link *const link = link_of(instance, peer);
  if (link != NULL) {
    link_part(instance, link, HOLT_DOWN_CONNECTION);
    *link = instance->links[--instance->links_count];
  }
}

bool
instance_awaits_node(const struct instance *instance, struct term_slice node)
{
  return instance->is_typed &&
         holt_replica_question_ms(instance->replica, node.bytes, node.size) > 0;
}

void
instance_node_refused(struct instance *instance, struct term_slice node)
{
  if (instance_awaits_node(instance, node)) {
    holt_replica_node_refused(instance_edit(instance), node.bytes, node.size);
  }
}

void
instance_peer_silent(struct instance *instance, struct dist_peer *peer,
                     uint64_t lag_ms)
{
  struct link *const link = link_of(instance, peer);
  if (link != NULL && link->known) {
    const struct holt_time time = instance_now(instance);
    inbox_finish(&instance->inbox, &time);
    holt_replica_peer_silent(instance->replica, link->peer, lag_ms, &time);
    link->known = false;
    link_unbind(instance, link);
    touch(instance);
  }
}

/* normal, shutdown, {shutdown, _}: ended in order, nothing to wait for. */
static bool
is_orderly(struct term_slice reason)
{
  struct holt_etf_reader reader = term_reader(reason);
  (void)term_read_tuple(&reader, 2);
  return term_is_atom(reason, "normal") || term_is_atom(reason, "shutdown") ||
         (reader.at != reason.bytes && term_read_atom_is(&reader, "shutdown"));
}

void
instance_monitor_down(struct instance *instance, struct dist_peer *peer,
                      uint64_t monitor, struct term_slice reason)
{
  struct link *const link = link_of(instance, peer);
  if (link == NULL || link->pid == NULL || link->monitor != monitor) {
    return;
  }
  if (term_is_atom(reason, "noconnection")) {
    link_part(instance, link, HOLT_DOWN_CONNECTION);
    return;
  }
  if (is_orderly(reason)) {
    link_part(instance, link, HOLT_DOWN_LINK);
  } else {
    log_info("%s on %s lost its replica process; waiting for a restart",
             instance->name, dist_peer_node(peer));
    link_unbind(instance, link);
  }
  /* A replica that still runs would notice nothing until its next write.  In
   * the new session, a crashed one keeps its names for replica_restart_ms. */
  meet(instance, link);
}

/* The process behind a link; it is watched. */
static void
link_bind(struct instance *instance, struct link *link, struct term_slice pid)
{
  if (link->pid != NULL &&
      term_slice_equal(term_slice(link->pid, link->pid_size), pid)) {
    return;
  }
  link_unbind(instance, link);
  uint8_t *const copy = holt_mem_alloc(&instance->mem, pid.size);
  if (copy == NULL) {
    return; /* Data to it counts as busy; hellos are repeated. */
  }
  memcpy(copy, pid.bytes, pid.size);
  if (dist_monitor(link->node, instance->process, pid, &link->monitor) != 0) {
    holt_mem_free(&instance->mem, copy, pid.size);
    return;
  }
  link->pid = copy;
  link->pid_size = pid.size;
  log_info("%s on %s joined", instance->name, dist_peer_node(link->node));
}

/*--------------------------------------------------------------------
 * Messages */

static void
await_node(struct instance *instance, struct term_slice node)
{
  awaited_add(&instance->awaited, &instance->mem, node,
              uv_now(instance->timer.loop));
}

/* A list of nodes that run this instance. */
static bool
read_nodes(struct instance *instance, struct holt_etf_reader *reader)
{
  uint32_t count;
  if (!term_read_list(reader, &count)) {
    return false;
  }
  for (uint32_t i = 0; i < count; i++) {
    struct term_slice node;
    if (!term_read_atom(reader, &node)) {
      return false;
    }
    if (i < NODES_MAX) {
      instance->node_seen(instance->user, node);
      await_node(instance, node);
    }
  }
  return count == 0 || term_read_nil(reader);
}

/* {holt_members, Pid, Roll}: tell a process what is known; it goes on telling
 * us until it hears the same. */
static void
send_roll(struct instance *instance, struct dist_peer *node,
          struct term_slice pid)
{
  const struct term_slice roll = roll_term(&instance->roll);
  struct term_writer writer;
  if (roll.size == 0) {
    return;
  }
  term_writer_init(&writer, &instance->message_mem, 0);
  term_put_tuple(&writer, 3);
  term_put_atom(&writer, "holt_members");
  dist_pid_encode(&writer, instance->dist, instance->process, 0);
  const struct term_slice parts[] = { term_writer_slice(&writer), roll };
  if (writer.error == 0) {
    (void)dist_send_to_pid(node, pid, parts, sizeof parts / sizeof parts[0]);
  }
  term_writer_deinit(&writer);
}

/* Part from those who may not take part, or from all if that is us; meet the
 * others; and pass it on. */
static void
keep_to_roll(struct instance *instance, const struct dist_peer *from)
{
  for (size_t i = 0; i < instance->links_count; i++) {
    struct link *const link = &instance->links[i];
    if (!may_meet(instance, link->node)) {
      if (link->known || link->pid != NULL) {
        link_part(instance, link, HOLT_DOWN_LINK);
      }
      continue;
    }
    if (!link->known) {
      meet(instance, link);
    }
    if (link->pid != NULL && link->node != from) {
      send_roll(instance, link->node, term_slice(link->pid, link->pid_size));
    }
  }
}

static bool
hear_roll(struct instance *instance, struct dist_peer *peer,
          struct term_slice term)
{
  const enum roll_news news = roll_take(&instance->roll, term);
  if (news == ROLL_NEW) {
    log_info("%s: the member list has changed", instance->name);
    keep_to_roll(instance, peer);
  }
  return news != ROLL_WRONG;
}

/* {holt_members, Pid, Roll}. */
static bool
take_members(struct instance *instance, struct dist_peer *peer,
             struct holt_etf_reader *reader)
{
  struct term_slice pid_term;
  struct term_slice roll;
  struct term_pid pid;
  if (!term_read_term(reader, &pid_term) || !term_is_pid(pid_term, &pid) ||
      !term_read_term(reader, &roll) || !term_read_end(reader) ||
      !dist_peer_owns(peer, &pid) || !hear_roll(instance, peer, roll)) {
    return false;
  }
  send_roll(instance, peer, pid_term);
  return true;
}

/* {holt_leave, Pid}: where there is no list. */
static bool
take_leave(struct instance *instance, const struct dist_peer *peer,
           struct holt_etf_reader *reader)
{
  struct term_slice pid;
  struct link *const link = link_of(instance, peer);
  if (!term_read_term(reader, &pid) || !term_read_end(reader)) {
    return false;
  }
  if (link != NULL && link->pid != NULL &&
      term_slice_equal(pid, term_slice(link->pid, link->pid_size))) {
    link_part(instance, link, HOLT_DOWN_LINK);
  }
  return true;
}

/* {holt_hello, Pid, Name, Bytes, Nodes}, with the roll behind if there is one;
 * what may come after that is not for us. */
struct hello {
  struct term_slice pid;
  struct term_slice bytes;
  struct term_slice roll;
};

static bool
read_hello(struct instance *instance, const struct dist_peer *peer,
           struct holt_etf_reader *reader, uint32_t more, struct hello *hello)
{
  struct term_slice name;
  struct term_pid pid;
  bool ok = term_read_term(reader, &hello->pid) &&
            term_is_pid(hello->pid, &pid) && term_read_atom(reader, &name) &&
            term_read_binary(reader, &hello->bytes) &&
            read_nodes(instance, reader) &&
            term_slice_is(name, instance->name) && dist_peer_owns(peer, &pid);
  for (uint32_t i = 0; i < more && ok; i++) {
    struct term_slice ignored;
    ok = term_read_term(reader, i == 0 ? &hello->roll : &ignored);
  }
  return ok && term_read_end(reader);
}

/* The first peer decides the type, and the first BEAM node the conflict rule of
 * a registry. */
static bool
has_to_learn(const struct instance *instance, const struct dist_peer *peer,
             uint64_t theirs)
{
  return theirs != 0 &&
         (!instance->is_typed ||
          (!instance->has_met_beam && dist_peer_is_beam(peer) &&
           theirs != instance->policy && instance_is_unique(instance) &&
           policy_is_unique(theirs)));
}

static bool
learn_type(struct instance *instance, const struct link *from, uint64_t policy)
{
  if (instance->leaving || replica_make(instance, policy) != 0) {
    return false; /* Hellos are repeated. */
  }
  instance->is_typed = true;
  log_info("%s: keys=%s, as on %s", instance->name, policy_name(policy),
           dist_peer_node(from->node));
  instance->typed(instance->user, instance);
  for (size_t i = 0; i < instance->links_count; i++) {
    instance->links[i].known = false;
    meet(instance, &instance->links[i]);
  }
  return true;
}

static void
log_type_mismatch(const struct instance *instance, struct link *link,
                  uint64_t theirs)
{
  if (!link->refused) {
    log_warning("%s: type mismatch with %s (keys=%s here, keys=%s there); use "
                "--option keys=%s",
                instance->name, dist_peer_node(link->node),
                instance_keys(instance), policy_name(theirs),
                policy_name(theirs));
  }
  link->refused = true;
}

static bool
take_hello(struct instance *instance, struct dist_peer *peer,
           struct holt_etf_reader *reader, uint32_t more)
{
  struct hello hello = { .roll = { 0 } };
  if (!read_hello(instance, peer, reader, more, &hello)) {
    return false;
  }
  if (hello.roll.size > 0) {
    (void)hear_roll(instance, peer, hello.roll);
  }
  if (!may_meet(instance, peer)) {
    send_roll(instance, peer, hello.pid); /* It may not know. */
    return true;
  }
  const char *const node = dist_peer_node(peer);
  await_node(instance, term_slice(node, strlen(node)));
  struct link *link = link_of(instance, peer);
  if (link == NULL) {
    link = link_add(instance, peer);
  }
  if (link == NULL) {
    return true;
  }
  const uint64_t theirs =
    policy_matching(holt_hello_policy(hello.bytes.bytes, hello.bytes.size));
  if (has_to_learn(instance, peer, theirs) &&
      !learn_type(instance, link, theirs)) {
    return true;
  }
  const struct holt_time time = instance_now(instance);
  const struct holt_member member = member_of(instance, node);
  inbox_finish(&instance->inbox, &time);
  uint32_t id;
  const int rv =
    holt_replica_hello(instance->replica, &member, hello.bytes.bytes,
                       hello.bytes.size, &time, &id);
  if (rv == 0) {
    link->peer = id;
    link->known = true;
    link->refused = false;
    instance->has_met_beam |= dist_peer_is_beam(peer);
    link_bind(instance, link, hello.pid);
    if (link->pid != NULL) {
      holt_replica_peer_watched(instance->replica, id);
    }
  } else if (rv == HOLT_ERR_POLICY && theirs != 0) {
    log_type_mismatch(instance, link, theirs);
  } else {
    link_refused(instance, link, rv);
  }
  return true;
}

static bool
take_settings(struct instance *instance, const struct dist_peer *peer,
              struct holt_etf_reader *reader)
{
  const uint64_t listed = instance->settings.listed;
  if (!may_meet(instance, peer)) {
    return true;
  }
  const bool ok = settings_read(&instance->settings, reader);
  if (instance->no_vote && instance->settings.majority && listed == 0 &&
      instance->settings.listed > 0) {
    log_warning("%s needs a majority of its member list, which counts this "
                "daemon as absent because of --no-vote; remove the flag, or "
                "use a numeric quorum",
                instance->name);
  }
  return ok;
}

bool
instance_message(struct instance *instance, const struct dist_message *message)
{
  struct holt_etf_reader reader = term_reader(message->payload);
  struct term_slice header;
  struct term_slice body;
  uint32_t arity;
  bool ok = term_read_tuple_any(&reader, &arity);
  if (ok && arity == 3 && term_read_atom_is(&reader, "holt_data")) {
    ok = term_read_binary(&reader, &header) &&
         term_read_binary(&reader, &body) && term_read_end(&reader);
    if (ok) {
      const struct holt_time time = instance_now(instance);
      const int rv =
        inbox_take(&instance->inbox, header, body, &time, INSTANCE_SLICE_ROWS);
      log_stall(instance, message->peer, rv);
    }
  } else if (ok && arity >= HELLO_ARITY &&
             term_read_atom_is(&reader, "holt_hello")) {
    ok = take_hello(instance, message->peer, &reader, arity - HELLO_ARITY);
  } else if (ok && arity == 3 && term_read_atom_is(&reader, "holt_members")) {
    ok = take_members(instance, message->peer, &reader);
  } else if (ok && arity == 2 && term_read_atom_is(&reader, "holt_leave")) {
    ok = take_leave(instance, message->peer, &reader);
  } else if (ok && arity == 2 && term_read_atom_is(&reader, "holt_nodes")) {
    ok = read_nodes(instance, &reader) && term_read_end(&reader);
  } else if (ok && arity == 2 && term_read_atom_is(&reader, "holt_settings")) {
    ok = take_settings(instance, message->peer, &reader);
  } else {
    ok = false;
  }
  if (ok) {
    touch(instance);
  }
  return ok;
}

/*--------------------------------------------------------------------
 * Polling */

static void
timer_fired(uv_timer_t *timer)
{
  touch(timer->data);
}

/* A slice of what waits; when that is no half message, one thing that the
 * replica wants done. */
static bool
work(struct turn_job *job)
{
  struct instance *const instance = list_thing(job, struct instance, job);
  const struct holt_time time = instance_now(instance);
  const bool waits = inbox_work(&instance->inbox, &time, INSTANCE_SLICE_ROWS);
  if (inbox_is_amid(&instance->inbox)) {
    return true; /* The replica is asked when it has seen all of it. */
  }
  struct holt_effect effect;
  holt_replica_poll(instance->replica, &time, &effect);
  if (effect.type != HOLT_EFFECT_NONE) {
    effects_perform(instance, &effect, &time);
    return true;
  }
  uint64_t timeout_ms = effect.timeout_ms;
  if (timeout_ms == 0 || waits ||
      (instance_kind(instance) == INSTANCE_CHILDREN &&
       child_pass_on(instance->replica, &time, &timeout_ms))) {
    return true;
  }
  /* While goodbyes wait for a connection it asks to be asked again soon. */
  instance->quiet = timeout_ms > GOODBYE_RETRY_MS;
  (void)uv_timer_start(&instance->timer, timer_fired, timeout_ms, 0);
  return false;
}

/*--------------------------------------------------------------------
 * Looking inside */

const char *
instance_name(const struct instance *instance)
{
  return instance->name;
}

const char *
instance_process_name(const struct instance *instance)
{
  return instance->process_name;
}

struct holt_replica *
instance_replica(const struct instance *instance)
{
  return instance->replica;
}

struct holt_replica *
instance_edit(struct instance *instance)
{
  const struct holt_time time = instance_now(instance);
  inbox_finish(&instance->inbox, &time);
  touch(instance);
  return instance->replica;
}

const struct settings *
instance_settings(const struct instance *instance)
{
  return &instance->settings;
}

bool
instance_has_quorum(const struct instance *instance)
{
  return settings_have_quorum(&instance->settings, instance->replica);
}

bool
instance_is_typed(const struct instance *instance)
{
  return instance->is_typed;
}

bool
instance_is_unique(const struct instance *instance)
{
  return policy_is_unique(instance->policy);
}

bool
instance_is_group(const struct instance *instance)
{
  return instance->policy == HOLT_POLICY_GROUP;
}

enum instance_kind
instance_kind(const struct instance *instance)
{
  switch (instance->policy) {
  case HOLT_POLICY_MAP:
    return INSTANCE_MAP;
  case HOLT_POLICY_CHILDREN:
    return INSTANCE_CHILDREN;
  default:
    return INSTANCE_NAMES;
  }
}

size_t
instance_count(const struct instance *instance)
{
  size_t known;
  size_t here;
  switch (instance_kind(instance)) {
  case INSTANCE_MAP:
    return holt_map_count(instance->replica);
  case INSTANCE_CHILDREN:
    holt_children_count(instance->replica, &known, &here);
    return known;
  case INSTANCE_NAMES:
    break;
  }
  return holt_replica_count_entries(instance->replica);
}

const char *
instance_keys(const struct instance *instance)
{
  return instance->is_typed ? policy_name(instance->policy) : "unknown";
}

struct holt_mem *
instance_mem(struct instance *instance)
{
  return &instance->mem;
}

size_t
instance_key_bytes_max(const struct instance *instance)
{
  return instance->tuning.key_bytes_max;
}

size_t
instance_value_bytes_max(const struct instance *instance)
{
  return instance->tuning.value_bytes_max;
}

size_t
instance_queued(const struct instance *instance)
{
  return instance->inbox.count;
}

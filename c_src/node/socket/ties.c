/* SPDX-License-Identifier: Apache-2.0 */
/* The monitors and links of programs.
 *
 * A program behaves like a process that traps exits: an exit signal becomes a
 * frame, and only the reason kill ends it. */
#include <string.h>

#include "dist/ref.h"
#include "socket/state.h"

#define ATOM_BYTES 32u

enum tie_kind {
  TIE_WATCHING, /* A monitor or call of the program; the key is its id. */
  TIE_WATCHED,  /* A monitor on the program; the key is its reference. */
  TIE_LINK      /* The key is the other pid. */
};

struct tie {
  struct list bucket;
  struct list link; /* In program->ties. */
  struct program *program;
  struct dist_peer *peer; /* NULL: the other process is a program. */
  enum tie_kind kind;
  uint32_t id;
  bool is_call;
  uint64_t trip;     /* Or TIES_DIRECT or TIES_PROXY. */
  bool is_to_entity; /* A request of the type SOCKET_ENTITY. */
  struct term_slice key;
  struct term_slice other; /* A pid, or the atom of a registered name. */
  uint8_t bytes[];
};

/* Encodes one of the constant, short exit reasons. */
static struct term_slice
as_atom(uint8_t atom[ATOM_BYTES], const char *name)
{
  const size_t size = strnlen(name, ATOM_BYTES - 2);
  atom[0] = 119;
  atom[1] = (uint8_t)size;
  memcpy(atom + 2, name, size);
  return term_slice(atom, 2 + size);
}

/*--------------------------------------------------------------------
 * The table */

static struct list *
bucket_of(const struct program *program, struct term_slice key)
{
  const uint64_t seed[2] = { program->id, 0 };
  uint64_t hash[2];
  holt_key_hash(seed, key.bytes, key.size, hash);
  return &program->server->ties[hash[0] % SERVER_TIE_BUCKETS];
}

static struct tie *
find(const struct program *program, enum tie_kind kind, struct term_slice key)
{
  struct list *const bucket = bucket_of(program, key);
  list_each(link, bucket)
  {
    struct tie *const tie = list_thing(link, struct tie, bucket);
    if (tie->program == program && tie->kind == kind &&
        term_slice_equal(tie->key, key)) {
      return tie;
    }
  }
  return NULL;
}

static struct tie *
find_watching(const struct program *program, uint32_t id)
{
  return find(program, TIE_WATCHING, term_slice(&id, sizeof id));
}

/* Copies a tie into the table.  Returns false if there is no room. */
static bool
add(const struct tie *model)
{
  struct program *const program = model->program;
  const size_t size = sizeof *model + model->key.size + model->other.size;
  struct tie *const tie = program->ties_count < PROGRAM_TIES_MAX
                            ? holt_mem_alloc(&program->server->mem, size)
                            : NULL;
  if (tie == NULL) {
    return false;
  }
  *tie = *model;
  tie->key.bytes = memcpy(tie->bytes, model->key.bytes, model->key.size);
  tie->other.bytes =
    memcpy(tie->bytes + tie->key.size, model->other.bytes, model->other.size);
  list_add(bucket_of(program, tie->key), &tie->bucket);
  list_add(&program->ties, &tie->link);
  program->ties_count++;
  return true;
}

/* Accepts NULL. */
static void
forget(struct tie *tie)
{
  if (tie != NULL) {
    list_remove(&tie->bucket);
    list_remove(&tie->link);
    tie->program->ties_count--;
    holt_mem_free(&tie->program->server->mem, tie,
                  sizeof *tie + tie->key.size + tie->other.size);
  }
}

/*--------------------------------------------------------------------
 * Monitors and calls of the program */

void
ties_put_ref(struct term_writer *writer, const struct program *program,
             uint32_t id)
{
  ref_put(writer, program->server->config.dist, program->id, id);
}

/* Returns the id in a reference of ties_put_ref(), or 0 for any other term. */
static uint32_t
read_ref(const struct program *program, struct holt_etf_reader *reader)
{
  const uint64_t id =
    ref_read(reader, program->server->config.dist, program->id);
  return id <= UINT32_MAX ? (uint32_t)id : 0;
}

static bool
is_on_trip(const struct tie *tie)
{
  return tie->trip != TIES_DIRECT && tie->trip != TIES_PROXY;
}

/* Sends MONITOR or DEMONITOR.  The calls on trips share the monitor with which
 * the daemon has probed their relay. */
static void
signal_target(const struct tie *tie, enum control_op op)
{
  struct program *const program = tie->program;
  struct term_writer ref;
  if (program->server->stopped || is_on_trip(tie)) {
    return;
  }
  term_writer_init(&ref, &program->server->mem, 0);
  ties_put_ref(&ref, program, tie->id);
  const struct control control = { .op = op,
                                   .from = term_writer_slice(&program->pid),
                                   .to = tie->other,
                                   .ref = term_writer_slice(&ref) };
  if (ref.error == 0) {
    route_signal(program->server, tie->peer, &control);
  } else {
    program_drop(program, "the daemon has no memory for its monitors");
  }
  term_writer_deinit(&ref);
}

bool
ties_watch(struct program *program, const struct request *request,
           struct dist_peer *peer, struct term_slice target, uint64_t trip)
{
  const struct tie tie = { .program = program,
                           .peer = peer,
                           .kind = TIE_WATCHING,
                           .id = request->id,
                           .is_call = request->op != SOCKET_MONITOR,
                           .trip = trip,
                           .is_to_entity = request->op == SOCKET_ENTITY,
                           .key = term_slice(&request->id, sizeof request->id),
                           .other = target };
  if (find_watching(program, request->id) != NULL) {
    program_refuse(program, request->id, SOCKET_BUSY,
                   "a monitor or call has this id already");
    return false;
  }
  if (!add(&tie)) {
    program_drop(program, "it has too many monitors, calls and links");
    return false;
  }
  signal_target(&tie, CONTROL_MONITOR);
  return true;
}

static void
cancel(struct tie *tie)
{
  if (tie->trip != TIES_DIRECT && !tie->program->server->stopped) {
    relay_cancel(tie->program, tie->id, tie->peer, tie->other, tie->trip);
  }
  signal_target(tie, CONTROL_DEMONITOR);
  forget(tie);
}

void
ties_cancel(struct program *program, uint32_t id)
{
  struct tie *const tie = find_watching(program, id);
  if (tie != NULL) {
    cancel(tie);
  }
}

bool
ties_withdraw(struct program *program, uint32_t id, uint64_t trip)
{
  struct tie *const tie = find_watching(program, id);
  const bool is_open = tie != NULL && tie->trip == trip;
  if (is_open) {
    forget(tie);
  }
  return is_open;
}

bool
ties_take_reply(struct program *program, struct term_slice message)
{
  struct holt_etf_reader reader = term_reader(message);
  const uint32_t id =
    term_read_tuple(&reader, 2) ? read_ref(program, &reader) : 0;
  struct tie *const tie = id != 0 ? find_watching(program, id) : NULL;
  if (tie != NULL && tie->is_call) {
    const struct term_slice reply =
      term_slice(reader.at, (size_t)(reader.end - reader.at));
    program_note_notified(program);
    if (tie->is_to_entity) {
      entity_result(program, id, tie->peer, tie->other, reply);
    } else if (tie->trip != TIES_DIRECT) {
      relay_result(program, id, reply);
    } else {
      program_result(program, id, SOCKET_OK, reply);
    }
    signal_target(tie, CONTROL_DEMONITOR);
    forget(tie);
  }
  return id != 0;
}

/*--------------------------------------------------------------------
 * Exits */

/* The other process has exited.  Accepts NULL. */
static void
other_exited(struct tie *tie, struct term_slice reason)
{
  if (tie == NULL) {
    return;
  }
  const struct term_slice terms[] = { tie->other, reason };
  if (tie->is_to_entity) {
    entity_relay_lost(tie->program, tie->id, tie->peer);
  } else if (tie->trip != TIES_DIRECT && term_is_atom(reason, "noproc")) {
    program_refuse(tie->program, tie->id, SOCKET_NOT_READY,
                   "holt has stopped on %s", dist_peer_node(tie->peer));
  } else if (tie->is_call) {
    program_result(tie->program, tie->id, SOCKET_EXITED, reason);
  } else if (tie->kind != TIE_WATCHED) {
    program_send(tie->program,
                 tie->kind == TIE_LINK ? SOCKET_EXIT : SOCKET_DOWN, tie->id,
                 terms, 2);
  }
  forget(tie);
}

/* Sends the program's exit to the other side of a link or monitor. */
static void
notify(const struct tie *tie, const char *reason)
{
  uint8_t atom[ATOM_BYTES];
  const struct control control = {
    .op = tie->kind == TIE_LINK ? CONTROL_EXIT : CONTROL_MONITOR_EXIT,
    .from = term_writer_slice(&tie->program->pid),
    .to = tie->other,
    .ref = tie->key,
    .reason = as_atom(atom, reason),
  };
  signals_send_exit(tie->program->server, tie->program->id, tie->peer,
                    &control);
}

void
ties_release(struct program *program)
{
  list_each(link, &program->ties)
  {
    struct tie *const tie = list_thing(link, struct tie, link);
    if (tie->kind == TIE_WATCHING) {
      cancel(tie);
    } else {
      notify(tie, program->exit_reason);
      forget(tie);
    }
  }
}

void
ties_peer_down(struct server *server, const struct dist_peer *peer)
{
  uint8_t atom[ATOM_BYTES];
  const struct term_slice reason = as_atom(atom, "noconnection");
  list_each(at, &server->programs)
  {
    struct program *const program = list_thing(at, struct program, link);
    list_each(link, &program->ties)
    {
      struct tie *const tie = list_thing(link, struct tie, link);
      if (tie->peer == peer) {
        other_exited(tie, reason);
      }
    }
  }
}

void
ties_relay_exited(struct server *server, const struct dist_peer *peer,
                  struct term_slice reason)
{
  list_each(at, &server->programs)
  {
    struct program *const program = list_thing(at, struct program, link);
    list_each(link, &program->ties)
    {
      struct tie *const tie = list_thing(link, struct tie, link);
      if (tie->peer == peer && is_on_trip(tie)) {
        other_exited(tie, reason);
      }
    }
  }
}

void
ties_peer_silent(struct server *server, const struct dist_peer *peer)
{
  uint8_t atom[ATOM_BYTES];
  const struct term_slice reason = as_atom(atom, "noconnection");
  list_each(at, &server->programs)
  {
    struct program *const program = list_thing(at, struct program, link);
    list_each(link, &program->ties)
    {
      struct tie *const tie = list_thing(link, struct tie, link);
      if (tie->peer != peer || tie->trip == TIES_DIRECT) {
        continue;
      }
      if (tie->is_to_entity) {
        entity_relay_lost(program, tie->id, peer);
        cancel(tie);
      } else if (async_is_open(program, tie->id)) {
        program_result(program, tie->id, SOCKET_EXITED, reason);
        cancel(tie);
      }
    }
  }
}

/*--------------------------------------------------------------------
 * Signals to the program */

static void
accept_tie(struct program *program, struct dist_peer *peer,
           const struct control *control)
{
  const bool is_link = control->op == CONTROL_LINK;
  const struct tie tie = { .program = program,
                           .peer = peer,
                           .kind = is_link ? TIE_LINK : TIE_WATCHED,
                           .key = is_link ? control->from : control->ref,
                           .other = control->from };
  if (find(program, tie.kind, tie.key) == NULL && !add(&tie)) {
    notify(&tie, "system_limit");
  }
}

void
ties_signal(struct program *program, struct dist_peer *peer,
            const struct control *control)
{
  const struct term_slice exit[] = { control->from, control->reason };
  struct holt_etf_reader ref = term_reader(control->ref);
  switch (control->op) {
  case CONTROL_LINK:
  case CONTROL_MONITOR:
    accept_tie(program, peer, control);
    break;
  case CONTROL_UNLINK:
  case CONTROL_UNLINK_ID:
    forget(find(program, TIE_LINK, control->from));
    break;
  case CONTROL_DEMONITOR:
    forget(find(program, TIE_WATCHED, control->ref));
    break;
  case CONTROL_MONITOR_EXIT:
    other_exited(find_watching(program, read_ref(program, &ref)),
                 control->reason);
    break;
  case CONTROL_EXIT:
    other_exited(find(program, TIE_LINK, control->from), control->reason);
    break;
  case CONTROL_EXIT2:
    if (term_is_atom(control->reason, "kill")) {
      program_exit(program, "killed", "a process called exit(Pid, kill)");
    } else {
      program_send(program, SOCKET_EXIT, 0, exit, 2);
    }
    break;
  default:
    break;
  }
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_listing.h"

#include <holt/etf.h>
#include <string.h>

#include "nif_atoms.h"
#include "nif_call.h"
#include "nif_children.h"
#include "nif_info.h"

/* The low bits of a class.  The others are the node's hash, or 0 for a child
 * without a process.  A malformed record has the class 0 and the offset 0. */
#define CLASS_SUPERVISOR UINT64_C(1)
#define CLASS_SHORT_FORM UINT64_C(2)
#define CLASS_PROCESS UINT64_C(4)
#define CLASS_FLAGS UINT64_C(7)

/* The version byte, and the header of a small tuple. */
#define STATE_OFFSET 3u
#define SHORT_FORM_ARITY 4u

/* Nodes that the totals know of, and owners whose terms a scan keeps. */
#define NODES_MAX 256u
#define OWNERS 16u

/*--------------------------------------------------------------------
 * Summaries */

/* FNV-1a. */
static uint64_t
node_hash(const uint8_t *name, size_t size)
{
  uint64_t hash = UINT64_C(14695981039346656037);
  for (size_t i = 0; i < size; i++) {
    hash = (hash ^ name[i]) * UINT64_C(1099511628211);
  }
  return hash * (CLASS_FLAGS + 1);
}

static bool
skip_terms(struct holt_etf_reader *reader, unsigned count)
{
  while (count > 0 && holt_etf_skip(reader) == 0) {
    count--;
  }
  return count == 0;
}

static bool
read_token(struct holt_etf_reader *reader, enum holt_etf_type type,
           struct holt_etf_token *token)
{
  return holt_etf_next(reader, token) == 0 && token->type == type;
}

static bool
is_named(const struct holt_etf_token *token, const char *name)
{
  return token->type == HOLT_ETF_ATOM && token->size == strlen(name) &&
         memcmp(token->bytes, name, token->size) == 0;
}

/* Steps over State, and adds to the class what it shows. */
static bool
read_state(struct holt_etf_reader *reader, uint64_t *class_id)
{
  struct holt_etf_reader state = *reader;
  struct holt_etf_token pid;
  if (!read_token(&state, HOLT_ETF_PID, &pid)) {
    return skip_terms(reader, 1);
  }
  *class_id |= CLASS_PROCESS | node_hash(pid.node, pid.node_size);
  *reader = state;
  return true;
}

/* Steps from Module to Type, and adds that to the class. */
static bool
find_type(struct holt_etf_reader *reader, uint64_t *class_id)
{
  struct holt_etf_token token;
  if (!skip_terms(reader, 3) || !read_token(reader, HOLT_ETF_TUPLE, &token) ||
      token.arity != 4 || !skip_terms(reader, 2)) {
    return false;
  }
  struct holt_etf_reader type = *reader;
  if (!read_token(&type, HOLT_ETF_ATOM, &token)) {
    return false;
  }
  *class_id |= is_named(&token, "supervisor") ? CLASS_SUPERVISOR : 0;
  return true;
}

struct holt_summary
nif_listing_summary(const uint8_t *value, size_t size)
{
  static const struct holt_summary malformed;
  struct holt_etf_reader reader;
  struct holt_etf_token tuple;
  uint64_t class_id = 0;
  if (size < STATE_OFFSET) {
    return malformed;
  }
  holt_etf_init(&reader, value + 1, size - 1);
  if (!read_token(&reader, HOLT_ETF_TUPLE, &tuple) ||
      reader.at != value + STATE_OFFSET || tuple.arity < SHORT_FORM_ARITY ||
      !read_state(&reader, &class_id)) {
    return malformed;
  }
  if (tuple.arity == SHORT_FORM_ARITY) {
    class_id |= CLASS_SHORT_FORM;
  } else if (!find_type(&reader, &class_id)) {
    return malformed;
  }
  return (struct holt_summary){ .class_id = class_id,
                                .offset = (uint32_t)(reader.at - value) };
}

/*--------------------------------------------------------------------
 * Briefs */

/* Most children share their owner and their modules with earlier ones, so a
 * scan makes those terms once. */
struct briefs {
  struct nif_scan scan; /* First, for step(). */
  struct {
    uint64_t actor;
    ERL_NIF_TERM member;
  } owners[OWNERS];
  uint8_t last[128]; /* The bytes that `modules` was made of. */
  size_t last_size;
  bool was_short;
  ERL_NIF_TERM modules;
};

static ERL_NIF_TERM
member_of(struct briefs *briefs, const struct holt_child *child)
{
  if (child->member == NULL) {
    return nif_atoms.undefined;
  }
  const size_t slot = (size_t)(child->owner >> 8) % OWNERS;
  if (briefs->owners[slot].actor != child->owner) {
    briefs->owners[slot].actor = child->owner;
    briefs->owners[slot].member =
      nif_member_term(briefs->scan.list.env, child->member);
  }
  return briefs->owners[slot].member;
}

static struct holt_etf_reader
reader_at(const struct holt_child *child, size_t offset)
{
  struct holt_etf_reader reader;
  holt_etf_init(&reader, child->value + offset, child->value_size - offset);
  return reader;
}

static ERL_NIF_TERM
state_of(ErlNifEnv *env, const struct holt_child *child)
{
  struct holt_etf_reader reader = reader_at(child, STATE_OFFSET);
  const uint8_t *const start = reader.at;
  struct holt_etf_token token;
  ERL_NIF_TERM pid;
  if (holt_etf_next(&reader, &token) != 0) {
    return nif_atoms.restarting;
  }
  if (token.type == HOLT_ETF_PID &&
      nif_term_of(env, start, (size_t)(reader.at - start), &pid)) {
    return pid;
  }
  if (token.type == HOLT_ETF_TUPLE) {
    return nif_atoms.moving;
  }
  return is_named(&token, "quarantined") ? nif_atoms.quarantined
                                         : nif_atoms.restarting;
}

/* The bytes at the offset are Module, or else Type and Modules.  No term is a
 * prefix of another, so bytes that begin with the last ones mean the same. */
static ERL_NIF_TERM
modules_of(struct briefs *briefs, const struct holt_child *child,
           const struct holt_summary *summary)
{
  struct nif_list *const list = &briefs->scan.list;
  struct holt_etf_reader reader = reader_at(child, summary->offset);
  const uint8_t *const start = reader.at;
  const bool is_short = (summary->class_id & CLASS_SHORT_FORM) != 0;
  if (briefs->last_size > 0 && briefs->was_short == is_short &&
      briefs->last_size <= (size_t)(reader.end - start) &&
      memcmp(briefs->last, start, briefs->last_size) == 0) {
    return briefs->modules;
  }
  const uint8_t *const term =
    skip_terms(&reader, is_short ? 0 : 1) ? reader.at : NULL;
  ERL_NIF_TERM made;
  if (term == NULL || !skip_terms(&reader, 1) ||
      !nif_term_of(list->env, term, (size_t)(reader.at - term), &made)) {
    return enif_make_list(list->env, 0);
  }
  const size_t size = (size_t)(reader.at - start);
  list->values.terms_size += size;
  briefs->modules = is_short ? enif_make_list1(list->env, made) : made;
  briefs->was_short = is_short;
  briefs->last_size = size <= sizeof briefs->last ? size : 0;
  memcpy(briefs->last, start, briefs->last_size);
  return briefs->modules;
}

static bool
list_brief(void *user, const struct holt_view *view)
{
  struct briefs *const briefs = user;
  struct nif_list *const list = &briefs->scan.list;
  ErlNifEnv *const env = list->env;
  ERL_NIF_TERM id;
  if (!nif_term_of(env, view->key, view->key_size, &id)) {
    return true;
  }
  struct holt_child child;
  holt_child_of_view(list->instance->replica, view, &child);
  const struct holt_summary summary = holt_child_summary(&child);
  const bool is_sound = summary.offset != 0;
  const ERL_NIF_TERM state =
    is_sound ? state_of(env, &child) : nif_atoms.restarting;
  const ERL_NIF_TERM type = (summary.class_id & CLASS_SUPERVISOR) != 0
                              ? nif_atoms.supervisor
                              : nif_atoms.worker;
  const ERL_NIF_TERM modules =
    is_sound ? modules_of(briefs, &child, &summary) : enif_make_list(env, 0);
  nif_list_add(list, enif_make_tuple6(env, id, nif_child_owner_state(&child),
                                      member_of(briefs, &child), state, type,
                                      modules));
  return true;
}

static uint64_t
step(struct nif_scan *scan, uint64_t cursor)
{
  return holt_map_scan(scan->list.instance->replica, cursor, list_brief, scan);
}

/* children_briefs(Name, Cursor) ->
 *     {[{Id, here | present | absent, Member | undefined, State, Type,
 *        Modules}], NextCursor | done} | {invalid, Reason}. */
ERL_NIF_TERM
nif_children_briefs(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  struct briefs briefs = { .scan = { .step = step } };
  return nif_children_scan(env, &briefs.scan, "children_briefs",
                           nif_children_briefs, argc, argv);
}

/*--------------------------------------------------------------------
 * Totals */

struct totals {
  uint64_t nodes[NODES_MAX];
  size_t nodes_count;
  bool has_quorum;
  bool needs_scan;
  size_t active;
  size_t workers;
  size_t supervisors;
};

static bool
has_node(const struct totals *totals, uint64_t hash)
{
  size_t i = 0;
  while (i < totals->nodes_count && totals->nodes[i] != hash) {
    i++;
  }
  return i < totals->nodes_count;
}

static void
add_tally(void *user, const struct holt_child_tally *tally)
{
  struct totals *const totals = user;
  if ((tally->class_id & CLASS_SUPERVISOR) != 0) {
    totals->supervisors += tally->count;
  } else {
    totals->workers += tally->count;
  }
  const bool is_owned = tally->here ? totals->has_quorum : tally->present;
  if (!is_owned || (tally->class_id & CLASS_PROCESS) == 0) {
    return;
  }
  if (has_node(totals, tally->class_id & ~CLASS_FLAGS)) {
    totals->active += tally->count;
  } else {
    totals->needs_scan = true;
  }
}

/* children_totals(Name, LinkedNodes) ->
 *     {Active, Workers, Supervisors} | needs_scan | {invalid, Reason}. */
ERL_NIF_TERM
nif_children_totals(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  struct totals totals = { .nodes_count = 0 };
  struct nif_atom_bytes name;
  ERL_NIF_TERM node;
  ERL_NIF_TERM rest = argv[1];
  while (totals.nodes_count < NODES_MAX &&
         enif_get_list_cell(env, rest, &node, &rest) != 0) {
    if (!nif_atom_bytes_of(env, node, &name)) {
      return enif_make_badarg(env);
    }
    totals.nodes[totals.nodes_count++] = node_hash(name.bytes, name.size);
  }
  ERL_NIF_TERM answer;
  struct nif_instance *const instance =
    nif_read_begin_of(env, argv[0], NIF_CHILDREN, &answer);
  if (instance == NULL) {
    return answer;
  }
  totals.has_quorum = holt_children_has_quorum(instance->replica);
  const bool is_exact =
    holt_children_tallies(instance->replica, add_tally, &totals);
  nif_read_end(instance);
  if (!is_exact || totals.needs_scan) {
    return nif_atoms.needs_scan;
  }
  return enif_make_tuple3(env, enif_make_uint64(env, totals.active),
                          enif_make_uint64(env, totals.workers),
                          enif_make_uint64(env, totals.supervisors));
}

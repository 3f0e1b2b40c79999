/* SPDX-License-Identifier: Apache-2.0 */
/* Asks whether a key that the daemon lacks belongs to a process that is moving
 * or restarting, an entity or a singleton.
 *
 * Such a key has no node of its own.  So all relays are asked, and a frozen one
 * delays nothing.  The first that expects a process gets the request.  If all
 * are frozen, the daemon's replica of a plain registry decides.
 *
 * A program that casts to many unknown keys of a plain registry cannot afford a
 * round trip for each.  So for a second after a denial, it is refused any key
 * that has not lost a holder (lost_keys.h) without a question.  That may be a
 * key that has yet to reach the replica, so this holds only for a program that
 * misses often.  A message or a reply can announce such a key, so a denial
 * counts only if its question was asked well after the latest of those.
 *
 * When room is short, the question has the form `surplus'.  The relays then
 * also deny a child that is down, as opposed to one that is moving. */
#include "socket/lane.h"

/* A node without the child's supervisor does not know the key, so the first
 * denial leaves the others this time to answer, unless they are frozen. */
#define DENIAL_MS 20u

/* A question is asked again after this time without a useful answer. */
#define REPEAT_MS 1000u

/* One round trip in this time hardly slows a program down. */
#define UNASKED_MS 1000u

/* A program misses often if its misses, at this time each, are a second ahead
 * of the clock: after 20 at once, or with more than 20 in each second. */
#define MISS_MS 50u
#define OFTEN_MS 1000u

/* A name can take longer than a message: by this time, for the turn of its
 * replica process, and by a round trip, which the question covers. */
#define LAG_MS 20u

static struct catalog_key
question_key(uint64_t number)
{
  return (struct catalog_key){ .kind = CATALOG_QUESTION, .number = number };
}

/* {expects, Daemon, Question, Form, Instance, Key} */
static void
ask_relay(void *user, struct relay *relay, struct term_slice instance)
{
  struct errand *const errand = user;
  struct server *const server = errand->lane->server;
  struct term_writer message;
  if (relay->state != RELAY_PRESENT || !relay->serves_trips ||
      dist_peer_queued(relay->peer) > CONGESTED_BYTES) {
    return;
  }
  if (relay->asked_ms == 0) {
    relay->asked_ms = uv_now(server->config.loop);
  }
  if (errand->question.frozen_ms < relay->asked_ms + FROZEN_MS) {
    errand->question.frozen_ms = relay->asked_ms + FROZEN_MS;
  }
  term_writer_init(&message, &server->mem, 0);
  term_put_tuple(&message, 6);
  term_put_atom(&message, "expects");
  dist_pid_encode(&message, server->config.dist, SERVER_PUBLISHER, 0);
  term_put_uint(&message, errand->question.entry.key.number);
  term_put_atom(&message, errand->is_surplus ? "surplus" : errand_form(errand));
  term_put_atom_bytes(&message, instance.bytes, instance.size);
  term_put_slice(&message, errand->request.key);
  if (relays_post(server, relay, &message)) {
    errand->question.unanswered++;
    errand->question.frozen +=
      uv_now(server->config.loop) >= relay->asked_ms + FROZEN_MS ? 1 : 0;
  }
  term_writer_deinit(&message);
}

/* The wait for an answer is added, or distant nodes would hide a high rate. */
static void
count_miss(struct program *program, uint64_t waited_ms)
{
  const uint64_t now_ms = uv_now(program->server->config.loop);
  const uint64_t ahead_ms = program->missing_until_ms + waited_ms;
  const uint64_t until_ms = (ahead_ms > now_ms ? ahead_ms : now_ms) + MISS_MS;
  const uint64_t latest_ms = now_ms + OFTEN_MS + UNASKED_MS;
  program->missing_until_ms = until_ms < latest_ms ? until_ms : latest_ms;
}

static bool
may_go_unasked(const struct program *program)
{
  const uint64_t now_ms = uv_now(program->server->config.loop);
  return program->missing_until_ms > now_ms + OFTEN_MS &&
         program->denied_ms >= program->notified_ms + LAG_MS &&
         now_ms < program->denied_ms + UNASKED_MS;
}

static bool
is_needless(const struct errand *errand)
{
  const struct lane *const lane = errand->lane;
  struct server *const server = lane->server;
  const struct term_slice key = errand->request.key;
  if (errand->request.op != SOCKET_SEND || lane->trip.relay != NULL ||
      errand->question.asked_ms != 0 || !may_go_unasked(lane->program)) {
    return false;
  }
  return !lost_keys_has(&server->lost_keys, errand->instance, key) ||
         (errand->is_surplus &&
          lost_keys_is_down(&server->lost_keys, errand->instance, key));
}

enum verdict
question_plain_verdict(struct errand *errand)
{
  if (!is_needless(errand)) {
    return question_verdict(errand);
  }
  count_miss(errand->lane->program, 0);
  return VERDICT_NOT_FOUND;
}

/* A call is also denied if the child is down.  A node that has not answered may
 * be the only one with the child's supervisor. */
static void
remember_denial(const struct errand *errand)
{
  const struct lane *const lane = errand->lane;
  struct server *const server = lane->server;
  const struct term_slice key = errand->request.key;
  if (errand->request.op != SOCKET_SEND || errand->is_owned) {
    return;
  }
  const uint64_t asked_ms = errand->question.asked_ms;
  lane->program->denied_ms = asked_ms;
  count_miss(lane->program, uv_now(server->config.loop) - asked_ms);
  if (errand->question.unanswered > 0) {
    return;
  }
  if (errand->is_surplus) {
    lost_keys_deny_surplus(&server->lost_keys, errand->instance, key);
  } else {
    lost_keys_deny(&server->lost_keys, errand->instance, key);
  }
}

enum verdict
question_verdict(struct errand *errand)
{
  struct server *const server = errand->lane->server;
  struct question *const question = &errand->question;
  const uint64_t now_ms = uv_now(server->config.loop);
  if (question->verdict == VERDICT_EXPECTED) {
    return VERDICT_EXPECTED;
  }
  if (list_is_empty(&question->entry.link)) {
    *question =
      (struct question){ .asked_ms = now_ms, .due_ms = now_ms + REPEAT_MS };
    catalog_add(&server->catalog, &question->entry,
                question_key(++server->last_question));
    relays_each(server, errand->instance, ask_relay, errand);
  }
  if (now_ms >= question->frozen_ms && !errand->is_owned &&
      !names_have_supervisor(server, errand->instance)) {
    return VERDICT_NOT_FOUND;
  }
  const unsigned excused =
    question->verdict > VERDICT_NOT_READY ? question->frozen : 0;
  if (question->unanswered > excused && now_ms < question->due_ms) {
    return VERDICT_OPEN;
  }
  list_remove(&question->entry.link);
  if (question->verdict == VERDICT_NOT_FOUND) {
    remember_denial(errand);
  }
  if (question->verdict > VERDICT_NOT_READY) {
    return question->verdict;
  }
  return VERDICT_NOT_READY;
}

void
question_forget(struct errand *errand)
{
  list_remove(&errand->question.entry.link);
  errand->question.verdict = VERDICT_OPEN;
  errand->is_surplus = false;
}

/* A denial holds until the errand is taken, and so through the starts that fail
 * in between.  Any other answer may change, since a move can end in a crash. */
bool
question_finds_down(const struct lane *lane)
{
  struct errand *const first = trip_overdue(lane);
  if (first == NULL || first->instance == NULL || !first->is_owned) {
    return false;
  }
  if (!first->is_stranded) {
    struct question *const question = &first->question;
    if (question->verdict == VERDICT_EXPECTED &&
        uv_now(lane->server->config.loop) - question->asked_ms >= OVERDUE_MS) {
      question->verdict = VERDICT_OPEN;
    }
    first->is_surplus = true;
    first->is_stranded = question_verdict(first) == VERDICT_NOT_FOUND;
  }
  return first->is_stranded;
}

static enum verdict
read_verdict(struct holt_etf_reader *reader)
{
  if (term_read_atom_is(reader, "ok")) {
    return VERDICT_EXPECTED;
  }
  if (term_read_atom_is(reader, "not_found")) {
    return VERDICT_NOT_FOUND;
  }
  return term_read_atom_is(reader, "bad_id") ? VERDICT_BAD_ID
                                             : VERDICT_NOT_READY;
}

bool
questions_take_answer(struct server *server, const struct dist_message *message)
{
  struct holt_etf_reader reader = term_reader(message->payload);
  uint64_t number = 0;
  if (!term_read_tuple(&reader, 3) ||
      !term_read_atom_is(&reader, "holt_expects") ||
      !term_read_uint(&reader, &number)) {
    return false;
  }
  relays_note_heard(server, message->peer);
  struct catalog_entry *const entry =
    catalog_find(&server->catalog, question_key(number));
  if (entry == NULL) {
    return true;
  }
  struct errand *const errand =
    list_thing(entry, struct errand, question.entry);
  struct question *const question = &errand->question;
  const enum verdict verdict = read_verdict(&reader);
  question->frozen_ms = UINT64_MAX;
  question->unanswered -= question->unanswered > 0 ? 1 : 0;
  if (verdict == VERDICT_EXPECTED) {
    question->verdict = verdict;
    question->answerer = message->peer;
    if (!names_have_supervisor(server, errand->instance)) {
      lost_keys_confirm(&server->lost_keys, errand->instance,
                        errand->request.key);
    }
    list_remove(&entry->link);
  } else if (verdict > VERDICT_NOT_READY && question->verdict == VERDICT_OPEN) {
    question->verdict = verdict;
    question->due_ms = uv_now(server->config.loop) + DENIAL_MS;
  }
  lane_advance(errand->lane);
  return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and checks the voters packet.
 *
 *     voters   kind  flags:8  founded_ms  founder:64  epoch  promised  accepted
 *              view:64  current_count  next_count  voter*
 *     ballot   round  owner:64
 *     voter    name:64  actor:64  since  released:8 */
#include "wire/packet.h"

#define VOTERS_ASK 0x01u
#define VOTERS_ASK_VECTOR 0x02u

static void
put_ballot(struct holt_buf *out, struct holt_ballot ballot)
{
  holt_buf_put_varint(out, ballot.round);
  holt_buf_put_u64be(out, ballot.owner);
}

static void
put_set(struct holt_buf *out, const struct holt_voter *voters, size_t count)
{
  for (size_t i = 0; i < count; i++) {
    holt_buf_put_u64be(out, voters[i].name);
    holt_buf_put_u64be(out, voters[i].actor);
    holt_buf_put_varint(out, voters[i].since);
    holt_buf_put_u8(out, voters[i].released);
  }
}

int
holt_voters_encode(struct holt_buf *out, const struct holt_voters *head,
                   const struct holt_voter *current,
                   const struct holt_voter *next)
{
  holt_buf_put_u8(out, HOLT_PACKET_VOTERS);
  holt_buf_put_u8(out, (uint8_t)((head->ask ? VOTERS_ASK : 0) |
                                 (head->ask_vector ? VOTERS_ASK_VECTOR : 0)));
  holt_buf_put_varint(out, head->term.founded_ms);
  holt_buf_put_u64be(out, head->term.founder);
  holt_buf_put_varint(out, head->term.epoch);
  put_ballot(out, head->term.promised);
  put_ballot(out, head->term.accepted);
  holt_buf_put_u64be(out, head->view);
  holt_buf_put_varint(out, head->current_count);
  holt_buf_put_varint(out, head->next_count);
  put_set(out, current, head->current_count);
  put_set(out, next, head->next_count);
  return out->error;
}

static struct holt_ballot
read_ballot(struct holt_reader *reader)
{
  struct holt_ballot ballot;
  ballot.round = holt_read_varint(reader);
  ballot.owner = holt_read_u64be(reader);
  if (ballot.round > HOLT_SEQ_MAX ||
      (ballot.round == 0) != (ballot.owner == 0)) {
    holt_read_fail(reader, HOLT_ERR_MALFORMED);
  }
  return ballot;
}

static size_t
read_count(struct holt_reader *reader)
{
  const uint64_t count = holt_read_varint(reader);
  if (count > HOLT_VOTERS_MAX) {
    holt_read_fail(reader, HOLT_ERR_LIMIT);
    return 0;
  }
  return (size_t)count;
}

/* Reads the set of an epoch; with voters NULL it is only checked. */
static void
read_set(struct holt_reader *reader, uint64_t epoch, struct holt_voter *voters,
         size_t count)
{
  uint64_t last = 0;
  for (size_t i = 0; i < count && reader->error == 0; i++) {
    struct holt_voter voter;
    voter.name = holt_read_u64be(reader);
    voter.actor = holt_read_u64be(reader);
    voter.since = holt_read_varint(reader);
    voter.released = holt_read_u8(reader);
    if ((i > 0 && voter.name <= last) || voter.actor == 0 ||
        voter.since > epoch ||
        voter.released > (HOLT_VOTER_LEFT | HOLT_VOTER_PAIRED)) {
      holt_read_fail(reader, HOLT_ERR_MALFORMED);
    }
    last = voter.name;
    if (voters != NULL) {
      voters[i] = voter;
    }
  }
}

void
holt__voters_open(struct holt_message *message, struct holt_reader *reader)
{
  struct holt_voters *const head = &message->u.voters;
  struct holt_term *const term = &head->term;
  const uint8_t flags = holt_read_u8(reader);
  head->ask = (flags & VOTERS_ASK) != 0;
  head->ask_vector = (flags & VOTERS_ASK_VECTOR) != 0;
  term->founded_ms = holt_read_varint(reader);
  term->founder = holt_read_u64be(reader);
  term->epoch = holt_read_varint(reader);
  term->promised = read_ballot(reader);
  term->accepted = read_ballot(reader);
  head->view = holt_read_u64be(reader);
  head->current_count = read_count(reader);
  head->next_count = read_count(reader);
  if ((flags & ~(VOTERS_ASK | VOTERS_ASK_VECTOR)) != 0 ||
      term->epoch > HOLT_SEQ_MAX ||
      (term->epoch == 0) != (head->current_count == 0) ||
      (term->epoch == 0 && term->promised.round > 0) ||
      (term->accepted.round == 0) != (head->next_count == 0) ||
      holt_ballot_after(term->accepted, term->promised)) {
    holt_read_fail(reader, HOLT_ERR_MALFORMED);
  }
  message->items_offset = (size_t)(reader->at - message->body);
  read_set(reader, term->epoch, NULL, head->current_count);
  read_set(reader, term->epoch + 1, NULL, head->next_count);
}

void
holt_message_voters(const struct holt_message *message,
                    struct holt_voter *current, struct holt_voter *next)
{
  const struct holt_voters *const head = &message->u.voters;
  struct holt_reader reader;
  holt_reader_init(&reader, message->body + message->items_offset,
                   message->body_size - message->items_offset);
  read_set(&reader, head->term.epoch, current, head->current_count);
  read_set(&reader, head->term.epoch + 1, next, head->next_count);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The ring of an instance's members, as any of them would compute it. */
#include <stdio.h>
#include <stdlib.h>

#include <holt/key.h>
#include <holt/member.h>
#include <holt/ring.h>

#include "answer.h"
#include "json.h"
#include "run.h"
#include "syntax.h"

/* The present BEAM members, each of weight 1.  Their names are canonical
 * bytes in the answer, and good until the next request. */
struct members {
  struct holt_ring_member *list;
  uint32_t count;
};

static struct holt_etf_reader
field(const struct client *client, const struct holt_etf_reader *map,
      const char *key)
{
  struct holt_etf_reader value;
  if (!answer_find(map, key, &value)) {
    answer_unexpected(client);
  }
  return value;
}

/* The queried daemon is recognised as `self`, even if it is release 0.1.0. */
static bool
owns_keys(const struct client *client, const struct holt_etf_reader *member)
{
  struct holt_etf_reader state = field(client, member, "state");
  struct holt_etf_reader contact = field(client, member, "contact");
  struct holt_etf_reader actor = field(client, member, "actor");
  return (answer_is_atom(&state, "present") ||
          answer_is_atom(&state, "suspect")) &&
         !answer_is_atom(&contact, "self") &&
         !holt_actor_is_daemon(answer_number(client, &actor));
}

static struct members
ask_members(struct client *client)
{
  client_begin(client, "members", 3);
  client_must(ei_x_encode_atom(&client->ask.request, "all") == 0);
  struct holt_etf_reader answer = client_call(client);
  const uint32_t count = answer_list(client, &answer);
  struct members members = { .list = calloc(count + 1, sizeof *members.list) };
  client_must(members.list != NULL);
  for (uint32_t i = 0; i < count; i++) {
    struct holt_etf_reader member = field(client, &answer, "member");
    const bool wanted = owns_keys(client, &answer);
    const uint8_t *const name = member.at;
    if (holt_etf_skip(&answer) != 0 || holt_etf_skip(&member) != 0 ||
        holt_key_check(name, (size_t)(member.at - name)) != 0) {
      answer_unexpected(client);
    }
    if (wanted) {
      members.list[members.count++] = (struct holt_ring_member){
        .name = name,
        .name_size = (size_t)(member.at - name),
        .weight = 1,
      };
    }
  }
  return members;
}

/* Name and node, and its share unless that is 0: a line, or an element. */
static void
tell_member(const struct client *client, const struct holt_ring_member *member,
            double share, json_t *array)
{
  struct holt_etf_reader reader;
  holt_etf_init(&reader, member->name, member->name_size);
  answer_tuple(client, &reader, 2);
  if (array == NULL) {
    tell_term(client, &reader, '\t');
    tell_term(client, &reader, share > 0 ? '\t' : '\n');
    if (share > 0) {
      printf("%.1f %%\n", 100 * share);
    }
    return;
  }
  json_t *const name = json_of(&reader);
  json_t *const node = json_of(&reader);
  json_t *const object = json_pack("{s:o,s:o}", "name", name, "node", node);
  client_must(object != NULL &&
              (share <= 0 ||
               json_object_set_new(object, "share", json_real(share)) == 0) &&
              json_array_append_new(array, object) == 0);
}

static void *
resize(void *user, void *block, size_t old_size, size_t new_size)
{
  (void)user;
  (void)old_size;
  if (new_size == 0) {
    free(block);
    return NULL;
  }
  return realloc(block, new_size);
}

/* Who stands in line for the key: so many, the owner first. */
static uint32_t
line_up(const struct client *client, const struct members *members,
        struct holt_ring_claim *owners, uint32_t owners_max)
{
  uint8_t *const slots = malloc((members->count + 1) * HOLT_RING_SLOT_BYTES);
  ei_x_buff written;
  const char *at;
  client_must(
    slots != NULL && ei_x_new(&written) == 0 &&
    syntax_read(client->arguments[1], client->syntax, &written, &at) == NULL);
  struct holt_mem mem;
  struct holt_key key;
  holt_mem_init(&mem, resize, NULL, 0);
  holt_key_init(&key, &mem, HOLT_KEY_BYTES_LIMIT);
  const int rv =
    holt_key_etf(&key, (const uint8_t *)written.buff, (size_t)written.index);
  if (rv != 0) {
    client_fail(EXIT_USAGE, "invalid key: %s", holt_error_text(rv));
  }
  holt_ring_build(members->list, members->count, slots);
  const struct holt_ring ring = { slots, members->count };
  const uint32_t count = holt_ring_owners(
    &ring, holt_key_bytes(&key), holt_key_size(&key), owners, owners_max);
  holt_key_deinit(&key);
  (void)ei_x_free(&written);
  free(slots);
  return count;
}

static void
tell_owners(const struct client *client, const struct members *members,
            json_t *array)
{
  const uint32_t max = client->limit > 0 && client->limit < members->count
                         ? (uint32_t)client->limit
                         : members->count;
  struct holt_ring_claim *const owners = calloc(max + 1, sizeof *owners);
  client_must(owners != NULL);
  const uint32_t count = line_up(client, members, owners, max);
  for (uint32_t i = 0; i < count; i++) {
    tell_member(client, &members->list[owners[i].member], 0, array);
  }
  free(owners);
}

int
run_ring(struct client *client)
{
  const struct members members = ask_members(client);
  json_t *const array = client->json ? json_array() : NULL;
  if (client->arguments_count > 1) {
    tell_owners(client, &members, array);
  } else {
    for (uint32_t i = 0; i < members.count; i++) {
      tell_member(client, &members.list[i], 1.0 / members.count, array);
    }
  }
  if (array != NULL) {
    tell_json(array);
  }
  free(members.list);
  return members.count > 0 ? EXIT_FOUND : EXIT_NOTHING;
}

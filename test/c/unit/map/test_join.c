/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include <CUnit/CUnit.h>

#include "heap.h"
#include "map/join.h"
#include "prng.h"

/* The model holds sets of dots as bits.  Dot i is write i / ORIGINS + 1 of
 * origin i % ORIGINS + 1. */
#define ORIGINS 3u
#define DOTS 12u
#define RUNS 5000u

struct state {
  unsigned store;
  unsigned context;
};

struct world {
  struct heap heap;
  struct prng prng;
  unsigned anchors[DOTS]; /* The dot itself: it needs no anchor. */
};

struct operand {
  struct holt_element store[DOTS];
  struct holt_dot cloud[DOTS];
  struct holt_context vector;
  struct holt_causal causal;
};

static bool
has(unsigned set, unsigned dot)
{
  return (set >> dot & 1) != 0;
}

static bool
equal(struct state left, struct state right)
{
  return left.store == right.store && left.context == right.context;
}

static struct holt_dot
dot_of(unsigned dot)
{
  return (struct holt_dot){ dot % ORIGINS + 1, dot / ORIGINS + 1 };
}

/* With tombstones: a dot is live if either side has seen it, and neither has
 * removed it or its anchor. */
static struct state
model_join(const struct world *world, struct state left, struct state right)
{
  const unsigned tombstones =
    (left.context & ~left.store) | (right.context & ~right.store);
  struct state joined = { 0, left.context | right.context };
  for (unsigned i = 0; i < DOTS; i++) {
    if (has(joined.context, i) && !has(tombstones, i) &&
        !has(tombstones, world->anchors[i])) {
      joined.store |= 1u << i;
    }
  }
  return joined;
}

/* Splits the context at random between the vector, the cloud and the store. */
static void
encode(struct world *world, struct state state, struct operand *out)
{
  const bool has_vector = prng_chance(&world->prng, 3, 4);
  holt_context_init(&out->vector, &world->heap.mem,
                    (struct holt_hash_seed){ 1, 2 });
  out->causal =
    (struct holt_causal){ .store = out->store,
                          .cloud = out->cloud,
                          .vector = has_vector ? &out->vector : NULL };
  for (unsigned i = 0; i < DOTS; i++) {
    const struct holt_dot dot = dot_of(i);
    if (!has(state.context, i)) {
      continue;
    }
    if (has_vector &&
        holt_context_seq(&out->vector, dot.origin) == dot.seq - 1 &&
        prng_chance(&world->prng, 3, 4)) {
      holt_context_advance(
        &out->vector, holt_context_intern(&out->vector, dot.origin), dot.seq);
    } else if (!has(state.store, i) || prng_chance(&world->prng, 1, 2)) {
      out->cloud[out->causal.cloud_count++] = dot;
    }
    if (has(state.store, i)) {
      const size_t last = out->causal.store_count++;
      const size_t at = (size_t)prng_below(&world->prng, last + 1);
      struct holt_element element = { .dot = dot, .value = i };
      if (world->anchors[i] != i) {
        element.anchor = dot_of(world->anchors[i]);
      }
      out->store[last] = at == last ? element : out->store[at];
      out->store[at] = element;
    }
  }
}

static struct state
join(struct world *world, struct state left, struct state right)
{
  struct operand operands[2];
  struct holt_element out[2 * DOTS];
  struct state joined = { 0, left.context | right.context };
  encode(world, left, &operands[0]);
  encode(world, right, &operands[1]);
  const size_t count = holt_join(&operands[0].causal, &operands[1].causal, out);
  for (size_t i = 0; i < count; i++) {
    CU_ASSERT_FATAL(!has(joined.store, out[i].value) &&
                    holt_dot_equal(out[i].dot, dot_of(out[i].value)));
    joined.store |= 1u << out[i].value;
  }
  holt_context_deinit(&operands[0].vector);
  holt_context_deinit(&operands[1].vector);
  return joined;
}

/* Any state that has seen the anchors of the dots that it has seen. */
static struct state
random_state(struct world *world)
{
  struct state state = { 0, 0 };
  for (unsigned i = 0; i < DOTS; i++) {
    const unsigned anchor = world->anchors[i];
    if ((anchor == i || has(state.context, anchor)) &&
        prng_chance(&world->prng, 2, 3)) {
      state.context |= 1u << i;
      if ((anchor == i || has(state.store, anchor)) &&
          prng_chance(&world->prng, 3, 4)) {
        state.store |= 1u << i;
      }
    }
  }
  return state;
}

/* Every other run has anchors. */
static void
for_all(bool (*holds)(struct world *world, const struct state *states))
{
  const uint64_t seed = prng_seed();
  struct world world;
  bool held = true;
  heap_init(&world.heap);
  prng_init(&world.prng, seed);
  for (unsigned run = 0; run < RUNS && held; run++) {
    struct state states[3];
    for (unsigned i = 0; i < DOTS; i++) {
      world.anchors[i] = i;
      if (run % 2 == 1 && prng_chance(&world.prng, 2, 3)) {
        world.anchors[i] = world.anchors[prng_below(&world.prng, i + 1)];
      }
    }
    for (unsigned i = 0; i < 3; i++) {
      states[i] = random_state(&world);
    }
    held = holds(&world, states);
  }
  if (!held) {
    printf("(SEED=%llu) ", (unsigned long long)seed);
  }
  CU_ASSERT(held);
  heap_deinit(&world.heap);
}

static bool
matches(struct world *w, const struct state *s)
{
  return equal(join(w, s[0], s[1]), model_join(w, s[0], s[1]));
}

static bool
commutes(struct world *w, const struct state *s)
{
  return equal(join(w, s[0], s[1]), join(w, s[1], s[0]));
}

static bool
associates(struct world *w, const struct state *s)
{
  return equal(join(w, join(w, s[0], s[1]), s[2]),
               join(w, s[0], join(w, s[1], s[2])));
}

static bool
absorbs(struct world *w, const struct state *s)
{
  const struct state both = join(w, s[0], s[1]);
  return equal(join(w, s[0], s[0]), s[0]) && equal(join(w, both, s[1]), both);
}

/* A delta leaves out what the receiver knows, such as a claim's anchor. */
static bool
delta_suffices(struct world *w, const struct state *s)
{
  const unsigned news =
    s[1].context & (~s[0].context | (s[0].store & ~s[1].store));
  const struct state delta = { s[1].store & news, news };
  return equal(join(w, s[0], delta), model_join(w, s[0], s[1]));
}

static void
join_matches_the_model(void)
{
  for_all(matches);
}

static void
join_is_commutative(void)
{
  for_all(commutes);
}

static void
join_is_associative(void)
{
  for_all(associates);
}

static void
join_is_idempotent(void)
{
  for_all(absorbs);
}

static void
delta_has_the_effect_of_the_state(void)
{
  for_all(delta_suffices);
}

void test_join_suite(void);

void
test_join_suite(void)
{
  CU_pSuite suite = CU_add_suite("join", NULL, NULL);
  CU_ADD_TEST(suite, join_matches_the_model);
  CU_ADD_TEST(suite, join_is_commutative);
  CU_ADD_TEST(suite, join_is_associative);
  CU_ADD_TEST(suite, join_is_idempotent);
  CU_ADD_TEST(suite, delta_has_the_effect_of_the_state);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Scripts for the world of maps, and of children: drawn from a seed, played,
 * cut down.
 *
 * A struct map_game has what is different: what happens there, and how often.
 * What goes wrong is the same for both (map_trouble.c). */
#ifndef HOLT_TEST_MAP_PLAY_H
#define HOLT_TEST_MAP_PLAY_H

#include "map/map_world.h"

#define MAP_STEPS_MAX 250u

/* What an argument means depends on what is done; all are drawn for all. */
struct map_step {
  unsigned deed;
  bool skip; /* Left out by the shrinker. */
  unsigned at;
  unsigned other; /* Another node. */
  unsigned key;
  uint64_t number; /* 0 .. 2^16 - 1 */
  uint64_t pause_ms;
};

/* Something that may happen; trouble: in so many percent of the runs. */
struct map_deed {
  const char *name;
  unsigned weight;  /* How often it is drawn. */
  unsigned percent; /* 0: work, always there. */
  void (*play)(struct map_world *world, const struct map_step *step);
};

#define MAP_TROUBLES 15u
extern const struct map_deed map_troubles[MAP_TROUBLES];

struct map_game {
  const struct map_use *use;
  const struct map_deed *deeds; /* Beside the troubles. */
  unsigned deed_count;
  bool has_own_troubles; /* It plays none of map_troubles. */
  unsigned steps;        /* Of each script; 0: their number is drawn. */

  /* Change what has been drawn for all games; big: much happens. */
  void (*draw)(struct prng *prng, struct map_options *options, bool big);

  /* A new world, all of whose nodes are up and connected; its end, with what
   * has happened added to the total, unless that is NULL. */
  struct map_world *(*begin)(uint64_t seed, const struct map_options *options,
                             bool tracing);
  void (*end)(struct map_world *world, void *total);

  /* Optional: ends the game's own troubles before the last rest. */
  void (*calm)(struct map_world *world);
};

extern const struct map_game map_game;   /* map_game.c */
extern const struct map_game child_game; /* child_play.c */

struct map_script {
  const struct map_game *game;
  uint64_t seed;
  uint64_t net_seed;
  struct map_options options;
  unsigned count;
  struct map_step steps[MAP_STEPS_MAX];
};

void map_script_draw(struct map_script *script, const struct map_game *game,
                     uint64_t seed);
void map_script_print(const struct map_script *script);

/* True: nothing was wrong.  total, of the game, may be NULL; failure:
 * SIM_FAILURE_BYTES. */
bool map_script_play(const struct map_script *script, bool tracing, void *total,
                     char *failure);

/* Draw the script of a seed and play it; cut it down, print what is left. */
bool map_seed_play(const struct map_game *game, uint64_t seed, bool tracing,
                   void *total, char *failure);
void map_seed_shrink(const struct map_game *game, uint64_t seed,
                     unsigned seconds_max);

/* Totals are all numbers, uint64_t. */
void map_total_add(void *total, const void *more, size_t size);

/*--------------------------------------------------------------------
 * Stories with a known end */

struct map_story {
  const char *name;
  unsigned nodes;
  void (*change)(struct map_options *options); /* NULL: nothing. */
  void (*play)(struct map_world *world);
};

#define MAP_STORY(play, nodes, change)                                         \
  {                                                                            \
#play, nodes, change, play                                                 \
  }

/* Play them; counts what passed and failed. */
void map_stories_play(const struct map_game *game,
                      const struct map_story *stories, size_t count,
                      uint64_t *passed, uint64_t *failed, char *failure);

/* map_stories.c */
void map_stories(uint64_t *passed, uint64_t *failed, char *failure);

#endif /* HOLT_TEST_MAP_PLAY_H */

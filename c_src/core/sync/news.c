/* SPDX-License-Identifier: Apache-2.0 */
/* What becomes of members, for a host that keeps a log or tells others.
 *
 * There is no queue: each actor remembers what was said of it last, and poll
 * compares that with what is.  So whatever peers do, no more waits to be said
 * than there are actors. */
#include "sync/sync.h"

static enum holt_news
news_of(const struct holt_actor *actor)
{
  const struct holt_presence *const presence = holt_presence_of(actor);
  const enum holt_news said = presence->said;
  const bool away = said == HOLT_NEWS_NONE || said == HOLT_NEWS_ABSENT ||
                    said == HOLT_NEWS_PAUSED || said == HOLT_NEWS_LEFT;
  if (!holt_present(actor)) {
    const enum holt_news gone = !holt_is_member(actor) ? HOLT_NEWS_LEFT
                                : presence->paused     ? HOLT_NEWS_PAUSED
                                                       : HOLT_NEWS_ABSENT;
    return away ? HOLT_NEWS_NONE : gone;
  }
  if (presence->sight == HOLT_SIGHT_SUSPECT) {
    return said == HOLT_NEWS_SUSPECT ? HOLT_NEWS_NONE : HOLT_NEWS_SUSPECT;
  }
  if (away || said == HOLT_NEWS_SUSPECT) {
    return said == HOLT_NEWS_NONE ? HOLT_NEWS_UP : HOLT_NEWS_BACK;
  }
  return HOLT_NEWS_NONE;
}

bool
holt__news_tell(struct holt_replica *replica, struct holt_effect *effect)
{
  for (struct holt_actor *actor = replica->rows.actor_list; actor != NULL;
       actor = actor->next) {
    enum holt_news news =
      actor == replica->self ? HOLT_NEWS_NONE : news_of(actor);
    if (news != HOLT_NEWS_NONE) {
      holt_presence_of(actor)->said = news;
    } else if (actor->repaired) {
      news = HOLT_NEWS_REPAIRED;
      actor->repaired = false;
      effect->changes = actor->repaired_changes;
      effect->took_ms = actor->repaired_ms;
    } else {
      continue;
    }
    effect->type = HOLT_EFFECT_NEWS;
    effect->news = news;
    effect->actor = actor->id;
    effect->member = actor->member;
    effect->names = holt__progress(replica, actor).entries;
    return true;
  }
  replica->news = false;
  return false;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "socket/topics.h"

#include <string.h>

#include <holt/key.h>

#include "api/lookup.h"
#include "instance/view.h"
#include "socket_protocol.h"

#define HOLD_MS 50u

/* Topics that a sweep visits in one piece of work. */
#define SWEEP_TOPICS 256u

/* An instance that has topics. */
struct feed {
  struct list link;
  struct topics *topics;
  struct instance *instance;
  size_t count;
  uint64_t epoch; /* Counts the events that may have changed any key. */
  bool has_log;
};

static struct list *
bucket_of(struct topics *topics, struct term_slice key)
{
  static const uint64_t seed[2] = { 1, 2 };
  uint64_t hash[2];
  holt_key_hash(seed, key.bytes, key.size, hash);
  return &topics->buckets[hash[0] % TOPIC_BUCKETS];
}

struct topic *
topics_find(struct topics *topics, const struct instance *instance,
            struct term_slice key)
{
  struct list *const bucket = bucket_of(topics, key);
  list_each(link, bucket)
  {
    struct topic *const topic = list_thing(link, struct topic, bucket);
    if (topic->instance == instance && term_slice_equal(topic->key, key)) {
      return topic;
    }
  }
  return NULL;
}

/*--------------------------------------------------------------------
 * The log of a group */

/* The extra position puts even a subscriber that has read everything behind the
 * start of the log. */
static void
leave_gap(struct topic *topic)
{
  topic->log_start = topic_log_end(topic) + 1;
  term_writer_deinit(&topic->log);
}

static void
add_record(struct topic *topic, bool has_joined, const struct holt_view *view)
{
  struct term_writer *const log = &topic->log;
  if (log->size >= TOPIC_LOG_BYTES) {
    leave_gap(topic);
  }
  const size_t start = log->size;
  term_put_u8(log, has_joined);
  term_put_u32(log, 0);
  view_put_pid(log, view);
  lookup_put_value(log, view);
  if (log->error != 0) {
    leave_gap(topic);
    return;
  }
  socket_write_u32(log->data + start + 1,
                   (uint32_t)(log->size - start - TOPIC_RECORD_HEAD_BYTES));
}

static void
forget_records(struct topic *topic, uint64_t before)
{
  struct term_writer *const log = &topic->log;
  if (before <= topic->log_start) {
    return;
  }
  const size_t size = (size_t)(before - topic->log_start);
  topic->log_start = before;
  log->size -= size;
  memmove(log->data, log->data + size, log->size);
  if (log->size == 0) {
    term_writer_deinit(log);
  }
}

/*--------------------------------------------------------------------
 * The job */

static void
begin_round(struct topics *topics, struct topic *topic)
{
  topic->round_left = topic->count;
  topic->round_end = topic_log_end(topic);
  topic->is_changed = false;
  list_add(&topics->due, &topic->due);
  turn_want(topics->turn, &topics->job);
}

static void
mark_changed(struct topics *topics, struct topic *topic)
{
  topic->is_changed = true;
  if (list_is_empty(&topic->due)) {
    begin_round(topics, topic);
  }
}

static void
begin_sweep(struct topics *topics)
{
  topics->sweep_left = topics->count;
  turn_want(topics->turn, &topics->job);
}

static void
on_timer(uv_timer_t *timer)
{
  begin_sweep(timer->data);
}

static void
hold(struct topics *topics, struct topic *topic)
{
  topic->is_held = true;
  if (!uv_is_active((uv_handle_t *)&topics->timer)) {
    (void)uv_timer_start(&topics->timer, on_timer, HOLD_MS, 0);
  }
}

/* Moves the first link of a list to its end, and returns it. */
static struct list *
rotate(struct list *list)
{
  struct list *const link = list->next;
  list_remove(link);
  list_add(list, link);
  return link;
}

/* A subscription that ends during a round makes it longer than necessary, and a
 * new one waits behind those that the round has to reach. */
static void
notify_next(struct topics *topics, struct topic *topic)
{
  if (!topics->notify(
        list_thing(rotate(&topic->subscriptions), struct subscription, link))) {
    hold(topics, topic);
  }
  if (--topic->round_left == 0) {
    forget_records(topic, topic->round_end);
    list_remove(&topic->due);
    if (topic->is_changed) {
      begin_round(topics, topic);
    }
  }
}

static void
sweep_next(struct topics *topics)
{
  struct topic *const topic =
    list_thing(rotate(&topics->all), struct topic, link);
  const bool is_outdated = topic->epoch != topic->feed->epoch;
  if (is_outdated) {
    topic->epoch = topic->feed->epoch;
    leave_gap(topic);
  }
  if (is_outdated || topic->is_held) {
    topic->is_held = false;
    mark_changed(topics, topic);
  }
}

static bool
run(struct turn_job *job)
{
  struct topics *const topics = list_thing(job, struct topics, job);
  for (size_t i = 0; i < SWEEP_TOPICS && topics->sweep_left > 0; i++) {
    topics->sweep_left--;
    sweep_next(topics);
  }
  if (!list_is_empty(&topics->due)) {
    notify_next(topics, list_thing(rotate(&topics->due), struct topic, due));
  }
  return topics->sweep_left > 0 || !list_is_empty(&topics->due);
}

/*--------------------------------------------------------------------
 * Instances */

/* Runs inside a call of the replica, which it must not call. */
static void
on_change(void *user, const struct holt_change *change)
{
  struct feed *const feed = user;
  if (change->type == HOLT_CHANGE_MEMBER_UP ||
      change->type == HOLT_CHANGE_MEMBER_DOWN) {
    if (change->count > 0) {
      feed->epoch++;
      begin_sweep(feed->topics);
    }
    return;
  }
  const bool has_key = change->type != HOLT_CHANGE_UNREGISTERED;
  const struct holt_view *const view = has_key ? &change->now : &change->before;
  struct topic *const topic = topics_find(
    feed->topics, feed->instance, term_slice(view->key, view->key_size));
  if (topic == NULL) {
    return;
  }
  if (feed->has_log) {
    add_record(topic, has_key, view);
  }
  mark_changed(feed->topics, topic);
}

static struct feed *
find_feed(const struct topics *topics, const struct instance *instance)
{
  list_each(link, &topics->feeds)
  {
    struct feed *const feed = list_thing(link, struct feed, link);
    if (feed->instance == instance) {
      return feed;
    }
  }
  return NULL;
}

/* Returns NULL if memory runs out. */
static struct feed *
retain_feed(struct topics *topics, struct instance *instance)
{
  struct feed *feed = find_feed(topics, instance);
  if (feed == NULL) {
    feed = holt_mem_alloc(topics->mem, sizeof *feed);
    if (feed == NULL) {
      return NULL;
    }
    *feed = (struct feed){ .topics = topics,
                           .instance = instance,
                           .has_log = !instance_is_unique(instance) };
    list_add(&topics->feeds, &feed->link);
    instance_subscribe(instance, INSTANCE_SUBSCRIBER_SOCKET, on_change, feed);
  }
  feed->count++;
  return feed;
}

static void
release_feed(struct feed *feed)
{
  if (--feed->count == 0) {
    instance_subscribe(feed->instance, INSTANCE_SUBSCRIBER_SOCKET, NULL, NULL);
    list_remove(&feed->link);
    holt_mem_free(feed->topics->mem, feed, sizeof *feed);
  }
}

void
topics_rebind(struct topics *topics, const struct instance *instance)
{
  struct feed *const feed = find_feed(topics, instance);
  if (feed != NULL) {
    instance_subscribe(feed->instance, INSTANCE_SUBSCRIBER_SOCKET, on_change,
                       feed);
    feed->epoch++;
    begin_sweep(topics);
  }
}

/*--------------------------------------------------------------------
 * Subscriptions */

/* Returns NULL if memory runs out. */
static struct topic *
topic_new(struct topics *topics, struct instance *instance,
          struct term_slice key)
{
  struct feed *const feed = retain_feed(topics, instance);
  if (feed == NULL) {
    return NULL;
  }
  struct topic *const topic =
    holt_mem_zalloc(topics->mem, sizeof *topic + key.size);
  if (topic == NULL) {
    release_feed(feed);
    return NULL;
  }
  topic->feed = feed;
  topic->instance = instance;
  topic->epoch = feed->epoch;
  topic->key = term_slice(memcpy(topic->bytes, key.bytes, key.size), key.size);
  term_writer_init(&topic->log, topics->mem, 0);
  list_init(&topic->due);
  list_init(&topic->subscriptions);
  list_add(bucket_of(topics, key), &topic->bucket);
  list_add(&topics->all, &topic->link);
  topics->count++;
  return topic;
}

static void
topic_delete(struct topics *topics, struct topic *topic)
{
  list_remove(&topic->bucket);
  list_remove(&topic->link);
  list_remove(&topic->due);
  if (topics->sweep_left > --topics->count) {
    topics->sweep_left = topics->count;
  }
  release_feed(topic->feed);
  term_writer_deinit(&topic->log);
  holt_mem_free(topics->mem, topic, sizeof *topic + topic->key.size);
}

bool
topics_subscribe(struct topics *topics, struct subscription *subscription,
                 struct instance *instance, struct term_slice key)
{
  struct topic *topic = topics_find(topics, instance, key);
  topic = topic != NULL ? topic : topic_new(topics, instance, key);
  if (topic == NULL) {
    return false;
  }
  subscription->topic = topic;
  list_add(&topic->subscriptions, &subscription->link);
  topic->count++;
  return true;
}

void
topics_unsubscribe(struct topics *topics, struct subscription *subscription)
{
  list_remove(&subscription->link);
  if (--subscription->topic->count == 0) {
    topic_delete(topics, subscription->topic);
  }
}

void
topics_init(struct topics *topics, uv_loop_t *loop, struct turn *turn,
            struct holt_mem *mem, topics_notify_fn notify)
{
  topics->turn = turn;
  topics->mem = mem;
  topics->notify = notify;
  topics->count = 0;
  topics->sweep_left = 0;
  turn_job_init(&topics->job, run);
  (void)uv_timer_init(loop, &topics->timer);
  topics->timer.data = topics;
  list_init(&topics->feeds);
  list_init(&topics->all);
  list_init(&topics->due);
  for (size_t i = 0; i < TOPIC_BUCKETS; i++) {
    list_init(&topics->buckets[i]);
  }
}

void
topics_close(struct topics *topics)
{
  turn_cancel(&topics->job);
  uv_close((uv_handle_t *)&topics->timer, NULL);
}

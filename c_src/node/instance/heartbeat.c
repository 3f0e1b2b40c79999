/* SPDX-License-Identifier: Apache-2.0 */
#include "instance/heartbeat.h"

#include "base/log.h"

/* Kept in the user pointer of its connection. */
struct watched {
  struct list link;
  struct dist_peer *peer;
  struct holt_contact contact;
};

static uint64_t
now_ms(const struct heartbeat *heartbeat)
{
  return uv_now(heartbeat->config.loop);
}

static void
send_written(const struct heartbeat *heartbeat, struct dist_peer *peer,
             const char *name, struct term_writer *writer)
{
  if (writer->error == 0) {
    const struct term_slice payload = term_writer_slice(writer);
    (void)dist_send_to_name(peer, heartbeat->config.process, name, &payload, 1);
  }
  term_writer_deinit(writer);
}

/* {beat, Node, SilenceMs} */
static void
send_beat(const struct heartbeat *heartbeat, struct dist_peer *peer)
{
  struct term_writer writer;
  term_writer_init(&writer, heartbeat->config.mem, 0);
  term_put_tuple(&writer, 3);
  term_put_atom(&writer, "beat");
  term_put_atom(&writer, dist_name(heartbeat->config.dist));
  term_put_uint(&writer, heartbeat->config.silence_ms);
  send_written(heartbeat, peer, HEARTBEAT_NAME, &writer);
}

/* {'$gen_call', {Pid, ping}, {is_auth, Node}}, as net_adm:ping/1 sends it. */
static void
send_ping(const struct heartbeat *heartbeat, struct dist_peer *peer)
{
  const struct heartbeat_config *const config = &heartbeat->config;
  struct term_writer writer;
  term_writer_init(&writer, config->mem, 0);
  term_put_tuple(&writer, 3);
  term_put_atom(&writer, "$gen_call");
  term_put_tuple(&writer, 2);
  dist_pid_encode(&writer, config->dist, config->process, 0);
  term_put_atom(&writer, "ping");
  term_put_tuple(&writer, 2);
  term_put_atom(&writer, "is_auth");
  term_put_atom(&writer, dist_name(config->dist));
  send_written(heartbeat, peer, "net_kernel", &writer);
}

static bool
is_silent(const struct watched *watched)
{
  return holt_contact_state(&watched->contact) == HOLT_CONTACT_SILENT;
}

static void
report(const struct heartbeat *heartbeat, const struct watched *watched,
       bool was_silent)
{
  const struct heartbeat_config *const config = &heartbeat->config;
  if (is_silent(watched) == was_silent) {
    return;
  }
  if (was_silent) {
    log_info("%s is no longer silent", dist_peer_node(watched->peer));
  } else {
    log_warning("%s is connected, but has sent nothing for %u ms (silence_ms)",
                dist_peer_node(watched->peer), (unsigned)config->silence_ms);
  }
  const uint64_t close_ms = (uint64_t)config->ticktime_ms * 5 / 4;
  const uint64_t lag_ms =
    holt_detector_lag_ms(&heartbeat->detector, &watched->contact, close_ms);
  for (size_t i = 0; i < *config->instances_count; i++) {
    if (was_silent) {
      instance_peer_up(config->instances[i], watched->peer);
    } else {
      instance_peer_silent(config->instances[i], watched->peer, lag_ms);
    }
  }
  if (!was_silent) {
    config->silent(config->user, watched->peer);
  }
}

static void
on_tick(uv_timer_t *timer)
{
  struct heartbeat *const heartbeat = timer->data;
  struct holt_detector *const detector = &heartbeat->detector;
  const bool beat = holt_detector_tick(detector, now_ms(heartbeat));
  bool any_overdue = false;
  for (struct list *at = heartbeat->watched.next; at != &heartbeat->watched;
       at = at->next) {
    struct watched *const watched = list_thing(at, struct watched, link);
    if (beat) {
      send_beat(heartbeat, watched->peer);
    }
    if (holt_detector_is_overdue(detector, &watched->contact)) {
      const bool was_silent = is_silent(watched);
      any_overdue = true;
      if (holt_detector_traffic(detector, &watched->contact,
                                dist_peer_received(watched->peer))) {
        send_ping(heartbeat, watched->peer);
      }
      report(heartbeat, watched, was_silent);
    }
  }
  (void)uv_timer_start(timer, on_tick,
                       holt_detector_sleep(detector, any_overdue), 0);
}

void
heartbeat_start(struct heartbeat *heartbeat,
                const struct heartbeat_config *config)
{
  heartbeat->config = *config;
  list_init(&heartbeat->watched);
  holt_detector_init(&heartbeat->detector, config->silence_ms,
                     now_ms(heartbeat));
  (void)uv_timer_init(config->loop, &heartbeat->timer);
  heartbeat->timer.data = heartbeat;
  if (config->silence_ms != 0) {
    (void)uv_timer_start(&heartbeat->timer, on_tick, 0, 0);
  }
}

void
heartbeat_stop(struct heartbeat *heartbeat)
{
  while (!list_is_empty(&heartbeat->watched)) {
    heartbeat_peer_down(
      heartbeat,
      list_thing(heartbeat->watched.next, struct watched, link)->peer);
  }
  heartbeat->config.silence_ms = 0;
  uv_close((uv_handle_t *)&heartbeat->timer, NULL);
}

void
heartbeat_watch(struct heartbeat *heartbeat, struct dist_peer *peer)
{
  if (heartbeat->config.silence_ms == 0 || dist_peer_user(peer) != NULL) {
    return;
  }
  struct watched *const watched =
    holt_mem_zalloc(heartbeat->config.mem, sizeof *watched);
  if (watched == NULL) {
    return; /* The node's next message makes another attempt. */
  }
  watched->peer = peer;
  holt_detector_watch(&heartbeat->detector, &watched->contact,
                      now_ms(heartbeat));
  list_add(&heartbeat->watched, &watched->link);
  dist_peer_user_set(peer, watched);
  send_beat(heartbeat, peer);
}

void
heartbeat_peer_down(struct heartbeat *heartbeat, struct dist_peer *peer)
{
  struct watched *const watched = dist_peer_user(peer);
  if (watched != NULL) {
    dist_peer_user_set(peer, NULL);
    list_remove(&watched->link);
    holt_mem_free(heartbeat->config.mem, watched, sizeof *watched);
  }
}

bool
heartbeat_message(struct heartbeat *heartbeat,
                  const struct dist_message *message)
{
  struct holt_etf_reader reader = term_reader(message->payload);
  struct term_slice node;
  uint64_t silence_ms;
  if (!term_read_tuple(&reader, 3) || !term_read_atom_is(&reader, "beat") ||
      !term_read_atom(&reader, &node) ||
      !term_read_uint(&reader, &silence_ms) || !term_read_end(&reader)) {
    return false;
  }
  heartbeat_watch(heartbeat, message->peer);
  struct watched *const watched = dist_peer_user(message->peer);
  if (watched != NULL) {
    const bool was_silent = is_silent(watched);
    holt_detector_heard(&heartbeat->detector, &watched->contact, silence_ms,
                        now_ms(heartbeat));
    report(heartbeat, watched, was_silent);
  }
  return true;
}

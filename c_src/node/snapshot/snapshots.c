/* SPDX-License-Identifier: Apache-2.0 */
#include "snapshot/snapshots.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "base/memory.h"
#include "base/policy.h"
#include "snapshot/disk.h"
#include "snapshot/format.h"

#define BATCH_BYTES ((size_t)256 * 1024)

/* A replica cannot start a snapshot in the middle of a merge. */
#define BUSY_RETRY_MS 5u
#define BUSY_MS_MAX 10000u

/* An instance and its file. */
struct slot {
  struct instance *instance;
  struct snapshot_header header;
  char file[DISK_NAME_BYTES];
  bool due;
  uint64_t stamp;      /* disk_stamp() of the file; 0: it has to be written. */
  int error;           /* Of the latest attempt: an errno value. */
  uint64_t digest;     /* Of the state in the file. */
  uint64_t current_ms; /* When the replica last had that state. */
  uint64_t busy_ms;    /* Since when it has been busy, or 0. */
};

/* The snapshot in progress. */
struct save {
  struct slot *slot; /* NULL: none. */
  uint64_t digest;
  uint64_t started_ms;
  bool complete; /* The batch is the last one. */
  int error;
};

struct snapshots {
  const char *path;
  struct turn *turn;
  struct turn_job job;
  uv_timer_t interval;
  uv_timer_t retry;
  uv_work_t work;
  bool writing; /* The worker owns disk, batch, save and the stamps. */
  bool inspection_due;
  int directory_error; /* Of the latest inspection. */
  bool stopped;
  struct disk disk;
  struct holt_mem mem;
  struct term_writer batch;
  struct save save;
  size_t next; /* Slots take turns. */
  size_t count;
  struct slot slots[];
};

static uint64_t
now_ms(const struct snapshots *snapshots)
{
  return uv_now(snapshots->interval.loop);
}

/*--------------------------------------------------------------------
 * Saving */

static void
set_error(const struct snapshots *snapshots, struct slot *slot, int error)
{
  if (error != 0 && error != slot->error) {
    log_error("cannot save %s/%s: %s; the previous snapshot is kept",
              snapshots->path, slot->file,
              error == EWOULDBLOCK ? "another holtd is using the directory"
                                   : strerror(error));
  } else if (error != slot->error) {
    log_info("%s/%s is up to date again", snapshots->path, slot->file);
  }
  slot->error = error;
}

/* Runs in a worker thread. */
static void
write_batch(uv_work_t *work)
{
  struct snapshots *const snapshots = work->data;
  struct save *const save = &snapshots->save;
  if (save->error == 0) {
    save->error =
      disk_append(&snapshots->disk, term_writer_slice(&snapshots->batch));
  }
  if (save->error == 0 && save->complete) {
    save->error =
      disk_commit(&snapshots->disk, save->slot->file, &save->slot->stamp);
  }
  if (save->error != 0) {
    disk_discard(&snapshots->disk);
  }
}

static void
on_written(uv_work_t *work, int status)
{
  struct snapshots *const snapshots = work->data;
  struct save *const save = &snapshots->save;
  struct slot *const slot = save->slot;
  (void)status; /* Work is never cancelled. */
  snapshots->writing = false;
  if (snapshots->stopped) {
    return;
  }
  term_writer_clear(&snapshots->batch);
  turn_want(snapshots->turn, &snapshots->job);
  if (save->error == 0 && !save->complete) {
    return;
  }
  holt_map_save_end(instance_replica(slot->instance));
  save->slot = NULL;
  set_error(snapshots, slot, save->error);
  if (save->error == 0) {
    slot->digest = save->digest;
    slot->current_ms = save->started_ms;
    log_debug("saved %s in %u ms", slot->file,
              (unsigned)(now_ms(snapshots) - save->started_ms));
  }
}

static void
encode_chunk(struct snapshots *snapshots)
{
  struct save *const save = &snapshots->save;
  struct term_slice chunk = { 0 };
  const int rv = holt_map_save_next(instance_replica(save->slot->instance),
                                    &chunk.bytes, &chunk.size);
  if (rv >= 0 && chunk.size > 0) {
    snapshot_put_chunk(&snapshots->batch, chunk);
  }
  save->complete = rv == 0;
  save->error = rv < 0 || snapshots->batch.error != 0 ? ENOMEM : 0;
  if (save->complete || save->error != 0 ||
      snapshots->batch.size >= BATCH_BYTES) {
    snapshots->writing = true;
    (void)uv_queue_work(snapshots->interval.loop, &snapshots->work, write_batch,
                        on_written);
  }
}

static void
on_retry(uv_timer_t *timer)
{
  struct snapshots *const snapshots = timer->data;
  turn_want(snapshots->turn, &snapshots->job);
}

/* Returns false if it must be called again later. */
static bool
begin_save(struct snapshots *snapshots, struct slot *slot)
{
  struct holt_replica *const replica = instance_replica(slot->instance);
  const uint64_t now = now_ms(snapshots);
  const bool is_saved = instance_kind(slot->instance) != INSTANCE_NAMES;
  if (is_saved && snapshots->directory_error != 0) {
    set_error(snapshots, slot, snapshots->directory_error);
    return true;
  }
  if (!is_saved || (slot->stamp != 0 && slot->error == 0 &&
                    holt_map_digest(replica) == slot->digest)) {
    slot->current_ms = now;
    return true;
  }
  const int rv = holt_map_save_begin(replica);
  slot->busy_ms = slot->busy_ms != 0 ? slot->busy_ms : now;
  if (rv == HOLT_ERR_BUSY && now - slot->busy_ms < BUSY_MS_MAX) {
    (void)uv_timer_start(&snapshots->retry, on_retry, BUSY_RETRY_MS, 0);
    return false;
  }
  slot->busy_ms = 0;
  if (rv != 0) {
    set_error(snapshots, slot, rv == HOLT_ERR_BUSY ? EBUSY : ENOMEM);
    return true;
  }
  snapshots->save = (struct save){ .slot = slot,
                                   .digest = holt_map_digest(replica),
                                   .started_ms = now };
  slot->header.policy = policy_of(instance_keys(slot->instance));
  snapshot_put_header(&snapshots->batch, &slot->header);
  return true;
}

/* Runs in a worker thread, and finds the files that are not as they were
 * left. */
static void
inspect(uv_work_t *work)
{
  struct snapshots *const snapshots = work->data;
  snapshots->directory_error = disk_follow(&snapshots->disk, snapshots->path);
  for (size_t i = 0; i < snapshots->count; i++) {
    struct slot *const slot = &snapshots->slots[i];
    if (slot->stamp != 0 &&
        slot->stamp != disk_stamp(&snapshots->disk, slot->file)) {
      slot->stamp = 0;
    }
  }
}

static void
on_inspected(uv_work_t *work, int status)
{
  struct snapshots *const snapshots = work->data;
  (void)status; /* Work is never cancelled. */
  snapshots->writing = false;
  for (size_t i = 0; i < snapshots->count; i++) {
    snapshots->slots[i].due = true;
  }
  if (!snapshots->stopped) {
    turn_want(snapshots->turn, &snapshots->job);
  }
}

static bool
run(struct turn_job *job)
{
  struct snapshots *const snapshots = list_thing(job, struct snapshots, job);
  if (snapshots->writing) {
    return false;
  }
  if (snapshots->inspection_due && snapshots->save.slot == NULL) {
    snapshots->inspection_due = false;
    snapshots->writing = true;
    (void)uv_queue_work(snapshots->interval.loop, &snapshots->work, inspect,
                        on_inspected);
    return false;
  }
  for (size_t i = 0; i < snapshots->count && snapshots->save.slot == NULL;
       i++) {
    struct slot *const slot = &snapshots->slots[snapshots->next];
    snapshots->next = (snapshots->next + 1) % snapshots->count;
    slot->due = slot->due && !begin_save(snapshots, slot);
  }
  if (snapshots->save.slot == NULL) {
    return false;
  }
  encode_chunk(snapshots);
  return true;
}

static void
on_interval(uv_timer_t *timer)
{
  struct snapshots *const snapshots = timer->data;
  snapshots->inspection_due = true;
  turn_want(snapshots->turn, &snapshots->job);
}

void
snapshots_finish(struct snapshots *snapshots)
{
  (void)uv_timer_stop(&snapshots->interval);
  on_interval(&snapshots->interval);
}

bool
snapshots_are_pending(const struct snapshots *snapshots)
{
  bool pending = snapshots->save.slot != NULL || snapshots->writing ||
                 snapshots->inspection_due;
  for (size_t i = 0; i < snapshots->count; i++) {
    pending = pending || snapshots->slots[i].due;
  }
  return pending;
}

bool
snapshots_are_writing(const struct snapshots *snapshots)
{
  return snapshots != NULL && snapshots->writing;
}

bool
snapshots_are_failing(const struct snapshots *snapshots)
{
  bool failing = false;
  for (size_t i = 0; i < snapshots->count; i++) {
    failing = failing || snapshots->slots[i].error != 0;
  }
  return failing;
}

static const struct slot *
slot_of(const struct snapshots *snapshots, const struct instance *instance)
{
  const struct slot *slot = snapshots->slots;
  while (slot->instance != instance) {
    slot++;
  }
  return slot;
}

uint64_t
snapshots_age_ms(const struct snapshots *snapshots,
                 const struct instance *instance)
{
  return instance_kind(instance) == INSTANCE_NAMES
           ? 0
           : now_ms(snapshots) - slot_of(snapshots, instance)->current_ms;
}

int
snapshots_error(const struct snapshots *snapshots,
                const struct instance *instance)
{
  return slot_of(snapshots, instance)->error;
}

/*--------------------------------------------------------------------
 * Restoring */

/* Creates slot->instance from a file.  Returns NULL, or what is wrong. */
static const char *
load(struct slot *slot, struct instance_config config,
     struct snapshot_reader *reader, FILE *file)
{
  const struct snapshot_header *const header = &reader->header;
  if (!snapshot_read_header(reader, file)) {
    return reader->error;
  }
  if (strcmp(header->name, config.name) != 0) {
    (void)snprintf(reader->error, sizeof reader->error,
                   "it belongs to the instance %s", header->name);
    return reader->error;
  }
  if (config.policy != 0 && config.policy != header->policy) {
    (void)snprintf(reader->error, sizeof reader->error,
                   "it has keys=%s, but keys=%s is configured",
                   policy_name(header->policy), policy_name(config.policy));
    return reader->error;
  }
  config.policy = header->policy;
  if (instance_new(&slot->instance, &config) != 0) {
    return strerror(ENOMEM);
  }
  struct holt_replica *const replica = instance_replica(slot->instance);
  const struct holt_time now = instance_now(slot->instance);
  if (!snapshot_read_chunks(reader, replica, &now)) {
    instance_stop(slot->instance, NULL, NULL);
    return reader->error;
  }
  slot->digest = holt_map_digest(replica);
  log_info("%s: restored %zu entries from %s", config.name,
           instance_count(slot->instance), slot->file);
  return NULL;
}

bool
snapshots_restore(struct snapshots *snapshots, struct instance **out,
                  struct instance_config config)
{
  struct slot *const slot = &snapshots->slots[snapshots->count];
  (void)snprintf(slot->header.name, sizeof slot->header.name, "%s",
                 config.name);
  disk_file_name(slot->file, config.name);
  struct snapshot_reader reader;
  FILE *file = NULL;
  const char *wrong = NULL;
  slot->stamp = disk_stamp(&snapshots->disk, slot->file);
  const int error = disk_read(&snapshots->disk, slot->file, &file);
  if (error == 0) {
    wrong = load(slot, config, &reader, file);
    (void)fclose(file);
  } else if (error != ENOENT) {
    wrong = strerror(error);
  } else if (instance_new(&slot->instance, &config) != 0) {
    wrong = strerror(ENOMEM);
  }
  if (wrong != NULL) {
    log_error("cannot load %s/%s: %s. The file is unchanged; move it away to "
              "start without it",
              snapshots->path, slot->file, wrong);
    return false;
  }
  turn_restart(snapshots->turn);
  slot->current_ms = now_ms(snapshots);
  snapshots->count++;
  *out = slot->instance;
  return true;
}

/*--------------------------------------------------------------------
 * Start and stop */

struct snapshots *
snapshots_open(uv_loop_t *loop, struct turn *turn,
               const struct options *options)
{
  struct snapshots *const snapshots = calloc(
    1, sizeof *snapshots + options->instances_count * sizeof(struct slot));
  int error = ENOMEM;
  if (snapshots != NULL) {
    memory_init(&snapshots->mem);
    term_writer_init(&snapshots->batch, &snapshots->mem, 0);
    error = disk_open(&snapshots->disk, options->data_dir);
  }
  if (error != 0) {
    log_error("cannot use --data-dir %s: %s; each holtd needs a writable "
              "directory of its own",
              options->data_dir,
              error == EWOULDBLOCK ? "another holtd is using it"
                                   : strerror(error));
    snapshots_delete(snapshots);
    return NULL;
  }
  snapshots->path = options->data_dir;
  snapshots->turn = turn;
  turn_job_init(&snapshots->job, run);
  (void)uv_timer_init(loop, &snapshots->interval);
  (void)uv_timer_init(loop, &snapshots->retry);
  snapshots->interval.data = snapshots;
  snapshots->retry.data = snapshots;
  snapshots->work.data = snapshots;
  (void)uv_timer_start(&snapshots->interval, on_interval,
                       options->snapshot_interval_ms,
                       options->snapshot_interval_ms);
  return snapshots;
}

void
snapshots_stop(struct snapshots *snapshots)
{
  if (snapshots == NULL) {
    return;
  }
  snapshots->stopped = true;
  if (snapshots->save.slot != NULL) {
    holt_map_save_end(instance_replica(snapshots->save.slot->instance));
  }
  turn_cancel(&snapshots->job);
  uv_close((uv_handle_t *)&snapshots->interval, NULL);
  uv_close((uv_handle_t *)&snapshots->retry, NULL);
}

void
snapshots_delete(struct snapshots *snapshots)
{
  if (snapshots != NULL) {
    disk_close(&snapshots->disk);
    term_writer_deinit(&snapshots->batch);
    free(snapshots);
  }
}

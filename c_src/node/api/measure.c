/* SPDX-License-Identifier: Apache-2.0 */
#include "api/measure.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <holt/metrics.h>

#include "api/health.h"
#include "snapshot/snapshots.h"

/* The samples of one instance, on their way to a writer. */
struct measure {
  struct term_writer *writer;
  const char *instance;
  const char *source; /* The label of a discovery metric, or NULL. */
  uint32_t count;
  bool seconds; /* Convert milliseconds. */
};

static const struct holt_metric ready_metric = {
  "ready", HOLT_METRIC_GAUGE, "boolean",
  "1 if the instance is replicating from a BEAM node"
};

static const struct holt_metric age_metric = {
  "snapshot_age_ms", HOLT_METRIC_GAUGE, "ms",
  "Time since the snapshot on disk was last current"
};

/* As holt_discovery_metrics has it. */
static const struct holt_metric packets_metric = {
  "discovery_packets", HOLT_METRIC_COUNTER, "packets",
  "Packets sent, accepted and dropped"
};

static void
measure_gossip(struct measure *measure, const struct gossip *gossip,
               holt_sample_fn put)
{
  measure->instance = "holt_discovery";
  measure->source = "holt_gossip";
  for (enum gossip_result result = 0; result < GOSSIP_RESULTS; result++) {
    const struct holt_sample sample = {
      .metric = &packets_metric,
      .value = (int64_t)gossip_count(gossip, result),
      .label = "result",
      .label_value = gossip_result_name(result),
    };
    put(measure, &sample);
  }
}

static void
measure_all(struct measure *measure, const struct commands *commands,
            const struct holt_metric *metric, holt_sample_fn put)
{
  for (size_t i = 0; i < commands->instances_count; i++) {
    const struct instance *const instance = commands->instances[i];
    const struct holt_metric_source source = {
      .replica = instance_replica(instance),
      .now = instance_now(instance),
      .queued = instance_queued(instance),
    };
    measure->instance = instance_name(instance);
    if (metric == &ready_metric || strcmp(metric->name, "in_sync") == 0) {
      const struct health health = health_of(commands, instance);
      const struct holt_sample sample = {
        .metric = metric,
        .value = metric == &ready_metric ? health.ready : health.in_sync,
      };
      put(measure, &sample);
    } else if (metric == &age_metric) {
      const struct holt_sample sample = {
        .metric = metric,
        .value = (int64_t)snapshots_age_ms(commands->snapshots, instance),
      };
      put(measure, &sample);
    } else {
      holt_metric_read(metric, &source, put, measure);
    }
  }
}

static const char *
kind_of(const struct holt_metric *metric)
{
  return metric->kind == HOLT_METRIC_COUNTER ? "counter" : "gauge";
}

/*--------------------------------------------------------------------
 * Terms */

static void
put_labels(struct term_writer *writer, const struct measure *measure,
           const struct holt_sample *sample)
{
  const struct holt_member *const member = sample->member;
  const uint32_t count = member != NULL ? 3 : sample->label != NULL ? 2 : 1;
  term_put_map(writer, measure->source != NULL ? count + 1 : count);
  if (measure->source != NULL) {
    term_put_atom(writer, "source");
    term_put_atom(writer, measure->source);
  }
  term_put_atom(writer, "name");
  term_put_atom(writer, measure->instance);
  if (member != NULL) {
    term_put_atom(writer, "member_name");
    term_put_atom_bytes(writer, member->name, member->name_size);
    term_put_atom(writer, "member_node");
    term_put_atom_bytes(writer, member->node, member->node_size);
  } else if (sample->label != NULL) {
    term_put_atom(writer, sample->label);
    term_put_atom(writer, sample->label_value);
  }
}

static void
put_sample(void *user, const struct holt_sample *sample)
{
  struct measure *const measure = user;
  struct term_writer *const writer = measure->writer;
  const struct holt_metric *const metric = sample->metric;
  term_put_map(writer, 6);
  term_put_atom(writer, "name");
  term_put_atom(writer, metric->name);
  term_put_atom(writer, "kind");
  term_put_atom(writer, kind_of(metric));
  term_put_atom(writer, "unit");
  term_put_atom(writer, metric->unit);
  term_put_atom(writer, "help");
  term_put_text(writer, metric->help);
  term_put_atom(writer, "labels");
  put_labels(writer, measure, sample);
  term_put_atom(writer, "value");
  term_put_int(writer, sample->value);
  measure->count++;
}

void
measure_put(struct term_writer *writer, const struct commands *commands)
{
  struct measure measure = { .writer = writer };
  const size_t opened = term_open_list(writer);
  const struct holt_metric *metric;
  for (size_t i = 0; (metric = holt_metric(i)) != NULL; i++) {
    measure_all(&measure, commands, metric, put_sample);
  }
  if (commands->snapshots != NULL) {
    measure_all(&measure, commands, &age_metric, put_sample);
  }
  if (commands->gossip != NULL) {
    measure_gossip(&measure, commands->gossip, put_sample);
  }
  term_close_list(writer, opened, measure.count);
}

/*--------------------------------------------------------------------
 * Text */

static void
write_text(struct term_writer *writer, const char *text)
{
  term_put_raw(writer, text, strlen(text));
}

/* name="value" */
static void
write_label(struct term_writer *writer, const char *name, const void *value,
            size_t size)
{
  const char *const bytes = value;
  write_text(writer, name);
  write_text(writer, "=\"");
  for (size_t i = 0; i < size; i++) {
    if (bytes[i] == '\n') {
      write_text(writer, "\\n");
      continue;
    }
    if (bytes[i] == '"' || bytes[i] == '\\') {
      write_text(writer, "\\");
    }
    term_put_raw(writer, &bytes[i], 1);
  }
  write_text(writer, "\"");
}

static bool
is_converted(const struct measure *measure, const struct holt_metric *metric)
{
  const char *const suffix = strrchr(metric->name, '_');
  return measure->seconds && suffix != NULL && strcmp(suffix, "_ms") == 0;
}

/* Counters end in _total there. */
static void
write_name(const struct measure *measure, const struct holt_metric *metric)
{
  struct term_writer *const writer = measure->writer;
  write_text(writer, "holt_");
  if (is_converted(measure, metric)) {
    term_put_raw(writer, metric->name, strlen(metric->name) - strlen("ms"));
    write_text(writer, "seconds");
  } else {
    write_text(writer, metric->name);
  }
  write_text(writer, metric->kind == HOLT_METRIC_COUNTER ? "_total" : "");
}

static void
write_sample(void *user, const struct holt_sample *sample)
{
  struct measure *const measure = user;
  struct term_writer *const writer = measure->writer;
  const struct holt_member *const member = sample->member;
  char value[32];
  if (is_converted(measure, sample->metric)) {
    (void)snprintf(value, sizeof value, "} %.15g\n",
                   (double)sample->value / 1000);
  } else {
    (void)snprintf(value, sizeof value, "} %" PRId64 "\n", sample->value);
  }
  write_name(measure, sample->metric);
  write_text(writer, "{");
  write_label(writer, "name", measure->instance, strlen(measure->instance));
  if (member != NULL) {
    write_label(writer, ",member_name", member->name, member->name_size);
    write_label(writer, ",member_node", member->node, member->node_size);
  } else if (sample->label != NULL) {
    write_text(writer, ",");
    write_label(writer, sample->label, sample->label_value,
                strlen(sample->label_value));
  }
  if (measure->source != NULL) {
    write_label(writer, ",source", measure->source, strlen(measure->source));
  }
  write_text(writer, value);
}

static void
write_head(const struct measure *measure, const struct holt_metric *metric)
{
  struct term_writer *const writer = measure->writer;
  write_text(writer, "# HELP ");
  write_name(measure, metric);
  write_text(writer, " ");
  write_text(writer, metric->help);
  write_text(writer, "\n# TYPE ");
  write_name(measure, metric);
  write_text(writer, " ");
  write_text(writer, kind_of(metric));
  write_text(writer, "\n");
}

static void
write_all(struct measure *measure, const struct commands *commands)
{
  const struct holt_metric *metric;
  for (size_t i = 0; (metric = holt_metric(i)) != NULL; i++) {
    write_head(measure, metric);
    measure_all(measure, commands, metric, write_sample);
  }
  if (commands->snapshots != NULL) {
    write_head(measure, &age_metric);
    measure_all(measure, commands, &age_metric, write_sample);
  }
  if (commands->gossip != NULL) {
    write_head(measure, &packets_metric);
    measure_gossip(measure, commands->gossip, write_sample);
  }
}

void
measure_write_scrape(struct term_writer *text, const struct commands *commands)
{
  struct measure measure = { .writer = text, .seconds = true };
  write_head(&measure, &ready_metric);
  measure_all(&measure, commands, &ready_metric, write_sample);
  write_all(&measure, commands);
}

void
measure_put_text(struct term_writer *writer, const struct commands *commands)
{
  struct term_writer text;
  term_writer_init(&text, commands->mem, LOOKUP_BYTES_MAX);
  struct measure measure = { .writer = &text };
  write_all(&measure, commands);
  if (text.error != 0) {
    commands_put_error(writer, holt_error_name(text.error),
                       holt_error_text(text.error));
  } else {
    term_put_binary(writer, text.data, text.size);
  }
  term_writer_deinit(&text);
}

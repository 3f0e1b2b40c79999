/* SPDX-License-Identifier: Apache-2.0 */
/* Measures: the metrics of all instances, as terms and as text.
 *
 * The names, units and meanings are those of holt/metrics.h, and so the same as
 * on a BEAM node; the terms are the maps of holt_metrics:collect/0, the text is
 * that of holt_metrics:text/0, which Prometheus reads.
 */
#ifndef HOLT_NODE_MEASURE_H
#define HOLT_NODE_MEASURE_H

#include "api/commands.h"
#include "base/term.h"

/* [#{name, kind, unit, help, labels, value}], by metric. */
void measure_put(struct term_writer *writer, const struct commands *commands);

/* The same as a binary:
 *
 *     # HELP holt_lag_ms Age of the oldest change not acknowledged
 *     # TYPE holt_lag_ms gauge
 *     holt_lag_ms{name="my_registry",member_name="my_registry",member_...} 3 */
void measure_put_text(struct term_writer *writer,
                      const struct commands *commands);

/* Appends the plain text for /metrics. It adds holt_ready and, as Prometheus
 * conventions require, gives times in seconds. */
void measure_write_scrape(struct term_writer *text,
                          const struct commands *commands);

#endif /* HOLT_NODE_MEASURE_H */

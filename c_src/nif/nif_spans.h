/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and fills the spans of a value: see holt/spans.h. */
#ifndef HOLT_NIF_SPANS_H
#define HOLT_NIF_SPANS_H

#include <stddef.h>
#include <stdint.h>

#include <holt/spans.h>

/* The end of the part that begins at this offset, or 0 if it is not known. */
uint32_t nif_spans_find(const struct holt_span *spans, size_t count,
                        uint32_t start);

/* Notes a part.  If no slot is empty, it replaces the shortest part, provided
 * that it is longer. */
void nif_spans_note(struct holt_span *spans, size_t count, uint32_t start,
                    uint32_t end);

#endif /* HOLT_NIF_SPANS_H */

/* SPDX-License-Identifier: Apache-2.0 */
/* Describes where entities, singletons and children run or would start. */
#ifndef HOLT_NODE_PLACEMENT_H
#define HOLT_NODE_PLACEMENT_H

#include "api/declared.h"

/* Writes what `holt ring' needs to hash as the BEAM nodes do:
 *
 *     #{kind, name, strategy, members => [{{Name, Node}, Weight}]}
 *
 * The strategy is hash, random, local, custom or lease, or none for an instance
 * that places nothing, which has no members here.  A singleton adds its id and
 * its node. */
void placement_put(struct term_writer *writer, const struct declared *declared);

/* Writes [#{state, pid, member, next}]. */
void placement_explain_singleton(struct term_writer *writer,
                                 const struct declared *declared);

/* Writes the first few members, other than that of the given node, on which the
 * key would start.  There are none unless the strategy is to hash. */
void placement_put_next(struct term_writer *writer,
                        const struct declared *declared, struct term_slice key,
                        struct term_slice node);

#endif /* HOLT_NODE_PLACEMENT_H */

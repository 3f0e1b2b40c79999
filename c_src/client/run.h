/* SPDX-License-Identifier: Apache-2.0 */
/* The commands of holt, once it is connected.  Each returns its exit code. */
#ifndef HOLT_CLIENT_RUN_H
#define HOLT_CLIENT_RUN_H

#include "client.h"

/* names.c */
int run_whereis(struct client *client);
int run_lookup(struct client *client);
int run_explain(struct client *client);
int run_get(struct client *client);

/* lists.c */
int run_list(struct client *client);
int run_groups(struct client *client);

/* watch.c */
int run_watch(struct client *client);

/* members.c */
int run_count(struct client *client);
int run_members(struct client *client);
int run_peers(struct client *client);
int run_in_sync(struct client *client);
int run_metrics(struct client *client);
int run_evict(struct client *client);
int run_info(struct client *client);

/* status.c */
int run_status(struct client *client);

/* call.c */
int run_call(struct client *client);
int run_cast(struct client *client);

/* Exits unless the key and the request are terms.  Needs no connection. */
void check_request(const struct client *client);

/* Asks whether the first argument is a singleton without a process. */
bool singleton_is_down(struct client *client);

/* Says so on standard error, and how to find the reason. */
void note_singleton_down(const struct client *client, const char *consequence);

/* health.c */
int run_health(struct client *client);

/* Waits for a copy of the instance that is arriving, and warns on standard
 * error if the daemon's copy still cannot stand for the cluster's. */
void warn_if_incomplete(struct client *client);

/* Warns of each instance that lacks its quorum or cannot be saved. */
void warn_if_degraded(struct client *client);

/* ring.c */
int run_ring(struct client *client);

/* If the instance is an entity type, says on standard error that the entity is
 * not active, and where it would start.  Returns whether it is one. */
bool note_passive_entity(struct client *client);

/* top.c */
int run_top(struct client *client);

#endif /* HOLT_CLIENT_RUN_H */

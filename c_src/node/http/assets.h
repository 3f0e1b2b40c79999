/* SPDX-License-Identifier: Apache-2.0 */
/* The status page's style sheet and script. */
#ifndef HOLT_NODE_HTTP_ASSETS_H
#define HOLT_NODE_HTTP_ASSETS_H

struct asset {
  const char *path;
  const char *type;
  const char *text;
};

/* Returns NULL for an unknown path. */
const struct asset *asset_find(const char *path);

#endif /* HOLT_NODE_HTTP_ASSETS_H */

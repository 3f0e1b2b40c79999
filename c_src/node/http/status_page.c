/* SPDX-License-Identifier: Apache-2.0 */
#include "http/status_page.h"

#include "api/health.h"
#include "http/html.h"

static void
put_head(struct status_page *page, const char *query)
{
  const bool ready = health_all_ready(page->commands);
  const char *const state = ready ? "ready" : "not ready";
  const char *const node = dist_name(page->commands->dist);
  html_put(
    &page->html,
    "<!doctype html>\n<html lang=en><meta charset=utf-8>\n"
    "<meta name=viewport content='width=device-width, initial-scale=1'>\n"
    "<title>%s: %s</title>\n<link rel=icon href='data:,'>\n"
    "<link rel=stylesheet href=status.css>\n"
    "<script defer src=status.js></script>\n"
    "<p id=offline role=alert hidden>holtd is not responding. "
    "This is its last known state.</p>\n"
    "<header id=summary><h1>%s</h1> <span class='badge %s'>%s</span> "
    "<span class=dim>holtd %s</span></header>\n"
    "<form role=search><input type=search name=q value='%s' "
    "aria-label='Name to search for' "
    "placeholder='Part of a name, group, child id or map key'>"
    "<button>Search</button></form>\n",
    node, state, node, ready ? "good" : "bad", state, HOLT_VERSION, query);
}

struct kind_labels {
  const char *kind;
  const char *content;
};

static struct kind_labels
labels_of(const struct instance *instance)
{
  if (!instance_is_typed(instance)) {
    return (struct kind_labels){ "type not known yet", "Entries" };
  }
  if (instance_kind(instance) == INSTANCE_MAP) {
    return (struct kind_labels){ "map", "Entries" };
  }
  if (instance_kind(instance) == INSTANCE_CHILDREN) {
    return (struct kind_labels){ "supervisor", "Children" };
  }
  return instance_is_group(instance)
           ? (struct kind_labels){ "group scope", "Memberships" }
           : (struct kind_labels){ "registry", "Names" };
}

static void
put_instance(struct status_page *page, const struct instance *instance)
{
  struct term_writer *const html = &page->html;
  const struct health health = health_of(page->commands, instance);
  const struct kind_labels labels = labels_of(instance);
  html_put(html,
           "<section><header><h2>%s</h2> <span class='badge %s'>%s</span> "
           "<span class=dim>%s</span> <span>%s: <b>%zu</b></span></header>\n",
           html_instance_name(instance_name(instance)),
           health.ready ? "good" : "bad", health.state, labels.kind,
           labels.content, instance_count(instance));
  if (!health.ready) {
    html_put(html, "<p class=bad>Not ready: %s.</p>\n", health.detail);
  }
  member_table_put(&page->members, labels.content, html);
  html_put(html, "</section>\n");
}

void
status_page_init(struct status_page *page, const struct commands *commands,
                 const char *query)
{
  *page = (struct status_page){ .commands = commands, .searching = true };
  term_writer_init(&page->html, commands->mem, LOOKUP_BYTES_MAX);
  search_init(&page->search, commands, query);
  put_head(page, query);
}

void
status_page_deinit(struct status_page *page)
{
  member_table_deinit(&page->members);
  search_deinit(&page->search);
  term_writer_deinit(&page->html);
}

bool
status_page_step(struct status_page *page)
{
  const struct commands *const commands = page->commands;
  if (page->searching) {
    page->searching = search_step(&page->search);
    if (!page->searching) {
      search_put(&page->search, &page->html);
      html_put(&page->html, "<main id=instances>\n");
    }
    return true;
  }
  if (page->instance < commands->instances_count) {
    const struct instance *const instance = commands->instances[page->instance];
    if (!member_table_step(&page->members, commands, instance)) {
      put_instance(page, instance);
      member_table_deinit(&page->members);
      page->instance++;
    }
    return true;
  }
  if (commands->instances_count == 0) {
    html_put(&page->html, "<p>holtd is starting; see its log.</p>\n");
  }
  html_put(&page->html,
           "</main>\n<footer class=dim>Lag counts the changes that a member "
           "has announced and this daemon has not received. "
           "<a href=metrics>Metrics</a> &middot; <a href=ready>Readiness</a>"
           "</footer>\n</html>\n");
  return false;
}

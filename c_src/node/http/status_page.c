/* SPDX-License-Identifier: Apache-2.0 */
#include "http/status_page.h"

#include "api/health.h"
#include "http/html.h"
#include "instance/singleton.h"

/* On a page with more cards, only those that need attention start open. */
#define OPEN_CARDS_MAX 4u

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
    "placeholder='Part of an entity id, name, group or map key'>"
    "<button>Search</button></form>\n",
    node, state, node, ready ? "good" : "bad", state, HOLT_VERSION, query);
}

static size_t
count_cards(const struct commands *commands)
{
  size_t cards = 0;
  for (size_t i = 0; i < commands->instances_count && cards <= OPEN_CARDS_MAX;
       i++) {
    const struct instance *const instance = commands->instances[i];
    cards += declared_of(commands, instance).main == instance ? 1 : 0;
  }
  return cards;
}

static void
put_nodes(struct status_page *page, const struct declared *declared)
{
  const size_t nodes = declared_nodes(declared);
  const size_t absent = member_table_absent(&page->members);
  html_put(&page->html, "<span class=dim>%zu %s", nodes,
           nodes == 1 ? "node" : "nodes");
  if (absent > 0) {
    html_put(&page->html, ", <span class=bad>%zu absent</span>", absent);
  }
  html_put(&page->html, "</span> ");
}

static void
put_content(struct term_writer *html, const struct declared *declared)
{
  if (declared->kind != DECLARED_SINGLETON) {
    html_put(html, "<span>%s: <b>%zu</b></span>",
             declared_words(declared)->content, instance_count(declared->main));
    return;
  }
  const struct singleton singleton = singleton_of(declared->main);
  if (singleton.pid.node.size > 0) {
    html_put(html, "<span>Runs on <b>%.*s</b></span>", (int)singleton.node.size,
             (const char *)singleton.node.bytes);
  } else {
    struct text summary = { .bytes = NULL };
    declared_summarize(declared, &summary);
    html_put(html, "<b class=warn>%s</b>", summary.bytes);
    text_deinit(&summary);
  }
}

static void
put_card(struct status_page *page)
{
  const struct declared *const declared = &page->members.declared;
  struct term_writer *const html = &page->html;
  const struct health health =
    health_of(page->commands, declared_worst_part(page->commands, declared));
  const bool is_open = page->cards <= OPEN_CARDS_MAX || !health.ready ||
                       page->members.not_running > 0;
  struct text name = { .bytes = NULL };
  declared_show_name(declared, &name);
  html_put(html,
           "<section><details data-name='%s'%s><summary><h2>%s</h2> "
           "<span>%s</span> <span class='badge %s'>%s</span> ",
           instance_name(declared->main), is_open ? " open" : "", name.bytes,
           declared_words(declared)->text, health.ready ? "good" : "bad",
           health.state);
  text_deinit(&name);
  put_nodes(page, declared);
  put_content(html, declared);
  html_put(html, "</summary>\n");
  if (!health.ready) {
    html_put(html, "<p class=bad>Not ready: %s.</p>\n", health.detail);
  }
  member_table_put(&page->members, html);
  html_put(html, "</details></section>\n");
}

/* Returns false once the card is written, or if the instance has none. */
static bool
step_card(struct status_page *page, const struct instance *instance)
{
  const struct declared declared = page->members.rows != NULL
                                     ? page->members.declared
                                     : declared_of(page->commands, instance);
  if (page->members.rows == NULL && declared.main != instance) {
    return false;
  }
  if (member_table_step(&page->members, &declared)) {
    return true;
  }
  put_card(page);
  member_table_deinit(&page->members);
  return false;
}

void
status_page_init(struct status_page *page, const struct commands *commands,
                 const char *query)
{
  *page = (struct status_page){ .commands = commands,
                                .searching = true,
                                .cards = count_cards(commands) };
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
    if (!step_card(page, commands->instances[page->instance])) {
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

/* SPDX-License-Identifier: Apache-2.0 */
#include "http/search.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "http/html.h"
#include "instance/child.h"

#define MATCHES_SHOWN 100u
#define KEY_BYTES_SHOWN 300u

/*--------------------------------------------------------------------
 * Result rows */

static void
put_key(struct term_writer *html, const struct text *key)
{
  size_t size = key->size < KEY_BYTES_SHOWN ? key->size : KEY_BYTES_SHOWN;
  while ((key->bytes[size] & 0xc0) == 0x80) {
    size++; /* Finish the UTF-8 character. */
  }
  html_put(html, "<td><code>%.*s</code>", (int)size, key->bytes);
  if (size < key->size) {
    html_put(html, "<span class=dim>&hellip; (%zu more bytes)</span>",
             key->size - size);
  }
}

/* As the process's own node prints it. */
static void
put_process(struct term_writer *html, const struct term_pid *pid)
{
  char text[32];
  (void)snprintf(text, sizeof text, "<0.%u.%u>", pid->id, pid->serial);
  html_put(html, "<td>%.*s<td><code>%s</code>", (int)pid->node.size,
           (const char *)pid->node.bytes, text);
}

static void
put_child(struct term_writer *html, const struct holt_child *child)
{
  struct term_slice term;
  struct term_pid pid;
  const char *const state = child_state(child, &term);
  if (term.size > 0 && term_is_pid(term, &pid)) {
    put_process(html, &pid);
  } else if (child->member != NULL) {
    html_put(html, "<td>%.*s<td class=warn>%s", child->member->node_size,
             (const char *)child->member->node, state);
  } else {
    html_put(html, "<td><td class=warn>%s", state);
  }
}

static void
put_group_node(void *user, const struct holt_member *member, bool own,
               size_t count)
{
  (void)own;
  html_put(user, "<div>%.*s (%zu)</div>", member->node_size,
           (const char *)member->node, count);
}

static void
put_location(struct term_writer *html, const struct instance *instance,
             const struct holt_view *view)
{
  const struct holt_replica *const replica = instance_replica(instance);
  if (instance_kind(instance) == INSTANCE_CHILDREN) {
    struct holt_child child;
    holt_child_of_view(replica, view, &child);
    put_child(html, &child);
  } else if (instance_kind(instance) == INSTANCE_MAP) {
    html_put(html, "<td class=dim>map entry<td class=dim>&ndash;");
  } else if (instance_is_unique(instance)) {
    const struct term_pid pid = view_pid(view);
    put_process(html, &pid);
  } else {
    html_put(html, "<td>");
    holt_replica_spread(replica, view->key, view->key_size, put_group_node,
                        html);
    html_put(
      html, "<td>%zu in all",
      holt_replica_count_key(replica, view->key, view->key_size, NULL, 0));
  }
}

/*--------------------------------------------------------------------
 * Matching */

static void
normalize(struct text *text)
{
  size_t size = 0;
  for (size_t i = 0; i < text->size; i++) {
    if (text->bytes[i] != ' ') {
      text->bytes[size++] = (char)tolower((unsigned char)text->bytes[i]);
    }
  }
  text->size = size;
  text_puts(text, ""); /* Terminates it. */
}

static void
spell(struct text *text, const struct holt_view *view, bool elixir)
{
  struct holt_etf_reader reader =
    term_reader(term_slice(view->key, view->key_size));
  text->size = 0;
  (void)syntax_show(&reader, elixir ? SYNTAX_ELIXIR : SYNTAX_ERLANG, text);
}

/* Records the key if it matches in this spelling. */
static bool
try_spelling(struct search *search, const struct instance *instance,
             const struct holt_view *view, bool elixir)
{
  struct text *const key = &search->scratch;
  spell(key, view, elixir);
  normalize(key);
  const char *const at = strstr(key->bytes, search->query.bytes);
  if (at == NULL) {
    return false;
  }
  /* An exact match may leave out the quoting of a string or an atom. */
  const char *const rest = at + search->query.size;
  const bool exact = key->bytes + strspn(key->bytes, ":<\"'") >= at &&
                     rest[strspn(rest, ">\"'")] == '\0';
  struct search_matches *const matches =
    exact ? &search->exact : &search->partial;
  search->found++;
  if (matches->shown < MATCHES_SHOWN) {
    matches->shown++;
    spell(key, view, elixir);
    html_put(&matches->rows, "<tr>");
    put_key(&matches->rows, key);
    key->size = 0;
    declared_show_name(&search->declared, key);
    html_put(&matches->rows, "<td>%s", key->bytes);
    put_location(&matches->rows, instance, view);
    html_put(&matches->rows, "</tr>\n");
  }
  return true;
}

/* An entity's state is under an encoded key, and a running process of a names
 * instance is found by its name. */
static bool
is_internal(const struct search *search, const struct instance *instance,
            const struct holt_view *view)
{
  const struct declared *const declared = &search->declared;
  struct holt_view name;
  if (instance == declared->main) {
    return false;
  }
  if (instance == declared->supervisor) {
    return holt_replica_find(instance_replica(declared->main), view->key,
                             view->key_size, &name);
  }
  return instance == declared->states;
}

static bool
visit_key(void *user, const struct holt_view *view)
{
  struct search *const search = user;
  const struct instance *const instance =
    search->commands->instances[search->instance];
  /* Prefer the language that the instance's name suggests. */
  const bool elixir = strncmp(instance_name(instance), "Elixir.", 7) == 0;
  if (!is_internal(search, instance, view) &&
      !try_spelling(search, instance, view, elixir)) {
    (void)try_spelling(search, instance, view, !elixir);
  }
  return true;
}

bool
search_step(struct search *search)
{
  if (search->query.size == 0 ||
      search->instance >= search->commands->instances_count) {
    return false;
  }
  const struct instance *const instance =
    search->commands->instances[search->instance];
  const struct holt_replica *const replica = instance_replica(instance);
  if (search->scanned != instance) {
    search->scanned = instance;
    search->declared = declared_of(search->commands, instance);
  }
  search->cursor =
    instance_kind(instance) == INSTANCE_NAMES
      ? holt_replica_scan(replica, search->cursor, visit_key, search)
      : holt_map_scan(replica, search->cursor, visit_key, search);
  search->instance += search->cursor == 0 ? 1 : 0;
  return true;
}

void
search_init(struct search *search, const struct commands *commands,
            const char *query)
{
  *search = (struct search){ .commands = commands };
  term_writer_init(&search->exact.rows, commands->mem, LOOKUP_BYTES_MAX);
  term_writer_init(&search->partial.rows, commands->mem, LOOKUP_BYTES_MAX);
  text_puts(&search->query, query);
  normalize(&search->query);
}

void
search_deinit(struct search *search)
{
  term_writer_deinit(&search->exact.rows);
  term_writer_deinit(&search->partial.rows);
  text_deinit(&search->query);
  text_deinit(&search->scratch);
}

static void
put_matches(struct term_writer *html, const struct search_matches *matches)
{
  if (matches->rows.error != 0) {
    html->error = matches->rows.error;
  } else if (matches->shown > 0) {
    term_put_slice(html, term_writer_slice(&matches->rows));
  }
}

void
search_put(const struct search *search, struct term_writer *html)
{
  if (search->query.size == 0) {
    return;
  }
  const size_t shown = search->exact.shown + search->partial.shown;
  html_put(html, "<section id=results><header><h2>%zu %s</h2> ", search->found,
           search->found == 1 ? "match" : "matches");
  if (shown < search->found) {
    html_put(html, "<span class=dim>showing %zu</span> ", shown);
  }
  html_put(html, "<a href='./'>Clear</a></header>\n");
  if (shown > 0) {
    html_put(html, "<table><thead><tr><th>Key<th>Instance<th>Node<th>Process"
                   "<tbody>");
    put_matches(html, &search->exact);
    put_matches(html, &search->partial);
    html_put(html, "</table>");
  }
  html_put(html, "</section>\n");
}

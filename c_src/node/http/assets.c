/* SPDX-License-Identifier: Apache-2.0 */
#include "http/assets.h"

#include <string.h>

static const char style[] =
  ":root { color-scheme: light dark; --page: #f5f6f8; --card: #fff;\n"
  "  --text: #1c2330; --dim: #5b6575; --line: #dfe3e9; --accent: #2759c4;\n"
  "  --good: #15703a; --warn: #8a5a00; --bad: #bb2124 }\n"
  "@media (prefers-color-scheme: dark) {\n"
  "  :root { --page: #12161d; --card: #1b212b; --text: #e4e8ee;\n"
  "    --dim: #9aa5b5; --line: #303947; --accent: #86adff;\n"
  "    --good: #62d08b; --warn: #e8b64c; --bad: #ff8c8c } }\n"
  "body { max-width: 64rem; margin: auto; padding: 1.5rem 1rem;\n"
  "  font: 15px/1.45 system-ui, sans-serif; background: var(--page);\n"
  "  color: var(--text) }\n"
  "header { display: flex; flex-wrap: wrap; gap: .3rem .75rem;\n"
  "  align-items: center }\n"
  "header > :last-child { margin-left: auto }\n"
  "h1, h2, p { margin: 0; overflow-wrap: anywhere }\n"
  "h1 { font-size: 1.4rem }\n"
  "h2 { font-size: 1.05rem }\n"
  "a { color: var(--accent) }\n"
  "form { display: flex; gap: .5rem; margin: 1rem 0 }\n"
  "input, button { font: inherit; padding: .5rem 1rem; border-radius: 6px;\n"
  "  border: 1px solid var(--line); background: var(--card) }\n"
  "input { flex: 1; min-width: 0 }\n"
  "button { background: var(--accent); color: var(--card); border: 0 }\n"
  "section { margin: 1rem 0; background: var(--card); overflow-x: auto;\n"
  "  border: 1px solid var(--line); border-radius: 8px }\n"
  "main section { margin: .5rem 0 }\n"
  "summary { display: grid; gap: .75rem; align-items: center; cursor: "
  "pointer;\n"
  "  grid-template-columns: 0 3fr 8rem 7.5rem 6rem 4fr; min-width: 46rem;\n"
  "  padding: .5rem 1rem; box-sizing: border-box }\n"
  "summary::before { content: '\\203a'; margin-left: -.2rem }\n"
  "details[open] > summary::before { rotate: 90deg; width: max-content }\n"
  "summary .badge { justify-self: start }\n"
  "summary > :last-child { text-align: right; overflow-wrap: anywhere }\n"
  "section header { padding: .75rem 1rem }\n"
  "section p { padding: 0 1rem .75rem }\n"
  "table { width: 100%; min-width: 42rem; border-collapse: collapse;\n"
  "  table-layout: fixed; font-variant-numeric: tabular-nums }\n"
  "th, td { padding: .4rem 1rem; text-align: left; vertical-align: top;\n"
  "  border-top: 1px solid var(--line); overflow-wrap: anywhere }\n"
  "th { font-size: .8rem; color: var(--dim) }\n"
  "th:first-child { width: 30% }\n"
  "code { font: .85rem ui-monospace, monospace; white-space: pre-wrap }\n"
  "footer { font-size: .85rem }\n"
  ".number { text-align: right }\n"
  ".dim { color: var(--dim) }\n"
  ".good { color: var(--good) }\n"
  ".warn { color: var(--warn) }\n"
  ".bad { color: var(--bad) }\n"
  ".badge { padding: 0 .6rem; border: 1px solid; border-radius: 1rem;\n"
  "  font-size: .8rem; font-weight: 600 }\n"
  "#offline { margin-bottom: 1rem; padding: .6rem 1rem; border-radius: 6px;\n"
  "  background: var(--bad); color: var(--card) }\n"
  "#offline:not([hidden]) ~ * { filter: grayscale(1); opacity: .6 }\n";

/* Keeps the page current, and cards as the user has opened or closed them.
 * Everything else works without scripts. */
static const char script[] =
  "const chosen = new Map();\n"
  "document.addEventListener('click', event => {\n"
  "  const card = event.target.closest('summary')?.parentElement;\n"
  "  if (card) chosen.set(card.dataset.name, !card.open);\n"
  "});\n"
  "async function refresh() {\n"
  "  const signal = AbortSignal.timeout(5000);\n"
  "  const html = await (await fetch('./', { signal })).text();\n"
  "  const page = new DOMParser().parseFromString(html, 'text/html');\n"
  "  for (const card of page.querySelectorAll('details')) {\n"
  "    card.open = chosen.get(card.dataset.name) ?? card.open;\n"
  "  }\n"
  "  for (const id of ['summary', 'instances']) {\n"
  "    const shown = document.getElementById(id);\n"
  "    const fresh = page.getElementById(id);\n"
  "    if (shown.innerHTML !== fresh.innerHTML) shown.replaceWith(fresh);\n"
  "  }\n"
  "  document.title = page.title;\n"
  "}\n"
  "async function poll() {\n"
  "  if (!document.hidden) {\n"
  "    const ok = await refresh().then(() => true, () => false);\n"
  "    document.getElementById('offline').hidden = ok;\n"
  "  }\n"
  "  setTimeout(poll, 2000);\n"
  "}\n"
  "setTimeout(poll, 2000);\n";

const struct asset *
asset_find(const char *path)
{
  static const struct asset assets[] = {
    { "/status.css", "text/css", style },
    { "/status.js", "text/javascript", script },
  };
  for (size_t i = 0; i < sizeof assets / sizeof assets[0]; i++) {
    if (strcmp(path, assets[i].path) == 0) {
      return &assets[i];
    }
  }
  return NULL;
}

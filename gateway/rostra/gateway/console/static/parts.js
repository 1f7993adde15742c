// UI components that many pages share: health icons, paginated tables, filters, ACL notices and copy buttons.

import { h } from "./dom.js";
import { toSettings } from "./routes.js";
import { agent, apiAddress, token, withQuery } from "./server.js";
import { rowKey, ROWS } from "./streams.js";
import { now } from "./times.js";
import { hasWords, language, number, t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {import("./dom.js").Child} Child */

/**
 * Shows the icon of a health state. The stylesheet draws it, because hundreds of small images cost a browser several megabytes.
 * @param {string} state
 */
export const mark = (state) => h("i", { class: `mark ${state || "none"}`, "aria-hidden": "true" });

/** Shows the icon of a health state with a label. @param {string} state @param {string} [word] */
export const badge = (state, word) => h("span", { class: `state ${state}` }, mark(state), " ", word ?? t(`state.${state || "none"}`));

/** Returns a text such as "3 passing". @param {Page} page @param {string} state @param {number} count */
export const countIn = (page, state, count) => `${number(count)} ${t(`state.${state === "passing" && page.isUnsure ? "unknown" : state}`)}`;

/**
 * Shows the state of a service or an instance. In maintenance, the label also says whether a check is critical.
 * @param {string} state @param {boolean} isFailing
 */
export const healthBadge = (state, isFailing) =>
  badge(state, state === "maintenance" && isFailing ? t("state.maintenance_failing") : undefined);

/**
 * Shows how many instances of a failing service are in maintenance, which the state of the service does not say.
 * @param {string} state The state of the service. @param {number} count
 */
export const alsoInMaintenance = (state, count) =>
  state !== "maintenance" && count > 0 && h("div", null, badge("maintenance", t("state.in_maintenance", { count })));

/**
 * A table column. On narrow screens, `narrow: false` hides it, and `narrow: "under"` puts it below the row's other cells. The table then
 * has no header, so `named` puts the title before a value that would be unclear without it.
 * @typedef {{title: string, cell: (row: any) => Child, class?: string, narrow?: boolean | "under", named?: boolean}} Column
 */

/**
 * Shows the rows of the page's list as a table. Rows keep their order while the pointer or the focus is in the table.
 * @param {Page} page
 * @param {Column[]} columns
 * @param {{label: string, empty?: Child, keyOf?: (row: any) => string}} options
 */
export function list(page, columns, { label, empty, keyOf }) {
  const key = keyOf ?? rowKey(page.list);
  const { rows, moved } = stableOrder(page, page.data.rows, key);
  if (!rows.length) return h("div", { class: "empty" }, empty ?? t("list.all"));
  return [
    moved > 0 && h("button", { class: "moved", onclick: () => sortAgain(page) }, t("list.moved", { count: moved })),
    table(columns, rowsToDraw(page, rows), key, {
      label,
      onpointerenter: () => (page.state.hold = true),
      onpointerleave: () => release(page),
    }),
    pagination(page),
  ];
}

/**
 * The rendered `<tr>` of each row object, so that an update renders only the rows that changed.
 * @type {WeakMap<any, {columns: Column[], tick: number, line: any}>}
 */
const rowCache = new WeakMap();
const FIRST_ROWS = 20;
/** The rows to add in each frame. Larger steps need fewer frames, and the browser lays out all rows again in each. */
const ROWS_PER_FRAME = 40;
/** How long a rendered row is cached. Rows show elapsed times, so they must be refreshed. */
const ROW_CACHE_MS = 5000;

/**
 * Shows a table. Rows are cached while `columns` is the same array, so the cells of a reused array must depend only on the row.
 * @param {Column[]} columns @param {any[]} rows @param {(row: any) => string} keyOf @param {Record<string, any>} [options]
 */
export function table(columns, rows, keyOf, { label, ...props } = {}) {
  const classOf = (/** @type {Column} */ column) =>
    [column.class, column.narrow === false && "wide-only", column.narrow === "under" && "under"].filter(Boolean).join(" ") || null;
  const stacks = columns.some((column) => column.narrow === "under");
  const tick = Math.floor(now() / ROW_CACHE_MS);
  const renderRow = (/** @type {any} */ row) => {
    let cached = rowCache.get(row);
    if (cached?.columns !== columns || cached.tick !== tick) {
      const cells = columns.map((column) =>
        h("td", { class: classOf(column), "data-title": column.named && column.title }, column.cell(row))
      );
      rowCache.set(row, cached = { columns, tick, line: h("tr", { key: keyOf(row) }, cells) });
    }
    return cached.line;
  };
  return h(
    "table",
    { key: `table ${label}`, "aria-label": label, class: stacks ? "stacks" : null, ...props },
    h("thead", null, h("tr", null, columns.map((column) => h("th", { scope: "col", class: classOf(column) }, column.title)))),
    h("tbody", null, rows.map(renderRow)),
  );
}

/**
 * Returns the rows to draw in this frame. The first rows are drawn immediately and the rest in later frames, so that no browser task takes
 * long.
 * @param {Page} page @param {any[]} rows
 */
export function rowsToDraw(page, rows) {
  const state = page.state;
  if (state.drawn_for !== page.listRequest) Object.assign(state, { drawn_for: page.listRequest, drawn_rows: 0 });
  if (state.drawn_rows < rows.length) state.drawn_rows += state.drawn_rows ? ROWS_PER_FRAME : FIRST_ROWS;
  if (state.drawn_rows < rows.length) page.updateNextFrame();
  return rows.slice(0, state.drawn_rows);
}

/**
 * Returns the rows, in their current order on screen if the user is reading them. `moved` counts the rows that are out of order as a
 * result.
 * @param {Page} page @param {any[]} rows @param {(row: any) => string} keyOf
 */
function stableOrder(page, rows, keyOf) {
  const state = page.state;
  const keepsOrder = state.hold || document.activeElement?.closest("tbody");
  if (!keepsOrder || !state.order || state.order_for !== page.listRequest) {
    state.order = rows.map(keyOf);
    state.order_for = page.listRequest;
    return { rows, moved: 0 };
  }
  const byKey = new Map(rows.map((row) => [keyOf(row), row]));
  const kept = state.order.filter((/** @type {string} */ key) => byKey.has(key));
  const added = rows.map(keyOf).filter((key) => !state.order.includes(key));
  const order = [...kept, ...added];
  const moved = order.filter((key, at) => keyOf(rows[at]) !== key).length;
  return { rows: order.map((key) => byKey.get(key)), moved };
}

/** @param {Page} page */
function release(page) {
  page.state.hold = false;
  page.update();
}

/** @param {Page} page */
function sortAgain(page) {
  page.state.order = null;
  page.update();
}

/** Shows the range of visible rows, and the pagination buttons. @param {Page} page */
function pagination(page) {
  const { total, matching = total, next, rows } = page.data;
  const before = Number(page.route.query.get("before") ?? 0);
  return h(
    "p",
    { class: "foot" },
    t("list.range", { first: before + 1, last: before + rows.length, total: matching }),
    " ",
    before > 0 && h("button", { onclick: () => page.setQuery({ after: "", before: "" }) }, t("list.first")),
    " ",
    next && h("button", { onclick: () => page.setQuery({ after: next, before: before + rows.length }) }, t("list.next", { count: ROWS })),
  );
}

/**
 * Shows the filter fields above a list. Each field is a query parameter in the URL.
 * @param {Page} page
 * @param {{search: string, states?: readonly string[], sorts?: string[], more?: Child}} options
 */
export function filters(page, { search, states = [], sorts = [], more }) {
  const value = (/** @type {string} */ name) => page.route.query.get(name) ?? "";
  const setParameter = (/** @type {string} */ name) => (/** @type {any} */ event) =>
    page.setQuery({ [name]: event.target.value, after: "", before: "" });
  const sort = sorts.length > 0 &&
    select(null, value("sort"), sorts.map((name, at) => [at ? name : "", t(`list.sort_${name}`)]), setParameter("sort"));
  return h(
    "form",
    { class: "filters", role: "search", onsubmit: (/** @type {Event} */ event) => event.preventDefault() },
    h("input", { type: "search", name: "q", value: value("q"), placeholder: search, "aria-label": search, oninput: setParameter("q") }),
    states.length > 0 && stateButtons(page, states),
    sort,
    more,
  );
}

/** Shows a filter button for each state, with the number of rows in that state. @param {Page} page @param {readonly string[]} states */
function stateButtons(page, states) {
  const { counts, total } = page.data;
  const chosen = page.route.query.get("state") ?? "";
  const choice = (/** @type {string} */ state, /** @type {Child[]} */ ...words) =>
    h(
      "button",
      { type: "button", "aria-pressed": String(state === chosen), onclick: () => page.setQuery({ state, after: "", before: "" }) },
      words,
    );
  return h(
    "span",
    { class: "choices", role: "group", "aria-label": t("list.state") },
    choice("", t("list.every", { count: total })),
    states.filter((state) => counts[state] || state === chosen).map((state) =>
      choice(state, mark(state), " ", countIn(page, state, counts[state]))
    ),
  );
}

/**
 * Shows a dropdown. `emptyLabel` is the label of an additional first option with an empty value, or null for none.
 * @param {string | null} emptyLabel @param {string} chosen @param {[value: string, words: string][]} options @param {(event: Event) => void} onchange @param {string} [label]
 */
export function select(emptyLabel, chosen, options, onchange, label) {
  const all = emptyLabel === null ? options : [["", emptyLabel], ...options];
  return h(
    "select",
    { onchange, value: chosen, "aria-label": label ?? emptyLabel ?? t("list.sort") },
    all.map(([value, words]) => h("option", { value }, words)),
  );
}

/**
 * Whether ACLs may have hidden entries of one of these resources from a response. Without `resources`, any resource counts.
 * @param {any} response @param {...string} resources
 */
export const hides = (response, ...resources) =>
  (response?.hidden ?? []).some((/** @type {string} */ resource) => !resources.length || resources.includes(resource));

/** Returns a notice that ACLs may have hidden entries from a response, or false if nothing is hidden. @param {any} response */
export function hiddenNotice(response) {
  if (!hides(response)) return false;
  const kinds = new Intl.ListFormat(language).format(response.hidden.map((/** @type {string} */ resource) => t(`hidden.${resource}`)));
  return withoutToken() || h("p", { class: "notice" }, t("hidden.notice", { kinds }));
}

/**
 * Returns the text for an empty result: the given text, or a different one if ACLs may have hidden entries.
 * @param {any} response @param {string} words
 */
export const nothingIn = (response, words) => (hides(response) ? t("hidden.nothing") : words);

/** Returns a notice that no token was entered, or false if one was entered or none is needed. */
export const withoutToken = () =>
  agent.acl && !token.get() &&
  h("p", { class: "notice" }, t("access.no_token"), " ", h("a", { href: toSettings() }, t("access.enter_token")));

const CLUSTER_POLL_INTERVAL_S = 5;

/** Polls the state of the cluster, for the header and for pages. @param {Page} page */
export const loadCluster = (page) =>
  page.load(withQuery("/v1/console/cluster", { dc: page.route.dc }), { every_s: CLUSTER_POLL_INTERVAL_S, eager: true });

/** Returns a short description of the cluster's state. @param {any} cluster */
export function clusterWords(cluster) {
  if (cluster.state === "critical") return t(cluster.from_leader ? "cluster.too_few_well" : "cluster.no_leader");
  if (cluster.state === "unknown") return t(cluster.link ? "links.linked" : "cluster.unknown");
  if (cluster.state === "warning" && (cluster.can_lose || !cluster.from_leader)) return t("cluster.not_well");
  return cluster.can_lose ? t("cluster.may_lose", { count: cluster.can_lose }) : t("cluster.may_lose_none");
}

export const SELF = "/v1/acl/token/self";

/** Returns the display name of a token. @param {any} record */
export const tokenName = (record) => record.Name || record.Description || record.AccessorID;

export const STATUS = "/v1/console/status";
const STATUS_POLL_INTERVAL_S = 10;

/** Polls the status of the node that serves the console. @param {Page} page */
export const loadStatus = (page) => page.load(STATUS, { every_s: STATUS_POLL_INTERVAL_S });

/** The health icon for each process state. @type {Record<string, string>} */
export const PROCESS_MARKS = { running: "passing", waiting: "warning", stopped: "critical", down: "critical" };

/** Returns the title of a status result (an item of the server's `verdicts`). @param {{subject: string}} verdict */
export const subjectOf = ({ subject }) => (hasWords(`status.${subject}`) ? t(`status.${subject}`) : subject);

const REGISTER = "rostra services register -name=web -port=8080";

/** Shows how to register a first service, for an empty catalog. @param {any} response */
export const firstService = (response) =>
  hides(response, "service", "node")
    ? h("p", { class: "empty" }, t("hidden.nothing"))
    : h("div", { class: "empty" }, h("p", null, t("services.none")), h("pre", null, REGISTER));

/**
 * Returns a button that copies the text. If the clipboard is unavailable, the text is shown selected for manual copying.
 * @param {Page} page @param {string} words @param {string} text
 */
export function copy(page, words, text) {
  const done = page.state.copied === text;
  async function run() {
    try {
      await navigator.clipboard.writeText(text);
      page.state.copied = text;
    } catch {
      page.state.manual_copy = text;
    }
    page.update();
  }
  if (page.state.manual_copy === text) {
    const choose = (/** @type {any} */ event) => event.target.select();
    return h(
      "label",
      { class: "by-hand" },
      t("copy.by_hand"),
      h("textarea", { readonly: true, value: text, rows: 2, onfocus: choose, focus: true }),
    );
  }
  return h("button", { class: "copy", onclick: run }, done ? t("copy.done") : words);
}

/**
 * Returns the curl command for a request. It refers to the token by an environment variable, and never contains the secret.
 * @param {string} path @param {{method?: string, body?: string}} [options]
 */
export function curl(path, { method = "GET", body } = {}) {
  return [
    "curl",
    method !== "GET" && `-X ${method}`,
    token.get() && '-H "X-Consul-Token: $CONSUL_HTTP_TOKEN"',
    body !== undefined && `--data-raw ${quoted(body)}`,
    quoted(apiAddress(path).href),
  ]
    .filter(Boolean)
    .join(" ");
}

/** Quotes a text as one shell word. @param {string} text */
export const quoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;

/** Returns the flag that sends a command to the page's datacenter, or "" for the agent's own. @param {Page} page */
export const datacenterFlag = ({ route: { dc } }) => (dc === agent.datacenter ? "" : ` -datacenter=${quoted(dc)}`);

const ANNOUNCE_INTERVAL_MS = 10_000;

/** Announces changes in the number of critical entries to screen readers, at most once in ten seconds. @param {Page} page */
export function announcement(page) {
  const critical = (page.data?.counts ?? page.data?.services)?.critical ?? 0;
  const announced = page.state.announced ??= { critical, text: "", time_ms: 0 };
  const more = critical - announced.critical;
  if (more && Date.now() - announced.time_ms >= ANNOUNCE_INTERVAL_MS) {
    const text = t(more > 0 ? "news.more" : "news.fewer", { count: Math.abs(more) });
    page.state.announced = { critical, text, time_ms: Date.now() };
  }
  return h("p", { key: "news", class: "unseen", role: "status" }, page.state.announced.text);
}

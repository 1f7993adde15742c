// The Locks page: shows which session holds each lock and since when, and lets the user destroy sessions.

import { explain } from "../app.js";
import { change, Conflict, review } from "../dialogs.js";
import { h } from "../dom.js";
import { copy, curl, filters, hides, list, nothingIn, table } from "../parts.js";
import { mayWrite } from "../permissions.js";
import { toKey, toNode } from "../routes.js";
import { agent, get, withQuery, write } from "../server.js";
import { duration, since } from "../times.js";
import { t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

const PAGE_SIZE = 1000;
const SHOWN_LOCKS = 30;

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.locks"),
  source: ({ query }) => ({ list: "locks", parameters: { q: query.get("q"), after: query.get("after") } }),
  view(page) {
    const columns = [
      { title: t("locks.key"), class: "name", cell: (/** @type {any} */ row) => h("a", { href: toKey(row.key) }, row.key) },
      { title: t("locks.holder"), narrow: /** @type {const} */ ("under"), named: true, cell: (/** @type {any} */ row) => holder(row) },
      { title: t("locks.since"), class: "number", cell: (/** @type {any} */ row) => since(row.since_ms) },
      {
        title: t("locks.ends"),
        narrow: /** @type {const} */ ("under"),
        named: true,
        cell: (/** @type {any} */ row) => h("span", { class: "quiet" }, releaseConditions(row)),
      },
      ...actionColumn(page, t("locks.release"), (row) => release(page, row)),
    ];
    return [
      filters(page, { search: t("locks.search") }),
      list(page, columns, { label: t("nav.locks"), empty: empty(page) }),
      copy(page, t("copy.curl"), curl(`/v1/console/${page.listRequest}`)),
      idleSection(page),
    ];
  },
};

/**
 * Returns a list with one column, which has a button for each session that the token may destroy. The list is empty if the console is
 * read-only.
 * @param {Page} page @param {string} label @param {(row: any) => void} action
 */
function actionColumn(page, label, action) {
  const cell = (/** @type {any} */ row) => {
    const node = row.node ?? row.Node; // empty if the token may not even read the session
    return !!node && mayWrite(page, "session", node) && change(label, () => action(row));
  };
  return agent.read_only ? [] : [{ title: t("locks.actions"), class: "tight", cell }];
}

/** Shows the name and node of a session. @param {{name: string, session: string, node: string}} lock */
function holder({ name, session, node }) {
  if (!node) return h("span", { class: "quiet", title: session }, t("locks.hidden"));
  return [h("b", { title: session }, name || t("locks.no_name")), ` ${t("locks.on")} `, h("a", { href: toNode(node) }, node)];
}

/** Describes the events that would release the lock. @param {{node: string, ttl_ms: number, checks: string[], deletes: boolean}} lock */
function releaseConditions({ node, ttl_ms, checks, deletes }) {
  if (!node) return t("state.unknown");
  const others = checks.filter((check) => check !== "serfHealth");
  const causes = [
    others.length < checks.length && t("locks.node_fails", { node }),
    others.length > 0 && t("locks.check_fails", { checks: others.join(", ") }),
    ttl_ms > 0 && t("locks.no_renewal", { time: duration(ttl_ms) }),
  ].filter(Boolean);
  return [causes.join(t("locks.or")) || t("locks.never"), deletes && t("locks.deletes")];
}

/** @param {Page} page */
function empty(page) {
  const text = page.route.query.get("q");
  if (!text && hides(page.data, "key")) return h("p", null, t("hidden.nothing"));
  if (!text) return [h("p", null, t("locks.none")), h("pre", null, "rostra lock jobs/leader ./job.sh")];
  return [
    h("p", null, nothingIn(page.data, t("locks.no_match", { text }))),
    h("button", { onclick: () => page.setQuery({ q: "", after: "" }) }, t("list.all")),
  ];
}

/**
 * Fetches all matching locks, across all pages of the list.
 * @param {string} datacenter @param {string} [text] @param {AbortSignal} [signal]
 */
async function allLocks(datacenter, text = "", signal) {
  /** @type {any[]} */
  const rows = [];
  let after = "";
  do {
    const response = await get(withQuery("/v1/console/locks", { dc: datacenter, q: text, after, limit: PAGE_SIZE }), signal);
    rows.push(...response.rows);
    after = response.next;
  } while (after);
  return rows;
}

/** Fetches the locks that a session currently holds. @param {Page} page @param {string} session @param {string} node */
const heldBy = async (page, session, node) => (await allLocks(page.route.dc, node)).filter((lock) => lock.session === session);

/** @param {Page} page @param {any} lock */
async function release(page, { key, session, name, node }) {
  const locks = await heldBy(page, session, node);
  await destroySession(page, { ID: session, Name: name, Node: node }, locks.length ? locks : [{ key, deletes: false }]);
}

/** @param {Page} page @param {{ID: string, Name: string, Node: string}} session @param {{key: string, deletes: boolean}[]} locks */
async function destroySession(page, { ID, Name, Node }, locks) {
  const { dc } = page.route;
  const path = withQuery(`/v1/session/destroy/${ID}`, { dc: dc === agent.datacenter ? "" : dc });
  const keys = locks.slice(0, SHOWN_LOCKS).map(({ key }) => h("li", null, key));
  const mayHoldMore = hides(page.data, "key");
  const done = await review(page, {
    title: t("locks.end_title", { name: Name || ID, node: Node }),
    changes: [
      (locks.length > 0 || !mayHoldMore) && h(
        "p",
        null,
        t(!locks.length ? "locks.end_none" : locks[0].deletes ? "locks.end_deletes" : "locks.end_releases", { count: locks.length }),
      ),
      h("ul", { class: "code" }, keys, locks.length > SHOWN_LOCKS && h("li", null, "…")),
      mayHoldMore && h("p", null, t("locks.end_hidden")),
      locks.length > 0 && h("p", { class: "quiet" }, t("locks.holder_goes_on")),
    ],
    command: curl(path, { method: "PUT" }),
    action: locks.length ? t("locks.release_count", { count: locks.length }) : t("locks.end"),
    danger: true,
    write: async () => {
      const found = await get(withQuery(`/v1/session/info/${ID}`, { dc }));
      if (!found?.length) throw new Conflict(t("locks.gone"));
      const reviewed = new Set(locks.map(({ key }) => key));
      if ((await heldBy(page, ID, Node)).some(({ key }) => !reviewed.has(key))) throw new Conflict();
      await write("PUT", path);
    },
  });
  if (done) page.forget();
}

/** Shows a collapsed section with the sessions that hold no lock. @param {Page} page */
function idleSection(page) {
  const { dc } = page.route;
  const ontoggle = (/** @type {any} */ event) => {
    page.state.open = event.target.open;
    page.forget("idle");
  };
  return h(
    "details",
    { ontoggle },
    h("summary", null, t(hides(page.data, "key") ? "locks.idle_visible" : "locks.idle")),
    page.state.open && idleTable(page, dc),
  );
}

/** @param {Page} page @param {string} dc */
function idleTable(page, dc) {
  const { response, failure } = page.load("idle", { by: (_, signal) => idleSessions(dc, signal) });
  if (!response) return h("p", null, failure ? explain(failure) : t("live.loading"));
  if (!response.length) return h("p", { class: "quiet" }, t(hides(page.data, "session") ? "hidden.nothing" : "locks.no_idle"));
  const columns = [
    { title: t("locks.session"), cell: (/** @type {any} */ row) => holder({ name: row.Name, session: row.ID, node: row.Node }) },
    { title: "ID", narrow: false, cell: (/** @type {any} */ row) => h("span", { class: "code" }, row.ID) },
    ...actionColumn(page, t("locks.end_session"), async (row) => destroySession(page, row, await heldBy(page, row.ID, row.Node))),
  ];
  return table(columns, response, (row) => row.ID, { label: t("locks.idle") });
}

/** @param {string} datacenter @param {AbortSignal} [signal] */
async function idleSessions(datacenter, signal) {
  const [all, locks] = await Promise.all([
    get(withQuery("/v1/session/list", { dc: datacenter }), signal),
    allLocks(datacenter, "", signal),
  ]);
  const busy = new Set(locks.map(({ session }) => session));
  return all.filter((/** @type {any} */ session) => !busy.has(session.ID));
}

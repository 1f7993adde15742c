// The Nodes page: lists all nodes, by default with the failed ones first.

import { h } from "../dom.js";
import { STATES } from "../health.js";
import { badge, copy, curl, filters, hides, list } from "../parts.js";
import { replicas } from "../replicas.js";
import { toNode } from "../routes.js";
import { since } from "../times.js";
import { number, t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.nodes"),
  source: ({ query }) => ({
    list: "nodes",
    parameters: Object.fromEntries(["q", "state", "sort", "after"].map((name) => [name, query.get(name)])),
  }),
  view: (page) => [
    filters(page, {
      search: t("nodes.search"),
      states: STATES,
      sorts: ["worst", "name", "latest"],
    }),
    list(page, COLUMNS, { label: t("nav.nodes"), empty: noMatch(page) }),
    copy(page, t("copy.curl"), curl(`/v1/console/${page.listRequest}`)),
    replicas(page),
  ],
};

/**
 * Shows a node's state. A failed node is unreachable, so it is labelled as failed regardless of its last check results. A node that has
 * stopped during maintenance has both labels.
 * @param {any} node
 */
export function nodeBadge({ state, failed }) {
  if (!failed) return badge(state);
  return state === "maintenance" ? badge(state, t("state.maintenance_failed")) : badge(state, t("state.failed"));
}

/** @type {import("../parts.js").Column[]} */
const COLUMNS = [
  { title: t("services.state"), class: "tight", cell: (row) => nodeBadge(row) },
  { title: t("service.node"), class: "name", cell: (row) => h("a", { href: toNode(row.name) }, row.name) },
  { title: t("service.address"), class: "medium", cell: (row) => row.address },
  { title: t("nodes.instances"), class: "number", narrow: false, cell: (row) => number(row.instances) },
  { title: t("services.since"), class: "number", named: true, cell: (row) => since(row.since_ms) },
  { title: t("services.reason"), class: "why", narrow: "under", cell: (row) => row.reason },
  { title: t("nodes.agent"), class: "medium", narrow: false, cell: nodeAgent },
];

/** @param {any} node */
export function nodeAgent({ kind, version }) {
  return kind ? [t(`nodes.${kind}`), " ", h("span", { class: "quiet" }, version)] : t("nodes.no_agent");
}

/** @param {Page} page */
const noMatch = (page) => [
  h("p", null, t(hides(page.data, "node") ? "hidden.nothing" : "nodes.no_match")),
  h("button", { onclick: () => page.setQuery({ q: "", state: "", after: "" }) }, t("services.show_all", { count: page.data.total })),
];

// The page of one node: shows its instances and checks, the impact of losing it, and the round-trip times to other nodes.

import { nodeMaintenance, removeNode } from "../actions.js";
import { checkList, metaList } from "../checks.js";
import { roundTrip } from "../distances.js";
import { h } from "../dom.js";
import { asUnknown } from "../health.js";
import { line, loadLosses, lockLines, losses } from "../impact.js";
import { hostPort, inDns, instanceBadge } from "../instances.js";
import { copy, curl, hides, list, loadCluster, nothingIn, table } from "../parts.js";
import { isLink } from "../permissions.js";
import { to, toInstance, toNode, toService } from "../routes.js";
import { withQuery } from "../server.js";
import { ago, since, start } from "../times.js";
import { t } from "../words.js";
import { nodeAgent, nodeBadge } from "./nodes.js";

/** @typedef {import("../app.js").Page} Page */

const POLL_INTERVAL_S = 5;
const SHOWN_NEAREST = 5;
const MAX_LOCKS = 1000;

/** @type {import("../app.js").PageModule} */
export default {
  title: ({ names }) => names.node ?? "",
  source: ({ names, query }) => ({
    list: "instances",
    parameters: { node: names.node, ...Object.fromEntries(["q", "state", "tag", "sort", "after"].map((name) => [name, query.get(name)])) },
  }),
  heading(page) {
    const node = loadNode(page);
    return [h("span", null, page.route.names.node), node && [" ", nodeBadge(node)]];
  },
  view(page) {
    const name = page.route.names.node ?? "";
    const node = loadNode(page);
    const checks = page.data.node_checks;
    const loss = loadLosses(page, { node: name }, node?.failed);
    if (node === null) return notFound(page, name);
    return [
      node &&
      h(
        "p",
        { class: "facts" },
        h("b", { class: "code" }, node.address),
        h("span", null, nodeAgent(node)),
        node.since_ms > 0 && h("span", null, t("instance.since"), " ", start(node.since_ms)),
        metaList(node.meta),
      ),
      node && isLink(page) === false &&
      h(
        "p",
        { class: "actions" },
        node.failed || !node.kind
          ? removeNode(page, node, page.data.rows, loadLocks(page, name))
          : nodeMaintenance(page, name, checks, loss),
      ),
      loss && impact(page, name, node, loss),
      h("h2", null, t(hides(page.data) ? "node.visible" : "now.instances", { count: page.data.total })),
      list(page, COLUMNS, { label: t("node.instances", { node: name }), empty: nothingIn(page.data, t("node.empty")) }),
      checks.length > 0 && [h("h2", null, t("node.checks")), checkList(page, checks)],
      isLink(page) === false && nearestNodes(page, name),
      h(
        "p",
        { class: "actions" },
        copy(page, t("copy.curl"), curl(withQuery("/v1/console/instances", { dc: page.route.dc, node: name }))),
        h("a", { href: to("changes", { node: name, last: "24h" }) }, t("service.changes")),
      ),
    ];
  },
};

/** Returns the node, undefined while it is loading, or null if it does not exist. @param {Page} page */
function loadNode(page) {
  const { response } = page.load(withQuery("/v1/console/nodes", { dc: page.route.dc, node: page.route.names.node }), {
    every_s: POLL_INTERVAL_S,
    eager: true,
  });
  if (!response?.rows.length) return response && null;
  return page.isUnsure || !response.known_leader ? asUnknown(response.rows[0]) : response.rows[0];
}

/** @type {import("../parts.js").Column[]} */
const COLUMNS = [
  { title: t("services.state"), class: "tight", cell: instanceBadge },
  { title: t("services.name"), class: "name", cell: (row) => h("a", { href: toService(row.service) }, row.service) },
  { title: t("service.instance"), class: "short", named: true, cell: (row) => h("a", { href: toInstance(row) }, row.id) },
  { title: t("service.address"), class: "medium", narrow: false, cell: hostPort },
  { title: t("services.since"), class: "number", named: true, cell: (row) => since(row.since_ms) },
  { title: t("service.in_dns"), class: "why", narrow: "under", named: true, cell: inDns },
];

/**
 * Shows the impact of stopping the node on services, quorum and locks.
 * @param {Page} page @param {string} name @param {any} node @param {import("../impact.js").Losses} loss
 */
const impact = (page, name, node, loss) => [
  h("h2", null, t(node?.failed ? "node.stopped" : "node.if_stops")),
  h(
    "ul",
    { class: "impact" },
    losses(loss),
    node?.kind === "server" && serverLossLine(page, node),
    isLink(page) === false && lockLines(loadLocks(page, name), name, node?.failed),
  ),
];

/** Shows whether the cluster tolerates the loss of this server. @param {Page} page @param {any} node */
function serverLossLine(page, { name, failed }) {
  const { response, failure } = loadCluster(page);
  if (page.isLeaderless) return line("critical", t("cluster.says_none"));
  if (failure || !response?.from_leader) return (failure || response) && line("unknown", t("node.unknown_server"));
  if (response.state === "critical") return line("critical", t("cluster.says_too_few"));
  const server = response.servers.find((/** @type {any} */ each) => each.name === name);
  if (server?.essential) return line("critical", t("node.last_server"));
  return line("passing", t(failed ? "node.server_lost" : "node.server"));
}

/** Loads the locks whose key, holder or node contains this node's name. @param {Page} page @param {string} name */
const loadLocks = (page, name) =>
  page.load(withQuery("/v1/console/locks", { dc: page.route.dc, q: name, limit: MAX_LOCKS }), { every_s: POLL_INTERVAL_S });

/** Shows the nearest nodes, plus the nearest node of each zone. @param {Page} page @param {string} name */
function nearestNodes(page, name) {
  /** @type {import("../distances.js").NodeCoordinate[]} */
  const coordinates = page.load(withQuery("/v1/console/coordinates", { dc: page.route.dc })).response?.nodes ?? [];
  const from = coordinates.find((entry) => entry.name === name);
  if (!from || coordinates.length < 2) return null;
  const rows = coordinates.filter((entry) => entry !== from).map((entry) => ({ ...entry, ms: roundTrip(from, entry) }));
  rows.sort((one, other) => one.ms - other.ms);
  const zones = new Set();
  const isFirst = (/** @type {string} */ zone) => zone !== "" && !zones.has(zone) && zones.add(zone);
  const shown = rows.filter(({ zone }, at) => isFirst(zone) || at < SHOWN_NEAREST);
  const longest = Math.max(...shown.map(({ ms }) => ms));
  const columns = [
    { title: t("service.node"), class: "name", cell: (/** @type {any} */ row) => h("a", { href: toNode(row.name) }, row.name) },
    { title: t("node.zone"), narrow: false, cell: (/** @type {any} */ row) => row.zone },
    { title: t("map.trip"), class: "number tight", cell: (/** @type {any} */ row) => `${row.ms.toFixed(1)} ms` },
    {
      title: t("map.compared"),
      class: "distance",
      cell: (/** @type {any} */ row) => h("span", { class: "bar", style: { width: `${Math.max(0.5, (100 * row.ms) / longest)}%` } }),
    },
  ];
  return [
    h("h2", null, t("node.near")),
    table(zones.size ? columns : columns.filter(({ narrow }) => narrow !== false), shown, (row) => row.name, { label: t("node.near") }),
    h("p", null, h("a", { href: to("map", { node: name }) }, t("node.all_distances", { count: rows.length }))),
  ];
}

/** @param {Page} page @param {string} name */
function notFound(page, name) {
  const last = page.load(withQuery("/v1/console/changes", { dc: page.route.dc, node: name, limit: 1 })).response?.rows[0];
  return h(
    "div",
    { class: "empty" },
    h(
      "p",
      null,
      hides(page.data, "node") ? t("hidden.nothing") : t("node.none", { node: name }),
      " ",
      last && [t("service.last_seen"), " ", ago(last.time_ms), "."],
    ),
    h("p", null, h("a", { href: to("nodes") }, t("node.all"))),
  );
}

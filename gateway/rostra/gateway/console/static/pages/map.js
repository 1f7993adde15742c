// The Map page: draws groups of nodes on a plane by round-trip time, and shows the round-trip times from one node as bars.

import { legend } from "../chart.js";
import { roundTrip } from "../distances.js";
import { h } from "../dom.js";
import { fitted, groups, overlap } from "../groups.js";
import { hiddenNotice, mark, nothingIn, select, table } from "../parts.js";
import { toNode } from "../routes.js";
import { withQuery } from "../server.js";
import { t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */
/** @typedef {import("../groups.js").Group} Group */
/** @typedef {import("../distances.js").NodeCoordinate} NodeCoordinate */

const POLL_INTERVAL_S = 30;
/** The most rows that one request for a list can return. */
const MAX_ROWS = 1000;
const SHOWN_NEAREST = 40;
const SIZE = { x: 900, y: 420 };
/** The space that a group needs with its label. `TIME_BOX` is the space for the round-trip time on a line. */
const GROUP_BOX = { x: 170, y: 110 };
const TIME_BOX = { x: 56, y: 18 };
const MAX_LABEL_CHARACTERS = 18;
const MAX_LINES = 12;

/** @type {import("../chart.js").LegendEntry[]} */
const LEGEND = [
  { series: "ring critical", label: t("state.failed") },
  { series: "ring maintenance", label: t("state.maintenance") },
  { series: "ring unknown", label: t("state.unknown") },
  { series: "ring passing", label: t("map.alive") },
  { series: "edge", label: t("map.line") },
];

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.map"),
  view(page) {
    const { response, failure } = page.load(withQuery("/v1/console/coordinates", { dc: page.route.dc }), { every_s: POLL_INTERVAL_S });
    const maintenance = page.load(withQuery("/v1/console/nodes", { dc: page.route.dc, state: "maintenance", limit: MAX_ROWS }), {
      every_s: POLL_INTERVAL_S,
    });
    if (!response || !(maintenance.response || maintenance.failure)) return !failure && h("p", { class: "notice" }, t("live.loading"));
    if (page.state.response !== response || page.state.maintenance !== maintenance.response) {
      const nodes = withMaintenance(response.nodes, maintenance.response);
      Object.assign(page.state, { response, maintenance: maintenance.response, nodes, groups: null });
    }
    /** @type {NodeCoordinate[]} */
    const coordinates = page.state.nodes;
    if (coordinates.length < 2) {
      return [
        hiddenNotice(response),
        h("p", { class: "empty" }, !coordinates.length ? nothingIn(response, t("map.empty")) : t("map.empty")),
      ];
    }
    page.state.groups ??= fitted(groups(coordinates), SIZE, GROUP_BOX);
    const from = coordinates.find((node) => node.name === page.route.query.get("node")) ?? coordinates[0];
    /** @type {Group[]} */
    const nodeGroups = page.state.groups;
    return [
      hiddenNotice(response),
      nodeGroups.length > 1
        ? h(
          "div",
          { class: "wide-only" },
          plane(page, nodeGroups, from),
          legend(LEGEND, t("map.legend")),
          h("p", { class: "foot" }, t("map.note")),
        )
        : h("p", { class: "foot" }, t("map.near")),
      distances(page, coordinates, from),
    ];
  },
};

/**
 * Marks the nodes that are in maintenance, unless they have failed. The coordinates have only the states from gossip, which does not include
 * maintenance. If the list of those nodes is missing or incomplete, no node is known to be passing.
 * @param {NodeCoordinate[]} nodes @param {{rows: {name: string}[], next: string} | undefined} maintenance @returns {NodeCoordinate[]}
 */
function withMaintenance(nodes, maintenance) {
  const names = new Set(maintenance?.rows.map(({ name }) => name));
  const isComplete = maintenance && !maintenance.next;
  return nodes.map((node) => {
    if (names.has(node.name) && node.state !== "critical") return { ...node, state: "maintenance" };
    return isComplete || node.state !== "passing" ? node : { ...node, state: "unknown" };
  });
}

/** @param {Page} page @param {Group[]} nodeGroups @param {NodeCoordinate} from */
function plane(page, nodeGroups, from) {
  const discs = nodeGroups.map((group) => {
    const { x, y } = group;
    const state = worstState(group.nodes);
    const choose = () => page.setQuery({ node: group.nodes[0].name });
    const failed = group.nodes.filter((node) => node.state === "critical").length;
    const counts = [t("now.nodes", { count: group.nodes.length }), failed && t("map.failed", { count: failed })].filter(Boolean).join(", ");
    const inMaintenance = group.nodes.filter((node) => node.state === "maintenance").length;
    const maintenance = inMaintenance ? t("state.in_maintenance", { count: inMaintenance }) : "";
    return h(
      "g",
      {
        class: `group ${state}${group.nodes.includes(from) ? " chosen" : ""}`,
        tabindex: 0,
        role: "button",
        "aria-label": `${group.name} ${counts} ${maintenance}`.trim(),
        onclick: choose,
        onkeydown: (/** @type {KeyboardEvent} */ event) => event.key === "Enter" && choose(),
      },
      h("circle", { cx: x, cy: y, r: 10 + 3 * Math.log10(group.nodes.length) }),
      h(
        "text",
        { x, y: y - 28 },
        group.name.length > MAX_LABEL_CHARACTERS ? `${group.name.slice(0, MAX_LABEL_CHARACTERS - 1)}…` : group.name,
      ),
      " ", // not drawn, but separates the words for speech input, which matches them with the label
      h("text", { class: "quiet", x, y: y + 36 }, counts),
      maintenance && [" ", h("text", { class: "quiet", x, y: y + 50 }, maintenance)],
    );
  });
  const top = Math.min(...nodeGroups.map(({ y }) => y)) - GROUP_BOX.y / 2;
  const height = Math.max(...nodeGroups.map(({ y }) => y)) + GROUP_BOX.y / 2 - top;
  return h(
    "svg",
    { class: "map", viewBox: `${-SIZE.x / 2} ${top} ${SIZE.x} ${height}`, "aria-label": t("map.label") },
    lines(nodeGroups),
    discs,
  );
}

/**
 * Draws lines between groups, with their round-trip times. A line is omitted if its time would cover other text.
 * @param {Group[]} nodeGroups
 */
function lines(nodeGroups) {
  const clearance = { x: (GROUP_BOX.x + TIME_BOX.x) / 2, y: (GROUP_BOX.y + TIME_BOX.y) / 2 };
  /** @type {{a: Group, b: Group, ms: number, x: number, y: number}[]} */
  const shown = [];
  for (const { a, b, ms } of pairs(nodeGroups)) {
    const middle = { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 };
    const covers = nodeGroups.some((group) => overlap(middle, group, clearance)) || shown.some((time) => overlap(middle, time, TIME_BOX));
    if (!covers && shown.length < MAX_LINES) shown.push({ a, b, ms, ...middle });
  }
  return [
    shown.map(({ a, b }) => h("line", { x1: a.x, y1: a.y, x2: b.x, y2: b.y })),
    shown.map(({ x, y, ms }) => h("text", { class: "quiet", x, y: y + 4 }, `${Math.round(ms)} ms`)),
  ];
}

/**
 * Returns all pairs of groups, nearest first, because near pairs matter most for deciding where to send a request.
 * @param {Group[]} nodeGroups
 */
function pairs(nodeGroups) {
  const all = nodeGroups.flatMap((a, at) =>
    nodeGroups.slice(at + 1).map((b) => ({ a, b, ms: roundTrip(groupCoordinate(a), groupCoordinate(b)) }))
  );
  return all.sort((one, other) => one.ms - other.ms);
}

/** @param {Group} group @returns {NodeCoordinate} */
const groupCoordinate = (group) => ({ ...group.nodes[0], vec: group.vec });

/** @param {NodeCoordinate[]} nodes */
const worstState = (nodes) =>
  ["critical", "warning", "maintenance", "unknown"].find((state) => nodes.some((node) => (node.state || "unknown") === state)) ?? "passing";

/** @param {Page} page @param {NodeCoordinate[]} coordinates @param {NodeCoordinate} from */
function distances(page, coordinates, from) {
  const rows = coordinates.filter((node) => node !== from).map((node) => ({ ...node, ms: roundTrip(from, node) }));
  rows.sort((one, other) => one.ms - other.ms);
  const shown = rows.slice(0, SHOWN_NEAREST);
  const longest = shown.at(-1)?.ms || 1;
  const names = /** @type {[string, string][]} */ (coordinates.map(({ name }) => [name, name]).sort());
  const columns = [
    {
      title: t("map.node"),
      cell: (
        /** @type {any} */ row,
      ) => [
        mark(row.state || "unknown"),
        " ",
        h("a", { href: toNode(row.name) }, row.name),
        row.zone && h("span", { class: "quiet" }, ` ${row.zone}`),
        row.state === "maintenance" && h("span", { class: "state maintenance" }, ` · ${t("state.maintenance")}`),
      ],
    },
    { title: t("map.trip"), class: "number", cell: (/** @type {any} */ row) => `${row.ms.toFixed(1)} ms` },
    {
      title: t("map.compared"),
      class: "distance",
      narrow: false,
      cell: (/** @type {any} */ row) => h("span", { class: "bar", style: { width: `${Math.max(0.5, (100 * row.ms) / longest)}%` } }),
    },
  ];
  return [
    h(
      "h2",
      null,
      t("map.from"),
      " ",
      select(null, from.name, names, (/** @type {any} */ event) => page.setQuery({ node: event.target.value }), t("map.from")),
    ),
    table(columns, shown, (row) => row.name, { label: t("map.from") }),
    rows.length > SHOWN_NEAREST && h("p", { class: "foot" }, t("map.nearest", { count: SHOWN_NEAREST, total: rows.length })),
  ];
}

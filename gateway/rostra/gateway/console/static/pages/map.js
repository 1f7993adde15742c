// Nodes by round-trip time: groups on a plane, and the distances from one node as bars.

import { groups, roundTrip } from "../distances.js";
import { h } from "../dom.js";
import { hiddenNotice, mark, nothingIn, select, table } from "../parts.js";
import { toNode } from "../routes.js";
import { withQuery } from "../server.js";
import { t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */
/** @typedef {import("../distances.js").Group} Group */
/** @typedef {import("../distances.js").Place} Place */

const EVERY_S = 30;
const NEAREST = 40;
const WIDTH = 900;
const HEIGHT = 420;
const MARGIN = 90;
const MOST_LINES = 12;

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.map"),
  view(page) {
    const { answer, failure } = page.load(withQuery("/v1/console/coordinates", { dc: page.route.dc }), { every_s: EVERY_S });
    if (!answer) return !failure && h("p", { class: "notice" }, t("live.loading"));
    /** @type {Place[]} */
    const places = answer.nodes;
    if (places.length < 2) {
      return [hiddenNotice(answer), h("p", { class: "empty" }, !places.length ? nothingIn(answer, t("map.empty")) : t("map.empty"))];
    }
    if (page.state.nodes !== places) Object.assign(page.state, { nodes: places, groups: groups(places) });
    const from = places.find((place) => place.name === page.route.query.get("node")) ?? places[0];
    /** @type {Group[]} */
    const found = page.state.groups;
    return [
      hiddenNotice(answer),
      found.length > 1 && [plane(page, found, from), h("p", { class: "foot" }, t("map.note"))],
      distances(page, places, from),
    ];
  },
};

/** @param {Page} page @param {Group[]} found @param {Place} from */
function plane(page, found, from) {
  const spread = Math.max(
    1,
    ...found.map((group) => Math.max(Math.abs(group.x) / (WIDTH / 2 - MARGIN), Math.abs(group.y) / (HEIGHT / 2 - 50))),
  );
  const at = (/** @type {Group} */ group) => ({ x: WIDTH / 2 + group.x / spread, y: HEIGHT / 2 + group.y / spread });
  const lines = pairs(found)
    .slice(0, MOST_LINES)
    .map(({ a, b, ms }) => {
      const [start, end] = [at(a), at(b)];
      return [
        h("line", { x1: start.x, y1: start.y, x2: end.x, y2: end.y }),
        h("text", { class: "quiet", x: (start.x + end.x) / 2, y: (start.y + end.y) / 2 - 4 }, `${Math.round(ms)} ms`),
      ];
    });
  const discs = found.map((group) => {
    const { x, y } = at(group);
    const state = worst(group.nodes);
    const choose = () => page.ask({ node: group.nodes[0].name });
    const words = t("map.group", { name: group.name, count: group.nodes.length });
    return h(
      "g",
      {
        class: `group ${state}${group.nodes.includes(from) ? " chosen" : ""}`,
        tabindex: 0,
        role: "button",
        "aria-label": words,
        onclick: choose,
        onkeydown: (/** @type {KeyboardEvent} */ event) => event.key === "Enter" && choose(),
      },
      h("circle", { cx: x, cy: y, r: 12 + 4 * Math.log10(group.nodes.length) }),
      h("text", { x, y: y + 34 }, words),
    );
  });
  return h("svg", { class: "map", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, "aria-label": t("map.label") }, lines, discs);
}

/** The nearest pairs first: they say most about where a request should go. @param {Group[]} found */
function pairs(found) {
  const all = found.flatMap((a, at) => found.slice(at + 1).map((b) => ({ a, b, ms: roundTrip(typical(a), typical(b)) })));
  return all.sort((one, other) => one.ms - other.ms);
}

/** @param {Group} group @returns {Place} */
const typical = (group) => ({ ...group.nodes[0], vec: group.vec });

/** @param {Place[]} nodes */
const worst = (nodes) =>
  ["critical", "warning", "maintenance", "unknown"].find((state) => nodes.some((node) => (node.state || "unknown") === state)) ?? "passing";

/** @param {Page} page @param {Place[]} places @param {Place} from */
function distances(page, places, from) {
  const rows = places.filter((place) => place !== from).map((place) => ({ ...place, ms: roundTrip(from, place) }));
  rows.sort((one, other) => one.ms - other.ms);
  const shown = rows.slice(0, NEAREST);
  const longest = shown.at(-1)?.ms ?? 1;
  const names = /** @type {[string, string][]} */ (places.map(({ name }) => [name, name]).sort());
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
      ],
    },
    { title: t("map.trip"), class: "number", cell: (/** @type {any} */ row) => `${row.ms.toFixed(1)} ms` },
    {
      title: t("map.compared"),
      class: "distance",
      cell: (/** @type {any} */ row) => h("span", { class: "bar", style: { width: `${Math.max(0.5, (100 * row.ms) / longest)}%` } }),
    },
  ];
  return [
    h(
      "h2",
      null,
      t("map.from"),
      " ",
      select(null, from.name, names, (/** @type {any} */ event) => page.ask({ node: event.target.value }), t("map.from")),
    ),
    table(columns, shown, (row) => row.name, { label: t("map.from") }),
    rows.length > NEAREST && h("p", { class: "foot" }, t("map.nearest", { count: NEAREST, total: rows.length })),
  ];
}

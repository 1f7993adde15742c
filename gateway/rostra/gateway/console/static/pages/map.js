// Nodes by round-trip time: groups on a plane, and the distances from one node as bars.

import { roundTrip } from "../distances.js";
import { h } from "../dom.js";
import { fitted, groups, overlap } from "../groups.js";
import { hiddenNotice, mark, nothingIn, select, table } from "../parts.js";
import { toNode } from "../routes.js";
import { withQuery } from "../server.js";
import { t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */
/** @typedef {import("../groups.js").Group} Group */
/** @typedef {import("../distances.js").Place} Place */

const EVERY_S = 30;
const NEAREST = 40;
const SIZE = { x: 900, y: 420 };
/** What a group needs with its label, and what a time on a line needs. */
const ROOM = { x: 170, y: 100 };
const TIME_ROOM = { x: 56, y: 18 };
const MOST_LETTERS = 18;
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
    if (page.state.nodes !== places) Object.assign(page.state, { nodes: places, groups: fitted(groups(places), SIZE, ROOM) });
    const from = places.find((place) => place.name === page.route.query.get("node")) ?? places[0];
    /** @type {Group[]} */
    const found = page.state.groups;
    return [
      hiddenNotice(answer),
      found.length > 1
        ? h("div", { class: "wide-only" }, plane(page, found, from), h("p", { class: "foot" }, t("map.note")))
        : h("p", { class: "foot" }, t("map.near")),
      distances(page, places, from),
    ];
  },
};

/** @param {Page} page @param {Group[]} found @param {Place} from */
function plane(page, found, from) {
  const discs = found.map((group) => {
    const { x, y } = group;
    const state = worst(group.nodes);
    const choose = () => page.ask({ node: group.nodes[0].name });
    const failed = group.nodes.filter((node) => node.state === "critical").length;
    const counts = [t("now.nodes", { count: group.nodes.length }), failed && t("map.failed", { count: failed })].filter(Boolean).join(", ");
    return h(
      "g",
      {
        class: `group ${state}${group.nodes.includes(from) ? " chosen" : ""}`,
        tabindex: 0,
        role: "button",
        "aria-label": `${group.name} ${counts}`,
        onclick: choose,
        onkeydown: (/** @type {KeyboardEvent} */ event) => event.key === "Enter" && choose(),
      },
      h("circle", { cx: x, cy: y, r: 10 + 3 * Math.log10(group.nodes.length) }),
      h("text", { x, y: y - 28 }, group.name.length > MOST_LETTERS ? `${group.name.slice(0, MOST_LETTERS - 1)}…` : group.name),
      h("text", { class: "quiet", x, y: y + 36 }, counts),
    );
  });
  const top = Math.min(...found.map(({ y }) => y)) - ROOM.y / 2;
  const height = Math.max(...found.map(({ y }) => y)) + ROOM.y / 2 - top;
  return h(
    "svg",
    { class: "map", viewBox: `${-SIZE.x / 2} ${top} ${SIZE.x} ${height}`, "aria-label": t("map.label") },
    lines(found),
    discs,
  );
}

/** Lines between groups with their round-trip times. A line is left out if its time would cover other text. @param {Group[]} found */
function lines(found) {
  const clearance = { x: (ROOM.x + TIME_ROOM.x) / 2, y: (ROOM.y + TIME_ROOM.y) / 2 };
  /** @type {{a: Group, b: Group, ms: number, x: number, y: number}[]} */
  const shown = [];
  for (const { a, b, ms } of pairs(found)) {
    const middle = { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 };
    const covers = found.some((group) => overlap(middle, group, clearance)) || shown.some((time) => overlap(middle, time, TIME_ROOM));
    if (!covers && shown.length < MOST_LINES) shown.push({ a, b, ms, ...middle });
  }
  return [
    shown.map(({ a, b }) => h("line", { x1: a.x, y1: a.y, x2: b.x, y2: b.y })),
    shown.map(({ x, y, ms }) => h("text", { class: "quiet", x, y: y + 4 }, `${Math.round(ms)} ms`)),
  ];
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
  const longest = shown.at(-1)?.ms || 1;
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
      select(null, from.name, names, (/** @type {any} */ event) => page.ask({ node: event.target.value }), t("map.from")),
    ),
    table(columns, shown, (row) => row.name, { label: t("map.from") }),
    rows.length > NEAREST && h("p", { class: "foot" }, t("map.nearest", { count: NEAREST, total: rows.length })),
  ];
}

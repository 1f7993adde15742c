// The frame that all charts share: a value axis, a time axis and a legend around the plots. The labels are HTML, so they keep their size
// while a plot stretches to the available width.

import { h } from "./dom.js";
import { axisTime, zoneName } from "./times.js";
import { t } from "./words.js";

/** @typedef {import("./dom.js").Child} Child */
/**
 * One entry of a legend. `series` is the CSS class that gives both the plotted shapes and the entry's swatch their colour.
 * @typedef {{series: string, label: string}} LegendEntry
 */

/** The positions of the labels on the time axis, as fractions of its length. The stylesheet hides the inner ones in a narrow chart. */
const TIME_TICKS = [0, 0.25, 0.5, 0.75, 1];

/**
 * Shows plots on a common time axis, from `start_ms` to `end_ms`. Each row has a plot, and its name or value axis on the left.
 * @param {{label: string, rows: {side: Child, plot: Child}[], start_ms: number, end_ms: number, legend: Child}} parts
 */
export function timeChart({ label, rows, start_ms, end_ms, legend }) {
  return h(
    "figure",
    { class: "time-chart", "aria-label": label },
    rows.map(({ side, plot }) => [side, plot]),
    timeAxis(start_ms, end_ms),
    h("figcaption", null, legend, h("span", { class: "axis-title" }, t("chart.time", { zone: zoneName(end_ms) }))),
  );
}

/**
 * Shows a plot that stretches to fill its place. `description` is its text alternative.
 * @param {{kind: string, width: number, height: number, description: string}} options @param {...Child} shapes
 */
export function plot({ kind, width, height, description }, ...shapes) {
  return h(
    "svg",
    { class: `plot ${kind}`, viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", role: "img", "aria-label": description },
    shapes,
  );
}

/** Shows a value axis from 0 to `top`, the formatted value at the plot's upper edge. An empty `top` omits that label. @param {string} top */
export const valueAxis = (top) => h("div", { class: "value-axis", "aria-hidden": "true" }, h("span", null, top), h("span", null, "0"));

/** Shows what each colour means. `title` says what is counted. @param {LegendEntry[]} entries @param {string} [title] */
export function legend(entries, title) {
  return h(
    "span",
    { class: "legend", role: "group", "aria-label": t("chart.legend") },
    title && h("span", null, title),
    entries.map(({ series, label }) => h("span", null, h("i", { class: `swatch series ${series}`, "aria-hidden": "true" }), label)),
  );
}

/** @param {number} start_ms @param {number} end_ms */
function timeAxis(start_ms, end_ms) {
  const span_ms = end_ms - start_ms;
  const ticks = TIME_TICKS.map((fraction) =>
    h("span", { style: { left: `${100 * fraction}%` } }, axisTime(start_ms + fraction * span_ms, { span_ms, withDay: fraction === 0 }))
  );
  return h("div", { class: "time-axis", "aria-hidden": "true" }, ticks);
}

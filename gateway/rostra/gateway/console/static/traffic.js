// Shows small charts of the HTTP request rate, errors and latency of the agent that serves the console.

import { legend, plot, timeChart, valueAxis } from "./chart.js";
import { h } from "./dom.js";
import { agent } from "./server.js";
import { duration, now } from "./times.js";
import { number, t } from "./words.js";

/** @typedef {{requests: number, errors: number, median_ms: number | null, p95_ms: number | null}} Step */

const POLL_INTERVAL_S = 5;
const WIDTH = 300;
const HEIGHT = 48;
/** Room for the stroke at the top and the bottom. */
const MARGIN = 2;

/** @param {import("./app.js").Page} page */
export function traffic(page) {
  if (page.route.dc !== agent.datacenter || agent.replica) return null; // behind a load balancer, each poll may reach another replica
  const { response, failure } = page.load("/v1/console/traffic", { every_s: POLL_INTERVAL_S });
  const noticeKey = failure
    ? "traffic.unknown"
    : response && !response.steps
    ? "traffic.hidden"
    : !response?.steps.length && "traffic.soon";
  return h(
    "section",
    { key: "traffic" },
    h("h2", null, t("traffic.title", { node: agent.node })),
    noticeKey ? h("p", { class: "quiet" }, t(noticeKey)) : charts(response),
  );
}

/** @param {{steps: Step[], step_ms: number}} response */
function charts({ steps, step_ms }) {
  const span_ms = steps.length * step_ms;
  const rates = (/** @type {"requests" | "errors"} */ name) => steps.map((step) => (step[name] * 1000) / step_ms);
  const rate = (/** @type {number} */ value) => t("traffic.rate", { rate: rounded(value) });
  const time = (/** @type {number} */ value) => `${number(rounded(value))} ms`;
  return h(
    "div",
    { class: "tiles charts" },
    chart("requests", rates("requests"), rate, span_ms),
    chart("errors", rates("errors"), rate, span_ms),
    chart("latency", steps.map((step) => step.p95_ms), time, span_ms),
  );
}

/** @param {number} value */
const rounded = (value) => Number(value.toPrecision(3));

/**
 * Draws one chart, with the values spread over its whole width. A null value is unknown, and leaves a gap.
 * @param {string} name @param {(number | null)[]} values @param {(value: number) => string} format @param {number} span_ms
 */
function chart(name, values, format, span_ms) {
  const known = values.filter((value) => value !== null);
  const [max, last] = [Math.max(0, ...known), values.at(-1) ?? null];
  const width = WIDTH / values.length;
  const y = (/** @type {number} */ value) => (HEIGHT - MARGIN - (max && value / max) * (HEIGHT - 2 * MARGIN)).toFixed(1);
  const x = (/** @type {number} */ at) => (at * width).toFixed(1);
  const line = values.map((value, at) =>
    value === null ? "" : `${(values[at - 1] ?? null) === null ? `M${x(at)} ` : "V"}${y(value)}H${x(at + 1)}`
  );
  const area = values.map((value, at) => (value ? `M${x(at)} ${HEIGHT}V${y(value)}H${x(at + 1)}V${HEIGHT}Z` : ""));
  const span = duration(span_ms);
  const range = known.length ? t("traffic.range", { span, most: format(max) }) : t("traffic.no_range", { span });
  const title = t(`traffic.${name}`);
  const series = max ? name : "flat";
  const shapes = plot(
    { kind: `series ${series}`, width: WIDTH, height: HEIGHT, description: `${title}: ${range}` },
    h("path", { class: "area", d: area.join("") }),
    h("path", { class: "line", d: line.join("") }),
  );
  const entries = [{ series, label: t(`traffic.${name}_legend`) }];
  if (known.length < values.length) entries.push({ series: "gap", label: t("traffic.unmeasured") });
  return h(
    "div",
    { class: `tile chart ${name}` },
    h("span", { class: "quiet" }, title),
    h("b", { class: "figure" }, last === null ? t("traffic.unmeasured") : format(last)),
    timeChart({
      label: title,
      rows: [{ side: valueAxis(max ? format(max) : ""), plot: shapes }],
      start_ms: now() - span_ms,
      end_ms: now(),
      legend: legend(entries),
    }),
  );
}

// Shows the health of a service or an instance over time, as a horizontal chart (a strip) with a text alternative.

import { legend, plot, timeChart, valueAxis } from "./chart.js";
import { h } from "./dom.js";
import { STATES, total } from "./health.js";
import { toService } from "./routes.js";
import { withQuery } from "./server.js";
import { duration, moment, now } from "./times.js";
import { number, t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {{time_ms: number, instances: import("./health.js").Counts}} Step */
/** @typedef {{from_ms: number, until_ms: number}} Period */
/** @typedef {{steps: Step[], leaderless: Period[], reaches_ms: number, now_ms: number, known_leader: boolean}} History */
/** @typedef {{response: History | undefined, failure: any}} Loaded */

const SPANS = /** @type {Record<string, number>} */ ({ "1h": 3_600_000, "6h": 21_600_000, "24h": 86_400_000 });
const POLLING = { every_s: 15, eager: true };
const MIN_SPAN_MS = 1000;
const WIDTH = 1000;
const HEIGHT = 24;
/** The minimum height of an unhealthy state, so that it stays visible however many instances are healthy. */
const MIN_UNHEALTHY_HEIGHT = 6;
const MIN_UNHEALTHY_WIDTH = 3;
const DESCRIBED_STEPS = 8;

/**
 * Shows a strip with buttons that select its time span. The selection is kept in the URL.
 * @param {Page} page
 * @param {Record<string, string>} subject `{service}` for a service, or `{service, node, id}` for an instance.
 * @param {string} defaultSpan The span to show if the URL selects none.
 */
export function history(page, subject, defaultSpan) {
  const chosen = page.route.query.get("last") ?? "";
  const last = chosen in SPANS ? chosen : defaultSpan;
  const loaded = page.load(pathOf(page, subject, last), POLLING);
  const span_ms = trimmedSpan([loaded], SPANS[last]);
  const top = loaded.response && !loaded.failure ? number(mostInstances(loaded.response.steps)) : "";
  const choice = (/** @type {string} */ span) =>
    h(
      "button",
      { type: "button", "aria-pressed": String(span === last), onclick: () => page.setQuery({ last: span === defaultSpan ? "" : span }) },
      duration(SPANS[span] ?? 0),
    );
  return h(
    "div",
    { class: "history" },
    h(
      "p",
      { class: "actions" },
      h("span", { class: "choices", role: "group", "aria-label": t("history.span") }, Object.keys(SPANS).map(choice)),
      span_ms < SPANS[last] && h("span", { class: "quiet" }, t("history.from", { time: moment(now() - span_ms) })),
    ),
    healthChart([{ side: valueAxis(top), plot: strip(page, loaded, span_ms) }], span_ms),
  );
}

/**
 * Shows the strips of several services on one time axis, with a heading.
 * @param {Page} page @param {string[]} services @param {string} last
 */
export function histories(page, services, last) {
  const paths = services.map((service) => pathOf(page, { service }, last));
  // A page may stay open for weeks, so stop polling a service that has left the list.
  for (const path of page.state.histories ?? []) if (!paths.includes(path)) page.forget(path);
  page.state.histories = paths;
  const loaded = paths.map((path) => page.load(path, POLLING));
  const span_ms = trimmedSpan(loaded, SPANS[last]);
  const rows = services.map((name, at) => ({
    side: h("a", { key: name, href: toService(name, { last }), "aria-label": `${name}: ${duration(span_ms)}` }, name),
    plot: strip(page, loaded[at], span_ms),
  }));
  return services.length > 0 && [
    h("h2", null, t("now.hours", { time: duration(span_ms) })),
    h("div", { class: "strips" }, healthChart(rows, span_ms)),
  ];
}

/**
 * Adds the time axis and the legend to strips that end now.
 * @param {{side: import("./dom.js").Child, plot: import("./dom.js").Child}[]} rows @param {number} span_ms
 */
function healthChart(rows, span_ms) {
  const entries = [...STATES, "unknown"].map((state) => ({ series: state, label: t(`state.${state}`) }));
  return timeChart({
    label: t("now.hours", { time: duration(span_ms) }),
    rows,
    start_ms: now() - span_ms,
    end_ms: now(),
    legend: legend(entries, t("history.instances")),
  });
}

/**
 * Returns the time span, shortened to exclude the time before the first known instance.
 * @param {Loaded[]} loaded @param {number} span_ms
 */
function trimmedSpan(loaded, span_ms) {
  const starts = loaded.flatMap(({ response }) =>
    response ? Math.max(response.reaches_ms, response.steps.find((step) => total(step.instances))?.time_ms ?? 0) : []
  );
  return starts.length ? Math.min(span_ms, Math.max(MIN_SPAN_MS, now() - Math.min(...starts))) : span_ms;
}

/** @param {Page} page @param {Record<string, string>} subject @param {string} last */
const pathOf = (page, subject, last) => withQuery("/v1/console/history", { dc: page.route.dc, ...subject, last });

/** @param {Step[]} steps */
const mostInstances = (steps) => Math.max(1, ...steps.map((step) => total(step.instances)));

/**
 * Draws one strip. After a failed request it shows a text instead, because the last known state must not be extended to the present.
 * @param {Page} page @param {Loaded} loaded @param {number} span_ms
 */
function strip(page, { response, failure }, span_ms) {
  const text = (/** @type {string} */ name) => h("div", { class: "plot strip quiet" }, t(name));
  if (failure || page.failure || !response) return text(failure || page.failure ? "history.unknown" : "history.loading");
  const { steps, leaderless, reaches_ms, now_ms, known_leader } = response;
  const isOngoing = (/** @type {Period} */ { until_ms }) => !known_leader && until_ms >= now_ms;
  if ((page.isLeaderless || !known_leader) && !leaderless.some(isOngoing)) return text("history.no_leader");
  const end_ms = now();
  const start_ms = end_ms - span_ms;
  const x = (/** @type {number} */ time_ms) => (Math.min(Math.max(time_ms - start_ms, 0), span_ms) / span_ms) * WIDTH;
  const maxInstances = mostInstances(steps);
  const known_ms = Math.max(start_ms, reaches_ms);
  const drawn = steps.map((step, at) => {
    const from = x(Math.max(step.time_ms, known_ms));
    const isPassing = step.instances.passing === total(step.instances);
    const width = Math.max(x(steps[at + 1]?.time_ms ?? end_ms) - from, isPassing ? 0 : MIN_UNHEALTHY_WIDTH);
    const title = `${moment(Math.max(step.time_ms, start_ms))}: ${describeStep(step)}`;
    return {
      isPassing,
      shape: h("g", null, h("title", null, title), column(step.instances, Math.min(from, WIDTH - width), width, maxInstances)),
    };
  });
  // Draw the passing steps first, so that none of them covers a short step before it.
  drawn.sort((one, other) => Number(other.isPassing) - Number(one.isPassing));
  const gaps = leaderless.filter(({ until_ms }) => until_ms > known_ms).map((period) => {
    const [from_ms, until_ms] = [Math.max(period.from_ms, known_ms), isOngoing(period) ? end_ms : period.until_ms];
    const width = Math.max(x(until_ms) - x(from_ms), MIN_UNHEALTHY_WIDTH);
    const words = t(isOngoing(period) ? "history.gap_now" : "history.gap", { time: duration(until_ms - from_ms) });
    const title = h("title", null, `${moment(from_ms)}: ${words}`);
    const shape = h("rect", { class: "series unknown", x: Math.min(x(from_ms), WIDTH - width), y: 0, width, height: HEIGHT }, title);
    return { from_ms, words, shape };
  });
  return plot(
    { kind: "strip", width: WIDTH, height: HEIGHT, description: describeHistory(steps, gaps, known_ms) },
    [...drawn, ...gaps].map(({ shape }) => shape),
  );
}

/**
 * Draws the stacked bar of one step, with the unhealthy states above the passing one.
 * @param {import("./health.js").Counts} counts @param {number} x @param {number} width @param {number} maxInstances
 */
function column(counts, x, width, maxInstances) {
  let y = HEIGHT - (total(counts) / maxInstances) * HEIGHT;
  return STATES.map((state) => {
    if (!counts[state]) return null;
    const share = (counts[state] / maxInstances) * HEIGHT;
    const height = Math.min(state === "passing" ? Math.max(0, HEIGHT - y) : Math.max(share, MIN_UNHEALTHY_HEIGHT), HEIGHT - y);
    y += height;
    return h("rect", { class: `series ${state}`, x, y: y - height, width, height });
  });
}

/** Whether an instance was failing. Maintenance is not a failure. @param {Step} step */
const isUnhealthy = ({ instances }) => instances.critical + instances.warning > 0;

/** @param {Step} step */
function describeStep({ instances }) {
  const parts = STATES.filter((state) => instances[state]);
  return parts.map((state) => `${instances[state]} ${t(`state.${state}`)}`).join(", ") || t("history.none");
}

/** @param {Step[]} steps @param {{from_ms: number, words: string}[]} gaps The periods without a leader. @param {number} known_ms */
function describeHistory(steps, gaps, known_ms) {
  const events = [...steps.map((step) => ({ from_ms: Math.max(step.time_ms, known_ms), words: describeStep(step) })), ...gaps];
  const last = events.sort((one, other) => one.from_ms - other.from_ms).slice(-DESCRIBED_STEPS);
  const label = t(gaps.length ? "history.label_gaps" : "history.label", { count: steps.filter(isUnhealthy).length, gaps: gaps.length });
  return `${label} ${last.map(({ from_ms, words }) => `${moment(from_ms)} ${words}`).join("; ")}`;
}

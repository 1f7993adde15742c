// Shows the health of a service or an instance over time, as a horizontal chart (a strip) with a text alternative.

import { h } from "./dom.js";
import { together, total } from "./health.js";
import { toService } from "./routes.js";
import { withQuery } from "./server.js";
import { clock, duration, moment, now } from "./times.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {{time_ms: number, instances: import("./health.js").Counts}} Step */

const SPANS = /** @type {Record<string, number>} */ ({ "1h": 3_600_000, "6h": 21_600_000, "24h": 86_400_000 });
const POLL_INTERVAL_S = 15;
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
  const { response } = page.load(pathOf(page, subject, last), { every_s: POLL_INTERVAL_S });
  const span_ms = trimmedSpan([response], SPANS[last]);
  const choice = (/** @type {string} */ span) =>
    h(
      "button",
      { type: "button", "aria-pressed": String(span === last), onclick: () => page.setQuery({ last: span === defaultSpan ? "" : span }) },
      duration(SPANS[span] ?? 0),
    );
  return h(
    "div",
    { class: "history" },
    h("span", { class: "choices", role: "group", "aria-label": t("history.span") }, Object.keys(SPANS).map(choice)),
    span_ms < SPANS[last] && h("span", { class: "quiet" }, t("history.from", { time: moment(now() - span_ms) })),
    strip(response, span_ms),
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
  const responses = paths.map((path) => page.load(path, { every_s: POLL_INTERVAL_S }).response);
  const span_ms = trimmedSpan(responses, SPANS[last]);
  const time = span_ms < SPANS["1h"] ? clock : moment;
  return services.length > 0 && [
    h("h2", null, t("now.hours", { time: duration(span_ms) })),
    h(
      "div",
      { class: "strips" },
      services.map((name, at) => [
        h("a", { key: name, href: toService(name, { last }), "aria-label": `${name}: ${duration(span_ms)}` }, name),
        strip(responses[at], span_ms),
      ]),
      h("div", { class: "axis quiet" }, h("span", null, time(now() - span_ms)), h("span", null, time(now()))),
    ),
  ];
}

/**
 * Returns the time span, shortened to exclude the time before the first known instance.
 * @param {any[]} responses @param {number} span_ms
 */
function trimmedSpan(responses, span_ms) {
  const starts = responses.filter(Boolean).map(({ steps, reaches_ms }) =>
    Math.max(reaches_ms, /** @type {Step[]} */ (steps).find((step) => total(step.instances))?.time_ms ?? 0)
  );
  return starts.length ? Math.min(span_ms, Math.max(MIN_SPAN_MS, now() - Math.min(...starts))) : span_ms;
}

/** @param {Page} page @param {Record<string, string>} subject @param {string} last */
const pathOf = (page, subject, last) => withQuery("/v1/console/history", { dc: page.route.dc, ...subject, last });

/** @param {{steps: Step[], reaches_ms: number} | undefined} response @param {number} span_ms */
function strip(response, span_ms) {
  if (!response) return h("div", { class: "strip quiet" });
  const { steps, reaches_ms } = response;
  const end_ms = now();
  const start_ms = end_ms - span_ms;
  const x = (/** @type {number} */ time_ms) => (Math.min(Math.max(time_ms - start_ms, 0), span_ms) / span_ms) * WIDTH;
  const maxInstances = Math.max(1, ...steps.map((step) => total(step.instances)));
  const known_ms = Math.max(start_ms, reaches_ms);
  const drawn = steps.map((step, at) => {
    const from = x(Math.max(step.time_ms, known_ms));
    const isHealthy = !isUnhealthy(step);
    const width = Math.max(x(steps[at + 1]?.time_ms ?? end_ms) - from, isHealthy ? 0 : MIN_UNHEALTHY_WIDTH);
    const title = `${moment(Math.max(step.time_ms, start_ms))}: ${describeStep(step)}`;
    return {
      isHealthy,
      shape: h("g", null, h("title", null, title), column(step.instances, Math.min(from, WIDTH - width), width, maxInstances)),
    };
  });
  // Draw unhealthy steps last, so that a short one is not covered by the next step.
  drawn.sort((one, other) => Number(other.isHealthy) - Number(one.isHealthy));
  return h(
    "svg",
    {
      class: "strip",
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": describeHistory(steps, known_ms),
    },
    drawn.map(({ shape }) => shape),
  );
}

/**
 * Draws the stacked bar of one step, with the unhealthy states above the passing one.
 * @param {import("./health.js").Counts} counts @param {number} x @param {number} width @param {number} maxInstances
 */
function column(counts, x, width, maxInstances) {
  let y = HEIGHT - (total(counts) / maxInstances) * HEIGHT;
  return /** @type {const} */ (["critical", "warning", "maintenance", "passing"]).map((state) => {
    if (!counts[state]) return null;
    const share = (counts[state] / maxInstances) * HEIGHT;
    const height = Math.min(state === "passing" ? Math.max(0, HEIGHT - y) : Math.max(share, MIN_UNHEALTHY_HEIGHT), HEIGHT - y);
    y += height;
    return h("rect", { class: state, x, y: y - height, width, height });
  });
}

/** @param {Step} step */
const isUnhealthy = ({ instances }) => !["passing", "none"].includes(together(instances));

/** @param {Step} step */
function describeStep({ instances }) {
  const parts = /** @type {const} */ (["critical", "warning", "maintenance", "passing"]).filter((state) => instances[state]);
  return parts.map((state) => `${instances[state]} ${t(`state.${state}`)}`).join(", ") || t("history.none");
}

/** @param {Step[]} steps @param {number} known_ms */
function describeHistory(steps, known_ms) {
  const last = steps.slice(-DESCRIBED_STEPS).map((step) => `${moment(Math.max(step.time_ms, known_ms))} ${describeStep(step)}`);
  const unhealthyCount = steps.filter(isUnhealthy).length;
  return `${t("history.label", { count: unhealthyCount })} ${last.join("; ")}`;
}

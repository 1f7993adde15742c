// The health of a service or an instance over time, as a drawing and as text.

import { h } from "./dom.js";
import { together, total } from "./health.js";
import { toService } from "./routes.js";
import { withQuery } from "./server.js";
import { clock, duration, moment, now } from "./times.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {{time_ms: number, instances: import("./health.js").Counts}} Step */

const SPANS = /** @type {Record<string, number>} */ ({ "1h": 3_600_000, "6h": 21_600_000, "24h": 86_400_000 });
const EVERY_S = 15;
const SHORTEST_MS = 1000;
const WIDTH = 1000;
const HEIGHT = 24;
/** What is wrong stays visible, however many are well. */
const LEAST = 6;
const THIN = 3;
const SAID = 8;

/**
 * The strip with the choice of its span, which is in the address.
 * @param {Page} page
 * @param {Record<string, string>} of Service, or service, node and id
 * @param {string} usual The span without a choice
 */
export function history(page, of, usual) {
  const chosen = page.route.query.get("last") ?? "";
  const last = chosen in SPANS ? chosen : usual;
  const { answer } = page.load(pathOf(page, of, last), { every_s: EVERY_S });
  const span_ms = fitted([answer], SPANS[last]);
  const choice = (/** @type {string} */ span) =>
    h(
      "button",
      { type: "button", "aria-pressed": String(span === last), onclick: () => page.ask({ last: span === usual ? "" : span }) },
      duration(SPANS[span] ?? 0),
    );
  return h(
    "div",
    { class: "history" },
    h("span", { class: "choices", role: "group", "aria-label": t("history.span") }, Object.keys(SPANS).map(choice)),
    span_ms < SPANS[last] && h("span", { class: "quiet" }, t("history.from", { time: moment(now() - span_ms) })),
    strip(answer, span_ms),
  );
}

/** The strips of several services on one axis of time, with a heading. @param {Page} page @param {string[]} services @param {string} last */
export function histories(page, services, last) {
  const paths = services.map((service) => pathOf(page, { service }, last));
  // A page may stay open for weeks, so it stops asking about a service that has left the list.
  for (const path of page.state.histories ?? []) if (!paths.includes(path)) page.forget(path);
  page.state.histories = paths;
  const answers = paths.map((path) => page.load(path, { every_s: EVERY_S }).answer);
  const span_ms = fitted(answers, SPANS[last]);
  const time = span_ms < SPANS["1h"] ? clock : moment;
  return services.length > 0 && [
    h("h2", null, t("now.hours", { time: duration(span_ms) })),
    h(
      "div",
      { class: "strips" },
      services.map((name, at) => [
        h("a", { key: name, href: toService(name, { last }), "aria-label": `${name}: ${duration(span_ms)}` }, name),
        strip(answers[at], span_ms),
      ]),
      h("div", { class: "axis quiet" }, h("span", null, time(now() - span_ms)), h("span", null, time(now()))),
    ),
  ];
}

/** The span, without the time before the first known instance. @param {any[]} answers @param {number} span_ms */
function fitted(answers, span_ms) {
  const begins = answers.filter(Boolean).map(({ steps, reaches_ms }) =>
    Math.max(reaches_ms, /** @type {Step[]} */ (steps).find((step) => total(step.instances))?.time_ms ?? 0)
  );
  return begins.length ? Math.min(span_ms, Math.max(SHORTEST_MS, now() - Math.min(...begins))) : span_ms;
}

/** @param {Page} page @param {Record<string, string>} of @param {string} last */
const pathOf = (page, of, last) => withQuery("/v1/console/history", { dc: page.route.dc, ...of, last });

/** @param {{steps: Step[], reaches_ms: number} | undefined} answer @param {number} span_ms */
function strip(answer, span_ms) {
  if (!answer) return h("div", { class: "strip quiet" });
  const { steps, reaches_ms } = answer;
  const end_ms = now();
  const begin_ms = end_ms - span_ms;
  const x = (/** @type {number} */ time_ms) => (Math.min(Math.max(time_ms - begin_ms, 0), span_ms) / span_ms) * WIDTH;
  const most = Math.max(1, ...steps.map((step) => total(step.instances)));
  const known_ms = Math.max(begin_ms, reaches_ms);
  const drawn = steps.map((step, at) => {
    const from = x(Math.max(step.time_ms, known_ms));
    const isWell = !isTrouble(step);
    const width = Math.max(x(steps[at + 1]?.time_ms ?? end_ms) - from, isWell ? 0 : THIN);
    const title = `${moment(Math.max(step.time_ms, begin_ms))}: ${said(step)}`;
    return { isWell, shape: h("g", null, h("title", null, title), column(step.instances, Math.min(from, WIDTH - width), width, most)) };
  });
  // A short trouble is not hidden by what came after it.
  drawn.sort((one, other) => Number(other.isWell) - Number(one.isWell));
  return h(
    "svg",
    {
      class: "strip",
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": inWords(steps, known_ms),
    },
    drawn.map(({ shape }) => shape),
  );
}

/** What is wrong stands on top of what is well. @param {import("./health.js").Counts} counts @param {number} x @param {number} width @param {number} most */
function column(counts, x, width, most) {
  let y = HEIGHT - (total(counts) / most) * HEIGHT;
  return /** @type {const} */ (["critical", "warning", "maintenance", "passing"]).map((state) => {
    if (!counts[state]) return null;
    const share = (counts[state] / most) * HEIGHT;
    const height = Math.min(state === "passing" ? Math.max(0, HEIGHT - y) : Math.max(share, LEAST), HEIGHT - y);
    y += height;
    return h("rect", { class: state, x, y: y - height, width, height });
  });
}

/** @param {Step} step */
const isTrouble = ({ instances }) => !["passing", "none"].includes(together(instances));

/** @param {Step} step */
function said({ instances }) {
  const parts = /** @type {const} */ (["critical", "warning", "maintenance", "passing"]).filter((state) => instances[state]);
  return parts.map((state) => `${instances[state]} ${t(`state.${state}`)}`).join(", ") || t("history.none");
}

/** @param {Step[]} steps @param {number} known_ms */
function inWords(steps, known_ms) {
  const last = steps.slice(-SAID).map((step) => `${moment(Math.max(step.time_ms, known_ms))} ${said(step)}`);
  const worst = steps.filter(isTrouble).length;
  return `${t("history.label", { count: worst })} ${last.join("; ")}`;
}

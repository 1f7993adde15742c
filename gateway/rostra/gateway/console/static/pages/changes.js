// The Changes page: lists recent changes to nodes, services, checks and keys, newest first.

import { legend, plot, timeChart, valueAxis } from "../chart.js";
import { h } from "../dom.js";
import { badge, copy, curl, datacenterFlag, mark, nothingIn, select } from "../parts.js";
import { to, toInstance, toKey, toNode, toService } from "../routes.js";
import { agent } from "../server.js";
import { clock, duration, exactly, now } from "../times.js";
import { hasWords, number, t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

const SPANS = ["10m", "1h", "6h", "24h"];
const KINDS = ["node", "service", "check", "key"];
const PARAMETERS = ["q", "kind", "service", "node", "before"];
/** The prefix of the maintenance check's ID. The instance's ID follows. */
const SERVICE_MAINTENANCE = "_service_maintenance:";
const UNITS_MS = /** @type {Record<string, number>} */ ({ h: 3_600_000, m: 60_000, s: 1000, ms: 1 });
/** The size of the chart's bars, in the units of its plot. */
const BAR = { width: 10, gap: 1, height: 30, min_height: 1.5 };

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.changes"),
  source: ({ query }) => ({
    list: "changes",
    parameters: { last: query.get("last") || SPANS[1], ...Object.fromEntries(PARAMETERS.map((name) => [name, query.get(name)])) },
  }),
  view(page) {
    const { rows, reaches_ms, next, hides_authors } = page.data;
    return [
      filterForm(page),
      bars(page),
      rows.length ? h("ol", { class: "changes" }, rows.map(line)) : h("p", { class: "empty" }, nothingIn(page.data, emptyText(page))),
      next > 0 && h("button", { onclick: () => page.setQuery({ before: next }) }, t("changes.older")),
      " ",
      page.route.query.has("before") && h("button", { onclick: () => page.setQuery({ before: "" }) }, t("changes.newest")),
      h("p", { class: "foot" }, t("changes.reaches", { time: duration(now() - reaches_ms) }), " ", hides_authors && t("by.hidden")),
      copy(page, t("copy.command"), `rostra changes${datacenterFlag(page)} -last ${page.route.query.get("last") || SPANS[1]}`),
      " ",
      copy(page, t("copy.curl"), curl(`/v1/console/${page.listRequest}`)),
    ];
  },
};

/**
 * Returns the selected time span, such as "1h30m", in milliseconds.
 * @param {import("../routes.js").Route} route
 */
function spanMs(route) {
  const parts = [...(route.query.get("last") || SPANS[1]).matchAll(/([\d.]+)(ms|[hms])/g)];
  return parts.reduce((sum, [, count, unit]) => sum + Number(count) * UNITS_MS[unit], 0);
}

/**
 * Returns the text for an empty list. If the server's history is shorter than the span, the text says when the history starts.
 * @param {Page} page
 */
function emptyText({ data: { now_ms, reaches_ms }, route }) {
  const coversSpan = reaches_ms <= now_ms - spanMs(route);
  return coversSpan ? t("changes.none") : t("changes.none_since", { time: clock(reaches_ms) });
}

/** @param {Page} page */
function filterForm(page) {
  const value = (/** @type {string} */ name) => page.route.query.get(name) ?? "";
  const setFilter = (/** @type {string} */ name) => (/** @type {any} */ event) => page.setQuery({ [name]: event.target.value, before: "" });
  const spans = /** @type {[string, string][]} */ (SPANS.map((span) => [span, t(`changes.last_${span}`)]));
  const kinds = /** @type {[string, string][]} */ (KINDS.map((kind) => [kind, t(`changes.kind_${kind}`)]));
  return h(
    "form",
    { class: "filters", role: "search", onsubmit: (/** @type {Event} */ event) => event.preventDefault() },
    select(null, value("last") || SPANS[1], spans, setFilter("last"), t("changes.span")),
    select(t("changes.any"), value("kind"), kinds, setFilter("kind")),
    h("input", {
      type: "search",
      value: value("q"),
      placeholder: t("changes.search"),
      "aria-label": t("changes.search"),
      oninput: setFilter("q"),
    }),
    ["service", "node"].map(
      (name) =>
        value(name) &&
        h("button", {
          type: "button",
          onclick: () => page.setQuery({ [name]: "", before: "" }),
        }, `${t(`changes.kind_${name}`)} ${value(name)} ✕`),
    ),
  );
}

/**
 * Draws a bar chart of the number of changes per time step, for the period that the server's history covers. Only the first page of the list
 * has these numbers.
 * @param {Page} page
 */
function bars(page) {
  /** @type {{per_step: number[], now_ms: number, reaches_ms: number}} */
  const { per_step, now_ms, reaches_ms } = page.data;
  if (!per_step.length) return null;
  const step_ms = spanMs(page.route) / per_step.length;
  const knownCount = Math.max(1, Math.ceil((now_ms - reaches_ms) / step_ms));
  // The gateway's clock determines the steps, so a change may fall into the step before the known ones.
  const steps = per_step.slice(per_step.findIndex((count, at) => count > 0 || at >= per_step.length - knownCount));
  const start_ms = now_ms - steps.length * step_ms;
  const most = Math.max(...steps);
  const shapes = steps.map((count, at) => {
    const height = count && Math.max(BAR.min_height, (BAR.height * count) / most);
    return h(
      "rect",
      { x: at * BAR.width + BAR.gap, y: BAR.height - height, width: BAR.width - 2 * BAR.gap, height },
      h("title", null, t("changes.bar", { time: clock(start_ms + at * step_ms), count })),
    );
  });
  const step = formatStep(step_ms);
  const description = t("changes.bars", { count: steps.reduce((sum, count) => sum + count, 0), most, step });
  const drawn = plot({ kind: "series bars", width: steps.length * BAR.width, height: BAR.height, description }, shapes);
  return timeChart({
    label: t("changes.per_step", { step }),
    rows: [{ side: valueAxis(number(Math.max(1, most))), plot: drawn }],
    start_ms,
    end_ms: now_ms,
    legend: legend([{ series: "bars", label: t("changes.per_step", { step }) }]),
  });
}

/** Formats the length of a time step exactly. `duration` would round 90 s down to 1 min. @param {number} step_ms */
const formatStep = (
  step_ms,
) => (step_ms % 60_000 ? t("time.seconds", { count: step_ms / 1000 }) : t("time.minutes", { count: step_ms / 60_000 }));

/** Shows one change, or a group of similar changes, as a list item. @param {any} change */
export function line(change) {
  return h(
    "li",
    { key: `${change.index} ${change.kind} ${change.node} ${change.id}` },
    h("time", { datetime: new Date(change.time_ms).toISOString(), title: exactly(change.time_ms) }, clock(change.time_ms)),
    " ",
    h("span", { class: "what" }, subject(change), " ", h("span", null, describeChange(change))),
    " ",
    change.detail && h("span", { class: "quiet" }, change.detail),
    " ",
    change.by.kind && h("span", { class: "by quiet" }, author(change.by)),
  );
}

/**
 * Shows what caused a change, with a link to the token if it still exists.
 * @param {{kind: string, accessor: string, name?: string, account?: string, description: string, removed: boolean}} by
 */
function author({ kind, accessor, name, account, description, removed }) {
  const token = removed ? h("span", { title: account || accessor }, name || t("by.removed", { accessor })) : accessor &&
    h("a", { href: to(`acls/tokens/${encodeURIComponent(accessor)}`), title: account || accessor }, name || description || accessor);
  if (kind === "token") return [t("by.token"), " ", token];
  if (kind === "anonymous" && !agent.acl) return t("by.request");
  return [t(hasWords(`by.kind_${kind}`) ? `by.kind_${kind}` : "by.unknown"), token && [" (", token, ")"]];
}

/** @param {any} change */
function subject(change) {
  const { kind, node, service, id, count } = change;
  const onNode = node && [` ${t("changes.on")} `, h("a", { href: toNode(node) }, node)];
  if (count > 1) return [t(`changes.many_${kind}`, { count }), onNode];
  if (kind === "key") return h("a", { href: toKey(id) }, id);
  if (kind === "node" || (isMaintenance(change) && !service)) return [`${t("changes.kind_node")} `, h("a", { href: toNode(node) }, node)];
  if (kind === "service" || isMaintenance(change)) {
    const instance = kind === "service" ? id : id.slice(SERVICE_MAINTENANCE.length);
    return [h("a", { href: toInstance({ service, node, id: instance }) }, instance), onNode];
  }
  return [service ? h("a", { href: toService(service) }, service) : null, service ? ": " : null, id, onNode];
}

/** Whether the change adds or removes the check that represents maintenance mode. @param {any} change */
const isMaintenance = ({ kind, before, after }) => kind === "check" && (before || after) === "maintenance" && !(before && after);

/** @param {any} change */
function describeChange(change) {
  const { kind, before, after, instances, removed } = change;
  const more = instances > 1 && kind !== "service"
    ? h("span", { class: "quiet" }, ` ${t("changes.instances", { count: instances })}`)
    : null;
  if (isMaintenance(change)) return [after ? badge(after, t("changes.maintenance_on")) : t("changes.maintenance_off"), more];
  if (kind === "check" && before && after) return [badge(before), " → ", badge(after), more];
  if (kind === "check") return [after ? [t("changes.begun"), " ", badge(after)] : t("changes.removed"), more];
  if (kind === "key") return t(removed ? "changes.removed" : "changes.written");
  return [
    after ? [mark(after), " ", t(after === "maintenance" ? "changes.registered_maintenance" : "changes.registered")] : t("changes.removed"),
    more,
  ];
}

// The Now page, which is the start page: lists the current problems, with the start time and cause of each.

import { h } from "../dom.js";
import { SEPARATE_MAINTENANCE, STATES, total } from "../health.js";
import {
  alsoInMaintenance,
  badge,
  clusterWords,
  countIn,
  firstService,
  healthBadge,
  hides,
  loadStatus,
  mark,
  nothingIn,
  rowsToDraw,
  subjectOf,
  table,
} from "../parts.js";
import { isLink, readable } from "../permissions.js";
import { to, toNode, toService } from "../routes.js";
import { agent } from "../server.js";
import { histories } from "../strip.js";
import { duration, exactly, moment, now, start } from "../times.js";
import { traffic } from "../traffic.js";
import { hasWords, number, t } from "../words.js";
import { line } from "./changes.js";

/** @typedef {import("../app.js").Page} Page */

/** Each history strip costs one request, for which a server reads its latest changes. */
const MAX_STRIPS = 10;

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.now"),
  source: () => ({ list: "now", parameters: SEPARATE_MAINTENANCE }),
  heading,
  sums: ["service", "node"],
  view(page) {
    const { services, nodes, changes, problems, maintenance } = page.data;
    const [shown, count] = [problems.length + page.data.gone.length, page.data.problem_count + page.data.gone_count];
    const all = [
      ...clusterProblems(page.data),
      ...certificateProblems(page.data),
      ...statusProblems(page),
      ...removedServices(page.data),
      ...problems,
      ...maintenance,
    ];
    const rows = [...all.filter(({ state }) => state === "critical"), ...all.filter(({ state }) => state !== "critical")];
    const maintenanceCount = services.maintenance + nodes.maintenance;
    const note = certificateNote(page.data);
    return [
      h(
        "div",
        { key: "tiles", class: "tiles" },
        countsTile("services", page),
        countsTile("nodes", page),
        !isLink(page) && serversTile(page.failure ? { state: "unknown" } : page.data.cluster),
      ),
      !total(services) && (readsOnlyKeys(page) ? h("p", null, h("a", { href: to("kv/") }, t("now.to_keys"))) : firstService(page.data)),
      rows.length > 0 &&
      table(COLUMNS, rowsToDraw(page, rows), (row) => JSON.stringify([row.service, row.node, row.certificate, row.subject]), {
        label: t("now.problems"),
      }),
      count > shown && h("p", { class: "foot" }, t("now.more", { shown, count })),
      maintenanceCount > maintenance.length &&
      h("p", { class: "foot" }, t("now.more_maintenance", { shown: maintenance.length, count: maintenanceCount })),
      note && h("p", { class: "foot" }, note),
      traffic(page),
      historyStrips(page, rows),
      h("h2", null, t("now.changes")),
      changes.length
        ? h("ol", { class: "changes" }, changes.map(line))
        : h("p", { class: "quiet" }, nothingIn(page.data, t("now.no_changes"))),
      h("p", null, h("a", { href: to("changes", { last: "10m" }) }, t("now.all_changes"))),
    ];
  },
};

/** Whether the token may read keys, but no service. @param {Page} page */
const readsOnlyKeys = (page) => readable(page)?.includes("key") && !readable(page)?.includes("service");

/** Shows a history strip for each service that a problem or maintenance affects, worst first. @param {Page} page @param {any[]} problems */
function historyStrips(page, problems) {
  const names = [...new Set([...problems.map((row) => row.service), ...problems.flatMap((row) => row.reduced_services)])].filter(Boolean);
  const strips = histories(page, names.slice(0, MAX_STRIPS), "6h");
  const more = names.length > MAX_STRIPS && h("p", { class: "foot" }, t("now.more_hours"));
  return h("div", { key: "hours" }, strips && [strips, more]);
}

/** Summarizes the state of the datacenter in one line. @param {Page} page */
function heading(page) {
  const { data } = page;
  const statusRows = statusProblems(page);
  const { services, nodes, certificates, problem_count, gone_count, well_since_ms } = data;
  if (page.isLeaderless) return [mark("critical"), " ", t("now.old")];
  if (data.cluster.state === "critical") return [mark("critical"), " ", t("cluster.says_too_few")];
  const maintenance = [
    services.maintenance && t("now.maintenance", { count: services.maintenance }),
    nodes.maintenance && t("now.node_maintenance", { count: nodes.maintenance }),
  ].filter(Boolean);
  if (problem_count || gone_count || certificates?.count || statusRows.length) {
    const parts = [
      services.critical && t("now.down", { count: services.critical }),
      gone_count && t("now.gone", { count: gone_count }),
      services.warning && t("now.reduced", { count: services.warning }),
      nodes.critical && t("now.failed", { count: nodes.critical }),
      nodes.warning && t("now.node_warnings", { count: nodes.warning }),
      certificates?.count && t("now.certificates", { count: certificates.count }),
      statusRows.length && t("status.not_well"),
      ...maintenance,
    ];
    const isCritical = services.critical || nodes.critical ||
      [...certificates?.rows ?? [], ...statusRows].some(({ state }) => state === "critical");
    return [mark(isCritical ? "critical" : "warning"), " ", headline(parts.filter(Boolean))];
  }
  if (maintenance.length) return [mark("maintenance"), " ", headline(maintenance)];
  if (!total(services)) return t("nav.now");
  if (hides(data, "service", "node")) return [mark("unknown"), " ", t("now.well_visible")];
  if (page.isUnsure) return [mark("unknown"), " ", t("now.unsure")];
  const since = well_since_ms > 0 && t("now.well_since", { time: moment(well_since_ms) });
  return [mark("passing"), " ", t("now.well", { count: total(services) }), since];
}

/** Joins the parts of the heading, so that a line breaks between them and not after a number. @param {string[]} parts */
const headline = (parts) => parts.map((part, at) => [at > 0 && " · ", h("span", { class: "phrase" }, part)]);

/**
 * Returns a problem row if the cluster is unhealthy, or if its leader does not report the state. A state hidden by ACLs is no problem.
 * @param {any} data
 */
function clusterProblems(data) {
  const { state, text } = data.cluster;
  const isForbidden = state === "unknown" && hides(data, "operator");
  return state === "passing" || isForbidden ? [] : [{ service: "", node: "", state, reason: text, since_ms: 0 }];
}

/** Returns a problem row for each service that was removed together with a dead node. @param {any} data */
const removedServices = (data) => data.gone.map((/** @type {any} */ row) => ({ ...row, isGone: true }));

/** Returns a problem row for each node whose certificate expires soon or has expired. @param {any} data */
const certificateProblems = ({ certificates }) =>
  (certificates?.rows ?? []).map((/** @type {any} */ { node, use, ends_ms, state }) => {
    const textValues = {
      use: hasWords(`now.use_${use}`) ? t(`now.use_${use}`) : use,
      time: exactly(ends_ms),
      left: duration(ends_ms - now()),
    };
    const since_ms = state === "critical" ? ends_ms : 0;
    return { service: "", node: "", certificate: node, state, reason: t(`now.certificate_${state}`, textValues), since_ms };
  });

/**
 * Returns a problem row for each verdict (a finding of `rostra status`) that is a warning or critical. Servers and certificates are
 * skipped, because they have their own rows.
 * @param {Page} page @returns {any[]}
 */
function statusProblems(page) {
  const all = page.route.dc === agent.datacenter ? loadStatus(page).response?.verdicts ?? [] : [];
  return /** @type {any[]} */ (all)
    .filter(({ subject, state }) => ["warning", "critical"].includes(state) && !["servers", "certificates"].includes(subject))
    .map(({ subject, state, text }) => ({ service: "", node: "", subject, state, reason: text, since_ms: 0 }));
}

/** Returns a note about the certificates that the page does not show, or an empty string if it shows all. @param {any} data */
function certificateNote({ certificates }) {
  if (!certificates) return t("now.no_certificates");
  const { rows, count } = certificates;
  return count > rows.length ? t("now.more_certificates", { shown: rows.length, count }) : "";
}

/** @type {import("../parts.js").Column[]} */
const COLUMNS = [
  { title: t("services.state"), class: "tight", cell: stateCell },
  { title: t("now.what"), class: "name", cell: subjectCell },
  { title: t("services.usable"), class: "number", named: true, cell: usableCell },
  { title: t("services.since"), class: "number", named: true, cell: (row) => start(row.since_ms) },
  { title: t("services.reason"), class: "why whole", narrow: "under", cell: reasonCell },
];

/** @param {any} problem */
function stateCell({ node, state, failed, failing_in_maintenance, isGone }) {
  if (isGone) return badge(state, t("state.gone"));
  if (node && state === "critical") return badge(state, t("state.failed"));
  if (failed && state === "maintenance") return badge(state, t("state.maintenance_failed"));
  return healthBadge(state, failing_in_maintenance > 0);
}

/** @param {any} problem */
function subjectCell({ service, node, certificate, subject }) {
  if (subject) return h("a", { href: to("status") }, subjectOf({ subject }));
  if (certificate) return [`${t("now.certificate")} `, h("a", { href: toNode(certificate) }, certificate)];
  if (service) return h("a", { href: toService(service) }, service);
  if (node) return [`${t("find.node")} `, h("a", { href: toNode(node) }, node)];
  return h("a", { href: to("cluster") }, t("nav.cluster"));
}

/**
 * Shows how many instances are usable. On a node that is critical or in maintenance, none is. For a node with a warning, the response does
 * not have the number.
 * @param {any} problem
 */
function usableCell({ service, state, usable, instances, in_maintenance }) {
  const isKnown = instances > 0 && (service || state !== "warning");
  return isKnown && [t("now.usable", { usable, instances }), alsoInMaintenance(state, in_maintenance)];
}

/** @param {any} problem */
function reasonCell(problem) {
  const { service, node, reason, reason_count, instances, isGone } = problem;
  if (isGone) return t("now.gone_with", { node });
  if (node) return [reason, effects(problem)];
  if (!service || !reason || reason_count < 2) return reason;
  return `${reason_count === instances ? t("now.each") : `${number(reason_count)} ×`} ${reason}`;
}

/** Shows how an unhealthy node affects its services. @param {any} problem */
function effects({ state, lost_services, reduced_services, reduced_count }) {
  const links = (/** @type {string[]} */ names) => names.map((name, at) => [at ? ", " : " ", h("a", { href: toService(name) }, name)]);
  const more = reduced_count > reduced_services.length && ` ${t("impact.more", { count: reduced_count - reduced_services.length })}`;
  return [
    lost_services.length > 0 && h("div", null, t("now.last_of"), links(lost_services)),
    reduced_count > 0 && h("div", null, t(state === "critical" ? "now.fewer_of" : "now.warning_for"), links(reduced_services), more),
  ];
}

/**
 * Shows a tile with the number of services or nodes in each state. Each number links to the filtered list.
 * @param {"services" | "nodes"} list @param {Page} page
 */
function countsTile(list, page) {
  const { data } = page;
  const counts = /** @type {import("../health.js").Counts} */ (data[list]);
  const isHidden = hides(data, "node") || (list === "services" && hides(data, "service"));
  if (!total(counts) && isHidden) return tile(t(`nav.${list}`), badge("unknown"));
  const states = STATES.filter((state) => counts[state]);
  const links = states.map((state) => {
    const label = countIn(page, state, counts[state]);
    return h("a", { class: `state ${state}`, href: to(list, { state }) }, mark(state), ` ${label}`);
  });
  return tile(h("a", { href: to(list) }, t(`now.${list}`, { count: total(counts) })), links);
}

/** Shows a tile with the number of servers, and how many failures they tolerate. @param {any} cluster */
function serversTile({ state, servers: count, can_lose, from_leader }) {
  const title = from_leader ? t("now.servers", { count }) : t("cluster.servers");
  return tile(h("a", { href: to("cluster") }, title), h("span", null, mark(state), " ", clusterWords({ state, can_lose, from_leader })));
}

/** @param {import("../dom.js").Child} figure @param {import("../dom.js").Child} details */
const tile = (figure, details) => h("div", { class: "tile" }, h("b", { class: "figure" }, figure), h("div", { class: "details" }, details));

// The page of one service: lists its instances, which of them DNS returns, and why it omits the others.

import { answers, dnsName } from "../dns_answers.js";
import { h } from "../dom.js";
import { SEPARATE_MAINTENANCE, STATES, together, total, usable } from "../health.js";
import { hostPort, inDns, instanceBadge } from "../instances.js";
import { badge, copy, curl, filters, hides, list, mark, nothingIn, quoted } from "../parts.js";
import { to, toHit, toInstance, toNode, toService } from "../routes.js";
import { agent, withQuery } from "../server.js";
import { history } from "../strip.js";
import { ago, since } from "../times.js";
import { number, t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

const SHOWN_TAGS = 20;

/** @type {import("../app.js").PageModule} */
export default {
  title: ({ names }) => names.service ?? "",
  source: ({ names, query }) => ({
    list: "instances",
    parameters: {
      service: names.service,
      ...Object.fromEntries(["q", "state", "tag", "sort", "after"].map((name) => [name, query.get(name)])),
    },
  }),
  heading(page) {
    const { counts, total: all, dns_name, dns_answered } = page.data;
    const summary = dns_name && dns_answered !== undefined
      ? t("service.answered", { usable: dns_answered, count: all })
      : t("service.usable", { usable: usable(counts), count: all });
    const state = together(counts);
    return [
      h("span", null, page.route.names.service),
      " ",
      all > 0 &&
      badge(
        (page.isUnsure || hides(page.data)) && state === "passing" ? "unknown" : state,
        page.isUnsure ? t("live.last_known", { text: summary }) : summary,
      ),
      counts.maintenance > 0 && h("span", { class: "state maintenance" }, ` · ${t("state.in_maintenance", { count: counts.maintenance })}`),
    ];
  },
  view(page) {
    const service = page.route.names.service ?? "";
    if (!page.data.total) return notFound(page, service);
    return [
      history(page, { service }, "1h"),
      answers(page),
      tags(page),
      filters(page, {
        search: t("service.search"),
        states: STATES,
        sorts: ["worst", "name", "latest"],
      }),
      list(page, COLUMNS, { label: t("service.instances", { service }), empty: noMatch(page) }),
      h(
        "p",
        { class: "actions" },
        copy(page, t("copy.addresses"), page.data.rows.map(hostPort).join("\n")),
        agent.dns_port > 0 && !agent.replica &&
          copy(page, t("copy.dig"), `dig @${location.hostname} -p ${agent.dns_port} ${quoted(dnsName(page))} SRV`),
        copy(page, t("copy.curl"), curl(withQuery(`/v1/health/service/${encodeURIComponent(service)}`, { dc: page.route.dc }))),
        h("a", { href: to("changes", { service, last: "24h" }) }, t("service.changes")),
        dashboards(page, service),
      ),
    ];
  },
};

/** @type {import("../parts.js").Column[]} */
const COLUMNS = [
  { title: t("services.state"), class: "tight", cell: instanceBadge },
  { title: t("service.instance"), class: "name", cell: (row) => h("a", { href: toInstance(row) }, row.id) },
  { title: t("service.address"), class: "medium", cell: hostPort },
  { title: t("service.node"), class: "short", named: true, cell: (row) => h("a", { href: toNode(row.node) }, row.node) },
  { title: t("services.since"), class: "number", named: true, cell: (row) => since(row.since_ms) },
  { title: t("service.in_dns"), class: "why", narrow: "under", named: true, cell: inDns },
];

/** Shows the service's tags as filter buttons. @param {Page} page */
function tags(page) {
  const chosen = page.route.query.get("tag");
  const shown = page.data.tags.filter((/** @type {any} */ { tag }, /** @type {number} */ at) => at < SHOWN_TAGS || tag === chosen);
  if (!shown.length) return null;
  const button = (/** @type {any} */ { tag, instances }) =>
    h(
      "button",
      {
        key: tag,
        class: "tag",
        "aria-pressed": String(tag === chosen),
        onclick: () => page.setQuery({ tag: tag === chosen ? "" : tag, after: "", before: "" }),
      },
      tag,
      h("span", { class: "quiet" }, ` ${number(instances)}`),
    );
  return h("p", { class: "tags" }, t("services.tags"), " ", shown.map(button));
}

/**
 * Shows a link to the service's external dashboard, if the agent's configuration has a URL template for it.
 * @param {Page} page @param {string} service
 */
function dashboards(page, service) {
  const values = /** @type {Record<string, string>} */ ({
    "Service.Name": service,
    "Service.Namespace": "default",
    "Service.Partition": "default",
    Datacenter: page.route.dc,
  });
  const template = agent.dashboards?.service;
  const address = template?.replace(
    /\{\{\s*([\w.]+)\s*\}\}/g,
    (/** @type {string} */ _, /** @type {string} */ name) => encodeURIComponent(values[name] ?? ""),
  );
  return address && h("a", { href: address, rel: "noreferrer" }, t("service.dashboard"));
}

/** @param {Page} page */
const noMatch = (page) => [
  h("p", null, nothingIn(page.data, t("service.no_match"))),
  h(
    "button",
    { onclick: () => page.setQuery({ q: "", state: "", tag: "", after: "" }) },
    t("services.show_all", { count: page.data.total }),
  ),
];

/** @param {Page} page @param {string} service */
function notFound(page, service) {
  const { dc } = page.route;
  const similar = page.load(withQuery("/v1/console/find", { dc, q: service, ...SEPARATE_MAINTENANCE })).response?.hits ?? [];
  const last = page.load(withQuery("/v1/console/changes", { dc, service, limit: 1 })).response?.rows[0];
  return h(
    "div",
    { class: "empty" },
    h("p", null, nothingIn(page.data, t("service.none", { service })), " ", last && [t("service.last_seen"), " ", ago(last.time_ms), "."]),
    agent.acl && !hides(page.data) ? h("p", null, t("service.maybe_refused")) : null,
    similar.map((/** @type {any} */ hit) => h("p", null, mark(hit.state), " ", h("a", { href: toHit(hit) }, hit.name))),
    h("p", null, h("a", { href: to("services") }, t("service.all"))),
  );
}

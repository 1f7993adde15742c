// The page of one prepared query: shows what it selects, and which instances it currently returns.

import { explain } from "../app.js";
import { metaList } from "../checks.js";
import { h } from "../dom.js";
import { hostPort } from "../instances.js";
import { copy, curl, table } from "../parts.js";
import { toNode, toService } from "../routes.js";
import { agent, withQuery } from "../server.js";
import { t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

const POLL_INTERVAL_S = 10;
const MAX_ROWS = 100;

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("query.title"),
  heading: (page) => [t("query.title"), " ", page.load(pathOf(page)).response?.[0].Name],
  view(page) {
    const { response, failure } = page.load(pathOf(page));
    if (!response) return loadingOrError(failure);
    const [{ Name, Template, Service }] = response;
    return [
      facts(Service, Template.Type ? Service.Service : h("a", { href: toService(Service.Service) }, Service.Service)),
      Template.Type ? h("p", null, t("query.template", { name: Name })) : [h("h2", null, t("query.gives")), instances(page)],
      h("p", { class: "actions" }, copy(page, t("copy.curl"), curl(pathOf(page)))),
    ];
  },
};

/** @param {Page} page @param {string} [part] @param {Record<string, any>} [parameters] */
const pathOf = ({ route }, part = "", parameters = {}) =>
  withQuery(`/v1/query/${encodeURIComponent(route.names.id)}${part}`, { dc: route.dc, ...parameters });

/** @param {import("../server.js").Failure | null} failure */
const loadingOrError = (failure) => h("p", { class: failure && "notice" }, failure ? explain(failure) : t("live.loading"));

/** @param {any} selection @param {import("../dom.js").Child} service */
function facts({ Tags, OnlyPassing, NodeMeta, ServiceMeta, Failover }, service) {
  const failoverTargets = [
    Failover.NearestN > 0 && t("query.nearest", { count: Failover.NearestN }),
    ...Failover.Datacenters ?? [],
    ...(Failover.Targets ?? []).map((/** @type {any} */ target) => target.Datacenter),
  ].filter(Boolean);
  return h(
    "p",
    { class: "facts" },
    h("span", null, t("services.name"), " ", service),
    Tags?.length > 0 && h("span", null, t("services.tags"), " ", Tags.map((/** @type {string} */ tag) => h("span", { class: "tag" }, tag))),
    OnlyPassing && h("span", null, t("query.only_passing")),
    metaList(NodeMeta ?? {}),
    metaList(ServiceMeta ?? {}),
    failoverTargets.length > 0 && h("span", null, t("query.failover", { names: failoverTargets.join(", ") })),
  );
}

/** Executes the query and shows the instances. They are sorted here, because the API shuffles them. @param {Page} page */
function instances(page) {
  const { response, failure } = page.load(pathOf(page, "/execute", { limit: MAX_ROWS + 1 }), { every_s: POLL_INTERVAL_S });
  if (failure || !response) return loadingOrError(failure);
  const rows = /** @type {any[]} */ (response.Nodes ?? []).slice(0, MAX_ROWS).map(({ Node, Service }) => ({
    id: Service.ID,
    node: Node.Node,
    address: Service.Address || Node.Address,
    port: Service.Port,
  }));
  if (!rows.length) return h("p", { class: "empty" }, t(agent.acl ? "query.none_visible" : "query.none"));
  const keyOf = (/** @type {any} */ row) => JSON.stringify([row.id, row.node]);
  const isSameDatacenter = response.Datacenter === page.route.dc;
  /** @type {import("../parts.js").Column[]} */
  const columns = [
    { title: t("service.instance"), cell: (row) => row.id },
    { title: t("service.address"), cell: hostPort },
    { title: t("service.node"), cell: (row) => (isSameDatacenter ? h("a", { href: toNode(row.node) }, row.node) : row.node) },
  ];
  return [
    !isSameDatacenter && h("p", { class: "notice" }, t("query.elsewhere", { dc: response.Datacenter })),
    table(columns, rows.sort((one, other) => (keyOf(one) < keyOf(other) ? -1 : 1)), keyOf, { label: t("query.gives") }),
    response.Nodes.length > MAX_ROWS && h("p", { class: "foot" }, t("query.more", { count: MAX_ROWS })),
  ];
}

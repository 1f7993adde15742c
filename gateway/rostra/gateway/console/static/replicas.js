// Lists the replicas (standalone DNS and gateway processes) below the nodes. Only a secure cluster keeps records of them.

import { explain } from "./app.js";
import { h } from "./dom.js";
import { badge, table } from "./parts.js";
import { may } from "./permissions.js";
import { to } from "./routes.js";
import { agent } from "./server.js";
import { ago } from "./times.js";
import { t } from "./words.js";

const POLL_INTERVAL_S = 10;
const MAX_ROWS = 20;

/** Shows a replica's state. A silent replica is not a warning, because it may have been removed by scaling down. @param {any} replica */
export const replicaBadge = ({ State }) =>
  State === "reporting" ? badge("passing", t("replicas.reporting")) : badge("none", t("replicas.silent"));

/** Shows the table of replicas, the most recent report first. @param {import("./app.js").Page} page */
export function replicas(page) {
  if (!agent.secure_cluster || page.route.dc !== agent.datacenter || !may(page, "acl")) return null;
  const { response, failure } = page.load("/v1/acl/nodes?edge", { every_s: POLL_INTERVAL_S });
  if (failure) return h("p", { class: "quiet" }, t("replicas.unknown"), " ", explain(failure));
  const text = (page.route.query.get("q") ?? "").toLowerCase();
  /** @type {any[]} */
  const found = (response ?? []).filter((/** @type {any} */ { Node, Address }) => `${Node} ${Address}`.toLowerCase().includes(text));
  found.sort((one, other) => Date.parse(other.RenewalTime) - Date.parse(one.RenewalTime));
  /** @type {import("./parts.js").Column[]} */
  const columns = [
    { title: t("services.state"), class: "tight", cell: replicaBadge },
    { title: t("replicas.name"), class: "name", cell: ({ Node }) => Node },
    { title: t("service.address"), class: "medium", cell: ({ Address }) => Address },
    { title: t("replicas.report"), narrow: "under", named: true, cell: ({ RenewalTime }) => ago(Date.parse(RenewalTime)) },
  ];
  return found.length > 0 && [
    h("h2", null, t("replicas.title")),
    table(columns, found.slice(0, MAX_ROWS), ({ Node }) => Node, { label: t("replicas.title") }),
    found.length > MAX_ROWS && h("p", { class: "foot" }, h("a", { href: to("members") }, t("replicas.all", { count: found.length }))),
  ];
}

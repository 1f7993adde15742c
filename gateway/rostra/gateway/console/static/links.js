// The section of the cluster page that lists links: connections through which one cluster reads another's catalog.

import { explain } from "./app.js";
import { h } from "./dom.js";
import { badge, table } from "./parts.js";
import { may } from "./permissions.js";
import { agent } from "./server.js";
import { ago } from "./times.js";
import { hasWords, t } from "./words.js";

const POLL_INTERVAL_S = 5;
const FINGERPRINT_CHARACTERS = 16;
/**
 * The health icon for each link state. The providing cluster never warns about the clusters that read from it.
 * @type {Record<string, string>}
 */
const MARKS = { up: "passing", reporting: "passing", down: "warning", refused: "warning" };

/** Returns the section, or false if the cluster has no links or the token may not list them. @param {import("./app.js").Page} page */
export function links(page) {
  if (!agent.secure_cluster || page.route.dc !== agent.datacenter || !may(page, "acl")) return false;
  const { response, failure } = page.load("/v1/links", { every_s: POLL_INTERVAL_S });
  if (failure ? failure.status === 501 : !response?.length) return false; // 501: this gateway does not manage links
  const content = failure
    ? h("p", null, badge("unknown"), " ", explain(failure))
    : table(columns(), response, (link) => `${link.Direction} ${link.Name}`, { label: t("links.title") });
  return h("section", { key: "links" }, h("h2", null, t("links.title")), content);
}

/** @returns {import("./parts.js").Column[]} */
const columns = () => [
  { title: t("links.name"), cell: (link) => h("b", null, link.Name) },
  { title: t("links.direction"), cell: (link) => translated(link.Direction) },
  { title: t("services.state"), cell: (link) => badge(MARKS[link.State] ?? "unknown", translated(link.State)) },
  {
    title: t("cluster.contact"),
    narrow: false,
    cell: (link) => link.LastContact ? ago(Date.parse(link.LastContact)) : "–",
  },
  { title: t("links.details"), class: "wraps", narrow: "under", cell: details },
];

/** @param {string} name */
const translated = (name) => hasWords(`links.${name}`) ? t(`links.${name}`) : name;

/** @param {any} link */
function details(link) {
  if (link.Error) return link.Error;
  if (link.Direction === "inbound") return t("links.policies", { names: link.Policies.join(", ") || "–" });
  return h("span", { title: link.Fingerprint }, `CA ${link.Fingerprint.slice(0, FINGERPRINT_CHARACTERS)}…`);
}

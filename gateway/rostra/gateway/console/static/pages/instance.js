// The page of one service instance: shows its checks, and whether DNS returns it to clients.

import { deregister, hasAgent, instanceMaintenance } from "../actions.js";
import { checkList, metaList } from "../checks.js";
import { h } from "../dom.js";
import { total, usable } from "../health.js";
import { loadLosses, SERVERS } from "../impact.js";
import { hostPort, instanceBadge, reason } from "../instances.js";
import { copy, curl, hides, nothingIn } from "../parts.js";
import { to, toNode, toService } from "../routes.js";
import { withQuery } from "../server.js";
import { history } from "../strip.js";
import { ago, start } from "../times.js";
import { t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

const POLL_INTERVAL_S = 5;

/** @type {import("../app.js").PageModule} */
export default {
  title: ({ names }) => names.id ?? "",
  source: ({ names: { service, node, id } }) => ({ list: "instances", parameters: { service, node, id } }),
  heading(page) {
    const [row] = page.data.rows;
    return [h("span", null, page.route.names.id), row && [" ", instanceBadge(row)]];
  },
  view(page) {
    const { service, node, id } = /** @type {{service: string, node: string, id: string}} */ (page.route.names);
    const [row] = page.data.rows;
    if (!row) return notFound(page, service, id);
    const path = withQuery("/v1/console/instances", { dc: page.route.dc, service, limit: 1 });
    const loaded = page.load(path, { every_s: POLL_INTERVAL_S, eager: true });
    const all = !page.isUnsure && !hides(loaded.response) && loaded.response?.counts;
    const returnKey = row.state === "maintenance" ? "instance.after_maintenance" : "instance.comes_back";
    const loss = loadLosses(page, { node, service, id });
    return [
      h(
        "p",
        { class: "facts" },
        h("b", { class: "code" }, hostPort(row)),
        h(
          "span",
          null,
          t("instance.of"),
          " ",
          h("a", { href: toService(service) }, service),
          all && h("span", { class: "quiet" }, ` (${t("service.usable", { usable: usable(all), count: total(all) })})`),
        ),
        h(
          "span",
          null,
          t("instance.on"),
          " ",
          h("a", { href: toNode(node) }, node),
          !hasAgent(row.checks) && h("span", { class: "quiet" }, ` (${t("nodes.no_agent")})`),
        ),
        row.state !== "unknown" && h("span", null, t("instance.since"), " ", start(row.since_ms)),
      ),
      h("p", null, t("instance.in_dns"), " ", h("b", null, reason(row)), row.dns?.answered === false && `. ${t(returnKey)}`),
      service !== SERVERS && h("p", { class: "actions" }, instanceMaintenance(page, row, loss), deregister(page, row)),
      history(page, { service, node, id }, "24h"),
      h("h2", null, t("instance.checks")),
      row.checks.length ? checkList(page, row.checks) : h("p", { class: "quiet" }, t("instance.no_checks")),
      h("h2", null, t("instance.facts")),
      h(
        "p",
        { class: "facts" },
        row.tags.length > 0 &&
          h(
            "span",
            null,
            t("services.tags"),
            " ",
            row.tags.map((/** @type {string} */ tag) => h("a", { class: "tag", href: toService(service, { tag }) }, tag)),
          ),
        h("span", null, t("instance.weights", { passing: row.weight_passing, warning: row.weight_warning })),
        metaList(row.meta),
      ),
      h(
        "p",
        { class: "actions" },
        copy(page, t("copy.curl"), curl(withQuery("/v1/console/instances", { dc: page.route.dc, service, node, id }))),
        h("a", { href: to("changes", { service, node, last: "24h" }) }, t("service.changes")),
      ),
    ];
  },
};

/** @param {Page} page @param {string} service @param {string} id */
function notFound(page, service, id) {
  const last = page.load(withQuery("/v1/console/changes", { dc: page.route.dc, service, q: id, limit: 1 })).response?.rows[0];
  return h(
    "div",
    { class: "empty" },
    h("p", null, nothingIn(page.data, t("instance.none", { id })), " ", last && [t("service.last_seen"), " ", ago(last.time_ms), "."]),
    h("p", null, h("a", { href: toService(service) }, t("service.instances", { service }))),
  );
}

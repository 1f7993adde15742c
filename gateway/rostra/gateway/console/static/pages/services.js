// The Services page: lists all services, by default worst first. It is modelled on https://developer.hashicorp.com/consul/docs/ui.

import { h } from "../dom.js";
import { SEPARATE_MAINTENANCE, STATES, total, usable } from "../health.js";
import { alsoInMaintenance, copy, curl, filters, firstService, healthBadge, list, nothingIn } from "../parts.js";
import { toService } from "../routes.js";
import { since } from "../times.js";
import { number, t } from "../words.js";

const SHOWN_TAGS = 3;

/** @typedef {import("../app.js").Page} Page */

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.services"),
  source: ({ query }) => ({
    list: "services",
    parameters: {
      ...Object.fromEntries(["q", "state", "tag", "sort", "after"].map((name) => [name, query.get(name)])),
      ...SEPARATE_MAINTENANCE,
    },
  }),
  sums: ["node"],
  view(page) {
    const tag = page.route.query.get("tag");
    if (!page.data.total) return firstService(page.data);
    return [
      filters(page, {
        search: t("services.search"),
        states: STATES,
        sorts: ["worst", "name", "latest"],
        more: tag &&
          h("button", { type: "button", onclick: () => page.setQuery({ tag: "", after: "" }) }, t("services.tag", { tag }), " ✕"),
      }),
      list(page, COLUMNS, { label: t("nav.services"), empty: noMatch(page) }),
      copy(page, t("copy.curl"), curl(`/v1/console/${page.listRequest}`)),
    ];
  },
};

/** @type {import("../parts.js").Column[]} */
const COLUMNS = [
  { title: t("services.state"), class: "tight", cell: (row) => healthBadge(row.state, row.failing_in_maintenance > 0) },
  { title: t("services.name"), class: "name", cell: (row) => h("a", { href: toService(row.name) }, row.name) },
  {
    title: t("services.usable"),
    class: "number",
    named: true,
    cell: (
      { state, instances },
    ) => [`${number(usable(instances))} / ${number(total(instances))}`, alsoInMaintenance(state, instances.maintenance)],
  },
  { title: t("services.since"), class: "number", named: true, cell: (row) => since(row.since_ms) },
  { title: t("services.reason"), class: "why", narrow: "under", cell: reasonCell },
  { title: t("services.tags"), class: "medium", narrow: false, cell: tags },
];

/** @param {any} row */
function reasonCell({ reason, reason_count }) {
  return reason_count > 1 ? `${number(reason_count)} × ${reason}` : reason;
}

/** @param {any} row */
function tags({ name, tags }) {
  const shown = tags.slice(0, SHOWN_TAGS).map((/** @type {any} */ { tag }) =>
    h("a", { class: "tag", href: toService(name, { tag }) }, tag)
  );
  return [shown, tags.length > SHOWN_TAGS && h("a", { class: "quiet", href: toService(name) }, `+${tags.length - SHOWN_TAGS}`)];
}

/** @param {Page} page */
const noMatch = (page) => [
  h("p", null, nothingIn(page.data, t("services.no_match"))),
  h(
    "button",
    { onclick: () => page.setQuery({ q: "", state: "", tag: "", after: "" }) },
    t("services.show_all", { count: page.data.total }),
  ),
];

// Helpers that the sections of the Members page share: loading with a permission check, and paged tables.

import { explain } from "../app.js";
import { h } from "../dom.js";
import { table } from "../parts.js";
import { may } from "../permissions.js";
import { to } from "../routes.js";
import { t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

const POLL_INTERVAL_S = 5;
/** The page size is small, because other sections follow each table. */
const PAGE_SIZE = 20;

/**
 * Loads `path`, which needs read permission on `resource`, and shows `view` of the response or the reason why there is none. After a failed
 * refresh, the stale response is not shown.
 * @param {Page} page @param {string} resource @param {string} path @param {(response: any) => import("../dom.js").Child} view
 */
export function withResponse(page, resource, path, view, every_s = POLL_INTERVAL_S) {
  const isAllowed = may(page, resource);
  if (isAllowed === false) return h("p", { class: "quiet" }, t("secure.needs", { resource }));
  const loaded = isAllowed && page.load(path, { every_s });
  if (loaded?.failure) return h("p", { class: "notice" }, t("secure.unknown"), " ", explain(loaded.failure));
  return loaded?.response ? view(loaded.response) : h("p", null, t("live.loading"));
}

/**
 * Shows one page of the rows as a table. `parameter` names the URL query parameter that holds the offset.
 * @param {Page} page @param {import("../parts.js").Column[]} columns @param {any[]} rows
 * @param {{label: string, parameter: string, keyOf: (row: any) => string}} options
 */
export function pagedTable(page, columns, rows, { label, parameter, keyOf }) {
  const requested = Number(page.route.query.get(parameter));
  const before = rows[requested] ? requested : 0;
  const last = Math.min(before + PAGE_SIZE, rows.length);
  return [
    table(columns, rows.slice(before, last), keyOf, { label }),
    last - before < rows.length && h(
      "p",
      { class: "foot" },
      t("list.range", { first: before + 1, last, total: rows.length }),
      " ",
      before > 0 && h("button", { onclick: () => page.setQuery({ [parameter]: "" }) }, t("list.first")),
      " ",
      last < rows.length &&
        h("button", { key: "next", onclick: () => page.setQuery({ [parameter]: last }) }, t("list.next", { count: PAGE_SIZE })),
    ),
  ];
}

/**
 * Returns a list with the policy column for members or invitations. The list is empty if none of them has a policy.
 * @param {any[]} records @returns {import("../parts.js").Column[]}
 */
export function policyColumn(records) {
  const link = (/** @type {any} */ { ID, Name }) => h("a", { class: "tag", href: to(`acls/policies/${ID}`) }, Name);
  if (!records.some(({ Policies }) => Policies?.length)) return [];
  return [{ title: t("access.policies"), narrow: "under", named: true, cell: ({ Policies }) => Policies?.map(link) }];
}

/** Shows the first characters of an ID, with the full ID as a tooltip. @param {string} id */
export const shortId = (id) => id && h("code", { title: id }, id.slice(0, 8));

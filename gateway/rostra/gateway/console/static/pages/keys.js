// The Keys page: lists the keys under a prefix, with slashes as separators, or shows one key with its value.

import { explain, go } from "../app.js";
import { change, review } from "../dialogs.js";
import { h } from "../dom.js";
import { valueView } from "../key_editor.js";
import { deletedKeys } from "../key_history.js";
import { copy, curl, filters, hiddenNotice, hides, table } from "../parts.js";
import { mayWrite } from "../permissions.js";
import { to, toKey } from "../routes.js";
import { agent, withQuery, write } from "../server.js";
import { isLeaderless, keyPath, loadKeys, readNames } from "../values.js";
import { t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

const PAGE_SIZE = 200;
const POLL_INTERVAL_S = 5;
const MAX_COUNTED_KEYS = 10_000;
const SHOWN_KEYS = 10;

/**
 * Whether the route names a prefix. A name that ends in a slash is a prefix, unless the URL requests the key of that name.
 * @param {import("../routes.js").Route} route
 */
const isPrefix = ({ names: { key = "" }, query }) => key === "" || (key.endsWith("/") && !query.has("value") && !query.has("new"));

/** @type {import("../app.js").PageModule} */
export default {
  title: ({ names }) => names.key || t("nav.keys"),
  heading: (page) => breadcrumbs(page.route.names.key ?? ""),
  view: (page) => [
    isLeaderless(page) && h("p", { key: "old", class: "notice", role: "status" }, t("live.no_leader")),
    isPrefix(page.route)
      ? prefixView(page, page.route.names.key ?? "")
      : unaddressable(page.route.names.key) || valueView(page, page.route.names.key),
  ],
};

/** Returns a notice for the names "." and "..", which browsers remove from any URL, or false for other names. @param {string} name */
const unaddressable = (name) => /^\.\.?$/.test(name) && h("p", { class: "notice" }, t("keys.dots", { name }));

/** Shows the path of a key, with a link for each parent prefix. @param {string} key */
function breadcrumbs(key) {
  if (!key) return t("nav.keys");
  const parts = key.split(/(?<=\/)/);
  const links = parts.slice(0, -1).map((part, at) => h("a", { href: toKey(parts.slice(0, at + 1).join("")) }, part));
  return [h("a", { class: "quiet", href: to("kv/") }, t("nav.keys")), " ", links, parts.at(-1)];
}

/** @param {Page} page @param {string} prefix */
function prefixView(page, prefix) {
  const { query } = page.route;
  const searchPrefix = prefix + (query.get("q") ?? "");
  const mayCreate = mayWrite(page, "key", prefix, "write-any");
  const showsDeleted = query.has("deleted");
  const toggleDeleted = () => (page.forget("/v1/kv"), page.setQuery({ deleted: showsDeleted ? "" : "1", after: "", before: "" }));
  return [
    hiddenNotice(aclVisibility(page)),
    filters(page, {
      search: t("keys.search"),
      more: [
        mayCreate &&
        change(t("keys.new"), () => page.setQuery({ create: query.has("create") ? "" : "1" }), {
          "aria-expanded": String(query.has("create")),
        }),
        h("button", { type: "button", onclick: toggleDeleted }, t(showsDeleted ? "versions.present_keys" : "versions.deleted_keys")),
        prefix !== "" && !showsDeleted && mayWrite(page, "key", prefix, "write-prefix") &&
        change(t("keys.delete_folder"), () => deletePrefix(page, prefix), { class: "danger" }),
      ],
    }),
    query.has("create") && mayCreate && newKey(page, prefix),
    unaddressable(searchPrefix) ||
    (showsDeleted ? [h("h2", null, t("versions.deleted_keys")), deletedKeys(page, searchPrefix)] : currentKeys(page, prefix, searchPrefix)),
  ];
}

/** @param {Page} page @param {string} prefix @param {string} searchPrefix */
function currentKeys(page, prefix, searchPrefix) {
  const { query, dc } = page.route;
  const parameters = { keys: "true", separator: "/", limit: PAGE_SIZE + 1, "start-after": query.get("after") };
  const { response, failure } = loadKeys(page, searchPrefix, parameters, { every_s: POLL_INTERVAL_S, by: readNames });
  if (response || failure?.status === 403) page.state.names = response;
  const names = /** @type {string[] | undefined} */ (page.state.names);
  return [
    failure && h("p", { class: "notice" }, explain(failure)),
    names ? entries(page, prefix, names) : !failure && h("p", null, t("live.loading")),
    copy(page, t("copy.curl"), curl(keyPath(searchPrefix, dc, { keys: "true", separator: "/" }))),
  ];
}

/**
 * Returns a response that says whether ACLs may hide keys from the token, or undefined while that is unknown. A key listing does not carry
 * this information.
 * @param {Page} page
 */
const aclVisibility = (page) =>
  agent.acl ? page.load(withQuery("/v1/console/changes", { dc: page.route.dc, kind: "key", last: "1s", limit: 1 })).response : {};

/** @param {Page} page @param {string} prefix @param {string[]} names */
function entries(page, prefix, names) {
  if (!names.length) return emptyNotice(page, prefix);
  const shown = names.slice(0, PAGE_SIZE).map((name) => ({ name }));
  const before = Number(page.route.query.get("before") ?? 0);
  // A key can have the same name as the prefix. Its link needs `value`, or it would open the prefix again.
  const linkQuery = (/** @type {string} */ name) => (name === prefix ? { value: "1" } : {});
  const link = (/** @type {{name: string}} */ { name }) =>
    h("a", { href: toKey(name, linkQuery(name)) }, name.slice(prefix.length) || t("keys.own"));
  return [
    table([{ title: t("keys.name"), cell: link }], shown, ({ name }) => name, { label: t("nav.keys") }),
    h(
      "p",
      { class: "foot" },
      t("keys.range", { first: before + 1, last: before + shown.length }),
      " ",
      before > 0 && h("button", { onclick: () => page.setQuery({ after: "", before: "" }) }, t("list.first")),
      " ",
      names.length > PAGE_SIZE &&
        h(
          "button",
          { onclick: () => page.setQuery({ after: shown.at(-1)?.name, before: before + PAGE_SIZE }) },
          t("list.next", { count: PAGE_SIZE }),
        ),
    ),
  ];
}

/** @param {Page} page @param {string} prefix */
function emptyNotice(page, prefix) {
  const text = page.route.query.get("q");
  if (!aclVisibility(page)) return null;
  if (hides(aclVisibility(page))) return h("p", { class: "empty" }, t("hidden.nothing"));
  if (text) return h("p", { class: "empty" }, t("keys.no_match", { text: prefix + text }));
  if (prefix) return h("p", { class: "empty" }, t("keys.no_folder"));
  return h("div", { class: "empty" }, h("p", null, t("keys.none")), h("pre", null, "rostra kv put config/web/workers 4"));
}

/**
 * Shows a form for the name of a new key. Submitting it opens that key's page, with the existing value or an empty editor.
 * @param {Page} page @param {string} prefix
 */
function newKey(page, prefix) {
  const name = () => page.state.name ?? prefix;
  const open = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (name()) go(toKey(name(), { new: "1" }));
  };
  const oninput = (/** @type {any} */ event) => (page.state.name = event.target.value);
  return h(
    "form",
    { class: "filters", onsubmit: open },
    h("input", {
      value: name(),
      oninput,
      focus: true,
      "aria-label": t("keys.new_name"),
      class: "code long",
      spellcheck: "false",
      autocomplete: "off",
    }),
    h("button", { class: "primary" }, t("keys.go_on")),
  );
}

/** @param {Page} page @param {string} prefix */
async function deletePrefix(page, prefix) {
  const { dc } = page.route;
  const names = await readNames(keyPath(prefix, dc, { keys: "true", limit: MAX_COUNTED_KEYS + 1 }));
  const count = names.length > MAX_COUNTED_KEYS ? t("keys.over", { count: MAX_COUNTED_KEYS }) : names.length;
  const path = keyPath(prefix, dc, { recurse: "true" });
  const done = await review(page, {
    title: t("keys.delete_folder_title", { name: prefix }),
    changes: [
      h("p", null, t("keys.delete_all", { count })),
      h(
        "ul",
        { class: "code" },
        names.slice(0, SHOWN_KEYS).map((name) => h("li", null, name)),
        names.length > SHOWN_KEYS && h("li", null, "…"),
      ),
    ],
    command: curl(path, { method: "DELETE" }),
    action: t("keys.delete_count", { count }),
    danger: true,
    confirm: prefix,
    write: () => write("DELETE", path),
  });
  if (done) await go(toKey(prefix.replace(/[^/]*\/$/, "")), { replace: true });
}

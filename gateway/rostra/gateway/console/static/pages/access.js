// The Access page: explains why a request is allowed or denied, and lists tokens, policies, roles, auth methods and binding rules.

import { explain, go } from "../app.js";
import { editor, recordTitle, recordView } from "../access_editor.js";
import { KINDS, listPath } from "../access_kinds.js";
import { explainView } from "../access_explain.js";
import { change } from "../dialogs.js";
import { h } from "../dom.js";
import { badge, copy, curl, filters, table } from "../parts.js";
import { may, mayWrite } from "../permissions.js";
import { to } from "../routes.js";
import { agent, withQuery } from "../server.js";
import { ago, exactly } from "../times.js";
import { t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */
/** @typedef {import("../parts.js").Column} Column */

const PAGE_SIZE = 200;
const SHOWN_GRANTS = 6;

/**
 * Parses the route, which follows Consul's URLs: acls/KIND, acls/KIND/ID, acls/KIND/create and acls/auth-methods/NAME/binding-rules.
 * @param {import("../routes.js").Route} route
 */
function parseRoute({ names }) {
  const [kind = "", id = "", part = ""] = (names.part ?? "").split("/");
  if (part === "binding-rules") return { kind: part, id: "", method: id };
  return { kind: kind in KINDS ? kind : "", id, method: "" };
}

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.access"),
  heading(page) {
    const { kind, id } = parseRoute(page.route);
    return (agent.acl && id && id !== "create" && recordTitle(page, kind, id)) || t("nav.access");
  },
  view(page) {
    if (!agent.acl) return h("p", { class: "empty" }, t("settings.no_acl"));
    const { kind, id, method } = parseRoute(page.route);
    return [
      menu(page, kind),
      !kind
        ? explainView(page)
        : id === "create"
        ? editor(page, kind, null)
        : id
        ? recordView(page, kind, id)
        : records(page, kind, method),
    ];
  },
};

/** @param {Page} page @param {string} chosen */
function menu(page, chosen) {
  const link = (/** @type {string} */ kind) =>
    h("a", { href: to(`acls/${kind}`), "aria-current": kind === chosen ? "page" : null }, t(`access.${kind || "questions"}`));
  return h("nav", { class: "tabs", "aria-label": t("nav.access") }, ["", ...(may(page, "acl") ? Object.keys(KINDS) : [])].map(link));
}

/** @param {Page} page @param {string} kind @param {string} method */
function records(page, kind, method) {
  const path = withQuery(listPath(kind), { dc: page.route.dc, authmethod: method });
  const { response, failure } = page.load(path);
  if (!response) return h("p", { class: failure && "notice" }, failure ? explain(failure) : t("live.loading"));
  const text = (page.route.query.get("q") ?? "").toLowerCase();
  const found = response.filter((/** @type {any} */ record) => !text || JSON.stringify(record).toLowerCase().includes(text));
  const before = Number(page.route.query.get("before") ?? 0);
  const shown = found.slice(before, before + PAGE_SIZE);
  return [
    filters(page, {
      search: t("access.search"),
      more: mayWrite(page, "acl") && change(t(`access.new_${kind}`), () => go(to(`acls/${kind}/create`))),
    }),
    found.length
      ? table(columns(page, kind), shown, (record) => record[KINDS[kind].id], { label: t(`access.${kind}`) })
      : h("p", { class: "empty" }, t(text ? "access.no_match" : `access.none_${kind}`)),
    found.length > 0 &&
    h(
      "p",
      { class: "foot" },
      t("list.range", { first: before + 1, last: before + shown.length, total: found.length }),
      " ",
      pageButtons(page, before, found.length),
    ),
    copy(page, t("copy.curl"), curl(path)),
  ];
}

/** @param {Page} page @param {number} before @param {number} total */
const pageButtons = (page, before, total) => [
  before > 0 && h("button", { onclick: () => page.setQuery({ before: "" }) }, t("list.first")),
  " ",
  before + PAGE_SIZE < total &&
  h("button", { onclick: () => page.setQuery({ before: before + PAGE_SIZE }) }, t("list.next", { count: PAGE_SIZE })),
];

/** @param {Page} page @param {string} kind @returns {Column[]} */
function columns(page, kind) {
  const { id, label } = KINDS[kind];
  const name = {
    title: t("access.name"),
    class: "name",
    cell: (/** @type {any} */ record) => h("a", { href: to(`acls/${kind}/${encodeURIComponent(record[id])}`) }, label(record)),
  };
  const plain = (/** @type {string} */ field) => ({
    title: t(`access.field_${field}`),
    narrow: false,
    cell: (/** @type {any} */ record) => record[field],
  });
  const granted = {
    title: t("access.rights"),
    narrow: /** @type {const} */ ("under"),
    named: true,
    cell: (/** @type {any} */ record) => grants(page, record),
  };
  const created = {
    title: t("access.created"),
    class: "number",
    narrow: false,
    cell: (/** @type {any} */ record) => ago(Date.parse(record.CreateTime)),
  };
  /** @type {Record<string, Column[]>} */
  const others = {
    tokens: [granted, { title: t("access.ends"), class: "number", narrow: false, cell: expiry }, created],
    policies: [plain("Description")],
    roles: [granted, plain("Description")],
    "auth-methods": [plain("Type"), plain("Description")],
    "binding-rules": [plain("AuthMethod"), plain("Selector"), plain("BindType"), plain("BindName")],
  };
  return [name, ...others[kind]];
}

/** @param {any} token */
const expiry = (
  { ExpirationTime },
) => (ExpirationTime ? h("time", { datetime: ExpirationTime }, exactly(Date.parse(ExpirationTime))) : h("span", { class: "quiet" }, "–"));

/** Shows the names of the policies, roles and identities that a token or role has. @param {Page} page @param {any} record */
function grants(page, record) {
  const names = ["Policies", "Roles", "ServiceIdentities", "NodeIdentities", "TemplatedPolicies"].flatMap((field) =>
    (record[field] ?? []).map((/** @type {any} */ each) => each.Name ?? each.ServiceName ?? each.NodeName ?? each.TemplateName)
  );
  if (!names.length) return withoutGrants(page, record);
  return [
    names.slice(0, SHOWN_GRANTS).map((name) => h("span", { class: "tag" }, name)),
    names.length > SHOWN_GRANTS && `+${names.length - SHOWN_GRANTS}`,
  ];
}

/**
 * Describes a token or role that has no grants. It may be an invitation: a token that has no policies but admits machines.
 * @param {Page} page @param {any} record
 */
function withoutGrants(page, { AccessorID }) {
  const path = withQuery("/v1/acl/invitations", { dc: page.route.dc });
  const invitations = agent.secure_cluster && AccessorID ? page.load(path).response : [];
  const found = invitations?.find((/** @type {any} */ { ID }) => ID === AccessorID);
  if (!found) return h("span", { class: "quiet" }, t(invitations ? "access.no_rights" : "state.unknown"));
  if (found.Link) return t("access.admits_link");
  return found.Server ? badge("warning", t("access.admits_servers")) : t(found.Edge ? "access.admits_replicas" : "access.admits_clients");
}

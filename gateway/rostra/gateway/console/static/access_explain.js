// Shows a token's permissions, and explains which ACL rule allows or denies an API request.

import { explain as inWords } from "./app.js";
import { h } from "./dom.js";
import { badge, copy, quoted, select, withoutToken } from "./parts.js";
import { authorize, readWithBody, recordLink } from "./permissions.js";
import { to } from "./routes.js";
import { token } from "./server.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */

const METHODS = ["GET", "PUT", "POST", "DELETE"];
const RESOURCES = ["service", "node", "key", "session", "agent", "event", "keyring", "operator", "acl"];
const LEVELS = ["read", "write"];
const EXAMPLES = [
  ["GET", "/v1/health/service/web"],
  ["PUT", "/v1/agent/service/register"],
  ["GET", "/v1/kv/config/?recurse"],
  ["PUT", "/v1/kv/config/web"],
  ["GET", "/v1/acl/tokens"],
];

/** @param {Page} page */
export function explainView(page) {
  const { query } = page.route;
  return [
    withoutToken(),
    h("h2", null, t("access.why")),
    form(page),
    query.get("path") ? explanation(page) : examples(page),
    overview(page),
  ];
}

/** @param {Page} page */
function form(page) {
  const { query } = page.route;
  const submit = (/** @type {any} */ event) => {
    event.preventDefault();
    const { method, path, token: otherToken } = event.target.elements;
    page.setQuery({ method: method.value, path: path.value.trim(), token: otherToken.value.trim() });
  };
  return h(
    "form",
    { class: "filters", onsubmit: submit },
    h(
      "select",
      { name: "method", value: query.get("method") ?? "GET", "aria-label": t("access.method") },
      METHODS.map((name) => h("option", { value: name }, name)),
    ),
    h("input", {
      name: "path",
      class: "code long",
      value: query.get("path") ?? "",
      placeholder: "/v1/kv/config/web",
      "aria-label": t("access.path"),
      required: true,
    }),
    h("input", {
      name: "token",
      class: "token",
      value: query.get("token") ?? "",
      placeholder: t("access.own_token"),
      "aria-label": t("access.whose"),
    }),
    h("button", { class: "primary" }, t("access.explain")),
  );
}

/** @param {Page} page */
function examples(page) {
  return h(
    "p",
    { class: "quiet" },
    t("access.examples"),
    " ",
    EXAMPLES.map((
      [method, path],
    ) => [h("button", { class: "plain code", onclick: () => page.setQuery({ method, path }) }, `${method} ${path}`), " "]),
  );
}

/** Shows whether the request in the page's URL would be allowed, and why. @param {Page} page */
function explanation(page) {
  const { query } = page.route;
  const [method, path, otherToken] = ["method", "path", "token"].map((name) => query.get(name) ?? "");
  const explainRequest = { method, path, token: otherToken };
  const { response: found, failure } = page.load(`explain ${JSON.stringify(explainRequest)}`, {
    by: () => readWithBody(page, "PUT", "/v1/acl/explain", explainRequest),
  });
  if (failure) return h("p", { class: "notice", role: "status" }, inWords(failure));
  if (!found) return h("p", null, t("live.loading"));
  const decisions = found.Decisions.map((/** @type {any} */ needed) => decision(page, needed));
  const command = `rostra acl explain ${otherToken ? `-token-of ${quoted(otherToken)} ` : ""}${method} ${quoted(path)}`;
  return h(
    "div",
    { role: "status" },
    h("p", null, h("b", null, found.Allowed ? badge("passing", t("access.allowed")) : badge("critical", t("access.refused")))),
    decisions.length ? h("ul", { class: "decisions" }, decisions) : h("p", null, t("access.free")),
    copy(page, t("copy.command"), command),
  );
}

/** Shows one permission that the request needs, and why the token has or lacks it. @param {Page} page @param {any} needed */
function decision(page, { Resource, Name, Access, Allowed, Granted, Policy, Rule, Line, Prefix, Hides }) {
  const names = Prefix ? t(Name ? "access.all_with" : "access.all_names", { name: Name }) : Name && t("access.on", { name: Name });
  const missing = Hides ? badge("warning", t("access.hides")) : badge("critical", t("access.missing"));
  return h(
    "li",
    null,
    Allowed ? badge("passing", t("access.has")) : missing,
    " ",
    h("span", { class: "code" }, `${Resource}:${Access}`),
    ` ${names} – `,
    Policy
      ? [t("access.decides"), " ", policy(page, Policy), ` ${t("access.line", { line: Line })} `, h("code", null, Rule)]
      : t("access.default", { level: Granted }),
  );
}

/**
 * Shows a policy name as a link. Rules from an identity or a template, such as "builtin/service web", have no page to link to.
 * @param {Page} page @param {string} name
 */
const policy = (page, name) => (/^[\w-]+$/.test(name) ? recordLink(page, { href: to(`acls/policies/${name}`) }, name) : h("b", null, name));

/** Shows the current token's permissions for names that no specific rule matches. @param {Page} page */
function overview(page) {
  const checks = RESOURCES.flatMap((Resource) => LEVELS.map((Access) => ({ Resource, Access })));
  const { response: found } = page.load("overview", { by: () => authorize(page, checks) });
  if (!found) return null;
  const cell = (/** @type {string} */ resource, /** @type {string} */ level) => {
    const allowed = found.find((/** @type {any} */ each) => each.Resource === resource && each.Access === level)?.Allow;
    return h("td", null, allowed ? badge("passing", t("access.yes")) : h("span", { class: "quiet" }, t("access.no")));
  };
  return [
    h("h2", null, t(token.get() ? "access.may" : "access.may_anonymous")),
    h(
      "table",
      { class: "rights", "aria-label": t("access.may") },
      h(
        "thead",
        null,
        h(
          "tr",
          null,
          h("th", { scope: "col" }, t("access.resource")),
          LEVELS.map((level) => h("th", { scope: "col" }, t(`access.${level}`))),
        ),
      ),
      h(
        "tbody",
        null,
        RESOURCES.map((name) =>
          h("tr", null, h("th", { scope: "row" }, t(`access.resource_${name}`)), LEVELS.map((level) => cell(name, level)))
        ),
      ),
    ),
    h("p", { class: "quiet" }, t("access.general")),
  ];
}

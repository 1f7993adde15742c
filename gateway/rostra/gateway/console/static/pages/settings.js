// The Settings page: edits what the browser stores, which is the display preferences and the token. The token is kept until the tab closes.

import { explain } from "../app.js";
import { h } from "../dom.js";
import { needsLogin, tokenForm } from "../gate.js";
import { shortcuts } from "../head.js";
import { forgetToken, isLoggedIn, loginButtons } from "../login.js";
import { select, SELF, tokenName } from "../parts.js";
import { to } from "../routes.js";
import { agent, apiAddress, token } from "../server.js";
import { exactly, zone } from "../times.js";
import { chooseLanguage, language, languages, t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

const THEMES = ["system", "light", "dark"];

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.settings"),
  view(page) {
    const theme = document.documentElement.dataset.theme ?? "";
    const zones = /** @type {[string, string][]} */ (["local", "utc"].map((name) => [name, t(`settings.zone_${name}`)]));
    return h(
      "div",
      { class: "fields" },
      agent.acl ? tokenField(page) : row(t("settings.token"), h("p", { class: "quiet" }, t("settings.no_acl"))),
      row(
        t("settings.theme"),
        select(
          null,
          theme,
          THEMES.map((name) => [name, t(`settings.theme_${name}`)]),
          (event) => chooseTheme(valueOf(event)),
          t("settings.theme"),
        ),
      ),
      row(
        t("settings.language"),
        select(null, language, Object.entries(languages), (event) => chooseLanguage(valueOf(event)), t("settings.language")),
      ),
      row(t("settings.zone"), select(null, zone.get(), zones, (event) => (zone.set(valueOf(event)), page.update()), t("settings.zone"))),
      row(
        t("settings.shortcuts"),
        h(
          "label",
          null,
          h("input", {
            type: "checkbox",
            checked: shortcuts.get(),
            onchange: (/** @type {any} */ event) => shortcuts.set(event.target.checked),
          }),
          " ",
          t("settings.shortcuts_what"),
        ),
      ),
      row(t("settings.writes"), t(agent.read_only ? "settings.read_only" : "settings.writable")),
      row(t("settings.agent"), `rostra ${agent.version}, ${agent.node}, ${agent.datacenter}`),
      row(t("settings.api"), h("a", { href: apiAddress("/v1/openapi.html").href }, t("settings.endpoints"))),
    );
  },
};

/** @param {string} name @param {import("../dom.js").Child} content */
const row = (name, content) => [h("h2", null, name), h("div", null, content)];

/** @param {Event} event */
const valueOf = (event) => /** @type {HTMLSelectElement} */ (event.target).value;

/** @param {string} name */
function chooseTheme(name) {
  localStorage.setItem("rostra.theme", name);
  document.documentElement.dataset.theme = name;
}

/** @param {Page} page */
function tokenField(page) {
  const forget = token.get() && h("button", { type: "button", onclick: forgetToken }, t(isLoggedIn() ? "login.out" : "settings.forget"));
  return row(t("settings.token"), [
    tokenStatus(page),
    h("div", { class: "actions" }, needsLogin(page) && loginButtons(page)),
    tokenForm(page, forget),
  ]);
}

/** Shows which token is in use, and when it expires. @param {Page} page */
function tokenStatus(page) {
  if (!token.get()) return h("p", { role: "status" }, t("settings.none"));
  const { response, failure } = page.load(SELF);
  if (failure) {
    const isUnknown = failure.status === 403;
    return h("p", { class: "notice", role: "status" }, isUnknown ? t("settings.unknown", { text: failure.message }) : explain(failure));
  }
  if (!response) return h("p", null, t("live.loading"));
  return h(
    "p",
    { role: "status" },
    t("settings.whose"),
    " ",
    h("a", { href: to(`acls/tokens/${encodeURIComponent(response.AccessorID)}`) }, tokenName(response)),
    response.ExpirationTime && ` ${t("settings.expires", { time: exactly(Date.parse(response.ExpirationTime)) })}`,
  );
}

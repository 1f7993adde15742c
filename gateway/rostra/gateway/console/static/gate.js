// The login page. It replaces the requested page and keeps its URL, so that a pasted link opens after the login.

import { restart } from "./app.js";
import { h } from "./dom.js";
import { forgetToken, loginButtons, returnUrl } from "./login.js";
import { isRejected, readable } from "./permissions.js";
import { token } from "./server.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {import("./dom.js").Child} Child */

/** Pages that need no token. */
const PUBLIC_PAGES = ["settings", "login"];

/** Whether the user has no valid token and no permission to read anything. @param {Page} page */
export const needsLogin = (page) => readable(page)?.length === 0 && (!token.get() || isRejected(page));

/** Returns the login or loading view that replaces the page, or false if the page can be shown. @param {Page} page @returns {Child} */
export function gate(page) {
  // If the token expires during an edit, the user must still be able to copy the text.
  if (PUBLIC_PAGES.includes(page.route.page) || page.state.isEditing) return false;
  if (!token.get() && readable(page) === undefined) return h("p", { class: "quiet" }, t("live.loading"));
  return needsLogin(page) && [h("h1", { tabindex: -1 }, t("login.title")), loginChoices(page, token.get() && t("login.rejected"))];
}

/**
 * Shows the login options: OpenID Connect providers and the token form.
 * @param {Page} page @param {string} problem The error of the last attempt, if any.
 */
export function loginChoices(page, problem) {
  const buttons = loginButtons(page);
  return h(
    "div",
    { key: "login", class: "login" },
    problem ? h("p", { class: "notice lines", role: "alert" }, problem) : h("p", null, t("login.needed")),
    h("div", { class: "providers" }, buttons),
    h("h2", null, t(buttons.length ? "login.or_token" : "login.token")),
    tokenForm(page, token.get() && h("button", { type: "button", onclick: forgetToken }, t("nav.forget"))),
  );
}

/** Shows the form for entering a token. @param {Page} page @param {Child} [extraButtons] */
export function tokenForm(page, extraButtons) {
  const onsubmit = (/** @type {any} */ event) => {
    event.preventDefault();
    token.set(event.target.elements.secret.value.trim());
    restart(returnUrl(page));
  };
  const name = t("settings.secret");
  // Browsers refuse to send a request if a header has other characters.
  const ascii = { pattern: "\\s*[ -~]+\\s*", title: t("settings.ascii") };
  return [
    h(
      "form",
      { class: "filters", onsubmit },
      h("input", {
        type: "password",
        name: "secret",
        "aria-label": name,
        placeholder: name,
        autocomplete: "off",
        required: true,
        ...ascii,
      }),
      h("button", { class: "primary" }, t("settings.use")),
      extraButtons,
    ),
    h("p", { class: "quiet" }, t("settings.where")),
    h("p", { class: "quiet" }, t("settings.kept")),
  ];
}

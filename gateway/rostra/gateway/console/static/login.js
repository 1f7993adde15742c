// Login through an OpenID Connect provider, and logout. The servers exchange the authorization code, so the console only receives its ACL
// token.

import { closeConsole, explain, restart } from "./app.js";
import { showError } from "./dialogs.js";
import { h } from "./dom.js";
import { Failure, root, token, write } from "./server.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */

/** The storage key for this tab's pending login, while the browser is at the provider. */
const PENDING_LOGIN_KEY = "rostra.login";
/**
 * The storage key for the token that a login issued to this tab. A manually entered token may be in use elsewhere, so the console never
 * revokes it.
 */
const ISSUED_TOKEN_KEY = "rostra.given";
const NONCE_BYTES = 32;
const METHODS_POLL_INTERVAL_S = 30;

/** The URL of the page where the last login started. A retry after a failure also returns there. */
let loginStartUrl = root.href;

/** Returns the URL to open after a login from this page. @param {Page} page */
export const returnUrl = (page) => page.route.page === "login" ? loginStartUrl : location.href;

/** Returns one login button for each OpenID Connect auth method. @param {Page} page */
export function loginButtons(page) {
  const methods = page.load("/v1/acl/oidc/methods", { every_s: METHODS_POLL_INTERVAL_S }).response ?? [];
  return methods.map((/** @type {any} */ { Name, DisplayName }) => {
    const onclick = () =>
      startLogin(Name, returnUrl(page)).catch((failure) => showError(t("login.failed", { text: errorMessage(failure) })));
    return h("button", { class: "primary", onclick }, t("login.with", { name: DisplayName || Name }));
  });
}

/** Redirects the browser to the provider. @param {string} AuthMethod @param {string} back The page to open after the login. */
async function startLogin(AuthMethod, back) {
  const ClientNonce = btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(NONCE_BYTES))));
  const RedirectURI = new URL("oidc/callback", root).href;
  const { AuthURL } = JSON.parse(await write("POST", "/v1/acl/oidc/auth-url", { AuthMethod, RedirectURI, ClientNonce }));
  const State = new URL(AuthURL).searchParams.get("state");
  sessionStorage.setItem(PENDING_LOGIN_KEY, JSON.stringify({ AuthMethod, ClientNonce, State, back }));
  location.assign(AuthURL);
}

/**
 * Completes a login with the provider's callback parameters, and opens the page where the login started. Resolves to an error message, or
 * to "" on success.
 *
 * Anyone can craft a link with such parameters, so without the correct `state` not even their error is shown (RFC 6749, 10.12).
 * @param {URLSearchParams} parameters @returns {Promise<string>}
 */
export async function finishLogin(parameters) {
  const { back, ...pending } = JSON.parse(sessionStorage.getItem(PENDING_LOGIN_KEY) ?? "{}");
  if (!pending.State || parameters.get("state") !== pending.State) return t("login.foreign");
  sessionStorage.removeItem(PENDING_LOGIN_KEY);
  loginStartUrl = back;
  const [Code, Iss, error] = ["code", "iss", "error"].map((name) => parameters.get(name) ?? "");
  try {
    token.set(JSON.parse(await write("POST", "/v1/acl/oidc/callback", { ...pending, Code, Iss, Error: error })).SecretID);
  } catch (failure) {
    // An error with the wrong issuer did not come from the provider (RFC 9207).
    if (!error || errorMessage(failure).startsWith("Iss ")) return t("login.failed", { text: errorMessage(failure) });
    return t("login.provider", { text: [error, parameters.get("error_description")].filter(Boolean).join(": ") });
  }
  sessionStorage.setItem(ISSUED_TOKEN_KEY, token.get());
  restart(back);
  return "";
}

/** Whether the current token comes from a login in this tab. */
export const isLoggedIn = () => token.get() === sessionStorage.getItem(ISSUED_TOKEN_KEY);

/** Removes the token from this tab, and revokes it if a login issued it. */
export async function forgetToken() {
  const failure = isLoggedIn() ? await write("POST", "/v1/acl/logout").then(() => null, (error) => error) : null;
  token.set("");
  sessionStorage.removeItem(ISSUED_TOKEN_KEY);
  closeConsole();
  if (failure && !failure.message.includes("ACL not found")) await showError(t("login.not_ended", { text: errorMessage(failure) }));
  restart(location.href);
}

/** Returns the server's error message if it responded. The messages of `explain` assume a problem with a token. @param {any} failure */
const errorMessage = (failure) => (failure instanceof Failure && !failure.status ? explain(failure) : failure.message);

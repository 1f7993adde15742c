// Login with an OpenID Connect provider, and logout. The servers exchange the code: the console only gets its own token.

import { explain, go } from "./app.js";
import { showError } from "./dialogs.js";
import { h } from "./dom.js";
import { Failure, root, token, write } from "./server.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */

/** The login that this tab has begun, while the browser is at the provider. */
const PENDING_LOGIN_KEY = "rostra.login";
/** The token that a login gave to this tab. A token that was entered may be in use elsewhere, so the console never ends it. */
const ISSUED_TOKEN_KEY = "rostra.given";
const NONCE_BYTES = 32;
const METHODS_POLL_INTERVAL_S = 30;

/** The page where the last login began. A second try after a failure leads there too. */
let loginStartUrl = root.href;

/** The address to open after a login on this page. @param {Page} page */
export const returnUrl = (page) => page.route.page === "login" ? loginStartUrl : location.href;

/** One button for each method. @param {Page} page */
export function loginButtons(page) {
  const methods = page.load("/v1/acl/oidc/methods", { every_s: METHODS_POLL_INTERVAL_S }).answer ?? [];
  return methods.map((/** @type {any} */ { Name, DisplayName }) => {
    const onclick = () =>
      startLogin(Name, returnUrl(page)).catch((failure) => showError(t("login.failed", { text: errorMessage(failure) })));
    return h("button", { class: "primary", onclick }, t("login.with", { name: DisplayName || Name }));
  });
}

/** Goes to the provider. @param {string} AuthMethod @param {string} back The page to open after the login. */
async function startLogin(AuthMethod, back) {
  const ClientNonce = btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(NONCE_BYTES))));
  const RedirectURI = new URL("oidc/callback", root).href;
  const { AuthURL } = JSON.parse(await write("POST", "/v1/acl/oidc/auth-url", { AuthMethod, RedirectURI, ClientNonce }));
  const State = new URL(AuthURL).searchParams.get("state");
  sessionStorage.setItem(PENDING_LOGIN_KEY, JSON.stringify({ AuthMethod, ClientNonce, State, back }));
  location.assign(AuthURL);
}

/**
 * Ends a login with the provider's answer, and opens the page where it began. Resolves to the reason if it fails. Anybody can make a link
 * with such an answer, so without the right state not even its error is shown (RFC 6749, 10.12).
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
    // An error with a wrong issuer is not that of the provider (RFC 9207).
    if (!error || errorMessage(failure).startsWith("Iss ")) return t("login.failed", { text: errorMessage(failure) });
    return t("login.provider", { text: [error, parameters.get("error_description")].filter(Boolean).join(": ") });
  }
  sessionStorage.setItem(ISSUED_TOKEN_KEY, token.get());
  await go(back, { replace: true });
  return "";
}

/** Whether the token in use comes from a login in this tab. */
export const isLoggedIn = () => token.get() === sessionStorage.getItem(ISSUED_TOKEN_KEY);

/** Forgets the token, and ends it if a login gave it. */
export async function forgetToken() {
  const failure = isLoggedIn() ? await write("POST", "/v1/acl/logout").then(() => null, (error) => error) : null;
  token.set("");
  sessionStorage.removeItem(ISSUED_TOKEN_KEY);
  await go(location.href, { replace: true });
  if (failure && !failure.message.includes("ACL not found")) showError(t("login.not_ended", { text: errorMessage(failure) }));
}

/** The server's own words: those of `explain` are about a token. @param {any} failure */
const errorMessage = (failure) => (failure instanceof Failure && !failure.status ? explain(failure) : failure.message);

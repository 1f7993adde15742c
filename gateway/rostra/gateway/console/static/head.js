// The header of every page: menu, search field, cluster state and connection state. Also handles the keyboard shortcuts.

import { draw, explain, go } from "./app.js";
import { h } from "./dom.js";
import { needsLogin } from "./gate.js";
import { SEPARATE_MAINTENANCE } from "./health.js";
import { forgetToken, isLoggedIn, loginButtons } from "./login.js";
import { menu, submenu } from "./menu.js";
import { badge, clusterWords, hides, loadCluster, mark, nothingIn, SELF, tokenName } from "./parts.js";
import { readable } from "./permissions.js";
import { to, toHit, toSettings } from "./routes.js";
import { agent, Failure, get, token, withQuery } from "./server.js";
import { clockDifference_s, exactly, now, zoneName } from "./times.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */

const MAX_CLOCK_SKEW_S = 5;
/** The polling interval for the token, which may expire or be deleted while a page is open. */
const TOKEN_POLL_INTERVAL_S = 60;
const SEARCH_POLL_INTERVAL_S = 5;

/** @param {Page | null} page */
export function head(page) {
  const pageName = page?.route.page;
  const hidesNavigation = !!page && (pageName === "login" || needsLogin(page) || (!token.get() && readable(page) === undefined));
  const top = h(
    "header",
    { key: "head" },
    h("a", { class: "skip", href: "#main" }, t("nav.skip")),
    h("a", { class: "logo", href: to("now") }, "rostra"),
    datacenters(page),
    !hidesNavigation && [menu(page), searchBox(page)],
    h("a", { class: "settings", href: toSettings(), "aria-current": pageName === "settings" ? "page" : null }, t("nav.settings")),
    page && !hidesNavigation && status(page),
  );
  return [top, !hidesNavigation && submenu(page)];
}

/** @param {Page | null} page */
function datacenters(page) {
  const names = page?.load("/v1/catalog/datacenters").response ?? [agent.datacenter];
  if (names.length < 2) return h("span", { class: "dc" }, names[0]);
  const change = (/** @type {any} */ event) => go(to("now").replace(/[^/]+\/now$/, `${encodeURIComponent(event.target.value)}/now`));
  return h(
    "select",
    { class: "dc", "aria-label": t("nav.datacenter"), value: page?.route.dc, onchange: change },
    names.map((/** @type {string} */ name) => h("option", { value: name }, name)),
  );
}

/** Shows the state of the cluster and of this page's connection. @param {Page} page */
function status(page) {
  const connection = page.failure ? badge("critical", t("live.off")) : h("span", null, t(page.paused ? "live.paused" : "live.live"));
  const cluster = clusterOf(page);
  const ahead = clockDifference_s();
  return h(
    "p",
    { class: "status" },
    cluster && h("a", { href: to("cluster") }, mark(cluster.state), " ", clusterWords(cluster)),
    page.module.source && connection,
    page.module.source && h("button", { class: "plain", onclick: () => page.pause() }, t(page.paused ? "live.resume" : "live.pause")),
    token.get() && tokenInUse(page),
    token.get() && h("button", { class: "plain", onclick: forgetToken }, t(isLoggedIn() ? "login.out" : "nav.forget")),
    agent.acl && !token.get() && h("a", { href: toSettings() }, t("nav.no_token")),
    agent.acl && (!token.get() || page.load(SELF, { every_s: TOKEN_POLL_INTERVAL_S }).failure?.status === 403) && loginButtons(page),
    h("span", { title: exactly(now()) }, `${exactly(now(), false)} ${zoneName(now())}`),
    Math.abs(ahead) > MAX_CLOCK_SKEW_S &&
      h("span", { class: "state warning" }, t("time.differs", { seconds: Math.round(Math.abs(ahead)) })),
  );
}

/** Returns the state of the cluster. The page's own list comes first, so that the header never contradicts it. @param {Page} page */
function clusterOf(page) {
  const { response, failure } = loadCluster(page);
  if (failure || page.failure) return { state: "unknown" };
  const list = page.deferred ?? page.response;
  if (list?.known_leader === false) return { state: "critical", from_leader: false };
  const own = page.list === "cluster" ? list : list?.cluster;
  return own ? { link: response?.link, ...own } : response;
}

/** Shows the name of the current token. @param {Page} page */
function tokenInUse(page) {
  const { response, failure } = agent.acl ? page.load(SELF, { every_s: TOKEN_POLL_INTERVAL_S }) : { response: null, failure: null };
  const words = response ? t("nav.token", { name: tokenName(response) }) : failure?.status === 403 && t("nav.bad_token");
  return words && h("a", { class: "whose", href: toSettings() }, words);
}

// --- Search. It works before a page has loaded, so its state is kept here. ---

/** @type {{text: string, response: any, failure: Failure | null, chosen: number, open: boolean}} */
const searchState = { text: "", response: null, failure: null, chosen: 0, open: false };
let searchAbort = new AbortController();
let searchTimer = 0;
/** Resolves when the search for the field's current text has finished. */
let searchFinished = Promise.resolve();

/** @param {Page | null} page */
function searchBox(page) {
  const { response, failure } = searchState;
  const options = /** @type {any[] | undefined} */ (response?.hits)?.map((hit, at) =>
    h(
      "a",
      {
        key: `${hit.kind} ${hit.name} ${hit.id} ${hit.node}`,
        role: "option",
        tabindex: -1,
        id: `hit-${at}`,
        "aria-selected": String(at === searchState.chosen),
        href: toHit(hit),
        onclick: close,
      },
      hit.state ? mark(hit.state) : null,
      " ",
      h("b", null, hit.kind === "tag" || hit.kind === "instance" ? hit.id : hit.name),
      h(
        "span",
        { class: "quiet" },
        ` ${t(`find.${hit.kind}`)}${hit.kind === "instance" || hit.kind === "tag" ? ` · ${hit.name}` : ""} ${hit.detail}`,
      ),
    )
  );
  const isOpen = searchState.open && searchState.text !== "" && !!(response || failure);
  const nothing = !options?.length &&
    h("p", null, failure ? explain(failure) : nothingIn(response, t("find.nothing", { text: searchState.text })));
  const isUnsure = response?.known_leader === false || hides(response, "node");
  return h(
    "div",
    { class: isUnsure ? "find unsure" : "find", onkeydown: (/** @type {KeyboardEvent} */ event) => keydown(event, page) },
    h("input", {
      id: "find",
      type: "search",
      role: "combobox",
      autocomplete: "off",
      spellcheck: "false",
      placeholder: t("find.label"),
      "aria-label": t("find.label"),
      "aria-expanded": String(isOpen),
      "aria-controls": "hits",
      "aria-activedescendant": isOpen && options?.length ? `hit-${searchState.chosen}` : null,
      oninput: () => startSearch(page),
      onfocus: () => startSearch(page),
    }),
    h(
      "div",
      { id: "hits", role: "listbox", "aria-label": t("find.label"), hidden: !isOpen },
      isOpen && (nothing || [options, hides(response) && h("p", { class: "quiet" }, t("find.hidden"))]),
      isOpen && response?.too_many_keys && h("p", { class: "quiet" }, t("find.too_many_keys")),
    ),
  );
}

const searchField = () => /** @type {HTMLInputElement} */ (document.getElementById("find"));

/** Searches for the field's text. @param {Page | null} page */
function startSearch(page) {
  Object.assign(searchState, { text: searchField().value.trim(), open: true, chosen: 0 });
  searchFinished = search(page);
}

/** Loads the hits, and keeps them current until the list is closed. @param {Page | null} page */
async function search(page) {
  searchAbort.abort();
  clearTimeout(searchTimer);
  searchAbort = new AbortController();
  const { signal } = searchAbort;
  const path = withQuery("/v1/console/find", { dc: page?.route.dc, q: searchState.text, ...SEPARATE_MAINTENANCE });
  const result = await (searchState.text ? get(path, signal) : Promise.resolve(null)).then(
    (response) => ({ response, failure: null }),
    (error) => ({ response: null, failure: error instanceof Failure ? error : new Failure(0, String(error)) }),
  );
  if (signal.aborted) return;
  Object.assign(searchState, result, searchState.chosen >= (result.response?.hits.length ?? 0) && { chosen: 0 });
  if (searchState.text) searchTimer = setTimeout(() => document.hidden ? close() : search(page), SEARCH_POLL_INTERVAL_S * 1000);
  draw();
}

/** @param {KeyboardEvent} event @param {Page | null} page */
function keydown(event, page) {
  const count = searchState.response?.hits.length ?? 0;
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (event.key === "Escape") close();
  else if (!searchState.open && (step || event.key === "Enter")) startSearch(page);
  // Wait for the latest search: the visible hits may still be those for the first letters.
  else if (event.key === "Enter") searchFinished.then(openChosen);
  else if (step && count) searchState.chosen = (searchState.chosen + step + count) % count;
  else return;
  event.preventDefault();
  draw();
}

async function openChosen() {
  const hit = searchState.response?.hits[searchState.chosen];
  if (!hit) return;
  searchField().value = "";
  close();
  await go(toHit(hit));
  document.querySelector("h1")?.focus();
}

/** Closes the list and drops its hits, which would be stale when it opens again. */
function close() {
  searchAbort.abort();
  clearTimeout(searchTimer);
  Object.assign(searchState, { open: false, response: null, failure: null });
  requestAnimationFrame(draw); // not now: a click on a hit still needs its link
}

// --- Keyboard shortcuts ---

const SHORTCUTS = "rostra.shortcuts";

/** The setting that enables single-key shortcuts (WCAG 2.1.4). */
export const shortcuts = {
  get: () => localStorage.getItem(SHORTCUTS) !== "off",
  /** @param {boolean} on */
  set: (on) => localStorage.setItem(SHORTCUTS, on ? "on" : "off"),
};

document.addEventListener("keydown", (event) => {
  const target = /** @type {HTMLElement} */ (event.target);
  const isTyping = target.matches("input, textarea, select, [contenteditable]");
  if (event.key === "/" && !isTyping && shortcuts.get() && !event.ctrlKey && !event.metaKey) {
    event.preventDefault();
    document.getElementById("find")?.focus();
  }
  const step = { ArrowDown: "nextElementSibling", ArrowUp: "previousElementSibling" }[event.key];
  const row = step && !isTyping ? target.closest("tbody tr") : null;
  const next = row && /** @type {any} */ (row)[/** @type {string} */ (step)];
  if (next) {
    event.preventDefault();
    next.querySelector("a, button")?.focus();
  }
});
for (const type of ["pointerdown", "focusin"]) {
  document.addEventListener(type, (event) => {
    if (searchState.open && !(/** @type {Element} */ (event.target).closest(".find"))) close();
  });
}

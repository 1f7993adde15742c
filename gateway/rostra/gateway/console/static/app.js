// The frame around all pages: head, find, the way from an address to a page, and its updates.

import { h, render } from "./dom.js";
import { announcement, hiddenNotice, hides } from "./parts.js";
import { isLink } from "./rights.js";
import { chooseDatacenter, routeOf } from "./routes.js";
import { agent, assets, Failure, get, sleep, token, withQuery } from "./server.js";
import { follow } from "./streams.js";
import { exactly, setClock } from "./times.js";
import { hasWords, language, t } from "./words.js";

/** @typedef {import("./routes.js").Route} Route */
/** @typedef {import("./dom.js").Child} Child */

/**
 * A module in pages/ exports this as its default. `source` names the list that the page follows, and its parameters. `heading` is what the
 * main heading says once there is an answer, if it follows a list; without it, the title. `sums` names the resources whose states
 * the page adds up: if the token hides some, no tick is certain.
 * @typedef {{
 *   title: (route: Route) => string,
 *   source?: (route: Route) => {list: string, parameters: Record<string, any>},
 *   heading?: (page: Page) => Child,
 *   view: (page: Page) => Child,
 *   sums?: string[],
 * }} PageModule
 */

const REDRAW_MS = 250;
const TICK_MS = 10_000;
const MAX_ATTEMPTS = 8;
const RETRY_S = 5;

/** One visit to a page: its answer, and what the view remembers between updates. */
export class Page {
  /** @param {PageModule} module @param {Route} route */
  constructor(module, route) {
    this.module = module;
    this.route = route;
    /** The latest answer of `source`, or null. @type {any} */
    this.data = null;
    /** Why there is no connection, or null. @type {Failure | null} */
    this.failure = null;
    /** The name of the list that the page follows. */
    this.list = "";
    /** What it asks for: the list and its parameters. */
    this.question = "";
    this.lost_ms = 0;
    this.paused = false;
    /** For the view's own use. @type {Record<string, any>} */
    this.state = {};
    /** @type {any} */
    this.deferred = null;
    /** @type {Map<string, {answer: any, failure: Failure | null, timer: number}>} */
    this.loaded = new Map();
    this.stopped = new AbortController();
    this.stop_following = () => {};
    this.subscribe();
  }

  subscribe() {
    const source = this.module.source?.(this.route);
    this.list = source?.list ?? "";
    this.question = source ? withQuery(source.list, { dc: this.route.dc, ...source.parameters }) : "";
    this.paused = false; // the paused rows belong to the previous request
    this.deferred = null;
    this.stop_following();
    if (!source) return;
    const parameters = { dc: this.route.dc, ...source.parameters };
    this.stop_following = follow(source.list, parameters, (answer) => this.receive(answer), (failure) => this.fail(failure));
  }

  /** @param {any} answer */
  receive(answer) {
    if (answer.now_ms) setClock(answer.now_ms);
    const isFirst = !this.data;
    if (this.paused && this.data) this.deferred = answer;
    else this.data = answer;
    isFirst ? this.updateNextFrame() : this.update();
  }

  /** @param {Failure | null} failure */
  fail(failure) {
    if (failure && !this.failure) this.lost_ms = Date.now();
    this.failure = failure;
    this.update();
  }

  /** Draws the page again soon. */
  update() {
    if (this === currentPage) redraw();
  }

  /** Draws the rest in the next frame. */
  updateNextFrame() {
    if (this === currentPage) next_frame ||= requestAnimationFrame(draw);
  }

  /**
   * Another answer of the API, loaded at the first call. `answer` is undefined until it is there. With `every_s` it is loaded again and again.
   * `by` is the function that loads it, if it is not JSON.
   * @param {string} path
   * @param {{every_s?: number, by?: typeof get}} [options]
   * @returns {{answer: any, failure: Failure | null}}
   */
  load(path, { every_s = 0, by = get } = {}) {
    let entry = this.loaded.get(path);
    if (entry) return entry;
    entry = { answer: undefined, failure: null, timer: 0 };
    this.loaded.set(path, entry);
    this.fetch(path, entry, every_s, by);
    return entry;
  }

  /** @param {string} path @param {{answer: any, failure: Failure | null, timer: number}} entry @param {number} every_s @param {typeof get} by */
  async fetch(path, entry, every_s, by) {
    const { signal } = this.stopped;
    try {
      if (!document.hidden || entry.answer === undefined) entry.answer = await by(path, signal);
      entry.failure = null;
      if (entry.answer?.now_ms) setClock(entry.answer.now_ms);
    } catch (error) {
      if (signal.aborted) return;
      entry.failure = error instanceof Failure ? error : new Failure(0, String(error));
    }
    const pause_s = entry.failure && isContentPath(path) ? RETRY_S : every_s;
    if (pause_s && this.loaded.get(path) === entry) entry.timer = setTimeout(() => this.fetch(path, entry, every_s, by), pause_s * 1000);
    this.update();
  }

  /** Why a further list that the view has asked for is missing or old, or null. */
  get partialFailure() {
    return [...this.loaded].find(([path, { failure }]) => failure && isContentPath(path))?.[1].failure ?? null;
  }

  /** Whether the page cannot vouch for a tick: what it shows is old, or a sum of only some entries. */
  get isUnsure() {
    const { sums } = this.module;
    return !!(this.failure || this.partialFailure) || this.data?.known_leader === false || (!!sums && hides(this.data, ...sums));
  }

  /** Loads the answers whose path begins so again, after a write. @param {string} [prefix] */
  forget(prefix = "") {
    for (const [path, entry] of this.loaded) {
      if (!path.startsWith(prefix)) continue;
      clearTimeout(entry.timer);
      this.loaded.delete(path);
    }
    this.update();
  }

  /** Changes parameters in the address, and asks for the new answer. Empty values are removed. @param {Record<string, any>} changes */
  ask(changes) {
    const url = new URL(location.href);
    for (const [name, value] of Object.entries(changes)) value ? url.searchParams.set(name, value) : url.searchParams.delete(name);
    history.replaceState(null, "", url);
    this.route = /** @type {Route} */ (routeOf(url));
    const source = this.module.source?.(this.route);
    if (source && withQuery(source.list, { dc: this.route.dc, ...source.parameters }) !== this.question) this.subscribe();
    this.update();
  }

  /** Stops and resumes updates. */
  pause() {
    this.paused = !this.paused;
    if (!this.paused && this.deferred) this.data = this.deferred;
    this.deferred = null;
    this.update();
  }

  close() {
    this.stop_following();
    this.stopped.abort();
    for (const entry of this.loaded.values()) clearTimeout(entry.timer);
  }
}

/** Whether the path is a list for the content of a page. The head handles its own failures. @param {string} path */
const isContentPath = (path) => path.startsWith("/v1/console/") && !/^\/v1\/console\/(cluster|rights)/.test(path);

/** @type {Page | null} */
let currentPage = null;
/** Draws the head of the page. @type {(page: Page | null) => Child} */
let head;
/** Draws what takes the place of a page until the visitor has logged in; false if nothing does. @type {(page: Page) => Child} */
let gate;
let drawn_ms = 0;
let next_frame = 0;
let redraw_timer = 0;

/** At most four times a second. */
function redraw() {
  if (next_frame || redraw_timer) return;
  const wait = Math.max(0, drawn_ms + REDRAW_MS - performance.now());
  if (wait) redraw_timer = setTimeout(draw, wait);
  else next_frame = requestAnimationFrame(draw);
}

/** Draws at once: for what the user does, as typing in the find field. */
export function draw() {
  cancelAnimationFrame(next_frame);
  clearTimeout(redraw_timer);
  next_frame = redraw_timer = 0;
  drawn_ms = performance.now();
  const app = /** @type {Element} */ (document.getElementById("app"));
  const page = currentPage;
  const main = { id: "main", key: page?.route.url.pathname ?? "none", class: page?.isUnsure ? "unsure" : null };
  render(app, head(page), h("main", main, page ? gate(page) || content(page) : t("error.page")));
}

/** @param {Page} page @returns {Child} */
function content(page) {
  const isReady = page.data || !page.module.source;
  const title = h("h1", { tabindex: -1 }, isReady && page.module.heading ? page.module.heading(page) : page.module.title(page.route));
  if (page.module.source && !page.data) {
    return [title, h("p", { class: "notice" }, page.failure ? explain(page.failure) : t("live.loading"))];
  }
  const view = h("div", { key: "content", class: page.failure ? "old content" : "content" }, page.module.view(page));
  const limits = isLink(page) ? h("p", { class: "notice" }, t("links.only_shared", { dc: page.route.dc })) : hiddenNotice(page.data);
  return [title, h("div", { key: "limits", role: "status" }, staleNotice(page), limits), view, announcement(page)];
}

/** Says why the page may not show the present state, or lacks its actions; false otherwise. @param {Page} page */
function staleNotice({ failure, lost_ms, partialFailure, data, state }) {
  const notice = (/** @type {string[]} */ ...words) => h("p", { class: "notice" }, words.join(" "));
  if (failure) return notice(t("live.lost", { time: exactly(lost_ms, false) }), explain(failure));
  if (data?.known_leader === false) return notice(t("live.no_leader"));
  if (partialFailure) return notice(t("live.part"), explain(partialFailure));
  return !!state.permissions_failure && notice(t("live.no_rights"), explain(state.permissions_failure));
}

/** A failed request in words. @param {Failure} failure */
export function explain(failure) {
  const needsToken = failure.status === 403 && agent.acl && !token.get();
  const name = `error.${needsToken ? 401 : failure.status}`;
  return t(hasWords(name) ? name : "error.other", { text: failure.message });
}

/** Opens a page of the console. @param {string | URL} address @param {{replace?: boolean}} [options] */
export function go(address, { replace = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", address);
  return open();
}

/** The page before stays until the module of the new one is there. */
async function open() {
  const route = routeOf(new URL(location.href));
  const module = route && await load(route.page);
  if (route && (!module || location.href !== route.url.href)) return;
  currentPage?.close();
  currentPage = null;
  if (route && module) {
    chooseDatacenter(route.dc);
    currentPage = new Page(module, route);
    document.title = `${module.title(route)} – rostra`;
  }
  draw();
}

/** The modules of pages, by name. Their scripts add them. @type {Record<string, PageModule>} */
const modules = /** @type {any} */ (globalThis).$pages;

/**
 * The module of a page. That of the first page is there already. Browsers give up what waits for a connection when the machine's network
 * changes, and may remember the failure: so each try has an address of its own.
 * @param {string} page
 */
async function load(page) {
  for (let tries = 0; !modules[page] && tries < MAX_ATTEMPTS; tries++) {
    if (tries) await sleep(2 ** tries / 10);
    await import(new URL(`pages/${page}.js${tries ? `?try=${tries}` : ""}`, assets).href).catch(() => null);
  }
  return modules[page];
}

/** @param {MouseEvent} event */
async function onclick(event) {
  const link = /** @type {Element} */ (event.target).closest("a");
  if (!link || event.defaultPrevented || event.button || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
  if (link.target || link.hasAttribute("download") || link.origin !== location.origin || !routeOf(new URL(link.href)) || link.hash) return;
  event.preventDefault();
  await go(link.href);
  scrollTo(0, 0);
  document.querySelector("h1")?.focus();
}

/** Shows the page of the address, below this head. @param {typeof head} headView @param {typeof gate} gateView */
export function start(headView, gateView) {
  head = headView;
  gate = gateView;
  // The address of the icon is relative to the first page, and browsers load it again when the address changes.
  const icon = /** @type {HTMLLinkElement} */ (document.querySelector("link[rel=icon]"));
  icon.href = String(icon.href);
  document.documentElement.lang = language;
  document.documentElement.dataset.theme = localStorage.getItem("rostra.theme") ?? "system";
  document.addEventListener("click", onclick);
  addEventListener("popstate", open);
  setInterval(() => currentPage && !document.hidden && redraw(), TICK_MS);
  open();
}

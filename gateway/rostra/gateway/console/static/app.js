// The console's application shell. It opens the page for the current URL, loads the page's data, and redraws when the data changes.

import { h, render } from "./dom.js";
import { asUnknown } from "./health.js";
import { announcement, hiddenNotice, hides, loadCluster } from "./parts.js";
import { isLink } from "./permissions.js";
import { chooseDatacenter, routeOf } from "./routes.js";
import { agent, assets, Failure, get, sleep, token, withQuery } from "./server.js";
import { follow } from "./streams.js";
import { exactly, setClock } from "./times.js";
import { hasWords, language, t } from "./words.js";

/** @typedef {import("./routes.js").Route} Route */
/** @typedef {import("./dom.js").Child} Child */

/**
 * The default export of a module in pages/.
 * - `source` returns the list below /v1/console that the page subscribes to, and the list's parameters.
 * - `heading` returns the main heading once that list has loaded. The default is `title`.
 * - `sums` names the resources whose health the page aggregates. If ACLs hide some of them, the page cannot show anything as passing.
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
const RETRY_S = 5;
/** A repeated request that takes longer has failed. Otherwise a hanging agent would leave its last response on the page. */
const POLL_TIMEOUT_S = 20;
/** How many times faster than usual an eager request is polled while the page's list keeps changing. */
const EAGER_FACTOR = 3;
/** How long the previous page stays visible while the module of the next one is loading. */
const MODULE_WAIT_MS = 500;

/**
 * An additional API request of a page, with its last result. `isOutdated` says that the page's list has changed since the request was sent.
 * `timer` is 0 while the request is in flight.
 * @typedef {{
 *   response: any, failure: Failure | null, every_s: number, eager: boolean, by: typeof get,
 *   timer: number, finished_ms: number, isOutdated: boolean,
 * }} Loaded
 */

/** One visit to a page: the data that it has loaded, and the state that its view keeps between redraws. */
export class Page {
  /** @param {PageModule} module @param {Route} route */
  constructor(module, route) {
    this.module = module;
    this.route = route;
    /** The latest response for the module's `source`, or null. @type {any} */
    this.response = null;
    /** The error that interrupted the subscription, or null. @type {Failure | null} */
    this.failure = null;
    /** The name of the list that the page subscribes to. */
    this.list = "";
    /** The subscribed list with its parameters, as a URL relative to /v1/console/. */
    this.listRequest = "";
    this.lost_ms = 0;
    this.paused = false;
    /** For the view's own use. @type {Record<string, any>} */
    this.state = {};
    /** The latest response that arrived while updates were paused, or null. @type {any} */
    this.deferred = null;
    /** @type {Map<string, Loaded>} */
    this.loaded = new Map();
    this.stopped = new AbortController();
    this.stop_following = () => {};
    this.subscribe();
  }

  subscribe() {
    const source = this.module.source?.(this.route);
    this.list = source?.list ?? "";
    this.listRequest = source ? withQuery(source.list, { dc: this.route.dc, ...source.parameters }) : "";
    this.paused = false; // the paused rows belong to the previous request
    this.deferred = null;
    this.stop_following();
    if (!source) return;
    const parameters = { dc: this.route.dc, ...source.parameters };
    this.stop_following = follow(source.list, parameters, (response) => this.receive(response), (failure) => this.fail(failure));
  }

  /** @param {any} response */
  receive(response) {
    if (response.now_ms) setClock(response.now_ms);
    const isFirst = !this.response;
    if (this.paused && this.response) this.deferred = response;
    else this.response = response;
    for (const [path, entry] of this.loaded) {
      if (!entry.eager) continue;
      entry.isOutdated = true;
      if (entry.timer) this.schedule(path, entry);
    }
    isFirst ? this.updateNextFrame() : this.update();
  }

  /** @param {Failure | null} failure */
  fail(failure) {
    if (failure && !this.failure) this.lost_ms = Date.now();
    this.failure = failure;
    if (failure?.status === 403) this.response = this.deferred = null;
    this.update();
  }

  /** The `response` as the view must show it: if the page is unsure, no row is passing. @type {any} */
  get data() {
    const { response } = this;
    if (!response?.rows || !this.isUnsure) return response;
    return { ...response, rows: response.rows.map(asUnknown), node_checks: response.node_checks?.map(asUnknown) };
  }

  /** Schedules a redraw. */
  update() {
    if (this === currentPage) redraw();
  }

  /** Schedules a redraw in the next animation frame, without the rate limit of `update`. */
  updateNextFrame() {
    if (this === currentPage) next_frame ||= requestAnimationFrame(draw);
  }

  /**
   * Returns the cached result of an additional API request. The first call starts the request, and `response` is undefined until it
   * arrives. `every_s` is the polling interval, if any. An `eager` request is repeated sooner after a change of the page's list, so that the
   * two agree. `by` replaces the default loader, which GETs JSON.
   * @param {string} path
   * @param {{every_s?: number, eager?: boolean, by?: typeof get}} [options]
   * @returns {{response: any, failure: Failure | null}}
   */
  load(path, { every_s = 0, eager = false, by = get } = {}) {
    let entry = this.loaded.get(path);
    if (entry) return entry;
    entry = { response: undefined, failure: null, every_s, eager, by, timer: 0, finished_ms: 0, isOutdated: false };
    this.loaded.set(path, entry);
    this.fetch(path, entry);
    return entry;
  }

  /** @param {string} path @param {Loaded} entry */
  async fetch(path, entry) {
    const { signal } = this.stopped;
    Object.assign(entry, { timer: 0, isOutdated: false });
    try {
      if (!document.hidden || entry.response === undefined) {
        const limit = entry.response !== undefined ? AbortSignal.any([signal, AbortSignal.timeout(POLL_TIMEOUT_S * 1000)]) : signal;
        entry.response = await entry.by(path, limit);
        entry.failure = null;
        if (entry.response?.now_ms) setClock(entry.response.now_ms);
      }
    } catch (error) {
      entry.failure = error instanceof Failure ? error : new Failure(0, String(error));
      if (entry.failure.status === 403) entry.response = undefined;
    }
    if (signal.aborted) return;
    entry.finished_ms = performance.now();
    if (this.loaded.get(path) === entry) this.schedule(path, entry);
    this.update();
  }

  /** Schedules the next request, if any. @param {string} path @param {Loaded} entry */
  schedule(path, entry) {
    const pause_s = entry.failure && isContentPath(path) ? RETRY_S : entry.every_s / (entry.isOutdated ? EAGER_FACTOR : 1);
    clearTimeout(entry.timer);
    if (pause_s) entry.timer = setTimeout(() => this.fetch(path, entry), entry.finished_ms + pause_s * 1000 - performance.now());
  }

  /** The error of an additional list that the view needs and that is now missing or stale, or null. */
  get partialFailure() {
    return [...this.loaded].find(([path, { failure }]) => failure && isContentPath(path))?.[1].failure ?? null;
  }

  /** Whether the page's list comes from a cluster without a leader. The header may learn that before the list does. */
  get isLeaderless() {
    if (this.response?.known_leader === undefined) return false;
    const cluster = loadCluster(this).response;
    return !this.response.known_leader || (cluster?.state === "critical" && !cluster.from_leader);
  }

  /** Whether passing states must be shown as unknown, because the data is stale or ACLs hide part of it. */
  get isUnsure() {
    const { sums } = this.module;
    return !!(this.failure || this.partialFailure) || this.isLeaderless || (!!sums && hides(this.response, ...sums));
  }

  /**
   * Drops the cached responses whose path starts with `prefix`, so that they are reloaded. Call it after a write.
   * @param {string} [prefix]
   */
  forget(prefix = "") {
    for (const [path, entry] of this.loaded) {
      if (!path.startsWith(prefix)) continue;
      clearTimeout(entry.timer);
      this.loaded.delete(path);
    }
    this.update();
  }

  /**
   * Changes query parameters in the URL, and resubscribes if that changes the list request. Empty values remove a parameter.
   * @param {Record<string, any>} changes
   */
  setQuery(changes) {
    const url = new URL(location.href);
    for (const [name, value] of Object.entries(changes)) value ? url.searchParams.set(name, value) : url.searchParams.delete(name);
    history.replaceState(null, "", url);
    this.route = /** @type {Route} */ (routeOf(url));
    const source = this.module.source?.(this.route);
    if (source && withQuery(source.list, { dc: this.route.dc, ...source.parameters }) !== this.listRequest) this.subscribe();
    this.update();
  }

  /** Pauses or resumes updates. */
  pause() {
    this.paused = !this.paused;
    if (!this.paused && this.deferred) this.response = this.deferred;
    this.deferred = null;
    this.update();
  }

  close() {
    this.stop_following();
    this.stopped.abort();
    for (const entry of this.loaded.values()) clearTimeout(entry.timer);
  }
}

/** Whether the path loads data for a page's content. The header handles the failures of its own requests. @param {string} path */
const isContentPath = (path) => path.startsWith("/v1/console/") && !/^\/v1\/console\/(cluster|rights)/.test(path);

/** @type {Page | null} */
let currentPage = null;
/** Draws the page header. @type {(page: Page | null) => Child} */
let head;
/**
 * Draws the login page that replaces a page until the user has logged in. Returns false if no login is needed.
 * @type {(page: Page) => Child}
 */
let gate;
let drawn_ms = 0;
let next_frame = 0;
let redraw_timer = 0;
/** Counts the navigations, so that a slow one cannot replace a later one. */
let visit = 0;
/** Whether the token has changed, and the document only waits to be replaced. */
let isClosed = false;

/** Schedules a redraw, at most four times a second. */
function redraw() {
  if (next_frame || redraw_timer) return;
  const wait = Math.max(0, drawn_ms + REDRAW_MS - performance.now());
  if (wait) redraw_timer = setTimeout(draw, wait);
  else next_frame = requestAnimationFrame(draw);
}

/** Redraws immediately. Use it to react to user input, such as typing in the search field. */
export function draw() {
  cancelAnimationFrame(next_frame);
  clearTimeout(redraw_timer);
  next_frame = redraw_timer = 0;
  drawn_ms = performance.now();
  const app = /** @type {Element} */ (document.getElementById("app"));
  if (isClosed) return render(app, h("main", null, h("a", { href: location.href }, t("live.reload"))));
  const page = currentPage;
  const focused = /** @type {HTMLElement} */ (document.activeElement);
  const hadFocus = app.contains(focused);
  const main = { id: "main", key: page?.route.url.pathname ?? "none", class: page?.isUnsure ? "unsure" : null };
  render(app, head(page), h("main", main, page ? gate(page) || content(page) : t("error.page")));
  // An element that is moved or removed loses the focus, and the keyboard would start again at the top of the document.
  if (hadFocus && document.activeElement === document.body) {
    (focused.isConnected ? focused : document.querySelector("h1"))?.focus({ preventScroll: true });
  }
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

/** Returns a notice that explains why the page may be stale or lacks its action buttons, or false if neither applies. @param {Page} page */
function staleNotice({ failure, lost_ms, partialFailure, isLeaderless, state }) {
  const notice = (/** @type {string[]} */ ...words) => h("p", { class: "notice" }, words.join(" "));
  if (failure) return notice(t("live.lost", { time: exactly(lost_ms, false) }), explain(failure));
  if (isLeaderless) return notice(t("live.no_leader"));
  if (partialFailure) return notice(t("live.part"), explain(partialFailure));
  return !!state.permissions_failure && notice(t("live.no_rights"), explain(state.permissions_failure));
}

/** Returns the message to display for a failed request. @param {Failure} failure */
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

/** Removes the page from the screen permanently, together with the unsaved edits. */
export function closeConsole() {
  isClosed = true;
  visit += 1;
  currentPage?.close();
  currentPage = null;
  document.querySelector("dialog")?.close();
  draw();
}

/** Whether the user can still return to an unsaved edit. */
export const isOpen = () => !isClosed;

/**
 * Opens a page in a new document. Call it after each change of the token, so that nothing that one token has read outlives it.
 * @param {string} address
 */
export function restart(address) {
  closeConsole();
  history.replaceState(null, "", address);
  location.reload();
}

/** Opens the page for the current URL. */
async function open() {
  if (isClosed) return location.reload();
  const route = routeOf(new URL(location.href));
  const own = visit += 1;
  const isCurrent = () => own === visit;
  if (route && !modules[route.page]) {
    const timer = setTimeout(() => isCurrent() && show(route, WAITING), MODULE_WAIT_MS);
    await load(route.page, isCurrent);
    clearTimeout(timer);
  }
  if (isCurrent()) show(route, route && modules[route.page]);
}

/** @param {Route | null} route @param {PageModule | null} module */
function show(route, module) {
  currentPage?.close();
  currentPage = null;
  if (route && module) {
    chooseDatacenter(route.dc);
    currentPage = new Page(module, route);
    document.title = `${module.title(route)} – rostra`;
  }
  draw();
}

/** Replaces a page until its module has loaded. @type {PageModule} */
const WAITING = { title: () => t("live.loading"), view: () => h("p", { class: "notice" }, t("live.no_module")) };

/** The loaded page modules, by name. Each page's script registers itself here. @type {Record<string, PageModule>} */
const modules = /** @type {any} */ (globalThis).$pages;

/**
 * Loads a page's module, and retries as long as it is needed. The first page's module is already part of the HTML.
 *
 * Browsers abort pending requests when the machine's network changes, and may cache a failed import. So each retry uses a different URL.
 * @param {string} page @param {() => boolean} isNeeded
 */
async function load(page, isNeeded) {
  for (let tries = 0; !modules[page] && isNeeded(); tries++) {
    if (tries) await sleep(Math.min(2 ** tries / 10, RETRY_S));
    await import(new URL(`pages/${page}.js${tries ? `?try=${Date.now()}` : ""}`, assets).href).catch(() => null);
  }
}

/** @param {MouseEvent} event */
async function onclick(event) {
  const link = /** @type {Element} */ (event.target).closest("a");
  if (!link || event.defaultPrevented || event.button || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
  if (isClosed) return;
  if (link.target || link.hasAttribute("download") || link.origin !== location.origin || !routeOf(new URL(link.href)) || link.hash) return;
  event.preventDefault();
  await go(link.href);
  scrollTo(0, 0);
  document.querySelector("h1")?.focus();
}

/**
 * Starts the console with the given header and login views, and opens the page for the current URL.
 * @param {typeof head} headView @param {typeof gate} gateView
 */
export function start(headView, gateView) {
  head = headView;
  gate = gateView;
  // The icon's URL is relative to the first page, and browsers reload the icon when the page's URL changes. So make it absolute.
  const icon = /** @type {HTMLLinkElement} */ (document.querySelector("link[rel=icon]"));
  icon.href = String(icon.href);
  document.documentElement.lang = language;
  document.documentElement.dataset.theme = localStorage.getItem("rostra.theme") ?? "system";
  document.addEventListener("click", onclick);
  addEventListener("popstate", open);
  // The Back button may restore a document from before a login or logout.
  const firstToken = token.get();
  addEventListener("pageshow", (event) => event.persisted && (isClosed || token.get() !== firstToken) && restart(location.href));
  setInterval(() => currentPage && !document.hidden && redraw(), TICK_MS);
  open();
}

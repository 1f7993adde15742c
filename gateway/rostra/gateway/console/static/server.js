// Requests to the agent that served this page.

const settings = JSON.parse(document.getElementById("settings")?.textContent ?? "{}");
const TOKEN = "rostra.token";
const MAX_ATTEMPTS = 3;
/** A load balancer sends these, with a page of its own, if the agent behind it did not answer. The manual's send a 500 with a header. */
const NO_RESPONSE_STATUSES = [502, 504];

/** What the server says of itself: base, datacenter, node, version, read_only, acl, secure_cluster, replica, domain, dashboards. @type {Record<string, any>} */
export const agent = settings;

/** The URL of the console's first page. Addresses in the page are relative, because only the browser knows the prefix of a proxy. */
export const root = new URL(settings.base ?? ".", location.href);
/** The folder of the scripts and images. */
export const assets = new URL(settings.assets ?? ".", location.href);
const api = new URL(settings.api ?? ".", location.href);

/** Why a request failed. `status` is 0 if the agent did not answer. */
export class Failure extends Error {
  /** @param {number} status @param {string} text */
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

/** The token, kept until the tab is closed. It is only ever sent in a header. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN) ?? "",
  /** @param {string} secret */
  set: (secret) => (secret ? sessionStorage.setItem(TOKEN, secret) : sessionStorage.removeItem(TOKEN)),
};

/** The address of an API path such as "/v1/kv/a". @param {string} path */
export function apiAddress(path) {
  return new URL(path.replace(/^\//, ""), api);
}

/** Questions that need a body are no writes: they say so with `isRead`. @param {string} path @param {RequestInit} [options] @param {boolean} [isRead] */
export async function request(path, options = {}, isRead = !options.method) {
  const headers = new Headers(options.headers);
  if (token.get()) headers.set("X-Consul-Token", token.get());
  const response = await fetchWithRetries(apiAddress(path), { ...options, headers, cache: "no-store" }, isRead ? MAX_ATTEMPTS : 1);
  if (!response.ok) throw new Failure(response.status, (await response.text()).trim());
  return response;
}

/** Browsers give up what waits for a connection when the machine's network changes. @param {URL} address @param {RequestInit} options @param {number} maxAttempts */
async function fetchWithRetries(address, options, maxAttempts) {
  for (let tries = 1;; tries++) {
    try {
      const response = await fetch(address, options);
      const status = Number(response.headers.get("X-Balancer") ?? response.status);
      if (NO_RESPONSE_STATUSES.includes(status)) throw new Error(`status ${status}`);
      return response;
    } catch (error) {
      if (options.signal?.aborted) throw error;
      if (tries === maxAttempts) throw new Failure(0, String(error));
      await sleep(tries / 10, options.signal);
    }
  }
}

/** @param {number} seconds @param {AbortSignal | null} [signal] Ends it early. @returns {Promise<void>} */
export function sleep(seconds, signal) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, seconds * 1000);
    signal?.addEventListener("abort", () => (clearTimeout(timer), resolve()), { once: true });
  });
}

/** A JSON answer. @param {string} path @param {AbortSignal} [signal] @returns {Promise<any>} */
export async function get(path, signal) {
  return (await request(path, { signal })).json();
}

/** Writes, and returns the answer as text. @param {string} method @param {string} path @param {string | Uint8Array | object} [body] */
export async function write(method, path, body) {
  const isRaw = body === undefined || typeof body === "string" || body instanceof Uint8Array;
  const response = await request(path, { method, body: /** @type {BodyInit} */ (isRaw ? body : JSON.stringify(body)) });
  return response.text();
}

/** Builds the query of an API path; empty values are left out. @param {string} path @param {Record<string, any>} parameters */
export function withQuery(path, parameters) {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined && value !== null && value !== "" && value !== 0) query.set(name, String(value));
  }
  const text = query.toString();
  return text ? `${path}?${text}` : path;
}

/** @type {{path: string, answer: any} | null} */
let initialData = JSON.parse(document.getElementById("first")?.textContent ?? "null");

/** The answer that is in the page already, for the first question if it is this one; else null. @param {string} path @returns {any} */
export function takeInitialData(path) {
  const found = initialData?.path === path && !token.get() ? initialData.answer : null;
  initialData = null;
  return found;
}

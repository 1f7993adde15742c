// Sends HTTP requests to the agent that serves the console, and holds the agent's settings and the user's token.

const settings = JSON.parse(document.getElementById("settings")?.textContent ?? "{}");
const TOKEN = "rostra.token";
const MAX_ATTEMPTS = 3;
/**
 * A load balancer sends these statuses, with its own error page, if the agent behind it did not respond. The load balancers in the manual
 * send a 500 instead, with the real status in the X-Balancer header.
 */
const NO_RESPONSE_STATUSES = [502, 504];

/**
 * The settings that the agent embeds in the HTML: base, datacenter, node, version, read_only, acl, secure_cluster, replica, domain,
 * dashboards.
 * @type {Record<string, any>}
 */
export const agent = settings;

/** The console's root URL. URLs in the HTML are relative, because only the browser knows the path prefix of a proxy. */
export const root = new URL(settings.base ?? ".", location.href);
/** The base URL of the scripts and images. */
export const assets = new URL(settings.assets ?? ".", location.href);
const api = new URL(settings.api ?? ".", location.href);

/** A failed request. `status` is the HTTP status, or 0 if the agent did not respond. */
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

/** Returns the URL of an API path such as "/v1/kv/a". @param {string} path */
export function apiAddress(path) {
  return new URL(path.replace(/^\//, ""), api);
}

/**
 * Sends a request with the token, and throws `Failure` unless it succeeds. Only reads are retried. Set `isRead` for a read-only POST or
 * PUT.
 * @param {string} path @param {RequestInit} [options] @param {boolean} [isRead]
 */
export async function request(path, options = {}, isRead = !options.method) {
  const headers = new Headers(options.headers);
  if (token.get()) headers.set("X-Consul-Token", token.get());
  const response = await fetchWithRetries(apiAddress(path), { ...options, headers, cache: "no-store" }, isRead ? MAX_ATTEMPTS : 1);
  if (!response.ok) throw new Failure(response.status, (await response.text()).trim());
  return response;
}

/**
 * Fetches with retries, because browsers abort pending requests when the machine's network changes.
 * @param {URL} address @param {RequestInit} options @param {number} maxAttempts
 */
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

/** @param {number} seconds @param {AbortSignal | null} [signal] Resolves the promise early. @returns {Promise<void>} */
export function sleep(seconds, signal) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, seconds * 1000);
    signal?.addEventListener("abort", () => (clearTimeout(timer), resolve()), { once: true });
  });
}

/** Sends a GET request, and returns the parsed JSON response. @param {string} path @param {AbortSignal} [signal] @returns {Promise<any>} */
export async function get(path, signal) {
  return (await request(path, { signal })).json();
}

/**
 * Sends a write request, and returns the response body as text.
 * @param {string} method @param {string} path @param {string | Uint8Array | object} [body]
 */
export async function write(method, path, body) {
  const isRaw = body === undefined || typeof body === "string" || body instanceof Uint8Array;
  const response = await request(path, { method, body: /** @type {BodyInit} */ (isRaw ? body : JSON.stringify(body)) });
  return response.text();
}

/** Appends query parameters to an API path. Empty values are omitted. @param {string} path @param {Record<string, any>} parameters */
export function withQuery(path, parameters) {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined && value !== null && value !== "" && value !== 0) query.set(name, String(value));
  }
  const text = query.toString();
  return text ? `${path}?${text}` : path;
}

/** The initial data that the agent embeds in the HTML, to save the first request. @type {{path: string, answer: any} | null} */
let initialData = JSON.parse(document.getElementById("first")?.textContent ?? "null");

/**
 * Returns the embedded response if it is for this path and no token is set, otherwise null. Only the first call can return it.
 * @param {string} path @returns {any}
 */
export function takeInitialData(path) {
  const found = initialData?.path === path && !token.get() ? initialData.answer : null;
  initialData = null;
  return found;
}

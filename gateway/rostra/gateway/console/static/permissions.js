// Loads the token's permissions, so that a page offers only actions that would succeed. The servers still authorize every request.

import { h } from "./dom.js";
import { agent, request, sleep, token, withQuery } from "./server.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {{request: {Resource: string, Segment: string, Access: string}, allowed?: boolean, isSent?: boolean}} AuthorizationCheck */

/** The maximum number of authorization checks in one request. */
const MAX_BATCH_SIZE = 64;
const RETRY_S = 5;
const POLL_INTERVAL_S = 60;

/**
 * The last result of `readable`, so that the menu stays visible while the next page reloads it.
 * @type {{cacheKey?: string, resources?: string[], isLink?: boolean}}
 */
let last = {};

/**
 * Returns the resources to which the token has some read access in the page's datacenter. Returns undefined until the agent responds, and
 * null if no restriction is known.
 * @param {Page} page @returns {string[] | null | undefined}
 */
export function readable(page) {
  if (!agent.acl) return null;
  const { response, failure } = loadPermissions(page);
  const cacheKey = `${page.route.dc} ${token.get()}`;
  if (response || isRejected(page)) last = { cacheKey, resources: response?.readable ?? [], isLink: response?.link };
  else if (failure) return null;
  return last.cacheKey === cacheKey ? last.resources : undefined;
}

/**
 * Whether the page's datacenter is a linked cluster, which shares only nodes, services and checks. Undefined while unknown.
 * @param {Page} page
 */
export function isLink(page) {
  if (!agent.secure_cluster || page.route.dc === agent.datacenter) return false;
  return readable(page) ? !!last.isLink : undefined;
}

/** Whether the servers reject the token as unknown. @param {Page} page */
export const isRejected = (page) => !!loadPermissions(page).failure?.message.includes("ACL not found");

/** @param {Page} page */
const loadPermissions = (page) => page.load(withQuery("/v1/console/rights", { dc: page.route.dc }), { every_s: POLL_INTERVAL_S });

/**
 * Sends a read-only request with a JSON body to the page's datacenter, and returns the parsed response.
 * @param {Page} page @param {string} method @param {string} path @param {any} body
 */
export async function readWithBody({ route: { dc }, stopped: { signal } }, method, path, body) {
  return (await request(withQuery(path, { dc }), { method, body: JSON.stringify(body), signal }, true)).json();
}

/** Runs authorization checks for the current token. @param {Page} page @param {object[]} checks @returns {Promise<any[]>} */
export const authorize = (page, checks) => readWithBody(page, "POST", "/v1/internal/acl/authorize", checks);

/** Whether to offer a write. Undefined while unknown. @type {typeof may} */
export const mayWrite = (page, resource, name = "", access = "write") => !agent.read_only && may(page, resource, name, access);

/**
 * Returns a link to an ACL record, or only its name if the token may not read it.
 * @param {Page} page @param {Record<string, any>} props @param {string} name
 */
export const recordLink = (page, props, name) => may(page, "acl") ? h("a", props, name) : h("span", { class: props.class }, name);

/**
 * Whether the token has a permission. Undefined until the authorization check returns; the page is then redrawn.
 * @param {Page} page @param {string} resource @param {string} [name] @param {string} [access] @returns {boolean | undefined}
 */
export function may(page, resource, name = "", access = "read") {
  if (!agent.acl || (agent.acl_report_only && resource !== "acl" && page.route.dc === agent.datacenter)) return true;
  // A linked cluster does not serve authorization checks.
  if (isLink(page) !== false) return isLink(page) && access === "read" && readable(page)?.includes(resource);
  /** @type {Map<string, AuthorizationCheck>} */
  const checks = page.state.authorization_checks ??= new Map();
  const key = `${resource} ${access} ${name}`;
  if (!checks.has(key)) checks.set(key, { request: { Resource: resource, Segment: name, Access: access } });
  if (!checks.get(key)?.isSent) queueMicrotask(() => sendQueuedChecks(page, checks));
  return checks.get(key)?.allowed;
}

/**
 * Sends the authorization checks that one redraw has queued, in a single request.
 * @param {Page} page @param {Map<string, AuthorizationCheck>} checks
 */
async function sendQueuedChecks(page, checks) {
  const batch = [...checks.values()].filter((check) => !check.isSent).slice(0, MAX_BATCH_SIZE);
  if (!batch.length) return;
  for (const check of batch) check.isSent = true;
  try {
    const results = await authorize(page, batch.map((check) => check.request));
    batch.forEach((check, at) => (check.allowed = results[at].Allow));
    page.state.permissions_failure = null;
  } catch (failure) {
    page.state.permissions_failure = failure;
    page.update();
    await sleep(RETRY_S, page.stopped.signal);
    for (const check of batch) check.isSent = false;
  }
  page.update();
}

// What the token may do, so that a page offers only what would succeed. The servers still judge each request.

import { h } from "./dom.js";
import { agent, request, sleep, token, withQuery } from "./server.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {{request: {Resource: string, Segment: string, Access: string}, allowed?: boolean, isSent?: boolean}} AuthorizationCheck */

/** Of one request. */
const MAX_BATCH_SIZE = 64;
const RETRY_S = 5;
const POLL_INTERVAL_S = 60;

/** The last result of `readable`, so that the menu stays while the next page asks again. @type {{cacheKey?: string, resources?: string[], isLink?: boolean}} */
let last = {};

/**
 * The resources of which the token may read anything in the page's datacenter. Undefined until the agent answers; null if no limit is known.
 * A token that expires while a page is open keeps its result, so that the page stays.
 * @param {Page} page @returns {string[] | null | undefined}
 */
export function readable(page) {
  if (!agent.acl) return null;
  const { answer, failure } = loadPermissions(page);
  const cacheKey = `${page.route.dc} ${token.get()}`;
  if (answer || isRejected(page)) last = { cacheKey, resources: answer?.readable ?? [], isLink: answer?.link };
  else if (failure) return null;
  return last.cacheKey === cacheKey ? last.resources : undefined;
}

/** Whether the page's datacenter is a linked cluster, which has only nodes, services and checks; undefined while unknown. @param {Page} page */
export function isLink(page) {
  if (!agent.secure_cluster || page.route.dc === agent.datacenter) return false;
  return readable(page) ? !!last.isLink : undefined;
}

/** Whether the servers do not know the token. @param {Page} page */
export const isRejected = (page) => !!loadPermissions(page).failure?.message.includes("ACL not found");

/** @param {Page} page */
const loadPermissions = (page) => page.load(withQuery("/v1/console/rights", { dc: page.route.dc }), { every_s: POLL_INTERVAL_S });

/** Sends a question to the page's datacenter. @param {Page} page @param {string} method @param {string} path @param {any} body */
export async function readWithBody({ route: { dc }, stopped: { signal } }, method, path, body) {
  return (await request(withQuery(path, { dc }), { method, body: JSON.stringify(body), signal }, true)).json();
}

/** Answers questions about the token in use. @param {Page} page @param {object[]} checks @returns {Promise<any[]>} */
export const authorize = (page, checks) => readWithBody(page, "POST", "/v1/internal/acl/authorize", checks);

/** Whether to offer a write; undefined while that is unknown. @type {typeof may} */
export const mayWrite = (page, resource, name = "", access = "write") => !agent.read_only && may(page, resource, name, access);

/** A link to a record of access control, or only its name if the token may not read it. @param {Page} page @param {Record<string, any>} props @param {string} name */
export const recordLink = (page, props, name) => may(page, "acl") ? h("a", props, name) : h("span", { class: props.class }, name);

/**
 * Whether the token has a right; undefined while that is unknown.
 * @param {Page} page @param {string} resource @param {string} [name] @param {string} [access] @returns {boolean | undefined}
 */
export function may(page, resource, name = "", access = "read") {
  if (!agent.acl || (agent.acl_report_only && resource !== "acl" && page.route.dc === agent.datacenter)) return true;
  // A link serves no questions about tokens.
  if (isLink(page) !== false) return isLink(page) && access === "read" && readable(page)?.includes(resource);
  /** @type {Map<string, AuthorizationCheck>} */
  const checks = page.state.authorization_checks ??= new Map();
  const key = `${resource} ${access} ${name}`;
  if (!checks.has(key)) checks.set(key, { request: { Resource: resource, Segment: name, Access: access } });
  if (!checks.get(key)?.isSent) queueMicrotask(() => sendQueuedChecks(page, checks));
  return checks.get(key)?.allowed;
}

/** Asks the questions of one drawing together. @param {Page} page @param {Map<string, AuthorizationCheck>} checks */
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

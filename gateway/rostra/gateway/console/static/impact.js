// Shows the impact of losing a node or an instance: which services lose instances, and which locks are released.

import { h } from "./dom.js";
import { hides, mark } from "./parts.js";
import { toKey, toService } from "./routes.js";
import { withQuery } from "./server.js";
import { t } from "./words.js";

/**
 * The impact on one service, as the servers compute it: its `usable` instances now, those `left` afterwards, and those already `lost` with
 * the node.
 * @typedef {{service: string, usable: number, left: number, lost: number}} Loss
 */
/**
 * `caveat` is the key of a text that explains why `services` may be incomplete, or empty if it is complete.
 * @typedef {{services: Loss[], caveat: string}} Losses
 */

/** The name of the service that the servers register for themselves. */
export const SERVERS = "consul";
const MAX_SERVICES = 12;
const POLL_INTERVAL_S = 5;

/**
 * Loads the impact of losing a node, or one instance on it. Returns undefined while it is loading.
 * @param {import("./app.js").Page} page
 * @param {{node: string, service?: string, id?: string}} subject
 * @param {boolean} [hasFailed] Whether to return the impact of the node's failure, instead of a future one.
 * @returns {Losses | undefined}
 */
export function loadLosses(page, subject, hasFailed = false) {
  const path = withQuery("/v1/console/impact", { dc: page.route.dc, ...subject });
  const { response, failure } = page.load(path, { every_s: POLL_INTERVAL_S, eager: true });
  if (!response && !failure) return undefined;
  if (failure || (hasFailed && !response.failed)) return { services: [], caveat: "impact.unknown" };
  const services = /** @type {Loss[]} */ (response.services).filter(({ service }) => service !== SERVERS);
  return {
    services: hasFailed ? services.map((each) => ({ ...each, usable: each.usable + each.lost })) : services,
    caveat: hides(response) ? "impact.hidden" : response.known_leader && !page.isLeaderless ? "" : "impact.unknown",
  };
}

/** Lists the services that would lose all usable instances, and those that would lose some. @param {Losses} losses */
export function losses({ services, caveat }) {
  const lost = services.filter(({ usable, left }) => usable && !left);
  const fewer = services.filter(({ usable, left }) => left && left < usable);
  return [
    lost.length > 0 && line("critical", t("impact.lost"), " ", links(lost)),
    fewer.length > 0 && line("warning", t("impact.fewer"), " ", links(fewer)),
    caveat ? line("unknown", t(caveat)) : !lost.length && !fewer.length && line("passing", t("impact.none")),
  ];
}

/**
 * Lists the locks that would be released with the node, or with `hasFailed`, those that have outlived its failure.
 * @param {{response: any, failure: any}} loaded The result of a lock search for the node name. @param {string} node
 * @param {boolean} [hasFailed]
 */
export function lockLines({ response, failure }, node, hasFailed = false) {
  /** @type {any[]} */
  const held = (response?.rows ?? []).filter((/** @type {any} */ lock) => lock.node === node);
  const isIncomplete = failure || (response && (hides(response) || response.next || !response.known_leader));
  return [
    held.length > 0 &&
    line("warning", t(hasFailed ? "impact.locks_held" : "impact.locks"), held.map(({ key }) => [" ", h("a", { href: toKey(key) }, key)])),
    isIncomplete && line("unknown", t(hasFailed ? "impact.unknown_held" : "impact.unknown_locks")),
  ];
}

/** Shows one consequence as a list item. @param {string} state @param {...import("./dom.js").Child} words */
export const line = (state, ...words) => h("li", null, mark(state), " ", words);

/** @param {Loss[]} services */
function links(services) {
  const shown = services.slice(0, MAX_SERVICES).map(({ service, usable, left }, at) => [
    at > 0 && ", ",
    h("a", { href: toService(service) }, service),
    left > 0 && h("span", { class: "quiet" }, ` ${t("now.usable", { usable: left, instances: usable })}`),
  ]);
  return [shown, services.length > MAX_SERVICES && ` ${t("impact.more", { count: services.length - MAX_SERVICES })}`];
}

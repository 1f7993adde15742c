// Shows the impact of losing a node or an instance: which services lose instances, and which locks are released.

import { h } from "./dom.js";
import { hides, mark } from "./parts.js";
import { toKey, toService } from "./routes.js";
import { t } from "./words.js";

/**
 * The impact on one service: its number of `usable` instances now, and the number `left` afterwards.
 * @typedef {{service: string, usable: number, left: number}} Loss
 */
/**
 * `caveat` is the key of a text that explains why `services` may be incomplete, or empty if it is complete.
 * @typedef {{services: Loss[], caveat: string}} Losses
 */

/** The name of the service that the servers register for themselves. */
export const SERVERS = "consul";
const MAX_SERVICES = 12;

/**
 * Computes the losses from a result of `Page.load`. Returns undefined while it is loading.
 * @param {{response: any, failure: any}} loaded
 * @param {(response: any) => Loss[]} servicesOf
 * @returns {Losses | undefined}
 */
export function lossesIn({ response, failure }, servicesOf) {
  if (failure) return { services: [], caveat: "impact.unknown" };
  return response &&
    { services: servicesOf(response), caveat: hides(response) ? "impact.hidden" : response.known_leader ? "" : "impact.unknown" };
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
 * Lists the locks that would be released with the node.
 * @param {{response: any, failure: any}} loaded The result of a lock search for the node name. @param {string} node
 */
export function lockLines({ response, failure }, node) {
  /** @type {any[]} */
  const held = (response?.rows ?? []).filter((/** @type {any} */ lock) => lock.node === node);
  const isIncomplete = failure || (response && (hides(response) || response.next || !response.known_leader));
  return [
    held.length > 0 && line("warning", t("impact.locks"), held.map(({ key }) => [" ", h("a", { href: toKey(key) }, key)])),
    isIncomplete && line("unknown", t("impact.unknown_locks")),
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

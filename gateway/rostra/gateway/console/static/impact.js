// What clients lose without a node or an instance.

import { h } from "./dom.js";
import { hides, mark } from "./parts.js";
import { toKey, toService } from "./routes.js";
import { t } from "./words.js";

/** @typedef {{service: string, usable: number, left: number}} Loss */
/** `caveat` names the words for why `services` may not be all; empty: they are. @typedef {{services: Loss[], caveat: string}} Losses */

/** The service of the servers themselves. */
export const SERVERS = "consul";
const MAX_SERVICES = 12;

/**
 * The losses that follow from a loaded answer; undefined while it is on its way.
 * @param {{answer: any, failure: any}} loaded
 * @param {(answer: any) => Loss[]} servicesOf
 * @returns {Losses | undefined}
 */
export function lossesIn({ answer, failure }, servicesOf) {
  if (failure) return { services: [], caveat: "impact.unknown" };
  return answer && { services: servicesOf(answer), caveat: hides(answer) ? "impact.hidden" : answer.known_leader ? "" : "impact.unknown" };
}

/** The services that would have nothing left, and those that would have fewer instances. @param {Losses} losses */
export function losses({ services, caveat }) {
  const lost = services.filter(({ usable, left }) => usable && !left);
  const fewer = services.filter(({ usable, left }) => left && left < usable);
  return [
    lost.length > 0 && line("critical", t("impact.lost"), " ", links(lost)),
    fewer.length > 0 && line("warning", t("impact.fewer"), " ", links(fewer)),
    caveat ? line("unknown", t(caveat)) : !lost.length && !fewer.length && line("passing", t("impact.none")),
  ];
}

/** The locks that end with a node. @param {{answer: any, failure: any}} loaded The locks that match its name @param {string} node */
export function lockLines({ answer, failure }, node) {
  /** @type {any[]} */
  const held = (answer?.rows ?? []).filter((/** @type {any} */ lock) => lock.node === node);
  const isIncomplete = failure || (answer && (hides(answer) || answer.next || !answer.known_leader));
  return [
    held.length > 0 && line("warning", t("impact.locks"), held.map(({ key }) => [" ", h("a", { href: toKey(key) }, key)])),
    isIncomplete && line("unknown", t("impact.unknown_locks")),
  ];
}

/** A consequence as an item of a list. @param {string} state @param {...import("./dom.js").Child} words */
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

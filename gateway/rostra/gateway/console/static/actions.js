// The buttons for operator actions on an instance or a node: maintenance mode, deregistration and removal.
//
// Maintenance mode can be set through any agent. A service can be deregistered only through the agent that owns it, so on other agents the
// dialog shows the command to run there.

import { change, review } from "./dialogs.js";
import { h } from "./dom.js";
import { go } from "./app.js";
import { lockLines, losses } from "./impact.js";
import { curl, hiddenNotice, quoted } from "./parts.js";
import { memberRemoval } from "./members.js";
import { mayWrite } from "./permissions.js";
import { to, toService } from "./routes.js";
import { agent, withQuery, write } from "./server.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {import("./impact.js").Losses} Losses */

const IN_MAINTENANCE = /^_(node|service)_maintenance/;
/** The leader sets the maintenance mode of instances on these nodes. */
const VIRTUAL_NODE = /^agentless(-[0-9a-f-]+)?$/;

/**
 * Whether the node with these checks runs an agent. If not, its services are maintained only by the client that registered them.
 * @param {any[]} checks
 */
export const hasAgent = (checks) => checks.some(({ id }) => id === "serfHealth");

/** Whether the node is that of the agent that serves the console. @param {Page} page @param {string} node */
const isLocalNode = (page, node) => node === agent.node && page.route.dc === agent.datacenter;

/**
 * Returns the button that enables or disables maintenance mode for an instance. `loss` is the impact on its service, or undefined while
 * that is loading.
 * @param {Page} page @param {any} instance @param {Losses | undefined} loss
 */
export function instanceMaintenance(page, { service, node, id, checks }, loss) {
  if (!(hasAgent(checks) || VIRTUAL_NODE.test(node)) || !mayWrite(page, "service", service)) return null;
  const isOn = checks.some((/** @type {any} */ check) => !check.of_node && IN_MAINTENANCE.test(check.id));
  return maintenance(page, { isOn, node, id, loss });
}

/**
 * Returns the button that enables or disables maintenance mode for all instances of a node.
 * @param {Page} page @param {string} node @param {any[]} checks @param {Losses | undefined} loss
 */
export const nodeMaintenance = (page, node, checks, loss) =>
  mayWrite(page, "node", node) && maintenance(page, { isOn: checks.some(({ id }) => IN_MAINTENANCE.test(id)), node, id: "", loss });

/**
 * Returns the API path that sets maintenance mode. For the console's own node it uses the agent API, which needs no leader.
 * @param {Page} page @param {string} node @param {string} id @param {Record<string, string>} parameters
 */
function maintenancePath(page, node, id, parameters) {
  if (!isLocalNode(page, node)) {
    return withQuery(`/v1/catalog/maintenance/${encodeURIComponent(node)}`, { dc: page.route.dc, service: id, ...parameters });
  }
  return withQuery(id ? `/v1/agent/service/maintenance/${encodeURIComponent(id)}` : "/v1/agent/maintenance", parameters);
}

/**
 * Returns the maintenance button for the instance `id`, or for the whole node if `id` is empty.
 * @param {Page} page @param {{isOn: boolean, node: string, id: string, loss: Losses | undefined}} what
 */
function maintenance(page, { isOn, node, id, loss }) {
  const name = id || node;
  const command = (/** @type {string} */ reason) => {
    const flags = Object.entries({ node, datacenter: page.route.dc === agent.datacenter ? "" : page.route.dc, service: id, reason });
    const options = flags.filter(([, value]) => value).map(([flag, value]) => ` -${flag}=${quoted(value)}`);
    return `rostra maint ${isOn ? "-disable" : "-enable"}${options.join("")}`;
  };
  const openReview = () =>
    review(page, {
      title: t(isOn ? "act.back_title" : "act.out_title", { name }),
      changes: [
        h("p", null, t(isOn ? "act.back_effect" : "act.out_effect")),
        !isOn && loss && h("ul", { class: "impact" }, losses(loss)),
      ],
      command,
      action: t(isOn ? "act.back" : "act.out", { name }),
      field: isOn ? undefined : t("act.reason"),
      write: (reason) => write("PUT", maintenancePath(page, node, id, { enable: String(!isOn), reason })),
    });
  return change(t(isOn ? "act.end_maintenance" : "act.maintenance"), openReview, { key: "maintenance", disabled: loss === undefined });
}

/**
 * Returns the button that removes an instance from its agent, or from the catalog if its node has no agent.
 * @param {Page} page @param {any} instance
 */
export function deregister(page, { service, node, id, checks }) {
  const { dc } = page.route;
  const isOnAgent = hasAgent(checks);
  const path = isOnAgent ? `/v1/agent/service/deregister/${encodeURIComponent(id)}` : "/v1/catalog/deregister";
  const body = isOnAgent ? undefined : { Datacenter: dc, Node: node, ServiceID: id };
  const canRunHere = !isOnAgent || isLocalNode(page, node);
  async function openReview() {
    const done = await review(page, {
      title: t("act.deregister_title", { name: id }),
      changes: [h("p", null, t("act.deregister_effect", { service })), !canRunHere && h("p", null, t("act.there", { node }))],
      command: isOnAgent ? `rostra services deregister -id=${quoted(id)}` : curl(path, { method: "PUT", body: JSON.stringify(body) }),
      action: t("act.deregister_do", { name: id }),
      danger: true,
      write: canRunHere ? () => write("PUT", path, body) : undefined,
    });
    if (done) go(toService(service));
  }
  const mayRemove = mayWrite(page, "service", service) || (!isOnAgent && mayWrite(page, "node", node));
  return mayRemove && change(t("act.deregister"), openReview);
}

/**
 * Returns the button that removes a failed node, or a node without an agent.
 * @param {Page} page @param {any} node @param {any[]} instances @param {{response: any, failure: any}} locks
 */
export function removeNode(page, { name, kind, instances: count }, instances, locks) {
  const method = !kind ? fromCatalog(page, name) : agent.secure_cluster ? memberRemoval(page, name) : fromGossip(page, name);
  async function openReview() {
    const done = await review(page, {
      title: t("act.remove_title", { name }),
      changes: (update) => [
        h("p", null, t("act.remove_effect", { count })),
        h("ul", null, instances.map(({ service, id }) => h("li", null, id === service ? id : `${id} (${service})`))),
        hiddenNotice(page.data),
        h("ul", { class: "impact" }, lockLines(locks, name)),
        method.effect,
        method.options?.(update),
      ],
      command: method.command,
      action: t("act.remove_do", { name }),
      danger: true,
      write: method.write,
    });
    if (done) go(to("nodes"));
    method.report?.();
  }
  return method.isAllowed && change(t("act.remove"), openReview, { class: "danger" });
}

/**
 * A method of removing a node. `write` is absent if this agent cannot perform it. `report` shows the result after a write.
 * @typedef {{
 *   isAllowed?: boolean,
 *   effect: import("./dom.js").Child,
 *   options?: (update: () => void) => import("./dom.js").Child,
 *   command: string | (() => string),
 *   write?: () => Promise<unknown>,
 *   report?: () => unknown,
 * }} RemovalMethod
 */

/** @param {Page} page @param {string} name @returns {RemovalMethod} */
function fromCatalog(page, name) {
  const path = "/v1/catalog/deregister";
  const body = { Datacenter: page.route.dc, Node: name };
  return {
    isAllowed: mayWrite(page, "node", name),
    effect: h("p", { class: "quiet" }, t("act.remove_catalog")),
    command: curl(path, { method: "PUT", body: JSON.stringify(body) }),
    write: () => write("PUT", path, body),
  };
}

/** @param {Page} page @param {string} name @returns {RemovalMethod} */
function fromGossip(page, name) {
  const { dc } = page.route;
  const canRunHere = dc === agent.datacenter && !agent.replica;
  return {
    isAllowed: mayWrite(page, "operator"),
    effect: [
      h("p", { class: "quiet" }, t("act.remove_returns")),
      !canRunHere && h("p", null, t(agent.replica ? "act.there_agent" : "act.there_dc", { dc })),
    ],
    command: `rostra force-leave -prune ${quoted(name)}`,
    write: canRunHere ? () => write("PUT", `/v1/agent/force-leave/${encodeURIComponent(name)}?prune`) : undefined,
  };
}

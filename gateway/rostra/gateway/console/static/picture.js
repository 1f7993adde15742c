// The cluster diagram: the leader, its followers with their lag, and the roles (gossip, DNS and so on) that each runs. It is built from
// HTML lists, so it can also be read as text.

import { h } from "./dom.js";
import { badge, loadStatus, mark, PROCESS_MARKS } from "./parts.js";
import { agent } from "./server.js";
import { ago } from "./times.js";
import { addWords, t } from "./words.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{name: string, state: string, processLabel?: string}} Role */

addWords({
  "picture.label": ["Cluster topology", "集群示意图"],
  "picture.led": ["{leader} is the leader.", "{leader} 是 leader。"],
  "picture.no_leader": ["No leader", "没有 leader"],
  "picture.unknown_leader": ["Leader unknown", "leader 未知"],
  "picture.not_well": ["Unhealthy: {names}.", "异常：{names}。"],
  "picture.legend": ["A question mark means unknown.", "问号表示未知。"],
  "picture.host": ["Host: {name}", "主机：{name}"],
  "picture.why_pending": ["Waiting for this server to report its roles.", "正在等待此服务器报告其角色。"],
  "picture.why_unreachable": ["No role report: the server does not respond.", "没有角色报告：服务器无响应。"],
  "picture.why_denied": ["No role report: permission denied (operator:read).", "没有角色报告：权限不足（operator:read）。"],
  "picture.why_no_gossip": [
    "Incomplete role report: the server cannot reach its gossip role.",
    "角色报告不完整：服务器无法连接其 gossip 角色。",
  ],
  "picture.why_other_datacenter": ["For roles, open a console in that datacenter.", "要查看角色，请打开该数据中心的控制台。"],
  "picture.follower": ["follower", "follower"],
  "picture.here": ["this agent", "本代理"],
  "picture.lag": ["lag: {count} {count|entry|entries}", "落后 {count} 条"],
  "picture.lag_unknown": ["lag unknown", "落后量未知"],
  "picture.others": ["Connected to these servers", "由这些服务器提供服务"],
  "picture.roles": ["Roles on {name}", "{name} 的角色"],
  "picture.more": ["and {count} more", "另有 {count} 个"],
  "picture.absent": ["not deployed", "未部署"],
});

const ROLES = ["gossip", "consensus", "catalog", "dns", "gateway", "local"];
const MAX_REPLICAS = 12;

/** @param {import("./app.js").Page} page */
export function picture(page) {
  /** @type {{servers: any[], state: string}} */
  const { servers, state } = page.data;
  const status = page.route.dc === agent.datacenter ? loadStatus(page) : null;
  const own = status?.failure ? null : status?.response;
  const leader = servers.find((server) => server.leader);
  const noLeaderText = t(state === "critical" ? "picture.no_leader" : "picture.unknown_leader");
  const unhealthy = servers.filter((server) => server.reason).map((server) => server.name);
  const followers = servers.filter((server) => !server.leader).toSorted((one, other) => one.name.localeCompare(other.name));
  const others = [!!status && !servers.some(({ name }) => name === agent.node) && ownCard(own), ...replicaCards(own)].filter(Boolean);
  return h(
    "figure",
    { key: "picture", class: "picture", "aria-label": t("picture.label") },
    h(
      "div",
      { class: "top" },
      leader ? serverCard(leader, own) : h("div", { class: "card vacant" }, badge(state === "critical" ? state : "unknown", noLeaderText)),
    ),
    followers.length > 0 &&
      h("ul", { class: "followers" }, followers.map((server) => h("li", { key: server.name }, lag(server), serverCard(server, own)))),
    others.length > 0 &&
      h("div", { class: "served" }, h("p", { class: "quiet" }, t("picture.others")), h("div", { class: "cards" }, others)),
    h(
      "figcaption",
      { class: "quiet" },
      h(
        "span",
        { role: "status" },
        leader ? t("picture.led", { leader: leader.name }) : `${noLeaderText}.`,
        unhealthy.length > 0 && ` ${t("picture.not_well", { names: unhealthy.join(", ") })}`,
      ),
      ` ${t("picture.legend")}`,
    ),
  );
}

/** @param {any} server */
const stateOf = ({ reason, healthy }) => (reason ? "critical" : healthy ? "passing" : "unknown");

/**
 * Shows the line from the leader to a follower, with the lag. If gossip has lost the server, its log position is stale and the lag is
 * unknown.
 * @param {any} server
 */
function lag(server) {
  const isKnown = server.last_index > 0 && server.serf_status === "alive";
  const words = isKnown ? t("picture.lag", { count: server.behind }) : t("picture.lag_unknown");
  return h("div", { class: `wire ${stateOf(server)}` }, h("span", null, words));
}

/** @param {any} server @param {any} own The status of the node that serves the page. */
function serverCard(server, own) {
  const state = stateOf(server);
  const isHere = own?.node === server.name;
  const raftState = server.leader ? t("cluster.leader") : !server.voter ? t("cluster.no_voter") : server.healthy && t("picture.follower");
  const processes = ROLES.flatMap((name) => {
    const { state = "unknown", host = "", processes = [] } = server.roles?.[name] ?? {};
    return /** @type {any[]} */ (processes.length ? processes : [{ state }]).map((each) => ({ ...each, name, host }));
  });
  const distinct = (/** @type {string} */ field) => [...new Set(processes.map((each) => each[field]).filter(Boolean))];
  const hostnames = distinct("hostname");
  const versions = distinct("version");
  const showsEach = versions.length > 1 || hostnames.length > 1;
  const roles = processes.map(({ name, state, hostname, address, host, version }) => ({
    name,
    state,
    processLabel: [hostnames.length > 1 && hostname, (distinct("address").length > 1 && address) || host, showsEach && version].filter(
      Boolean,
    )
      .join(" "),
  }));
  return card(server.name, server.leader ? `${state} leader` : state, [raftState, isHere && t("picture.here"), !showsEach && versions[0]], [
    h(
      "p",
      null,
      badge(state, server.reason || (server.healthy ? t("cluster.well") : undefined)),
      " ",
      h("span", { class: "quiet" }, server.address),
    ),
    hostnames.length === 1 && h("p", { class: "quiet" }, t("picture.host", { name: hostnames[0] })),
    !!server.roles_reason && h("p", { class: "quiet" }, t(`picture.why_${server.roles_reason}`)),
    roleList(server.name, roles),
  ]);
}

/** Shows the card of the client agent or replica that serves the console. @param {any} own */
function ownCard(own) {
  const processes = /** @type {any[]} */ (own?.services ?? []);
  const states = processes.map(({ state }) => PROCESS_MARKS[state] ?? "unknown");
  const state = ["critical", "warning", "unknown"].find((each) => states.includes(each)) ?? states[0] ?? "unknown";
  const roles = ownRoles(processes).filter((role) => role.state !== "absent");
  return card(agent.node, state, [t("picture.here")], roles.length ? roleList(agent.node, roles) : h("p", null, badge("unknown")));
}

/** Returns the roles of this node. A role is listed once for each process that runs it. @param {any[]} processes @returns {Role[]} */
function ownRoles(processes) {
  const isSpread = new Set(processes.map(({ host }) => host).filter(Boolean)).size > 1;
  const processLabel = (/** @type {any} */ { host, pid, version }) =>
    [isSpread && host, processes.length > 1 && pid && `PID ${pid}`, processes.length > 1 && version].filter(Boolean).join(" ");
  return ROLES.flatMap((name) => {
    const found = processes.filter(({ roles }) => roles.includes(name));
    return found.length
      ? found.map((each) => ({ name, state: each.state, processLabel: processLabel(each) }))
      : [{ name, state: "absent", processLabel: "" }];
  });
}

/**
 * Shows a card for each replica of DNS and the gateway. An open cluster lists only connected replicas. A silent replica is not a warning,
 * because it may have been removed by scaling down.
 * @param {any} own @returns {Child[]}
 */
function replicaCards(own) {
  if (own === undefined || !(agent.secure_cluster || own?.replicas)) return [];
  if (!own?.replicas) return [h("div", { key: "replicas", class: "card unknown" }, badge("unknown", t("replicas.unknown")))];
  const found = /** @type {any[]} */ (own.replicas).filter(({ name }) => name !== agent.node);
  const cards = found.slice(0, MAX_REPLICAS).map(({ name, address, state, reported_ms, version }) => {
    const shown = state === "reporting" ? "passing" : "none";
    return card(name, shown, [t("replicas.name"), version].filter(Boolean), [
      h("p", null, badge(shown, t(`replicas.${state === "reporting" ? state : "silent"}`)), " ", h("span", { class: "quiet" }, address)),
      h("p", { class: "quiet" }, `${t("replicas.report")}: `, ago(reported_ms)),
    ]);
  });
  return [...cards, found.length > MAX_REPLICAS && h("p", null, t("picture.more", { count: found.length - MAX_REPLICAS }))];
}

/** @param {string} name @param {string} kind @param {(string | false)[]} tags @param {Child} content */
const card = (name, kind, tags, content) =>
  h(
    "div",
    { key: name, class: `card ${kind}`, role: "group", "aria-label": name },
    h("p", { class: "title" }, h("b", null, name), tags.map((tag) => tag && [" ", h("span", { class: "tag" }, tag)])),
    content,
  );

/** @param {string} name @param {Role[]} roles */
function roleList(name, roles) {
  const item = (/** @type {Role} */ { name, state, processLabel }) => {
    const shown = state === "absent" ? "none" : PROCESS_MARKS[state] ?? "unknown";
    const words = t(state === "absent" ? "picture.absent" : `process.${state}`);
    const isPlain = ["passing", "unknown"].includes(shown);
    return h(
      "li",
      { class: shown, title: words },
      mark(shown),
      ` ${name === "dns" ? "DNS" : name} `,
      h("small", { class: isPlain ? "unseen" : null }, words),
      processLabel && h("small", null, ` ${processLabel}`),
    );
  };
  return h("ul", { class: "roles", "aria-label": t("picture.roles", { name }) }, roles.map(item));
}

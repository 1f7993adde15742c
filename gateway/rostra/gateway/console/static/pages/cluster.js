// The Cluster page: shows each server's health and replication progress, and how many server failures the cluster tolerates. It also shows
// the status of certificates, gossip keys and backups.

import { explain } from "../app.js";
import { h } from "../dom.js";
import { links } from "../links.js";
import { badge, copy, curl, datacenterFlag, hides, loadStatus, mark, table } from "../parts.js";
import { picture } from "../picture.js";
import { may } from "../permissions.js";
import { agent, get, withQuery } from "../server.js";
import { duration, since } from "../times.js";
import { verdictTable } from "../verdicts.js";
import { number, t } from "../words.js";

/** @typedef {import("../app.js").Page} Page */

const KEYRING = "/v1/operator/keyring";

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.cluster"),
  source: () => ({ list: "cluster", parameters: {} }),
  view(page) {
    const { state, servers, reasons, members, members_known, from_leader, term, can_lose, needed, voters, expected_voters } = page.data;
    if (page.data.link) {
      return [
        state === "critical" && h("p", { class: "verdict" }, mark(state), " ", t("cluster.no_leader")),
        h("p", null, t("links.no_servers", { dc: page.route.dc })),
      ];
    }
    return [
      h("p", { class: "verdict" }, mark(state), " ", t(summaryKey(page.data), { count: can_lose, needed, voters })),
      voters < expected_voters && h("p", null, t("cluster.too_few", { expected: expected_voters, voters })),
      reasons.length > 0 && h("ul", null, reasons.map((/** @type {string} */ reason) => h("li", null, reason))),
      servers.length > 0 && [picture(page), serverTable(page)],
      h(
        "ul",
        { class: "facts" },
        from_leader && h("li", null, t("cluster.term", { term })),
        h("li", null, members_known ? t("cluster.members", members) : t("cluster.no_members")),
      ),
      copy(page, t("copy.command"), `rostra operator raft list-peers${datacenterFlag(page)}`),
      " ",
      copy(page, t("copy.curl"), curl(withQuery("/v1/operator/autopilot/health", { dc: page.route.dc }))),
      links(page),
      h("h2", null, t("cluster.upkeep")),
      page.route.dc === agent.datacenter ? upkeepTable(page) : h("p", { class: "quiet" }, t("cluster.upkeep_there", { dc: page.route.dc })),
    ];
  },
};

/** @param {any} cluster */
function summaryKey(cluster) {
  const { state, from_leader, can_lose, voters } = cluster;
  if (state === "critical") return from_leader ? "cluster.says_too_few" : "cluster.says_none";
  if (!from_leader) return hides(cluster, "operator") ? "cluster.no_details" : "cluster.says_unknown";
  if (voters === 1) return "cluster.says_single";
  return can_lose ? "cluster.says_spare" : "cluster.says_tight";
}

/**
 * Shows a table with the state of each server. If the data comes from the leader, it also shows how far each log is behind the longest.
 * @param {Page} page
 */
function serverTable(page) {
  const { servers, from_leader } = page.data;
  const baseColumns = [
    {
      title: t("cluster.server"),
      class: "server",
      cell: (
        /** @type {any} */ server,
      ) => [h("b", null, server.name), server.leader && ` ${t("cluster.leader")}`, !server.voter && ` ${t("cluster.no_voter")}`],
    },
    {
      title: t("services.state"),
      class: "wraps",
      cell: (/** @type {any} */ server) =>
        server.reason
          ? badge("critical", server.reason)
          : server.healthy && !page.isUnsure
          ? badge("passing", t("cluster.well"))
          : badge("unknown"),
    },
  ];
  const leaderColumns = [
    { title: t("cluster.log"), class: "log", narrow: false, cell: (/** @type {any} */ server) => progress(server, servers) },
    {
      title: t("cluster.behind"),
      class: "number",
      cell: (/** @type {any} */ server) => (server.last_index ? number(server.behind) : t("state.unknown")),
    },
    {
      title: t("cluster.contact"),
      class: "number",
      cell: (
        /** @type {any} */ server,
      ) => (server.leader
        ? "–"
        : server.last_contact_ms === null
        ? t("cluster.never")
        : t("time.ago", { time: formatElapsed(server.last_contact_ms) })),
    },
    { title: t("cluster.stable"), class: "number", narrow: false, cell: (/** @type {any} */ server) => since(server.stable_since_ms) },
  ];
  const version = { title: t("cluster.version"), narrow: false, cell: (/** @type {any} */ server) => server.version };
  const columns = [...baseColumns, ...(from_leader ? leaderColumns : []), version];
  return table(columns, servers, (server) => server.id || server.name, { label: t("cluster.servers") });
}

/** @param {number} elapsed_ms */
const formatElapsed = (elapsed_ms) => (elapsed_ms < 1000 ? `${Math.round(elapsed_ms)} ms` : duration(elapsed_ms));

/**
 * Draws a server's replication progress as a bar. The bar covers only the end of the log, at least 1,000 entries, so that a lag of 100
 * entries is visible.
 * @param {any} server @param {any[]} servers
 */
function progress({ last_index, behind, healthy }, servers) {
  const scale = Math.max(1000, ...servers.map((server) => server.behind * 1.5));
  const share = last_index ? Math.max(2, 100 * (1 - behind / scale)) : 0;
  const label = last_index ? t("cluster.log_at", { index: last_index, behind }) : t("state.unknown");
  return h(
    "svg",
    { class: "progress", viewBox: "0 0 100 8", preserveAspectRatio: "none", role: "img", "aria-label": label },
    h("title", null, label),
    h("rect", { class: "track", width: 100, height: 8 }),
    h("rect", { class: healthy ? "passing" : "critical", width: share, height: 8 }),
  );
}

/** Shows the status of certificates, gossip keys and backups. @param {Page} page */
function upkeepTable(page) {
  const { response } = loadStatus(page);
  if (!response) return null;
  const verdictsFor = (/** @type {string} */ subject) =>
    response.verdicts.filter((/** @type {any} */ verdict) => verdict.subject === subject);
  const gossip = agent.replica ? [] : [{ subject: "gossip", ...gossipKeys(page, response.gossip_encrypted) }];
  return verdictTable([...verdictsFor("certificates"), ...gossip, ...verdictsFor("backups")], t("cluster.upkeep"));
}

/**
 * Returns the status of the gossip keys. Listing the keys needs a response from every member, so it happens only on a click.
 * @param {Page} page @param {boolean | null} isEncrypted
 */
function gossipKeys(page, isEncrypted) {
  if (isEncrypted === false) return { state: "passing", text: t("gossip.plain") }; // a valid choice, as on the Status page
  const onclick = () => ((page.state.keyring_requested = true), page.forget(KEYRING));
  const button = may(page, "keyring") && h("button", { key: "ask", onclick }, t("gossip.ask"));
  const withButton = (/** @type {string} */ state, /** @type {string} */ text) => ({ state, text: [text, " ", button] });
  if (!page.state.keyring_requested) {
    return isEncrypted ? withButton("passing", t("gossip.encrypted")) : withButton("unknown", t("gossip.unknown"));
  }
  const { response, failure } = page.load(KEYRING, { by: keyCounts });
  if (!response) return withButton("unknown", failure ? explain(failure) : t("live.loading"));
  const pools = /** @type {Awaited<ReturnType<typeof keyCounts>>} */ (response);
  const text = pools.map((pool) => t("gossip.pool", pool)).join(" ");
  return pools.every(({ members, using }) => using === members)
    ? withButton("passing", text)
    : { ...withButton("warning", text), advice: t("gossip.finish") };
}

/**
 * Returns, for each gossip pool, the number of keys, of members, and of members that use the most common primary key. The keys themselves
 * are discarded.
 * @param {string} path @param {AbortSignal} [signal]
 */
async function keyCounts(path, signal) {
  const pools = /** @type {any[]} */ (await get(path, signal));
  return pools.map(({ WAN, Keys, PrimaryKeys, NumNodes }) => ({
    pool: WAN ? "WAN" : "LAN",
    count: Object.keys(Keys).length,
    members: NumNodes,
    using: Math.max(0, ...Object.values(PrimaryKeys ?? {})),
  }));
}

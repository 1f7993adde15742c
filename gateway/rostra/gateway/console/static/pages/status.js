// The Status page: shows the verdicts (findings) of `rostra status`. They say whether the node that serves the console is healthy and, if
// not, what to do.

import { h } from "../dom.js";
import { asUnknown } from "../health.js";
import { badge, copy, curl, loadStatus, mark, PROCESS_MARKS, STATUS, table, withoutToken } from "../parts.js";
import { agent } from "../server.js";
import { verdictTable } from "../verdicts.js";
import { t } from "../words.js";

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.status"),
  view(page) {
    const { response, failure } = loadStatus(page);
    if (!response) return !failure && h("p", { class: "notice" }, t("live.loading"));
    const state = failure ? "unknown" : response.state;
    return [
      response.hidden.length > 0 && withoutToken(),
      h("p", { class: "verdict" }, mark(state), " ", t(`status.says_${state}`, { node: agent.node, dc: agent.datacenter })),
      verdictTable(failure ? response.verdicts.map(asUnknown) : response.verdicts, t("nav.status")),
      response.services.length > 0 && [
        h("h2", null, t("status.services")),
        table(columns(response.services), response.services, (row) => row.name, { label: t("status.services") }),
      ],
      h("p", { class: "actions" }, copy(page, t("copy.command"), "rostra status"), copy(page, t("copy.curl"), curl(STATUS))),
    ];
  },
};

/**
 * Returns the columns of the process table. The host column appears only if the processes run on several hosts.
 * @param {{host: string}[]} processes
 */
function columns(processes) {
  return new Set(processes.map(({ host }) => host).filter(Boolean)).size > 1 ? [...SERVICES, HOST] : SERVICES;
}

/** @type {import("../parts.js").Column} */
const HOST = { title: t("status.host"), narrow: "under", cell: ({ host }) => host };

/** @type {import("../parts.js").Column[]} */
const SERVICES = [
  { title: t("services.state"), class: "tight", cell: ({ state }) => badge(PROCESS_MARKS[state] ?? "unknown", t(`process.${state}`)) },
  { title: t("status.roles"), class: "name", cell: ({ roles }) => roles.join(", ") },
  { title: t("cluster.version"), named: true, cell: ({ version }) => version },
  { title: "PID", class: "number", narrow: false, cell: ({ pid }) => pid ? String(pid) : "" },
  { title: t("service.address"), narrow: "under", cell: ({ address }) => address },
];

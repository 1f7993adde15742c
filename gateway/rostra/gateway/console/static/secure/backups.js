// The Backups section of the Members page: shows the newest backup of each live server, and whether it could restore this cluster.

import { h } from "../dom.js";
import { SECRETS } from "../members.js";
import { badge, loadStatus, mark, table } from "../parts.js";
import { ago } from "../times.js";
import { t } from "../words.js";
import { shortKey } from "./secrets.js";
import { withResponse } from "./sections.js";

/** @param {import("../app.js").Page} page */
export function backups(page) {
  // The verdict (finding) of `rostra status` also covers overdue backups, and servers with different keys.
  const problem = loadStatus(page).response?.verdicts.find((/** @type {any} */ each) =>
    each.subject === "backups" && each.state !== "passing"
  );
  return [
    withResponse(page, "keyring", SECRETS, ({ Backups }) => view(Backups.Servers)),
    problem && h("p", { class: "notice" }, mark(problem.state), " ", problem.text, " ", problem.advice),
  ];
}

/** @param {any[]} servers */
function view(servers) {
  /** @type {import("../parts.js").Column[]} */
  const columns = [
    { title: t("cluster.server"), class: "name", cell: ({ Node }) => h("b", null, Node) },
    { title: t("backups.newest"), class: "tight", cell: ({ SaveTime }) => (SaveTime ? ago(Date.parse(SaveTime)) : "–") },
    { title: t("backups.restores"), class: "sentences", narrow: "under", named: true, cell: restoreCell },
  ];
  return [table(columns, servers, ({ Node }) => Node, { label: t("secure.backups") }), h("p", { class: "foot" }, t("backups.limits"))];
}

/** @param {any} server */
function restoreCell(server) {
  const [state, resultKey, reasonKey] = restoreStatus(server);
  return [
    badge(state, t(resultKey)),
    " · ",
    t(reasonKey, { key: shortKey(server.SealedTo) }),
    server.Failing && ` ${t("backups.failing")}`,
  ];
}

/**
 * Determines whether a server's backup could restore the cluster. Returns a state, and the translation keys of the result and its reason.
 * @param {any} server
 */
function restoreStatus({ Saves, SaveTime, Current, Failing, SealedTo }) {
  if (!Saves) return ["warning", "backups.no", "backups.off"];
  if (!SaveTime) return [Failing ? "critical" : "warning", "backups.no", "backups.none"];
  if (!Current) return ["warning", "backups.outdated", "backups.behind"];
  if (Failing) return ["warning", "state.unknown", "backups.unreachable"];
  return ["passing", "backups.yes", SealedTo ? "backups.sealed" : "backups.plain"];
}

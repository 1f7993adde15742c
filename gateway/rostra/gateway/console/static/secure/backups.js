// The newest backup of each living server, and whether it would bring this cluster back.

import { h } from "../dom.js";
import { SECRETS } from "../members.js";
import { badge, loadStatus, mark, table } from "../parts.js";
import { ago } from "../times.js";
import { t } from "../words.js";
import { shortKey } from "./secrets.js";
import { withResponse } from "./sections.js";

/** @param {import("../app.js").Page} page */
export function backups(page) {
  // The verdict also knows of overdue backups, and of servers with different keys.
  const problem = loadStatus(page).response?.verdicts.find((/** @type {any} */ each) =>
    each.subject === "backups" && each.state !== "passing"
  );
  return [
    withResponse(page, "keyring", SECRETS, ({ Backups }) => (Backups ? view(Backups.Servers) : h("p", null, t("backups.old_leader")))),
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

/** A state, and the names of the words for the answer and its reason. @param {any} server */
function restoreStatus({ Saves, SaveTime, Older, Current, Failing, SealedTo }) {
  if (!Saves) return ["warning", "backups.no", "backups.off"];
  if (!SaveTime) return [Failing ? "critical" : "warning", "backups.no", "backups.none"];
  if (Older) return ["unknown", "state.unknown", "backups.older"];
  if (!Current) return ["warning", "backups.outdated", "backups.behind"];
  if (Failing) return ["warning", "state.unknown", "backups.unreachable"];
  return ["passing", "backups.yes", SealedTo ? "backups.sealed" : "backups.plain"];
}

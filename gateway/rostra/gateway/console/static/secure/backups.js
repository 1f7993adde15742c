// The newest backup of each living server, and whether it would bring this cluster back.

import { h } from "../dom.js";
import { SECRETS } from "../members.js";
import { badge, loadStatus, mark, table } from "../parts.js";
import { ago } from "../times.js";
import { t } from "../words.js";
import { shortKey } from "./secrets.js";
import { withAnswer } from "./sections.js";

/** @param {import("../app.js").Page} page */
export function backups(page) {
  // The verdict also knows of overdue backups, and of servers with different keys.
  const fault = loadStatus(page).answer?.verdicts.find((/** @type {any} */ each) => each.subject === "backups" && each.state !== "passing");
  return [
    withAnswer(page, "keyring", SECRETS, ({ Backups }) => (Backups ? view(Backups.Servers) : h("p", null, t("backups.old_leader")))),
    fault && h("p", { class: "notice" }, mark(fault.state), " ", fault.text, " ", fault.advice),
  ];
}

/** @param {any[]} servers */
function view(servers) {
  /** @type {import("../parts.js").Column[]} */
  const columns = [
    { title: t("cluster.server"), class: "name", cell: ({ Node }) => h("b", null, Node) },
    { title: t("backups.newest"), class: "tight", cell: ({ SaveTime }) => (SaveTime ? ago(Date.parse(SaveTime)) : "–") },
    { title: t("backups.restores"), class: "sentences", narrow: "under", named: true, cell: outcome },
  ];
  return [table(columns, servers, ({ Node }) => Node, { label: t("secure.backups") }), h("p", { class: "foot" }, t("backups.limits"))];
}

/** @param {any} server */
function outcome(server) {
  const [state, answer, reason] = judge(server);
  return [badge(state, t(answer)), " · ", t(reason, { key: shortKey(server.SealedTo) }), server.Failing && ` ${t("backups.failing")}`];
}

/** A state, and the names of the words for the answer and its reason. @param {any} server */
function judge({ Saves, SaveTime, Older, Current, Failing, SealedTo }) {
  if (!Saves) return ["warning", "backups.no", "backups.off"];
  if (!SaveTime) return [Failing ? "critical" : "warning", "backups.no", "backups.none"];
  if (Older) return ["unknown", "state.unknown", "backups.older"];
  if (!Current) return ["warning", "backups.outdated", "backups.behind"];
  if (Failing) return ["warning", "state.unknown", "backups.unreachable"];
  return ["passing", "backups.yes", SealedTo ? "backups.sealed" : "backups.plain"];
}

// The first section of the Members page: lists the admitted nodes, as `rostra node list` does, and lets the user remove them.

import { change, review } from "../dialogs.js";
import { h } from "../dom.js";
import { mayRemoveMember, memberRemoval } from "../members.js";
import { badge, filters } from "../parts.js";
import { replicaBadge } from "../replicas.js";
import { toNode } from "../routes.js";
import { ago } from "../times.js";
import { hasWords, t } from "../words.js";
import { inviteButton } from "./invitations.js";
import { pagedTable, policyColumn, shortId, withResponse } from "./sections.js";

/** @typedef {import("../app.js").Page} Page */

/** @type {Record<string, string>} */
const MARKS = { alive: "passing", failed: "critical", unverified: "warning", leaving: "none", left: "none", absent: "none" };

/** @param {Page} page */
export const machines = (page) => withResponse(page, "acl", "/v1/acl/nodes", (nodes) => view(page, nodes));

/** Shows the matching nodes in this order: servers, failed nodes, other clients, replicas. @param {Page} page @param {any[]} nodes */
function view(page, nodes) {
  const text = (page.route.query.get("q") ?? "").toLowerCase();
  const rank = (/** @type {any} */ node) => (node.Server ? 0 : node.State === "failed" ? 1 : node.Edge ? 3 : 2);
  const found = nodes.filter((node) => `${node.Node} ${node.Address} ${node.State} ${node.InvitationID}`.toLowerCase().includes(text));
  found.sort((one, other) => rank(one) - rank(other));
  return [
    h("div", { class: "apart" }, filters(page, { search: t("machines.search") }), inviteButton(page)),
    found.length
      ? pagedTable(page, columns(page, found), found, { label: t("nav.members"), parameter: "before", keyOf: ({ Node }) => Node })
      : h("p", { class: "quiet" }, t("machines.no_match")),
  ];
}

/** @param {Page} page @param {any[]} nodes @returns {import("../parts.js").Column[]} */
function columns(page, nodes) {
  const state = (/** @type {any} */ { State, Edge }) =>
    Edge ? replicaBadge({ State }) : badge(MARKS[State] ?? "unknown", hasWords(`machines.${State}`) ? t(`machines.${State}`) : State);
  const renewed = (/** @type {any} */ { RenewalTime }) => (RenewalTime ? ago(Date.parse(RenewalTime)) : t("state.unknown"));
  const removal = (/** @type {any} */ node) => change(t("act.remove"), () => remove(page, node));
  return [
    { title: t("services.state"), class: "tight", cell: state },
    { title: t("machines.node"), class: "name", cell: ({ Node, Edge }) => (Edge ? Node : h("a", { href: toNode(Node) }, Node)) },
    {
      title: t("machines.type"),
      cell: ({ Server, Edge, Link }) =>
        t(Server ? "machines.server" : Link ? "machines.link" : Edge ? "machines.replica" : "machines.client"),
    },
    { title: t("machines.address"), narrow: "under", cell: ({ Address }) => Address || t("state.unknown") },
    { title: t("machines.renewed"), narrow: false, cell: renewed },
    { title: t("invite.one"), narrow: false, cell: ({ InvitationID }) => shortId(InvitationID) },
    ...policyColumn(nodes),
    ...(mayRemoveMember(page) ? [{ title: t("locks.actions"), class: "tight", cell: removal }] : []),
  ];
}

/** @param {Page} page @param {any} node */
async function remove(page, { Node: name, State, Edge, Link }) {
  const removal = memberRemoval(page, name, { isReplica: Edge, isLink: Link });
  const mayBeRunning = !["failed", "left", "absent", "silent"].includes(State);
  const done = await review(page, {
    title: t("act.remove_title", { name }),
    changes: (update) => [!Edge && h("p", null, t("machines.leaves")), removal.effect, removal.options?.(update)],
    command: removal.command,
    action: t("act.remove_do", { name }),
    danger: true,
    confirm: mayBeRunning ? name : undefined,
    write: removal.write,
  });
  if (done) page.forget();
  await removal.report?.();
}

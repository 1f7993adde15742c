// Removes a member of a secure cluster, with the same requests and warnings as `rostra node remove`.

import { explain } from "./app.js";
import { field } from "./dialogs.js";
import { h, render } from "./dom.js";
import { quoted } from "./parts.js";
import { mayWrite } from "./permissions.js";
import { agent, get, sleep, write } from "./server.js";
import { t } from "./words.js";

/**
 * The state of a removal. `found` is the response to the removal request. `unrenewed` names the nodes that have never renewed their
 * certificate. `secrets` is the progress of the gossip key rotation, or undefined if none has started. `failure` says why the progress is
 * unknown.
 * @typedef {{name: string, revokes: boolean, found: any, unrenewed: string[], secrets?: any, failure?: any}} Removal
 */

export const SECRETS = "/v1/operator/secrets";
const POLL_INTERVAL_S = 1;
const MAX_NAMES = 5;

/**
 * Whether the token may remove members. Without keyring:write, the removed machine would keep a valid gossip key.
 * @param {import("./app.js").Page} page
 */
export const mayRemoveMember = (page) => mayWrite(page, "acl") && mayWrite(page, "keyring");

/**
 * Returns the removal method for a member. It has no `write` for the agent that serves the console, which could not finish its own removal.
 * @param {import("./app.js").Page} page @param {string} name @returns {import("./actions.js").RemovalMethod}
 */
export function memberRemoval(page, name, { isReplica = false, isLink = false } = {}) {
  const form = { revokes: false, keepsKey: false };
  const isOwn = name.toLowerCase() === agent.node.toLowerCase();
  /** @type {Promise<Removal> | undefined} */
  let pendingRemoval;
  return {
    isAllowed: mayRemoveMember(page),
    effect: [h("p", null, t("member.effect")), isOwn && h("p", { class: "notice" }, t("member.own"))],
    options: (update) => [
      h(
        "p",
        null,
        t(isLink ? "member.link_removal" : isReplica ? "replicas.removal" : form.keepsKey ? "member.key_kept" : "member.key_effect"),
      ),
      field(t("member.revoke"), form, "revokes", update),
      !isReplica && field(t("member.keep_key"), form, "keepsKey", update),
    ],
    command: () =>
      `rostra node remove ${form.revokes ? "-revoke-invitation " : ""}${form.keepsKey ? "-keep-gossip-key " : ""}${quoted(name)}`,
    write: isOwn ? undefined : () => (pendingRemoval = removeMember(name, form)),
    report: () => pendingRemoval?.then(showRemoval, () => {}), // also if the review was closed during the write
  };
}

/**
 * Removes the node, and starts the gossip key rotation. Throws only if the removal itself fails.
 * @param {string} name @param {{revokes: boolean, keepsKey: boolean}} wish @returns {Promise<Removal>}
 */
async function removeMember(name, { revokes, keepsKey }) {
  const found = JSON.parse(await write("DELETE", `/v1/acl/node/${encodeURIComponent(name)}${revokes ? "?revoke-invitation" : ""}`));
  /** @type {Removal} */
  const removal = { name, revokes, found, unrenewed: [] };
  try {
    if (!keepsKey && !found.Edge) removal.secrets = JSON.parse(await write("PUT", `${SECRETS}/gossip-key`));
    removal.unrenewed = namesOf((await get("/v1/acl/nodes")).filter((/** @type {any} */ node) => !node.RenewalTime));
  } catch (failure) {
    removal.failure = failure;
  }
  return removal;
}

/** Shows the remaining steps, and polls the key rotation until it finishes, even if the dialog is closed. @param {Removal} removal */
async function showRemoval(removal) {
  const dialog = document.createElement("dialog");
  const draw = () =>
    render(
      dialog,
      h("h2", { id: "removal" }, t(removal.found.WasAdmitted ? "member.removed" : "member.not_admitted", { name: removal.name })),
      h("p", { role: "status" }, progress(removal)),
      h("ul", null, warnings(removal).map((words) => h("li", null, words))),
      h("button", { onclick: () => dialog.close() }, t("write.close")),
    );
  dialog.setAttribute("aria-labelledby", "removal");
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  draw();
  dialog.showModal();
  if (!removal.secrets) return;
  while (!isOver(removal.secrets.GossipKey)) {
    if (removal.failure?.status === 403) return;
    await sleep(POLL_INTERVAL_S * (1 + removal.secrets.Nodes / 1000));
    Object.assign(removal, await get(SECRETS).then((secrets) => ({ secrets, failure: undefined }), (failure) => ({ failure })));
    draw();
  }
  // A running node has refuted the server's force-leave, but cannot refute this one. Without it, gossip reports the node as failed.
  await write("PUT", `/v1/agent/force-leave/${encodeURIComponent(removal.name)}`).catch(() => {});
}

/** @param {Removal} removal */
function progress({ found, secrets, failure }) {
  if (found.Edge) return t(found.Link ? "member.link_removal" : "replicas.removal");
  if (!secrets) return t("member.key_kept") + (failure ? ` (${explain(failure)})` : "");
  const change = secrets.GossipKey;
  if (isOver(change)) return t("member.key_changed", { count: secrets.Nodes });
  const offline = change.Waiting.filter((/** @type {any} */ node) => !node.Alive);
  return [
    failure ? explain(failure) : t("member.key_step", { step: change.Step, steps: change.Steps }),
    offline.length > 0 && t("member.key_waits", { names: listed(namesOf(offline)) }),
    t("member.key_goes_on"),
  ].filter(Boolean).join(" ");
}

/** @param {Removal} removal */
const warnings = ({ found, revokes, unrenewed }) =>
  [
    found.InvitationID && t(found.InvitationRevoked ? "member.revoked" : "member.invitation", { id: found.InvitationID }),
    revokes && !found.InvitationRevoked && t("member.none_revoked"),
    found.Services.length > 0 && t("member.services", { names: found.Services.join(", ") }),
    found.Server && t("member.server"),
    unrenewed.length > 0 && t("member.unrenewed", { names: listed(unrenewed) }),
  ].filter(Boolean);

/** Whether a rotation has finished on all nodes. @param {any} change */
export const isOver = (change) => change.Step === change.Steps && !change.Waiting.length;

/** @param {any[]} nodes @returns {string[]} */
export const namesOf = (nodes) => nodes.map((node) => node.Node);

/** @param {string[]} names */
export const listed = (names) => names.slice(0, MAX_NAMES).join(", ") + (names.length > MAX_NAMES ? ", …" : "");

// Removes a member of a secure cluster, with the requests and the warnings of `rostra node remove`.

import { explain } from "./app.js";
import { h, render } from "./dom.js";
import { mayWrite } from "./rights.js";
import { get, sleep, write } from "./server.js";
import { t } from "./words.js";

/**
 * `found` is the answer to the removal. `secrets` is the progress of the change of the gossip key: undefined if it has not begun.
 * `failure` says why the progress is unknown.
 * @typedef {{name: string, found: any, unrenewed: string[], secrets?: any, failure?: any}} Removal
 */

const SECRETS = "/v1/operator/secrets";
const LOOK_S = 1;
const MOST_NAMES = 5;

/** Without the second right, the machine would keep a valid gossip key. @param {import("./app.js").Page} page */
export const mayRemoveMember = (page) => mayWrite(page, "acl") && mayWrite(page, "keyring");

/** Removes the node, and begins the change of the gossip key. Throws only if the removal fails. @param {string} name @returns {Promise<Removal>} */
export async function removeMember(name) {
  const found = JSON.parse(await write("DELETE", `/v1/acl/node/${encodeURIComponent(name)}`));
  /** @type {Removal} */
  const removal = { name, found, unrenewed: [] };
  try {
    removal.secrets = JSON.parse(await write("PUT", `${SECRETS}/gossip-key`));
    removal.unrenewed = namesOf((await get("/v1/acl/nodes")).filter((/** @type {any} */ node) => !node.RenewalTime));
  } catch (failure) {
    removal.failure = failure;
  }
  return removal;
}

/** Shows what is left to do, and follows the change of the key until the dialog is closed. @param {Removal} removal */
export async function showRemoval(removal) {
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
  while (dialog.open && removal.secrets && !isOver(removal.secrets.GossipKey)) {
    await sleep(LOOK_S);
    Object.assign(removal, await get(SECRETS).then((secrets) => ({ secrets, failure: undefined }), (failure) => ({ failure })));
    draw();
  }
}

/** @param {Removal} removal */
function progress({ secrets, failure }) {
  if (!secrets) return `${t("member.key_kept")} (${explain(failure)})`;
  const change = secrets.GossipKey;
  if (isOver(change)) return t("member.key_changed", { count: secrets.Nodes });
  const off = change.Waiting.filter((/** @type {any} */ node) => !node.Alive);
  return [
    failure ? explain(failure) : t("member.key_step", { step: change.Step, steps: change.Steps }),
    off.length > 0 && t("member.key_waits", { names: listed(namesOf(off)) }),
    t("member.key_goes_on"),
  ].filter(Boolean).join(" ");
}

/** @param {Removal} removal */
const warnings = ({ found, unrenewed, secrets }) =>
  [
    found.InvitationID && t("member.invitation", { id: found.InvitationID }),
    found.Services.length > 0 && t("member.services", { names: found.Services.join(", ") }),
    found.Server && t("member.server"),
    unrenewed.length > 0 && t("member.unrenewed", { names: listed(unrenewed) }),
    secrets?.OlderClients.length > 0 && t("member.older", { names: listed(secrets.OlderClients) }),
  ].filter(Boolean);

/** @param {any} change */
const isOver = (change) => change.Step === change.Steps && !change.Waiting.length;

/** @param {any[]} nodes @returns {string[]} */
const namesOf = (nodes) => nodes.map((node) => node.Node);

/** @param {string[]} names */
const listed = (names) => names.slice(0, MOST_NAMES).join(", ") + (names.length > MOST_NAMES ? ", …" : "");

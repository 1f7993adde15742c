// The Invitations section of the Members page: lists, creates and revokes invitations, as `rostra invite` does. An invitation is a token
// that admits machines to the cluster.

import { change, field, review } from "../dialogs.js";
import { h, render } from "../dom.js";
import { SECRETS } from "../members.js";
import { badge, copy, quoted } from "../parts.js";
import { mayWrite } from "../permissions.js";
import { write } from "../server.js";
import { ago, exactly } from "../times.js";
import { t } from "../words.js";
import { pagedTable, policyColumn, shortId, withResponse } from "./sections.js";

/** @typedef {import("../app.js").Page} Page */
/**
 * The fields of the dialog, as the user typed them.
 * @typedef {{server: boolean, uses: string, ttl: string, policies: string}} InvitationForm
 */

const LIST = "/v1/acl/invitations";
/** This interval is long, because a server reads all policies and tokens for each request. */
const HOLDERS_POLL_INTERVAL_S = 60;
const JOIN_COMMAND = "rostra agent -invite-file invite -data-dir /var/lib/rostra";

/** @param {Page} page */
export const invitations = (page) =>
  withResponse(page, "acl", LIST, (found) => (found.length ? view(page, found) : h("p", { class: "quiet" }, t("invite.none"))));

/** @param {Page} page */
export const inviteButton = (page) => mayWrite(page, "acl") && change(t("invite.begin"), () => invite(page));

/** @param {Page} page @param {any[]} found */
function view(page, found) {
  /** @type {any[]} */
  const holders = page.load(`${SECRETS}/holders`, { every_s: HOLDERS_POLL_INTERVAL_S }).response?.Holders ?? [];
  const outdated = new Set(holders.filter((each) => each.Kind === "invitation" && each.ChangesLeft < 0).map((each) => each.Name));
  const expires = (/** @type {any} */ each) => (outdated.has(each.ID) ? badge("warning", t("invite.outdated")) : expiry(each));
  const used = (/** @type {any} */ each) => t(each.Uses ? "invite.of" : "invite.of_any", each);
  const kind = (/** @type {any} */ { Server, Edge, Link }) =>
    t(Server ? "invite.servers" : Link ? "machines.link" : Edge ? "invite.replicas" : "invite.clients");
  const revocation = (/** @type {any} */ each) => change(t("invite.revoke"), () => revoke(page, each));
  /** @type {import("../parts.js").Column[]} */
  const columns = [
    { title: "ID", class: "tight", cell: ({ ID }) => shortId(ID) },
    { title: t("invite.for"), class: "name", cell: kind },
    { title: t("invite.used"), narrow: "under", named: true, cell: used },
    { title: t("access.created"), narrow: false, cell: ({ CreateTime }) => ago(Date.parse(CreateTime)) },
    { title: t("invite.expires"), narrow: "under", named: true, cell: expires },
    ...policyColumn(found),
    ...(mayWrite(page, "acl") ? [{ title: t("locks.actions"), class: "tight", cell: revocation }] : []),
  ];
  const newestFirst = found.toSorted((one, other) => Date.parse(other.CreateTime) - Date.parse(one.CreateTime));
  return [
    pagedTable(page, columns, newestFirst, { label: t("secure.invitations"), parameter: "invitations", keyOf: ({ ID }) => ID }),
    found.some(({ ID }) => outdated.has(ID)) && h("p", { class: "notice" }, t("invite.replace")),
  ];
}

/** @param {any} invitation */
const expiry = ({ ExpirationTime }) => (ExpirationTime ? exactly(Date.parse(ExpirationTime)) : t("invite.never"));

/** @param {Page} page */
async function invite(page) {
  /** @type {InvitationForm} */
  const form = { server: false, uses: "1", ttl: "1h", policies: "" };
  let created = "";
  const done = await review(page, {
    title: t("invite.title"),
    changes: (update) => [
      ["uses", "ttl", "policies", "server"].map((name) => field(t(`invite.field_${name}`), form, name, update)),
      h("div", { role: "status" }, warnings(form.server, policiesOf(form))),
    ],
    command: () => command(form),
    action: t("invite.do"),
    write: async () => (created = await write("PUT", "/v1/acl/invitation", body(form))),
  });
  if (!done) return;
  page.forget(LIST);
  showInvitation(JSON.parse(created));
}

/** @param {InvitationForm} form */
const policiesOf = ({ policies }) => policies.split(/[\s,]+/).filter(Boolean);

/** @param {boolean} isForServers @param {unknown[]} policies */
const warnings = (isForServers, policies) => [
  isForServers && h("p", { class: "notice" }, t("invite.server_warning")),
  policies.length > 0 && h("p", { class: "notice" }, t("invite.policy_warning")),
];

/**
 * Returns the request body. An invalid `Uses` is sent as text, so that the server rejects it. NaN would be sent as null, which admits any
 * number of machines.
 * @param {InvitationForm} form
 */
function body(form) {
  const Uses = /^\d{0,15}$/.test(form.uses.trim()) ? Number(form.uses) : form.uses;
  return { Server: form.server, Uses, TTL: form.ttl.trim(), Policies: policiesOf(form).map((Name) => ({ Name })) };
}

/** @param {InvitationForm} form */
function command(form) {
  const flags = [["uses", form.uses.trim()], ["ttl", form.ttl.trim()], ...policiesOf(form).map((name) => ["policy", name])];
  const given = flags.filter(([, value]) => value).map(([flag, value]) => ` -${flag} ${quoted(value)}`);
  return `rostra invite${form.server ? " -server" : ""}${given.join("")}`;
}

/** Shows a new invitation in a dialog. Its secret is available nowhere else. @param {any} created */
function showInvitation(created) {
  const dialog = document.createElement("dialog");
  /** The parts of a page that `copy` needs. @type {any} */
  const pageStub = { state: {}, update: draw };
  function draw() {
    const close = h("button", { key: "close", onclick: () => dialog.close() }, t("write.close"));
    render(
      dialog,
      h("h2", { id: "invitation" }, t("invite.one"), " ", shortId(created.ID)),
      h("p", null, t("invite.secret", { time: expiry(created) })),
      h("pre", { class: "invitation" }, created.Invitation),
      h("p", null, t("invite.join")),
      h("pre", null, JOIN_COMMAND),
      created.Server && h("p", null, t("invite.server_flags")),
      warnings(created.Server, created.Policies),
      h("div", { class: "actions" }, copy(pageStub, t("invite.copy"), created.Invitation), close),
    );
  }
  dialog.setAttribute("aria-labelledby", "invitation");
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  draw();
  dialog.showModal();
}

/** @param {Page} page @param {any} invitation */
async function revoke(page, { ID, ExpirationTime }) {
  const done = await review(page, {
    title: t("invite.revoke_title", { id: ID }),
    changes: [h("p", null, t("invite.revoke_effect")), !ExpirationTime && h("p", null, t("invite.revoke_files"))],
    command: `rostra invite revoke ${ID}`,
    action: t("invite.revoke_do"),
    danger: true,
    write: () => write("DELETE", `/v1/acl/invitation/${ID}`),
  });
  if (done) page.forget(LIST);
}

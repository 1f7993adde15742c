// Shows, edits and deletes one ACL record: a token, policy, role, auth method or binding rule.

import { KINDS, listPath, readPath, recordOf, recordPath, textsOf } from "./access_kinds.js";
import { draw, explain, go } from "./app.js";
import { change, Conflict, difference, review } from "./dialogs.js";
import { merge } from "./difference.js";
import { h } from "./dom.js";
import { copy, curl, select, SELF } from "./parts.js";
import { isRejected, mayWrite, recordLink } from "./permissions.js";
import { to } from "./routes.js";
import { agent, get, withQuery, write } from "./server.js";
import { exactly } from "./times.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {import("./access_kinds.js").AccessRecord} AccessRecord */
/** @typedef {import("./access_kinds.js").Field} Field */

/**
 * An unsaved edit. `base` is the record before the edit, `texts` has the text of each field, and `problem` is the error of the last attempt
 * to save. `clashes` counts the conflicts of the last merge.
 * @typedef {{base: AccessRecord, texts: Record<string, string>, problem: string, clashes: number}} Draft
 */

const MAX_ROWS = 25;
/** The ID prefix of built-in records. */
const BUILT_IN_ID_PREFIX = "00000000-0000-0000-0000-0000000000";

/** The unsaved edits, by kind and ID. They are kept while the user visits another page. @type {Map<string, Draft>} */
const drafts = new Map();

/** @param {Page} page @param {string} kind @param {string} id */
const load = (page, kind, id) => page.load(withQuery(readPath(kind, id), { dc: page.route.dc }));

/** Returns the record's name, or undefined until it is loaded. @param {Page} page @param {string} kind @param {string} id */
export function recordTitle(page, kind, id) {
  const { response } = load(page, kind, id);
  return response && KINDS[kind].label(response);
}

/** Shows the record, or the editor if the record has an unsaved edit. @param {Page} page @param {string} kind @param {string} id */
export function recordView(page, kind, id) {
  const { response, failure } = load(page, kind, id);
  page.state.isEditing = false;
  // A missing token has the same response as a request with an unknown token.
  if (!response && failure?.message.includes("ACL not found") && !isRejected(page)) return h("p", { class: "notice" }, t("error.404"));
  if (!response) return h("p", { class: failure && "notice" }, failure ? explain(failure) : t("live.loading"));
  if (drafts.has(`${kind} ${response[KINDS[kind].id]}`) && mayWrite(page, "acl")) return editor(page, kind, response);
  const texts = textsOf(kind, response);
  const shown = KINDS[kind].fields.filter((field) => !field.only && texts[field.name]);
  return [
    h(
      "div",
      { class: "actions" },
      mayWrite(page, "acl") && change(t("keys.edit"), () => (startDraft(kind, response), draw()), { class: "primary" }),
      mayDelete(page, response) && change(t("keys.delete"), () => remove(page, kind, response), { class: "danger" }),
      copy(page, t("copy.curl"), curl(withQuery(recordPath(kind, response[KINDS[kind].id]), { dc: page.route.dc }))),
      kind === "tokens" && h("a", { href: to("acls", { token: response.AccessorID }) }, t("access.questions")),
    ),
    h(
      "div",
      { class: "fields" },
      shown.map((field) => [h("h2", null, t(`access.field_${field.name}`)), h("div", null, fieldValue(page, field, texts[field.name]))]),
      readOnlyFields(page, kind, response),
    ),
  ];
}

/** Whether to offer deletion. No token may delete a built-in record, or itself. @param {Page} page @param {AccessRecord} record */
function mayDelete(page, { ID, AccessorID }) {
  if (!mayWrite(page, "acl") || (AccessorID ?? ID)?.startsWith(BUILT_IN_ID_PREFIX)) return false;
  return !AccessorID || ![undefined, AccessorID].includes(page.load(SELF).response?.AccessorID);
}

/** @param {Page} page @param {Field} field @param {string} text */
function fieldValue(page, field, text) {
  if (field.isSecret) return secret(page, field.name, text);
  if (field.code) return h("pre", { class: "numbered" }, text.replace(/\n$/, "").split("\n").map((line) => h("span", null, line, "\n")));
  if (field.options) return t(`access.option_${text}`);
  if (!field.names) return h("span", { class: "lines" }, text);
  return text.split("\n").map((name) =>
    recordLink(page, { class: "tag", href: to(`acls/${field.names}/${encodeURIComponent(name)}`) }, name)
  );
}

/** Shows a button that reveals the secret text. @param {Page} page @param {string} name @param {string} text */
function secret(page, name, text) {
  if (page.state[name]) return [h("pre", null, text), copy(page, t("access.copy"), text)];
  return h("button", { type: "button", onclick: () => ((page.state[name] = true), page.update()) }, t("access.show"));
}

/** Shows the fields that cannot be edited. @param {Page} page @param {string} kind @param {AccessRecord} record */
function readOnlyFields(page, kind, record) {
  const row = (/** @type {string} */ name, /** @type {any} */ value) =>
    value && [h("h2", null, t(`access.field_${name}`)), h("div", null, value)];
  return [
    row("SecretID", record.SecretID && secret(page, "SecretID", record.SecretID)),
    kind === "tokens" && row("AuthMethod", record.AuthMethod),
    row("ExpirationTime", record.ExpirationTime && exactly(Date.parse(record.ExpirationTime))),
    KINDS[kind].id !== "Name" && row(KINDS[kind].id, h("span", { class: "code" }, record[KINDS[kind].id])),
  ];
}

/** @param {string} kind @param {AccessRecord} base */
function startDraft(kind, base) {
  const draft = { base, texts: textsOf(kind, base), problem: "", clashes: 0 };
  drafts.set(`${kind} ${base[KINDS[kind].id] ?? ""}`, draft);
  return draft;
}

/**
 * Shows the form that edits `record`, or that creates a record if `record` is null.
 * @param {Page} page @param {string} kind @param {AccessRecord | null} record
 */
export function editor(page, kind, record) {
  const isWritable = mayWrite(page, "acl");
  if (!isWritable) {
    return isWritable === false && h("p", { class: "empty" }, t(agent.read_only ? "settings.read_only" : "access.not_writable"));
  }
  const name = `${kind} ${record?.[KINDS[kind].id] ?? ""}`;
  const draft = drafts.get(name) ?? startDraft(kind, {});
  const fields = KINDS[kind].fields.filter((field) => !record || !field.once);
  page.state.isEditing = true;
  const cancel = () => (drafts.delete(name), record ? draw() : go(to(`acls/${kind}`)));
  const submit = (/** @type {Event} */ event) => (event.preventDefault(), save(page, kind, name, draft));
  return h(
    "form",
    { onsubmit: submit },
    h("div", { role: "status" }, draft.clashes > 0 && h("p", { class: "notice" }, t("keys.clashes", { count: draft.clashes }))),
    h(
      "div",
      { class: "fields" },
      fields.map((field, at) => {
        const label = h("label", { for: field.name }, t(`access.field_${field.name}`));
        return [h("h2", null, label), input(page, field, draft, at === 0)];
      }),
    ),
    h(
      "div",
      { class: "actions" },
      change(t("keys.review"), () => {}, { class: "primary", type: "submit" }),
      h("button", { type: "button", onclick: cancel }, t("write.cancel")),
    ),
  );
}

/** @param {Page} page @param {Field} field @param {Draft} draft @param {boolean} focus */
function input(page, field, draft, focus) {
  const { name, names, options } = field;
  const value = draft.texts[name] ?? "";
  const oninput = (/** @type {any} */ event) => ((draft.texts[name] = event.target.value), page.update());
  const props = { id: name, value, oninput, focus, spellcheck: "false", autocomplete: "off" };
  const words = t(`access.hint_${name}`);
  const hint = words && h("p", { class: "quiet" }, words);
  if (field.isSecret && draft.base[name] && !page.state[name]) return h("div", null, secret(page, name, value));
  if (options) return h("div", null, optionSelect(field, value, oninput), hint);
  const rows = Math.min(Math.max(value.split("\n").length + 1, field.code ? 8 : 2), MAX_ROWS);
  const area = field.lines || field.code;
  return h(
    "div",
    null,
    h(area ? "textarea" : "input", { ...props, ...(area ? { rows } : {}), class: area ? "code" : null }),
    names && namePicker(page, field, draft),
    field.code && draft.problem && errorNotice(name, draft.problem),
    hint,
  );
}

/** @param {Field} field @param {string} value @param {(event: Event) => void} onchange */
function optionSelect({ name, options = [] }, value, onchange) {
  const all = options.includes("") ? options : ["", ...options];
  const words = (/** @type {string} */ option) => (option ? t(`access.option_${option}`) : "–");
  return h("select", { id: name, value, onchange }, all.map((option) => h("option", { value: option }, words(option))));
}

/** Shows a dropdown of existing names. Choosing one adds it to the field. @param {Page} page @param {Field} field @param {Draft} draft */
function namePicker(page, { name, names = "", lines }, draft) {
  const known = page.load(withQuery(listPath(names), { dc: page.route.dc })).response ?? [];
  const chosen = (draft.texts[name] ?? "").split("\n").filter(Boolean);
  const available = known.map((/** @type {any} */ each) => each.Name).filter((/** @type {string} */ each) => !chosen.includes(each));
  const pick = (/** @type {any} */ event) => {
    draft.texts[name] = [...(lines ? chosen : []), event.target.value].join("\n");
    event.target.value = "";
    draw();
  };
  return available.length > 0 &&
    select(
      t("access.add"),
      "",
      available.map((/** @type {string} */ each) => [each, each]),
      pick,
      t("access.add_to", { field: t(`access.field_${name}`) }),
    );
}

/**
 * Shows an error. If it has a line and column, as in "… (at 2:3)" or "At 3:1: …", a button moves the cursor there.
 * @param {string} field @param {string} text
 */
function errorNotice(field, text) {
  const [, line, column] = (/\b(\d+):(\d+)\b/.exec(text) ?? []).map(Number);
  const show = () => {
    const area = /** @type {HTMLTextAreaElement} */ (document.getElementById(field));
    const lines = area.value.split("\n");
    const start = lines.slice(0, line - 1).reduce((sum, each) => sum + each.length + 1, 0);
    area.focus();
    area.setSelectionRange(start + column - 1, start + (lines[line - 1]?.length ?? 0));
  };
  const link = line && h("button", { type: "button", onclick: show }, t("access.go_to", { line }));
  return h("p", { class: "notice", role: "alert" }, text, " ", link);
}

/**
 * Returns the record as text for a diff. A secret is included only if it differs from the one in `other`.
 * @param {string} kind @param {Record<string, string>} texts @param {Record<string, string>} [other]
 */
const asText = (kind, texts, other = texts) =>
  KINDS[kind].fields
    .filter(({ name, isSecret }) => texts[name] && !(isSecret && texts[name] === other[name]))
    .map(({ name, lines, code, options }) => {
      const text = options ? t(`access.option_${texts[name]}`) : texts[name];
      return `${t(`access.field_${name}`)}:${lines || code ? `\n  ${text.replaceAll("\n", "\n  ")}` : ` ${text}`}\n`;
    })
    .join("");

/**
 * Opens the review dialog for the draft, and writes the record if the user confirms.
 * @param {Page} page @param {string} kind @param {string} name @param {Draft} draft
 */
async function save(page, kind, name, draft) {
  const { base, texts } = draft;
  const id = base[KINDS[kind].id];
  const path = withQuery(recordPath(kind, id), { dc: page.route.dc });
  const old = id ? textsOf(kind, base) : {};
  draft.problem = "";
  let record;
  try {
    record = recordOf(kind, base, texts);
  } catch (error) {
    draft.problem = String(error);
    return page.update();
  }
  let written = base;
  const done = await review(page, {
    title: t(id ? "keys.write_title" : "access.create_title", { key: id ? KINDS[kind].label(base) : t(`access.one_${kind}`) }),
    changes: difference(asText(kind, old, texts), asText(kind, texts, old)),
    command: curl(path, { method: "PUT", body: JSON.stringify(record) }),
    action: t(id ? "keys.write" : "access.create"),
    write: async () => (written = await send(path, record, draft)),
    reload: () => rebase(page, kind, draft),
  });
  if (!done) return page.update();
  drafts.delete(name);
  page.forget("/v1/acl/");
  if (!id || written.Name !== base.Name) await go(to(`acls/${kind}/${encodeURIComponent(written[KINDS[kind].id])}`), { replace: true });
}

/**
 * Writes the record, or throws `Conflict` if it has changed since it was loaded. The API has no check-and-set for ACL records, so this
 * reads the record first.
 * @param {string} path @param {AccessRecord} record @param {Draft} draft
 */
async function send(path, record, draft) {
  const { ModifyIndex } = draft.base;
  if (ModifyIndex && (await get(path)).ModifyIndex !== ModifyIndex) throw new Conflict();
  try {
    return JSON.parse(await write("PUT", path, record));
  } catch (failure) {
    draft.problem = /** @type {Error} */ (failure).message;
    throw failure;
  }
}

/**
 * Merges lists with one entry on each line: applies the removals and additions between `base` and `mine` to `theirs`.
 * @param {string} base @param {string} mine @param {string} theirs
 */
function mergeEntries(base, mine, theirs) {
  const [old, own, other] = [base, mine, theirs].map((text) => text.split("\n").map((line) => line.trim()).filter(Boolean));
  const kept = other.filter((line) => own.includes(line) || !old.includes(line));
  const added = own.filter((line) => !old.includes(line) && !other.includes(line));
  return [...kept, ...added].join("\n");
}

/**
 * Reloads the record after a conflict, and applies the draft's changes to the new version.
 * @param {Page} page @param {string} kind @param {Draft} draft
 */
async function rebase(page, kind, draft) {
  const current = await get(withQuery(recordPath(kind, draft.base[KINDS[kind].id]), { dc: page.route.dc }));
  const [old, theirs] = [textsOf(kind, draft.base), textsOf(kind, current)];
  draft.clashes = 0;
  for (const { name, lines } of KINDS[kind].fields) {
    const texts = /** @type {const} */ ([old[name], draft.texts[name], theirs[name]]);
    const { text, clashes } = lines ? { text: mergeEntries(...texts), clashes: 0 } : merge(...texts);
    draft.texts[name] = text;
    draft.clashes += clashes;
  }
  draft.base = current;
  page.update();
}

/** @param {Page} page @param {string} kind @param {AccessRecord} record */
async function remove(page, kind, record) {
  const { dc } = page.route;
  const path = withQuery(recordPath(kind, record[KINDS[kind].id]), { dc });
  const filter = { policies: "policy", roles: "role", "auth-methods": "authmethod" }[kind];
  const countUsers = async (/** @type {string} */ others) =>
    (await get(withQuery(listPath(others), { dc, [filter ?? ""]: record[KINDS[kind].id] }))).length;
  const [count, roles] = [filter ? await countUsers("tokens") : 0, kind === "policies" ? await countUsers("roles") : 0];
  const done = await review(page, {
    title: t("keys.delete_title", { key: KINDS[kind].label(record) }),
    changes: [h("p", null, t(`access.delete_${kind}`, { count, roles })), difference(asText(kind, textsOf(kind, record)), "")],
    command: curl(path, { method: "DELETE" }),
    action: t("access.delete"),
    danger: true,
    write: () => write("DELETE", path),
  });
  if (done) await go(to(`acls/${kind}`), { replace: true });
}

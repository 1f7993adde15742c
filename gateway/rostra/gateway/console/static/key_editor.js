// Shows, edits and deletes one KV key. Writes use check-and-set, so they never overwrite a change that the user has not seen.

import { draw, explain, go, isOpen } from "./app.js";
import { change, changedLines, review } from "./dialogs.js";
import { merge, withLineEnds } from "./difference.js";
import { h } from "./dom.js";
import { differenceOf, hasVersions, versions } from "./key_history.js";
import { copy, curl, mark } from "./parts.js";
import { mayWrite } from "./permissions.js";
import { CONSUL_KEY_ACTION, to, toKey, toNode } from "./routes.js";
import { agent, withQuery } from "./server.js";
import { ago } from "./times.js";
import { areEqual, bytesOf, deleteEntry, hex, jsonProblem, keyPath, loadKeys, readEntry, textOf, writeEntry, writePath } from "./values.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {import("./values.js").Entry} Entry */

/**
 * An unsaved edit. `base` is the entry that it started from, and `clashes` counts the conflicts of the last merge. `compares` is true while
 * the diff of a concurrent change is shown.
 * @typedef {{text: string, base: Entry | null, clashes: number, compares: boolean}} Draft
 */

/**
 * The user's last write on this page: the entry before it, and the new value, which is null for a deletion.
 * @typedef {{old: Entry | null, bytes: Uint8Array | null}} Write
 */

const CHANGES = "/v1/console/changes";
const POLL_INTERVAL_S = 2;
const MAX_ROWS = 30;
const SHOWN_BYTES = 4096;
/** Longer text is truncated and cannot be edited, because a browser needs many seconds to lay out megabytes. */
const SHOWN_CHARACTERS = 1_048_576;
const LARGE_BYTES = 32_768;

/** The unsaved edits, by datacenter and key. They are kept while the user visits another page. @type {Map<string, Draft>} */
const drafts = new Map();

addEventListener("beforeunload", (event) => {
  if (isOpen() && [...drafts.values()].some(({ text, base }) => text !== shownText(base))) event.preventDefault();
});

/** Returns the value as a `<textarea>` holds it, with normalized line endings. @param {Entry | null} entry */
const shownText = (entry) => (entry?.text ?? "").replace(/\r\n?/g, "\n");

/** @param {Page} page @param {string} key */
export function valueView(page, key) {
  const { response, failure } = loadKeys(page, key, {}, { every_s: POLL_INTERVAL_S, by: entryPoller() });
  if (response !== undefined) page.state.entry = response;
  page.state.isEditing = page.state.entry !== undefined && drafts.has(draftName(page, key));
  if (failure?.status === 403 && !page.state.isEditing) Object.assign(page.state, { entry: undefined, write: undefined });
  const entry = /** @type {Entry | null | undefined} */ (page.state.entry);
  const isWritable = mayWrite(page, "key", key);
  if (entry === undefined) {
    const isCreated = page.state.write?.old === null;
    return [
      h("p", failure && { class: "notice" }, failure ? explain(failure) : t("live.loading")),
      isCreated && h("p", { class: "notice done", role: "status" }, t("keys.written")),
    ];
  }
  if (entry) page.state.has_existed = true;
  if (page.state.write && isOvertaken(page.state.write, entry)) page.state.write = undefined;
  const draft = isWritable &&
    (drafts.get(draftName(page, key)) ?? (!entry && page.route.query.has("new") ? startDraft(page, key, null) : undefined));
  return [
    failure && h("p", { class: "notice" }, explain(failure)),
    page.state.write && !draft && writtenNotice(page, key, entry),
    entry && facts(page, entry),
    draft ? editor(page, key, entry, draft) : entry ? value(page, key, entry) : missing(page, key),
    isWritable === false && !agent.read_only && h("p", { class: "quiet" }, t("keys.not_writable")),
    versions(page, key, entry?.index, isWritable && !draft ? (bytes, flags) => reviewWrite(page, key, entry, bytes, flags) : null),
  ];
}

/** Returns a loader that polls a key. A large value is reread only on every tenth call. */
function entryPoller() {
  /** @type {Entry | null} */
  let last = null;
  let polls = 0;
  return async (/** @type {string} */ path, /** @type {AbortSignal | undefined} */ signal) => {
    if (polls++ % 10 === 0 || !last || last.bytes.length < LARGE_BYTES) last = await readEntry(path, signal);
    return last;
  };
}

/** @param {Page} page @param {string} key */
const draftName = (page, key) => `${page.route.dc} ${key}`;

/** @param {Page} page @param {string} key @param {Entry | null} entry */
function startDraft(page, key, entry) {
  const draft = { text: shownText(entry), base: entry, clashes: 0, compares: false };
  drafts.set(draftName(page, key), draft);
  return draft;
}

/** @param {Page} page @param {string} key @param {Entry | null} entry */
function edit(page, key, entry) {
  startDraft(page, key, entry);
  draw();
}

/** @param {Page} page @param {Entry} entry */
function facts(page, entry) {
  const last = lastChange(page, entry);
  const problem = entry.text !== null && jsonProblem(entry.key, entry.text);
  return h(
    "ul",
    { class: "facts" },
    last && h("li", null, t("keys.changed"), " ", ago(last.time_ms)),
    h("li", null, t("keys.index", { index: entry.index })),
    h("li", null, t("keys.bytes", { count: entry.bytes.length })),
    entry.flags !== "0" && h("li", null, t("keys.flags", { flags: entry.flags })),
    entry.text === null && h("li", null, t("keys.no_text")),
    problem === "" && entry.key.toLowerCase().endsWith(".json") && h("li", null, mark("passing"), " JSON"),
    problem && h("li", { class: "state warning" }, mark("warning"), " ", t("keys.no_json")),
    entry.session && h("li", null, lockHolder(page, entry)),
  );
}

/** Returns the change that wrote this version of the key, if the server remembers it. @param {Page} page @param {Entry} entry */
function lastChange(page, { key, index }) {
  if (page.state.changes_of !== index) page.forget(CHANGES);
  page.state.changes_of = index;
  const { response } = page.load(withQuery(CHANGES, { dc: page.route.dc, kind: "key", q: key, before: index + 1, limit: 1 }));
  return response?.rows.find((/** @type {any} */ row) => row.index === index);
}

/** @param {Page} page @param {Entry} entry */
function lockHolder(page, { key, session }) {
  const found = page.load(withQuery(`/v1/session/info/${session}`, { dc: page.route.dc })).response?.[0];
  const link = h("a", { href: to("locks", { q: key }) }, found ? found.Name || t("locks.no_name") : session);
  return [t("keys.locked_by"), " ", link, found && [` ${t("locks.on")} `, h("a", { href: toNode(found.Node) }, found.Node)]];
}

/** @param {Page} page @param {string} key @param {Entry} entry */
function value(page, key, entry) {
  const { bytes, text } = entry;
  const isWritable = mayWrite(page, "key", key);
  return [
    h(
      "div",
      { class: "actions" },
      isWritable && text !== null && text.length <= SHOWN_CHARACTERS &&
        change(t("keys.edit"), () => edit(page, key, entry), { class: "primary" }),
      isWritable && change(t("keys.delete"), () => deleteKey(page, key, entry), { class: "danger" }),
      copy(page, t("copy.curl"), curl(keyPath(key, page.route.dc, { raw: "true" }))),
    ),
    bytes.length === 0 && h("p", { class: "quiet" }, t("keys.empty")),
    text !== null && bytes.length > 0 &&
    h(
      "pre",
      { class: "value", tabindex: 0, "aria-label": t("keys.value") },
      text.slice(0, SHOWN_CHARACTERS),
      text.length > SHOWN_CHARACTERS && "…",
    ),
    text === null &&
    h(
      "pre",
      { class: "value hex", tabindex: 0, "aria-label": t("keys.value") },
      hex(bytes.subarray(0, SHOWN_BYTES)),
      bytes.length > SHOWN_BYTES && "…",
    ),
  ];
}

/**
 * Converts the paths KEY/edit and PREFIX/create of Consul's UI to a URL of this console. Returns "" for other paths.
 * @param {string} key
 */
function consulRedirect(key) {
  const [, name = "", action] = CONSUL_KEY_ACTION.exec(key) ?? [];
  if (action === "create") return toKey(name && `${name}/`, { create: "1" });
  return action && name ? toKey(name) : "";
}

/** @param {Page} page @param {string} key */
function missing(page, key) {
  const isOwnUrl = page.state.has_existed || ["new", "key"].some((name) => page.route.query.has(name));
  const redirect = !isOwnUrl && consulRedirect(key);
  if (redirect && hasVersions(page, key) === false) queueMicrotask(() => go(redirect, { replace: true }));
  return h(
    "div",
    { class: "empty" },
    h("p", null, t("keys.missing")),
    mayWrite(page, "key", key) && change(t("keys.create"), () => edit(page, key, null)),
  );
}

/** @param {Page} page @param {string} key @param {Entry | null} entry @param {Draft} draft */
function editor(page, key, entry, draft) {
  // A lock changes the index but not the value, so it is not a conflict.
  if (entry && draft.base && areEqual(entry.bytes, draft.base.bytes)) draft.base = entry;
  const hasConflict = entry?.index !== draft.base?.index;
  const problem = jsonProblem(key, draft.text);
  const rows = Math.min(Math.max(draft.text.split("\n").length + 1, 4), MAX_ROWS);
  const oninput = (/** @type {any} */ event) => ((draft.text = event.target.value), page.update());
  const cancel = () => (drafts.delete(draftName(page, key)), entry ? draw() : go(toKey(key.replace(/[^/]*\/?$/, ""))));
  return [
    hasConflict && conflictNotice(page, entry, draft),
    draft.clashes > 0 && h("p", { class: "notice", role: "status" }, t("keys.clashes", { count: draft.clashes })),
    h("textarea", {
      class: "value",
      rows,
      value: draft.text,
      oninput,
      "aria-label": t("keys.value"),
      spellcheck: "false",
      autocapitalize: "off",
      focus: true,
    }),
    problem && h("p", { class: "state warning" }, mark("warning"), " ", t("keys.json_problem", { problem })),
    h(
      "div",
      { class: "actions" },
      change(t("keys.review"), () => reviewDraft(page, key, draft), { class: "primary", disabled: hasConflict }),
      h("button", { onclick: cancel }, t("write.cancel")),
    ),
  ];
}

/**
 * Shows that the key was changed or deleted during the edit, and offers to compare and merge.
 * @param {Page} page @param {Entry | null} entry @param {Draft} draft
 */
function conflictNotice(page, entry, draft) {
  const keepMine = () => {
    const merged = merge(shownText(draft.base), draft.text, shownText(entry));
    Object.assign(draft, entry ? merged : {}, { base: entry, compares: false });
    draw();
  };
  const compare = () => ((draft.compares = !draft.compares), draw());
  return h(
    "div",
    { class: "notice", role: "alert" },
    t(entry ? "keys.overtaken" : "keys.deleted_meanwhile"),
    h(
      "div",
      { class: "actions" },
      entry && h("button", { "aria-expanded": String(draft.compares), onclick: compare }, t("keys.theirs")),
      entry?.text !== null && h("button", { onclick: keepMine }, t(entry ? "keys.mine_on_theirs" : "keys.keep_mine")),
    ),
    draft.compares && entry && differenceOf(draft.base?.bytes ?? bytesOf(""), entry.bytes),
  );
}

/** @param {Page} page @param {string} key @param {Draft} draft */
async function reviewDraft(page, key, draft) {
  const bytes = bytesOf(withLineEnds(draft.base?.text ?? "", draft.text));
  await reviewWrite(page, key, draft.base, bytes, draft.base?.flags ?? "0");
}

/** @param {Page} page @param {string} key @param {Entry | null} before @param {Uint8Array} bytes @param {string} flags */
async function reviewWrite(page, key, before, bytes, flags) {
  const { dc } = page.route;
  const old = before?.bytes ?? bytesOf("");
  const text = textOf(bytes);
  const count = text === null || textOf(old) === null ? 0 : changedLines(textOf(old) ?? "", text);
  const done = await review(page, {
    title: t(before ? "keys.write_title" : "keys.create_title", { key }),
    changes: differenceOf(old, bytes),
    command: text === null
      ? `${curl(writePath(key, dc, before, flags), { method: "PUT" })} --data-binary @FILE`
      : curl(writePath(key, dc, before, flags), { method: "PUT", body: text }),
    action: !before ? t("keys.create") : count ? t("keys.write_lines", { count }) : t("keys.write"),
    write: async () => {
      await writeEntry(key, dc, before, bytes, flags);
      drafts.delete(draftName(page, key));
      if (before) return;
      // Drop the cached "missing" result. Otherwise the new key would get a second draft.
      page.state.entry = undefined;
      page.forget("/v1/kv/");
    },
    reload: () => page.forget(keyPath(key, dc)),
  });
  if (done) await afterWrite(page, key, { old: before, bytes });
}

/** @param {Page} page @param {string} key @param {Entry} entry */
async function deleteKey(page, key, entry) {
  const path = keyPath(key, page.route.dc, { cas: entry.index });
  const done = await review(page, {
    title: t("keys.delete_title", { key }),
    changes: differenceOf(entry.bytes, bytesOf("")),
    command: curl(path, { method: "DELETE" }),
    action: t("keys.delete_one"),
    danger: true,
    write: () => deleteEntry(path),
  });
  if (done) await afterWrite(page, key, { old: entry, bytes: null });
}

/**
 * Reloads the key after a write, and keeps the old entry so that it can be restored.
 * @param {Page} page @param {string} key @param {Write} write
 */
async function afterWrite(page, key, write) {
  page.state.entry = await readEntry(keyPath(key, page.route.dc)).catch(() => page.state.entry);
  page.state.write = write;
  page.forget();
  page.setQuery({ new: "" });
}

/** Whether another write has followed the user's. @param {Write} write @param {Entry | null} entry */
function isOvertaken({ old, bytes }, entry) {
  const isUnread = !!old && entry?.index === old.index;
  const isOwn = entry && bytes ? areEqual(entry.bytes, bytes) : !entry && !bytes;
  return !isUnread && !isOwn;
}

/** Confirms a write, and offers to restore the old value. @param {Page} page @param {string} key @param {Entry | null} entry */
function writtenNotice(page, key, entry) {
  const { old, bytes } = /** @type {Write} */ (page.state.write);
  return h(
    "p",
    { class: "notice done", role: "status" },
    t(bytes ? "keys.written" : "keys.deleted"),
    " ",
    old && change(t("keys.put_back"), () => reviewWrite(page, key, entry, old.bytes, old.flags)),
  );
}

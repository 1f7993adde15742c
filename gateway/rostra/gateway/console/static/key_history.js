// Shows KV history: the versions of a key, and the deleted keys under a prefix. Each list states the time since which it is complete.

import { explain } from "./app.js";
import { button, change, difference, show } from "./dialogs.js";
import { h } from "./dom.js";
import { enableButton } from "./history_enabling.js";
import { quoted, table } from "./parts.js";
import { recordLink } from "./permissions.js";
import { to, toKey } from "./routes.js";
import { agent, Failure, request } from "./server.js";
import { exactly } from "./times.js";
import { areEqual, bytesOf, decoded, hex, isLeaderless, keyPath, textOf } from "./values.js";
import { hasWords, t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {{Key: string, Index: number, Time: string | null, Deleted: boolean, Size: number, Flags: string, Author: any, Restored: boolean}} Version */

const ROUTE = "/v1/kv-history/";
const POLL_INTERVAL_S = 10;
const PAGE_SIZE = 200;

/** @param {Page} page @returns {import("./parts.js").Column[]} */
const timeAndAuthorColumns = (page) => [
  { title: t("versions.time"), class: "tight", cell: ({ Time }) => (Time ? exactly(Date.parse(Time)) : t("versions.older")) },
  { title: t("versions.who"), narrow: "under", named: true, cell: ({ Author }) => author(page, Author) },
];

/**
 * Shows the versions of a key. `index` is the key's modify index on the page; the list is reloaded when it changes. `restore` opens the
 * review for writing an old version. If it is null, restoring is not offered.
 * @param {Page} page @param {string} key @param {number | undefined} index @param {((bytes: Uint8Array, flags: string) => unknown) | null} restore
 */
export function versions(page, key, index, restore) {
  if (page.state.versions_of !== index) page.forget(ROUTE);
  page.state.versions_of = index;
  const { response, failure } = loadVersions(page, key);
  const history = page.state.history = response ?? page.state.history;
  const heading = h("h2", null, t("versions.title"));
  if (failure || !history) return [heading, loadingOrError(failure)];
  if (!history.Enabled) {
    const prefix = key.replace(/\/[^/]*$/, "/");
    const command = h("code", { class: "lines" }, `rostra kv history enable ${quoted(prefix)}`);
    return [heading, h("p", { class: "quiet" }, t("versions.off"), " ", command), enableButton(page, prefix)];
  }
  const rows = /** @type {Version[]} */ (history.Versions);
  const actions = (/** @type {Version} */ row) => [
    button(t("versions.difference"), () => compare(page, row, rows[rows.indexOf(row) + 1], history.CompleteFrom)),
    " ",
    restore && !row.Deleted && row !== rows[0] && change(t("versions.restore"), async () => restore(await bytesAt(page, row), row.Flags)),
  ];
  /** @type {import("./parts.js").Column[]} */
  const columns = [
    ...timeAndAuthorColumns(page),
    { title: t("versions.value"), cell: (row) => (row.Deleted ? t("versions.deleted") : t("keys.bytes", { count: row.Size })) },
    { title: t("versions.index"), narrow: false, cell: (row) => [String(row.Index), row.Restored && ` ${t("versions.of_backup")}`] },
    { title: t("locks.actions"), class: "tight", narrow: "under", cell: actions },
  ];
  return [
    heading,
    rows.length > 0 && table(columns, rows, (row) => `${row.Index} ${row.Time}`, { label: t("versions.title") }),
    h(
      "p",
      { class: "foot" },
      !rows.length && `${t("versions.none")} `,
      completeSince(history),
      " ",
      t("versions.keep", { count: history.Keep }),
    ),
  ];
}

/** Whether the key on the page has versions. Undefined until they are loaded. @param {Page} page @param {string} key */
export function hasVersions(page, key) {
  const { response, failure } = loadVersions(page, key);
  return failure ? false : response && response.Versions?.length > 0;
}

/** @param {Page} page @param {string} key */
const loadVersions = (page, key) => page.load(historyPath(page, key, { "no-values": "true" }), { every_s: POLL_INTERVAL_S, by: readAll });

/** Shows the deleted keys under the prefix, at any depth. @param {Page} page @param {string} prefix */
export function deletedKeys(page, prefix) {
  const parameters = { recurse: "true", deleted: "true", limit: PAGE_SIZE, page: page.route.query.get("after") };
  const { response, failure } = page.load(historyPath(page, prefix, parameters), { by: read });
  if (!response) return loadingOrError(failure);
  if (!response.Enabled) return [h("p", { class: "notice" }, t("versions.folder_off")), enableButton(page, prefix)];
  const link = (/** @type {Version} */ { Key }) => h("a", { href: toKey(Key, { value: Key.endsWith("/") && "1" }) }, Key);
  const columns = [{ title: t("keys.name"), class: "name", cell: link }, ...timeAndAuthorColumns(page)];
  const next = response.Next &&
    h("button", { onclick: () => page.setQuery({ after: response.Next }) }, t("list.next", { count: PAGE_SIZE }));
  return [
    response.Versions.length > 0 && table(columns, response.Versions, ({ Key }) => Key, { label: t("versions.deleted_keys") }),
    h("p", { class: "foot" }, !response.Versions.length && !next && `${t("versions.none_deleted")} `, completeSince(response), " ", next),
  ];
}

/** @param {Failure | null} failure */
const loadingOrError = (failure) =>
  failure ? h("p", { class: "notice" }, t("versions.unknown"), " ", explain(failure)) : h("p", null, t("live.loading"));

/** @param {{CompleteFromTime: string}} response */
const completeSince = ({ CompleteFromTime }) => t("versions.complete", { time: exactly(Date.parse(CompleteFromTime)) });

/** @param {Page} page @param {{Kind: string, AccessorID: string, Name: string, Account?: string}} by */
function author(page, { Kind, AccessorID, Name, Account }) {
  const name = Name || t("nav.token", { name: AccessorID });
  if (Kind === "token") return h("span", { title: Account }, recordLink(page, { href: to(`acls/tokens/${AccessorID}`) }, name));
  if (Kind === "anonymous" && !agent.acl) return t("by.request");
  return t(hasWords(`by.kind_${Kind}`) ? `by.kind_${Kind}` : "by.unknown");
}

/** Shows what a version changed. @param {Page} page @param {Version} version @param {Version | undefined} before @param {number} completeFrom */
async function compare(page, version, before, completeFrom) {
  const [old, updated] = await Promise.all([bytesAt(page, before), bytesAt(page, version)]);
  const isKnown = before || (!version.Restored && version.Index > completeFrom);
  const flags = before && !version.Deleted && before.Flags !== version.Flags;
  show(
    h("h2", null, t("versions.change", { key: version.Key, index: String(version.Index) })),
    !isKnown && h("p", { class: "notice" }, t("versions.no_before")),
    flags && h("p", null, t("keys.flags", { flags: `${before.Flags} → ${version.Flags}` })),
    h("div", { class: "plan", tabindex: 0 }, areEqual(old, updated) ? h("p", null, t("versions.no_lines")) : differenceOf(old, updated)),
  );
}

/** Shows a diff of two values, in hex unless both are text. @param {Uint8Array} before @param {Uint8Array} after */
export function differenceOf(before, after) {
  const [old, updated] = [textOf(before), textOf(after)];
  return old === null || updated === null ? difference(hex(before), hex(after)) : difference(old, updated);
}

/**
 * Loads a version's value. It also matches the time, because a version from a backup may have the same index as another.
 * @param {Page} page @param {Version | undefined} version
 */
async function bytesAt(page, version) {
  if (!version || version.Deleted) return bytesOf("");
  const { Versions } = await readAll(historyPath(page, version.Key, { version: version.Index }));
  const found = Versions.find((/** @type {Version} */ each) => each.Time === version.Time);
  if (!found) throw new Failure(404, "");
  return decoded(found.Value);
}

/** @param {Page} page @param {string} key @param {Record<string, any>} parameters */
const historyPath = (page, key, parameters) =>
  keyPath(key, page.route.dc, { ...parameters, stale: isLeaderless(page) ? "true" : "" }).replace("/v1/kv/", ROUTE);

/**
 * Reads one page of versions. Flags are 64-bit integers, too large for a JavaScript number, so they are kept as strings.
 * @param {string} path @param {AbortSignal} [signal]
 */
const read = async (path, signal) =>
  JSON.parse((await (await request(path, { signal })).text()).replace(/"Flags": ?(\d+)/g, '"Flags":"$1"'));

/** Reads all pages of versions. @param {string} path @param {AbortSignal} [signal] */
async function readAll(path, signal) {
  let all = await read(path, signal);
  while (all.Next) {
    const more = await read(`${path}&page=${encodeURIComponent(all.Next)}`, signal);
    all = { ...more, Versions: [...all.Versions, ...more.Versions] };
  }
  return all;
}

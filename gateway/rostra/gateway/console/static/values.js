// Reads, writes and displays KV values. They are handled as bytes, so that no conversion alters them.

import { Conflict } from "./dialogs.js";
import { loadCluster } from "./parts.js";
import { agent, Failure, get, request, withQuery, write } from "./server.js";

/**
 * A KV entry. `text` is null if the value is binary. `flags` is a 64-bit integer, too large for a JavaScript number, so it is kept as a
 * string.
 * @typedef {{key: string, bytes: Uint8Array, text: string | null, flags: string, session: string, index: number}} Entry
 */

const LINE_BYTES = 16;

/**
 * Returns the API path of a key. Browsers and proxies rewrite paths with "//" and "..", so the slashes of such keys are escaped.
 * @param {string} key @param {string} datacenter @param {Record<string, any>} [parameters]
 */
export function keyPath(key, datacenter, parameters = {}) {
  const isPlain = !/^\/|\/\/|(^|\/)\.\.?(\/|$)/.test(key);
  const path = isPlain ? key.split("/").map(encodeURIComponent).join("/") : encodeURIComponent(key);
  return withQuery(`/v1/kv/${path}`, { dc: datacenter === agent.datacenter ? "" : datacenter, ...parameters });
}

/** Whether the cluster has no known leader. @param {import("./app.js").Page} page */
export function isLeaderless(page) {
  const { response } = loadCluster(page);
  return response?.state === "critical" && !(response.from_leader && response.healthy_voters < response.needed);
}

/**
 * Loads a key or a list of key names for a page. The leader confirms the read, so that it includes the user's last write. Without a leader,
 * it is a stale read from any server.
 * @param {import("./app.js").Page} page @param {string} key @param {Record<string, any>} parameters @param {{every_s: number, by: typeof get}} options
 */
export function loadKeys(page, key, parameters, options) {
  const path = keyPath(key, page.route.dc, { ...parameters, stale: isLeaderless(page) ? "true" : "" });
  if (page.state.keys_path && page.state.keys_path !== path) page.forget("/v1/kv/");
  page.state.keys_path = path;
  return page.load(path, options);
}

/**
 * Reads a key with its value. Returns null if it does not exist.
 * @param {string} path @param {AbortSignal} [signal] @returns {Promise<Entry | null>}
 */
export async function readEntry(path, signal) {
  try {
    const text = await (await request(path, { signal })).text();
    const [{ Key, Value, Session, ModifyIndex }] = JSON.parse(text);
    // For a missing "a//b", the API returns "a/b".
    if (keyPath(Key, agent.datacenter) !== path.split("?")[0]) return null;
    const bytes = decoded(Value ?? "");
    const flags = /"Flags": ?(\d+)/.exec(text)?.[1] ?? "0";
    return { key: Key, bytes, text: textOf(bytes), flags, session: Session ?? "", index: ModifyIndex };
  } catch (failure) {
    if (failure instanceof Failure && failure.status === 404) return null;
    throw failure;
  }
}

/** Decodes Base64 to bytes. @param {string} text */
export function decoded(text) {
  const letters = atob(text);
  return new Uint8Array(letters.length).map((_, at) => letters.charCodeAt(at));
}

/**
 * Reads a list of key names. Returns an empty list if no key has the prefix.
 * @param {string} path @param {AbortSignal} [signal] @returns {Promise<string[]>}
 */
export async function readNames(path, signal) {
  try {
    return await get(path, signal);
  } catch (failure) {
    if (failure instanceof Failure && failure.status === 404) return [];
    throw failure;
  }
}

/**
 * Writes the value with check-and-set. Throws `Conflict` if the key has changed since `before`.
 * @param {string} key @param {string} datacenter @param {Entry | null} before @param {Uint8Array} bytes @param {string} flags
 */
export async function writeEntry(key, datacenter, before, bytes, flags) {
  const response = await write("PUT", writePath(key, datacenter, before, flags), bytes);
  if (response.trim() !== "true") throw new Conflict();
}

/** Deletes a key with check-and-set. Throws `Conflict` if the key has changed. @param {string} path Must include the `cas` parameter. */
export async function deleteEntry(path) {
  const response = await write("DELETE", path);
  if (response.trim() !== "true") throw new Conflict();
}

/** @param {string} key @param {string} datacenter @param {Entry | null} before @param {string} flags */
export const writePath = (key, datacenter, before, flags) =>
  keyPath(key, datacenter, { cas: String(before?.index ?? 0), flags: flags === "0" ? "" : flags });

/** Decodes the bytes as UTF-8, keeping a byte order mark. Returns null for binary data. @param {Uint8Array} bytes */
export function textOf(bytes) {
  if (bytes.includes(0)) return null;
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

/** @param {string} text */
export const bytesOf = (text) => new TextEncoder().encode(text);

/** @param {Uint8Array} a @param {Uint8Array} b */
export const areEqual = (a, b) => a.length === b.length && a.every((byte, at) => byte === b[at]);

/** Returns a hex dump with 16 bytes on each line, followed by their printable characters. @param {Uint8Array} bytes */
export function hex(bytes) {
  const shown = [];
  for (let at = 0; at < bytes.length; at += LINE_BYTES) {
    const line = [...bytes.subarray(at, at + LINE_BYTES)];
    const digits = line.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = line.map((byte) => (byte > 32 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    shown.push(`${at.toString(16).padStart(6, "0")}  ${digits.padEnd(LINE_BYTES * 3 - 1)}  ${letters}\n`);
  }
  return shown.join("");
}

/** Returns the syntax error in the value of a key that ends in ".json", or "" if there is none. @param {string} key @param {string} text */
export function jsonProblem(key, text) {
  if (!key.toLowerCase().endsWith(".json")) return "";
  try {
    JSON.parse(text);
    return "";
  } catch (error) {
    return /** @type {Error} */ (error).message;
  }
}

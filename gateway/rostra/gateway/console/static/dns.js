// Sends DNS queries over HTTP GET (RFC 8484) and parses the wire format (RFC 1035 section 4), so that a page can show real DNS answers.

import { request } from "./server.js";

/** @typedef {{name: string, type: string, ttl_s: number, data: string}} DnsRecord */
/** @typedef {{code: string, answers: DnsRecord[], more: DnsRecord[]}} DnsAnswer */

const TYPES = /** @type {Record<string, number>} */ ({ A: 1, CNAME: 5, SOA: 6, TXT: 16, AAAA: 28, SRV: 33 });
const TYPE_NAMES = Object.fromEntries(Object.entries(TYPES).map(([name, number]) => [number, name]));
const CODES = ["NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED"];
const MAX_LABEL_BYTES = 63;
const MAX_NAME_BYTES = 255;
const HEADER_BYTES = 12;
const RECURSION_DESIRED = 1;
const CLASS_IN = 1;
const POINTER = 0xc0;

/**
 * Returns the API path that queries the records of a name, or null if it is not a valid DNS name.
 * @param {string} name @param {string} type
 */
export function dnsPath(name, type) {
  const labels = name.replace(/\.$/, "").split(".").map((label) => new TextEncoder().encode(label));
  const length = labels.reduce((sum, label) => sum + label.length + 1, 1);
  if (length > MAX_NAME_BYTES || labels.some((label) => !label.length || label.length > MAX_LABEL_BYTES)) return null;
  const header = [0, 0, RECURSION_DESIRED, 0, 0, 1, 0, 0, 0, 0, 0, 0];
  const message = [...header, ...labels.flatMap((label) => [label.length, ...label]), 0, 0, TYPES[type], 0, CLASS_IN];
  const text = btoa(String.fromCharCode(...message)).replaceAll("+", "-").replaceAll("/", "_").replace(/=+$/, "");
  return `/dns-query?dns=${text}`;
}

/**
 * Sends the query at a path from `dnsPath`, and parses the response.
 * @param {string} path @param {AbortSignal} [signal] @returns {Promise<DnsAnswer>}
 */
export async function queryDns(path, signal) {
  const response = await request(path, { signal, headers: { Accept: "application/dns-message" } });
  return readMessage(new DataView(await response.arrayBuffer()));
}

/** @param {DataView} message @returns {DnsAnswer} */
export function readMessage(message) {
  const code = message.getUint8(3) & 15;
  let at = HEADER_BYTES;
  for (let count = message.getUint16(4); count > 0; count--) at = readName(message, at).end + 4;
  /** @param {number} count */
  function section(count) {
    /** @type {DnsRecord[]} */
    const records = [];
    for (; count > 0; count--) {
      const { name, end } = readName(message, at);
      const type = message.getUint16(end);
      const length = message.getUint16(end + 8);
      records.push({
        name,
        type: TYPE_NAMES[type] ?? `TYPE${type}`,
        ttl_s: message.getUint32(end + 4),
        data: readData(message, type, end + 10, length),
      });
      at = end + 10 + length;
    }
    return records;
  }
  const answers = section(message.getUint16(6));
  section(message.getUint16(8));
  return { code: CODES[code] ?? `RCODE ${code}`, answers, more: section(message.getUint16(10)) };
}

/** Returns a record's data as `dig` prints it. @param {DataView} message @param {number} type @param {number} at @param {number} length */
function readData(message, type, at, length) {
  const bytes = Array.from({ length }, (_, index) => message.getUint8(at + index));
  if (type === TYPES.A) return bytes.join(".");
  if (type === TYPES.AAAA) {
    const groups = Array.from({ length: 8 }, (_, index) => message.getUint16(at + 2 * index).toString(16));
    return new URL(`http://[${groups.join(":")}]`).hostname.slice(1, -1);
  }
  if (type === TYPES.CNAME) return readName(message, at).name;
  if (type === TYPES.SRV) return [0, 2, 4].map((offset) => message.getUint16(at + offset)).join(" ") + ` ${readName(message, at + 6).name}`;
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Returns the possibly compressed name at `start`, and the offset after it. @param {DataView} message @param {number} start */
function readName(message, start) {
  let name = "";
  let end = 0;
  let earliest = start;
  for (let at = start;;) {
    const length = message.getUint8(at);
    if (length >= POINTER) {
      end ||= at + 2;
      at = message.getUint16(at) & 0x3fff;
      // Pointers must lead backwards, so that no message can cause an endless loop.
      if (at >= earliest) throw new RangeError("DNS message with a name that contains itself");
      earliest = at;
    } else if (length) {
      for (let index = 1; index <= length; index++) name += character(message.getUint8(at + index));
      name += ".";
      at += length + 1;
    } else {
      return { name: name || ".", end: end || at + 1 };
    }
  }
}

/** Escapes a byte of a name as in a zone file (RFC 1035 section 5.1). @param {number} byte */
function character(byte) {
  const text = String.fromCharCode(byte);
  if (byte <= 32 || byte >= 127) return `\\${String(byte).padStart(3, "0")}`;
  return text === "." || text === "\\" ? `\\${text}` : text;
}

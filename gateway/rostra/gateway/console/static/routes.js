// Parses and builds the console's URLs, and accepts those of Consul's UI too. A path below the root has the form /DC/services/web.

import { agent, root } from "./server.js";

/**
 * A parsed URL. `page` is the name of a module in pages/. `names` has the path parameters: service, node, id, key and part.
 * @typedef {{page: string, dc: string, names: Record<string, string>, query: URLSearchParams, url: URL}} Route
 */

/**
 * The path patterns below the datacenter, each with its page. ":name" matches one segment, and "*name" the rest of the path.
 * @type {[pattern: string, page: string][]}
 */
const PATTERNS = [
  ["", "now"],
  ["now", "now"],
  ["services", "services"],
  ["services/:service/instances/:node/:id", "instance"],
  ["services/:service/instances/:node/:id/:part", "instance"],
  ["services/:service/:node/:id/:part", "instance"],
  ["services/:service", "service"],
  ["services/:service/:part", "service"],
  ["services/:service/:node/:id", "instance"],
  ["nodes", "nodes"],
  ["nodes/:node", "node"],
  ["nodes/:node/:part", "node"],
  ["changes", "changes"],
  ["cluster", "cluster"],
  ["status", "status"],
  ["members", "members"],
  ["map", "map"],
  ["kv", "keys"],
  ["kv/*key", "keys"],
  ["locks", "locks"],
  ["queries/:id", "query"],
  ["acls", "access"],
  ["acls/*part", "access"],
  ["intentions", "services"],
  ["intentions/*part", "services"],
];

/** @param {URL} url @returns {Route | null} */
export function routeOf(url) {
  if (!url.pathname.startsWith(root.pathname)) return null;
  const relativePath = url.pathname.slice(root.pathname.length);
  const [dc = "", ...rest] = relativePath.replace(/^\/+/, "").split("/");
  if (dc === "setting" || dc === "settings") return { page: "settings", dc: agent.datacenter, names: {}, query: url.searchParams, url };
  if (relativePath === "oidc/callback") return { page: "login", dc: agent.datacenter, names: {}, query: url.searchParams, url };
  const segments = rest.length && rest.at(-1) === "" && rest[0] !== "kv" ? rest.slice(0, -1) : rest;
  for (const [pattern, page] of PATTERNS) {
    const names = match(pattern ? pattern.split("/") : [], segments);
    if (!names) continue;
    // Names with slashes or dots are passed in the query, because proxies rewrite such paths.
    for (const name of ["service", "node", "id", "key"]) if (url.searchParams.has(name)) names[name] = url.searchParams.get(name) ?? "";
    return { page, dc: decode(dc) || agent.datacenter, names, query: url.searchParams, url };
  }
  return null;
}

/** @param {string[]} pattern @param {string[]} segments @returns {Record<string, string> | null} */
function match(pattern, segments) {
  /** @type {Record<string, string>} */
  const names = {};
  for (const [at, part] of pattern.entries()) {
    if (part.startsWith("*")) {
      names[part.slice(1)] = segments.slice(at).map(decode).join("/");
      return names;
    }
    const segment = segments[at];
    if (segment === undefined) return null;
    if (part.startsWith(":")) names[part.slice(1)] = decode(segment);
    else if (part !== segment) return null;
  }
  return pattern.length === segments.length ? names : null;
}

/** @param {string} text */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

let datacenter = agent.datacenter ?? "";

/** Sets the datacenter for the URLs that `to` and the functions below build. @param {string} name */
export const chooseDatacenter = (name) => (datacenter = name);

/** Returns the URL of a page in the current datacenter. @param {string} path @param {Record<string, any>} [query] */
export function to(path, query = {}) {
  const parameters = Object.entries(query).filter(([, value]) => value);
  const text = parameters.length ? `?${new URLSearchParams(parameters)}` : "";
  return `${root.pathname}${encodeURIComponent(datacenter)}/${path}${text}`;
}

/** @param {string} name */
const isPlain = (name) => name !== "" && !/[/\\]|^\.\.?$/.test(name);

/** @param {string} service @param {Record<string, any>} [query] */
export const toService = (service, query) =>
  isPlain(service) ? to(`services/${encodeURIComponent(service)}`, query) : to("services/-", { service, ...query });

/** @param {string} node */
export const toNode = (node) => (isPlain(node) ? to(`nodes/${encodeURIComponent(node)}`) : to("nodes/-", { node }));

/** @param {{service: string, node: string, id: string}} instance */
export function toInstance({ service, node, id }) {
  if (![service, node, id].every(isPlain)) return to("services/-/instances/-/-", { service, node, id });
  return to(`services/${[service, "instances", node, id].map(encodeURIComponent).join("/")}`);
}

/** The paths KEY/edit and PREFIX/create of Consul's UI. */
export const CONSUL_KEY_ACTION = /^(?:(.*)\/)?(edit|create)$/s;

/** @param {string} key A key, or a prefix if it ends in a slash. @param {Record<string, any>} [query] */
export const toKey = (key, query) =>
  /^\/|\/\/|(^|\/)\.\.?(\/|$)|\\/.test(key) || CONSUL_KEY_ACTION.test(key)
    ? to("kv/", { key, ...query })
    : to(`kv/${key.split("/").map(encodeURIComponent).join("/")}`, query);

/** Returns the URL for a search result from `/v1/console/find`. @param {any} hit */
export function toHit({ kind, name, id, node }) {
  if (kind === "node") return toNode(name);
  if (kind === "key") return toKey(name);
  if (kind === "query") return to(`queries/${encodeURIComponent(id)}`);
  if (kind === "instance") return toInstance({ service: name, node, id });
  return toService(name, kind === "tag" ? { tag: id } : {});
}

/** @param {string} [part] */
export const toSettings = (part) => new URL("setting", root).pathname + (part ? `#${part}` : "");

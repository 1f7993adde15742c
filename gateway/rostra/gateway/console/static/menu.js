// The navigation menu: six tabs, and a submenu with the pages of the open tab.

import { h } from "./dom.js";
import { isLink, readable } from "./permissions.js";
import { to } from "./routes.js";
import { agent } from "./server.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */

/** The pages of each tab. A tab links to the first of its pages on which the token can read anything. @type {Record<string, string[]>} */
const TABS = {
  now: ["now", "changes"],
  services: ["services"],
  nodes: ["nodes", "map", ...(agent.secure_cluster ? ["members"] : [])],
  keys: ["keys", "locks"],
  cluster: ["cluster", "status"],
  access: ["access"],
};
/**
 * The resources that each page shows. A page is offered if the token has some read access to every resource in one of its lists.
 * @type {Record<string, string[][]>}
 */
const REQUIRED_RESOURCES = {
  now: [["node"], ["key"], ["operator"], ["agent"]],
  services: [["service", "node"]],
  nodes: [["node"]],
  changes: [["node"], ["key"]],
  cluster: [["node"], ["operator"], ["keyring"]],
  status: [["agent"], ["operator"]],
  members: [["acl"], ["keyring"]],
  map: [["node"]],
  keys: [["key"]],
  locks: [["key"], ["session"]],
};
const LINKED_CLUSTER_PAGES = ["now", "changes", "services", "nodes", "cluster"];
/** The list page that each detail page belongs to. @type {Record<string, string>} */
const PARENT_PAGES = { service: "services", instance: "services", query: "services", node: "nodes" };
/** The URL paths that differ from the name of their page. @type {Record<string, string>} */
const PATHS = { keys: "kv/", access: "acls/" };

/** @param {Page | null} page */
const menuPageOf = (page) => (page ? PARENT_PAGES[page.route.page] ?? page.route.page : "");

/** Returns those of the named pages on which the token can read anything. @param {Page | null} page @param {string[]} names */
function offered(page, names) {
  const resources = page && readable(page);
  if (!resources) return resources === null ? names : [];
  const served = isLink(page) ? names.filter((name) => LINKED_CLUSTER_PAGES.includes(name)) : names;
  return served.filter((name) => REQUIRED_RESOURCES[name]?.some((all) => all.every((resource) => resources.includes(resource))) ?? true);
}

/** @param {string} name @param {string} words @param {boolean} isCurrent */
const link = (name, words, isCurrent) => h("a", { key: name, href: to(PATHS[name] ?? name), "aria-current": isCurrent && "page" }, words);

/** @param {Page | null} page */
export function menu(page) {
  const links = Object.entries(TABS).map(([tab, names]) => {
    const [first] = offered(page, names);
    return first && link(first, t(`nav.${tab}`), names.includes(menuPageOf(page)));
  });
  return h("nav", { "aria-label": t("nav.menu") }, links);
}

/** Shows the pages of the open tab. Returns false if it has only one. @param {Page | null} page */
export function submenu(page) {
  const current = menuPageOf(page);
  const [tab, names] = Object.entries(TABS).find(([, names]) => names.includes(current)) ?? ["", []];
  const links = offered(page, names).map((name) => link(name, t(name === tab ? `nav.first_${name}` : `nav.${name}`), name === current));
  return links.length > 1 &&
    h("nav", { key: "submenu", class: "tabs submenu", "aria-label": t("nav.pages", { tab: t(`nav.${tab}`) }) }, links);
}

// Shows the live DNS answers for a service, so that the user can verify what the console reports.

import { dnsPath, queryDns } from "./dns.js";
import { h } from "./dom.js";
import { to } from "./routes.js";
import { agent } from "./server.js";
import { number, t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */

const TYPES = ["SRV", "A", "AAAA"];
const POLL_INTERVAL_S = 10;

/** Returns the DNS name of the page's service. @param {Page} page */
export const dnsName = ({ data, route: { names, dc } }) =>
  data.dns_name || `${names.service}.service.${dc && dc !== agent.datacenter ? `${dc}.` : ""}${agent.domain}`;

/** Shows the number of DNS answers of each type for the page's service. A click expands the records. @param {Page} page */
export function answers(page) {
  const { dns_service } = page.data;
  if (dns_service === "down") {
    return h("p", { class: "notice" }, t("dns.says_nothing"), " ", h("a", { href: to("status") }, t("nav.status")));
  }
  const name = dnsName(page);
  const found = TYPES.map((type) => {
    const path = dnsPath(name, type);
    return { type, path, ...(path ? page.load(path, { every_s: POLL_INTERVAL_S, by: queryDns }) : { response: undefined, failure: null }) };
  });
  if (!found[0]?.path) return h("p", { class: "quiet" }, t("dns.no_name", { name }));
  const counts = found.map(({ type, response, failure }) => ` ${type} ${failure ? "?" : response ? count(response) : "…"}`);
  const title = dns_service === "running" ? "dns.says" : agent.replica ? "dns.records" : "dns.would_say";
  const ttl = page.data.dns_name && ` · ${t("dns.ttl", { count: page.data.dns_ttl_s })}`;
  return h(
    "details",
    { class: "dns" },
    h("summary", null, t(title), h("b", null, counts.join(" ·")), ttl),
    h(
      "div",
      { class: "records" },
      found.map(({ type, response, failure }) => response && h("div", null, h("h2", null, type), records(response, failure, type))),
    ),
  );
}

/**
 * Returns the number of records, or an error code such as SERVFAIL, which does not mean that there are none.
 * @param {import("./dns.js").DnsAnswer} response
 */
const count = ({ code, answers }) => (["NOERROR", "NXDOMAIN"].includes(code) ? number(answers.length) : code);

/** @param {import("./dns.js").DnsAnswer} response @param {any} failure @param {string} label */
function records({ code, answers, more }, failure, label) {
  if (failure) return h("p", null, failure.message);
  if (!answers.length) return h("p", { class: "quiet" }, code === "NOERROR" ? t("dns.empty") : code);
  const addresses = new Map(more.map(({ name, data }) => [name, data]));
  const target = (/** @type {string} */ data) => addresses.get(data.split(" ").at(-1) ?? "") ?? "";
  return h(
    "pre",
    { tabindex: 0, role: "region", "aria-label": label },
    answers.map(({ type, data }) => `${data}${type === "SRV" ? `  ${target(data)}` : ""}\n`).join(""),
  );
}

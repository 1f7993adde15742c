// Describes a service instance for lists and pages: its address, and whether DNS returns it.

import { h } from "./dom.js";
import { healthBadge } from "./parts.js";
import { t } from "./words.js";

const MAX_LINE_CHARACTERS = 300;

/** Returns the instance's address, with the port if it has one. @param {any} instance */
export const hostPort = ({ address, port }) => (port ? `${address.includes(":") ? `[${address}]` : address}:${port}` : address);

/** Shows the instance's state. @param {any} row */
export const instanceBadge = ({ state, checks }) => healthBadge(state, Boolean(criticalCheck(checks)));

/**
 * Shows whether DNS returns the instance, and the output of its worst check. In maintenance, that of a critical check follows.
 * @param {any} row
 */
export function inDns(row) {
  const worst = worstCheck(row.checks);
  const failing = row.state === "maintenance" && criticalCheck(row.checks);
  const notRun = row.checks.find((/** @type {any} */ check) => check.not_run);
  return [
    row.dns?.answered === false ? h("b", null, reason(row)) : reason(row),
    worst && ` – ${firstLine(worst)}`,
    failing && ` – ${firstLine(failing)}`,
    notRun && ` – ${t("checks.some_not_run", { name: notRun.name || notRun.id })}`,
  ];
}

/** Returns a text that says whether DNS returns the instance and, if not always, why. @param {any} row */
export function reason({ dns, state, checks }) {
  if (!dns) return t("dns.unknown");
  const { answered, reason, detail } = dns;
  if (!reason) return t(answered ? "dns.yes" : "dns.no");
  const check = checks.find((/** @type {any} */ { id }) => id === detail);
  return t(!answered && state === "maintenance" ? "dns.maintenance" : `dns.${reason}`, { detail: check?.name || detail });
}

/** Returns the check that determines the instance's state, or undefined if all pass. @param {any[]} checks */
const worstCheck = (checks) =>
  ["maintenance", "critical", "warning"].map((state) => checks.find((check) => check.state === state)).find(Boolean);

/** @param {any[]} checks */
const criticalCheck = (checks) => checks.find(({ state }) => state === "critical");

/** @param {any} check */
const firstLine = ({ output, notes, name }) => (output || notes || name).trim().split("\n", 1)[0]?.slice(0, MAX_LINE_CHARACTERS);

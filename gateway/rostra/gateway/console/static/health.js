// Derives a service's overall health from the number of its instances in each state.

/** @typedef {{passing: number, warning: number, critical: number, maintenance: number}} Counts */

/** The health states, worst first. */
export const STATES = /** @type {const} */ (["critical", "warning", "maintenance", "passing"]);

/** Returns the number of all instances. @param {Counts} counts */
export const total = ({ passing, warning, critical, maintenance }) => passing + warning + critical + maintenance;

/** Returns the number of instances that clients can use. @param {Counts} counts */
export const usable = ({ passing, warning }) => passing + warning;

/**
 * Returns the state of a service with these instances. Maintenance is not a failure, even if no instance is left.
 * @param {Counts} counts
 */
export function together(counts) {
  if (!total(counts)) return "none";
  if (counts.warning || counts.critical) return usable(counts) ? "warning" : "critical";
  return counts.maintenance ? "maintenance" : "passing";
}

/** @type {WeakMap<object, object>} */
const unknownRows = new WeakMap();

/**
 * Returns a row or a check without its claims to be passing, for a page that cannot vouch for them. The result is cached, because tables
 * recognize an unchanged row by its identity.
 * @param {any} row @returns {any}
 */
export function asUnknown(row) {
  if (!unknownRows.has(row)) {
    const unknown = row.state === "passing" && { state: "unknown", since_ms: 0, output: "" };
    unknownRows.set(row, { ...row, ...unknown, ...(Array.isArray(row.checks) && { checks: row.checks.map(asUnknownCheck) }) });
  }
  return unknownRows.get(row);
}

/** The checks of a lock are only names. @param {any} check */
const asUnknownCheck = (check) => (typeof check === "string" ? check : asUnknown(check));

/** The query parameter that makes the servers derive the state of a service as `together` does. */
export const SEPARATE_MAINTENANCE = { maintenance: "separate" };

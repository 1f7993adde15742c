// Derives a service's overall health from the number of its instances in each state.

/** @typedef {{passing: number, warning: number, critical: number, maintenance: number}} Counts */

/** The health states, worst first. */
export const STATES = /** @type {const} */ (["critical", "warning", "maintenance", "passing"]);

/** Returns the number of all instances. @param {Counts} counts */
export const total = ({ passing, warning, critical, maintenance }) => passing + warning + critical + maintenance;

/** Returns the number of instances that clients can use. @param {Counts} counts */
export const usable = ({ passing, warning }) => passing + warning;

/** Returns the state of a service with these instances, as its clients see it. @param {Counts} counts */
export function together(counts) {
  if (!total(counts)) return "none";
  if (!usable(counts)) return "critical";
  if (counts.warning || counts.critical) return "warning";
  return counts.maintenance ? "maintenance" : "passing";
}

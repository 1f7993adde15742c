// Times as people read them: "3 min ago", with the exact time on hover and focus. All are counted from the server's clock.

import { h } from "./dom.js";
import { t } from "./words.js";

const ZONE = "rostra.zone";
const DAY_MS = 86_400_000;
/** A date without a year is the last one with this name. */
const OMIT_YEAR_MS = 300 * DAY_MS;
/** Unknown at first. @type {number | undefined} */
let ahead_ms;

let chosen = localStorage.getItem(ZONE) ?? "local";

/** "local" or "utc". */
export const zone = {
  get: () => chosen,
  /** @param {string} name */
  set: (name) => localStorage.setItem(ZONE, chosen = name),
};

/** Tells the time at which the server made an answer. It was on the way for some time, so the latest clock is the right one. @param {number} now_ms */
export function setClock(now_ms) {
  ahead_ms = Math.max(ahead_ms ?? -Infinity, now_ms - Date.now());
}

/** The time of the server in milliseconds. */
export const now = () => Date.now() + (ahead_ms ?? 0);

/** How much the server's clock is ahead of this computer's, in seconds. */
export const clockDifference_s = () => (ahead_ms ?? 0) / 1000;

/** "3 min", from a duration. @param {number} duration_ms */
export function duration(duration_ms) {
  const seconds = Math.max(0, Math.round(duration_ms / 1000));
  if (seconds < 60) return t("time.seconds", { count: seconds });
  if (seconds < 3600) return t("time.minutes", { count: Math.floor(seconds / 60) });
  if (seconds < 48 * 3600) return t("time.hours", { count: Math.floor(seconds / 3600) });
  return t("time.days", { count: Math.floor(seconds / 86400) });
}

/** How far the chosen zone is ahead of UTC at that time. @param {number} time_ms */
const offset_min = (time_ms) => (zone.get() === "utc" ? 0 : -new Date(time_ms).getTimezoneOffset());

/** "UTC", "UTC+8" or "UTC-3:30". @param {number} time_ms */
export function zoneName(time_ms) {
  const offset = offset_min(time_ms);
  const [hours, minutes] = [Math.floor(Math.abs(offset) / 60), Math.abs(offset) % 60];
  return offset ? `UTC${offset > 0 ? "+" : "-"}${hours}${minutes ? `:${minutes}` : ""}` : "UTC";
}

/** Date and time where the reader is, or in UTC. `Intl` would hold up the first page for 30 ms. @param {number} time_ms */
function formatParts(time_ms) {
  const [date, clock] = new Date(time_ms + offset_min(time_ms) * 60_000).toISOString().split(/[T.]/);
  const [year, month, day] = date.split("-");
  const values = { year, month: t("time.months").split(" ")[Number(month) - 1], day: String(Number(day)) };
  return {
    day: t("time.day", { ...values, date: t("time.date", values) }),
    date: t("time.date", values),
    clock,
    minute: clock.slice(0, 5),
  };
}

/** The exact time. @param {number} time_ms @param {boolean} [withDate] */
export function exactly(time_ms, withDate = true) {
  const { day, clock } = formatParts(time_ms);
  return withDate ? `${day}, ${clock}` : clock;
}

/** "3 min ago" as an element; the exact time is its title. @param {number} time_ms */
export function ago(time_ms) {
  if (!time_ms) return h("span", { class: "quiet" }, t("time.unknown"));
  const passed = now() - time_ms;
  const text = passed < 2000 ? t("time.now") : t("time.ago", { time: duration(passed) });
  return h("time", { datetime: new Date(time_ms).toISOString(), title: exactly(time_ms) }, text);
}

/** "13:58 · 5 min" as an element: since when, and how long; only this on narrow screens. @param {number} time_ms */
export function start(time_ms) {
  if (!time_ms) return since(0);
  const startTime = h("span", { class: "wide-only" }, `${moment(time_ms)} · `);
  return h("time", { datetime: new Date(time_ms).toISOString(), title: exactly(time_ms) }, startTime, duration(now() - time_ms));
}

/** "13:58" today, "yesterday 22:10", else "21 Dec". @param {number} time_ms */
export function moment(time_ms) {
  const [{ day, date, minute }, today] = [formatParts(time_ms), now()];
  if (day === formatParts(today).day) return minute;
  if (day === formatParts(today - DAY_MS).day) return t("time.yesterday", { time: minute });
  return today - time_ms < OMIT_YEAR_MS ? date : day;
}

/** "13:58:07" today, else as `moment`. @param {number} time_ms */
export const clock = (time_ms) => (formatParts(time_ms).day === formatParts(now()).day ? exactly(time_ms, false) : moment(time_ms));

/** "3 min" as an element: how long something has lasted. @param {number} time_ms */
export function since(time_ms) {
  if (!time_ms) return h("span", { class: "quiet", title: t("time.unknown") }, "–");
  return h("time", { datetime: new Date(time_ms).toISOString(), title: exactly(time_ms) }, duration(now() - time_ms));
}

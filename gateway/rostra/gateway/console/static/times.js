// Formats times for display, such as "3 min ago" with the exact time on hover and focus. Elapsed times use the server's clock.

import { h } from "./dom.js";
import { t } from "./words.js";

const ZONE = "rostra.zone";
const DAY_MS = 86_400_000;
/** A time axis that covers less than this shows seconds. */
const AXIS_SECONDS_BELOW_MS = 300_000;
/** Dates younger than this are unambiguous, and are shown without a year. */
const OMIT_YEAR_MS = 300 * DAY_MS;
/** How far the server's clock is ahead of the browser's. Undefined until the first response. @type {number | undefined} */
let ahead_ms;

let chosen = localStorage.getItem(ZONE) ?? "local";

/** The time zone setting: "local" or "utc". */
export const zone = {
  get: () => chosen,
  /** @param {string} name */
  set: (name) => localStorage.setItem(ZONE, chosen = name),
};

/**
 * Records the server time at which a response was created. Network delay makes the server's clock appear to be behind, so the largest
 * offset is the most accurate.
 * @param {number} now_ms
 */
export function setClock(now_ms) {
  ahead_ms = Math.max(ahead_ms ?? -Infinity, now_ms - Date.now());
}

/** Returns the server's current time in milliseconds. */
export const now = () => Date.now() + (ahead_ms ?? 0);

/** Returns how far the server's clock is ahead of the browser's, in seconds. */
export const clockDifference_s = () => (ahead_ms ?? 0) / 1000;

/** Formats a duration, such as "3 min". @param {number} duration_ms */
export function duration(duration_ms) {
  const seconds = Math.max(0, Math.round(duration_ms / 1000));
  if (seconds < 60) return t("time.seconds", { count: seconds });
  if (seconds < 3600) return t("time.minutes", { count: Math.floor(seconds / 60) });
  if (seconds < 48 * 3600) return t("time.hours", { count: Math.floor(seconds / 3600) });
  return t("time.days", { count: Math.floor(seconds / 86400) });
}

/** Returns how far the selected time zone is ahead of UTC at that time. @param {number} time_ms */
const offset_min = (time_ms) => (zone.get() === "utc" ? 0 : -new Date(time_ms).getTimezoneOffset());

/** Returns the name of the selected time zone, such as "UTC", "UTC+8" or "UTC-3:30". @param {number} time_ms */
export function zoneName(time_ms) {
  const offset = offset_min(time_ms);
  const [hours, minutes] = [Math.floor(Math.abs(offset) / 60), Math.abs(offset) % 60];
  return offset ? `UTC${offset > 0 ? "+" : "-"}${hours}${minutes ? `:${minutes}` : ""}` : "UTC";
}

/**
 * Formats the date and time in the selected time zone. Avoids `Intl`, which would delay the first page by 30 ms.
 * @param {number} time_ms
 */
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

/** Formats the time to the second. @param {number} time_ms @param {boolean} [withDate] */
export function exactly(time_ms, withDate = true) {
  const { day, clock } = formatParts(time_ms);
  return withDate ? `${day}, ${clock}` : clock;
}

/** Returns an element such as "3 min ago", with the exact time as its tooltip. @param {number} time_ms */
export function ago(time_ms) {
  if (!time_ms) return h("span", { class: "quiet" }, t("time.unknown"));
  const passed = now() - time_ms;
  const text = passed < 2000 ? t("time.now") : t("time.ago", { time: duration(passed) });
  return h("time", { datetime: new Date(time_ms).toISOString(), title: exactly(time_ms) }, text);
}

/**
 * Returns an element with a start time and the time elapsed, such as "13:58 · 5 min". Narrow screens show only the latter.
 * @param {number} time_ms
 */
export function start(time_ms) {
  if (!time_ms) return since(0);
  const startTime = h("span", { class: "wide-only" }, `${moment(time_ms)} · `);
  return h("time", { datetime: new Date(time_ms).toISOString(), title: exactly(time_ms) }, startTime, duration(now() - time_ms));
}

/** Formats a time briefly: "13:58" for today, "yesterday 22:10", or "21 Dec". @param {number} time_ms */
export function moment(time_ms) {
  const [{ day, date, minute }, today] = [formatParts(time_ms), now()];
  if (day === formatParts(today).day) return minute;
  if (day === formatParts(today - DAY_MS).day) return t("time.yesterday", { time: minute });
  return today - time_ms < OMIT_YEAR_MS ? date : day;
}

/** Formats a time as "13:58:07" for today, and like `moment` for other days. @param {number} time_ms */
export const clock = (time_ms) => (formatParts(time_ms).day === formatParts(now()).day ? exactly(time_ms, false) : moment(time_ms));

/**
 * Formats a label on a time axis that covers `span_ms`. With `withDay`, a time before today includes its day. An axis of several days shows
 * only days.
 * @param {number} time_ms @param {{span_ms: number, withDay: boolean}} axis
 */
export function axisTime(time_ms, { span_ms, withDay }) {
  const { day, date, clock, minute } = formatParts(time_ms);
  if (span_ms > 4 * DAY_MS) return date;
  const time = span_ms < AXIS_SECONDS_BELOW_MS ? clock : minute;
  return withDay && day !== formatParts(now()).day ? `${date} ${time}` : time;
}

/** Returns an element with the time elapsed, such as "3 min". @param {number} time_ms */
export function since(time_ms) {
  if (!time_ms) return h("span", { class: "quiet", title: t("time.unknown") }, "–");
  return h("time", { datetime: new Date(time_ms).toISOString(), title: exactly(time_ms) }, duration(now() - time_ms));
}

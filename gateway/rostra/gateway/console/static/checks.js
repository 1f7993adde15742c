// Shows health checks with their output, and the metadata of a node or an instance. All of this text comes from users.

import { h } from "./dom.js";
import { badge } from "./parts.js";
import { start } from "./times.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */

const SHOWN_LINES = 8;
const SHOWN_CHARACTERS = 1200;
const INLINE_CHARACTERS = 200;
const TAIL_LINES = 3;

/** Shows the checks, the worst state first. @param {Page} page @param {any[]} checks */
export function checkList(page, checks) {
  const order = ["maintenance", "critical", "warning", "unknown", "passing"];
  const sorted = [...checks].sort((one, other) => order.indexOf(one.state) - order.indexOf(other.state));
  const item = (/** @type {any} */ check) => {
    const isShort = check.state === "passing" && !check.output.trim().includes("\n") && check.output.length < INLINE_CHARACTERS;
    const kind = check.state !== "maintenance" && (check.target || check.type);
    const about = [kind, isShort && check.output.trim(), check.notes].filter(Boolean).join(" · ");
    return h(
      "li",
      { key: check.id },
      h(
        "p",
        { class: "facts" },
        badge(check.state),
        h("b", null, check.name || check.id),
        check.state !== "unknown" && start(check.since_ms),
        h("span", { class: "quiet" }, about),
      ),
      check.not_run && h("p", null, t("checks.not_run")),
      check.not_run_reason && h("p", null, t("checks.not_run_reason", { reason: check.not_run_reason })),
      check.runner && h("p", { class: "quiet" }, t("checks.runner", { name: check.runner })),
      !isShort && output(page, check),
    );
  };
  return h("ul", { class: "checks" }, sorted.map(item));
}

/** Shows a check's output. Long output is collapsed. @param {Page} page @param {any} check */
function output(page, { id, output, output_truncated }) {
  const text = output.trimEnd();
  const lines = text.split("\n");
  const isLong = lines.length > SHOWN_LINES || text.length > SHOWN_CHARACTERS;
  const isOpen = !!page.state[`open ${id}`];
  const toggle = () => {
    page.state[`open ${id}`] = !isOpen;
    page.update();
  };
  // The reason is often at the end, as in a traceback.
  const short = lines.length > SHOWN_LINES
    ? [...lines.slice(0, SHOWN_LINES - TAIL_LINES), "…", ...lines.slice(-TAIL_LINES)].join("\n")
    : text;
  return [
    text && h("pre", null, isLong && !isOpen ? truncate(short) : text),
    isLong && h("button", { "aria-expanded": String(isOpen), onclick: toggle }, t(isOpen ? "checks.less" : "checks.more")),
    output_truncated && (isOpen || !isLong) && h("p", { class: "quiet" }, t("checks.cut")),
  ];
}

/** @param {string} text */
const truncate = (text) => (text.length > SHOWN_CHARACTERS ? `${text.slice(0, SHOWN_CHARACTERS)} …` : text);

/** Shows metadata. An HTTP URL becomes a link, because it may point to a runbook. @param {Record<string, string>} meta */
export const metaList = (meta) =>
  Object.entries(meta).filter(([, value]) => value).sort().map(([key, value]) =>
    h(
      "span",
      { key, class: "meta" },
      h("span", { class: "quiet" }, `${key}: `),
      /^https?:\/\/\S+$/.test(value) ? h("a", { href: value, rel: "noreferrer" }, value) : value,
    )
  );

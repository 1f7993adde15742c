// The dialog before each write: what will change, the command that does the same, and one button that does it.

import { explain } from "./app.js";
import { changes, lines } from "./difference.js";
import { h, render } from "./dom.js";
import { copy } from "./parts.js";
import { agent, Failure } from "./server.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {import("./dom.js").Child} Child */

/**
 * `title` is a question or names the object, `changes` shows what will happen. `action` is on the button: a verb and its object. Without
 * `write` only the command is shown, for what this agent cannot do itself. `confirm` is a text that must be typed first. `field` is the label of
 * a text that `command` and `write` get. `reload` opens the new state after a `Conflict`; without it the page's answers are loaded again.
 * If `changes` has fields, it is a function, and they call `update`.
 * @typedef {{
 *   title: string,
 *   changes: Child | ((update: () => void) => Child),
 *   command: string | ((text: string) => string),
 *   action?: string,
 *   danger?: boolean,
 *   confirm?: string,
 *   field?: string,
 *   write?: (text: string) => Promise<unknown>,
 *   reload?: () => void,
 * }} Plan
 */

const CONTEXT_LINES = 3;
/** The usual words for these statuses promise a retry, which no dialog makes. */
const RETRY_STATUSES = [429, 503];

/** `write` throws this if the object changed since the user saw it, and nothing was written. */
export class Conflict extends Error {}

/**
 * A button that begins a write. It is not there if the console is read-only. What goes wrong before the review is told in a dialog.
 * It appears when the rights are known. Without a key, it would then take over the element of a button that somebody is about to press.
 * @param {string} label @param {() => unknown} action @param {Record<string, any>} [props]
 */
export const change = (label, action, props) => !agent.read_only && button(label, action, { key: label, ...props });

/** A button that tells what goes wrong. @param {string} label @param {() => unknown} action @param {Record<string, any>} [props] */
export function button(label, action, props) {
  const onclick = async () => {
    try {
      await action();
    } catch (error) {
      showError(errorMessage(/** @type {Error} */ (error)));
    }
  };
  return h("button", { type: "button", onclick, ...props }, label);
}

/**
 * A field in the `changes` of a plan. It edits `wish[name]`, and is a checkbox if that is a boolean.
 * @param {string} label @param {Record<string, any>} values @param {string} name @param {() => void} update
 */
export function field(label, values, name, update) {
  const isCheckbox = typeof values[name] === "boolean";
  const oninput = (/** @type {any} */ { target }) => ((values[name] = isCheckbox ? target.checked : target.value), update());
  return isCheckbox
    ? h("label", { key: name, class: "option" }, h("input", { type: "checkbox", checked: values[name], oninput }), label)
    : h("label", { key: name, class: "confirm" }, label, h("input", { value: values[name], oninput, autocomplete: "off" }));
}

/** Says in a dialog what went wrong. @param {string} message */
export const showError = (message) => show(h("p", { role: "alert" }, message));

/** A dialog that can only be closed. @param {...Child} children */
export function show(...children) {
  if (document.querySelector("dialog")) return;
  const dialog = document.createElement("dialog");
  render(dialog, children, h("button", { onclick: () => dialog.close() }, t("write.close")));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

/**
 * Shows what will change, and writes it if the user wants. Resolves to whether it was written. The dialog ends with the page.
 * @param {Page} page @param {Plan} plan @returns {Promise<boolean>}
 */
export function review(page, plan) {
  // A second click, while the first one still loaded something.
  if (document.querySelector("dialog")) return Promise.resolve(false);
  const dialog = document.createElement("dialog");
  const state = { typed: "", busy: false, done: false, /** @type {Error | null} */ error: null };
  /** What `copy` needs of a page. @type {any} */
  const pageStub = { state: {}, update: draw };

  function draw() {
    render(dialog, contents(plan, state, pageStub, { write, reload, close: () => dialog.close(), type, edit }));
  }

  async function write() {
    if (state.busy) return;
    Object.assign(state, { busy: true, error: null });
    draw();
    try {
      await plan.write?.(state.typed);
      state.done = true;
      dialog.close();
    } catch (error) {
      Object.assign(state, { busy: false, error });
      draw();
    }
  }

  function edit() {
    state.error = null;
    draw();
  }

  function reload() {
    dialog.close();
    if (plan.reload) plan.reload();
    else page.forget();
  }

  /** @param {any} event */
  function type(event) {
    state.typed = event.target.value;
    draw();
  }

  dialog.setAttribute("aria-labelledby", "review");
  document.body.append(dialog);
  draw();
  dialog.showModal();
  // Not on a button: Enter, still pressed from the button before, must not write.
  /** @type {HTMLElement} */ (dialog.querySelector("input") ?? dialog.querySelector("h2")).focus();
  page.stopped.signal.addEventListener("abort", () => dialog.close());
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      // The button that opened it is often gone after the write.
      if (state.done) document.querySelector("h1")?.focus();
      resolve(state.done);
    });
  });
}

/** @param {Plan} plan @param {any} state @param {any} pageStub @param {Record<string, any>} on */
function contents(plan, state, pageStub, on) {
  const writes = plan.write && !agent.read_only;
  const command = typeof plan.command === "string" ? plan.command : plan.command(state.typed);
  const shown = typeof plan.changes === "function" ? plan.changes(on.edit) : plan.changes;
  const isReady = plan.confirm === undefined || state.typed === plan.confirm;
  return [
    h("h2", { id: "review", tabindex: -1 }, plan.title),
    h("div", { class: "plan", tabindex: 0, role: "group", "aria-label": t("write.changes") }, shown),
    plan.field && h("label", { class: "confirm" }, plan.field, " ", h("input", { value: "", oninput: on.type, autocomplete: "off" })),
    !writes && [plan.write && h("p", { class: "notice" }, t("write.read_only")), h("pre", null, command)],
    writes &&
    plan.confirm !== undefined &&
    h(
      "label",
      { class: "confirm" },
      t("write.confirm"),
      " ",
      h("b", { class: "code" }, plan.confirm),
      h("input", { value: "", oninput: on.type, autocomplete: "off", spellcheck: "false" }),
    ),
    h("div", { role: "alert" }, state.error && h("p", { class: "notice" }, errorMessage(state.error))),
    h(
      "div",
      { class: "actions" },
      writes &&
        (state.error instanceof Conflict
          ? h("button", { key: "look", class: "primary", onclick: on.reload }, t("write.look"))
          : h("button", {
            key: "write",
            class: plan.danger ? "danger" : "primary",
            disabled: !isReady,
            "aria-busy": String(state.busy),
            onclick: on.write,
          }, plan.action)),
      h("button", { key: "cancel", onclick: on.close }, t(writes && !state.busy ? "write.cancel" : "write.close")),
      copy(pageStub, t("copy.command"), command),
    ),
  ];
}

/** @param {Error} error */
function errorMessage(error) {
  if (error instanceof Conflict) return error.message || t("write.conflict");
  if (error instanceof Failure && RETRY_STATUSES.includes(error.status)) return t("error.other", { text: error.message });
  return explain(error instanceof Failure ? error : new Failure(0, String(error)));
}

/** The difference of two texts, with three equal lines around each change. @param {string} before @param {string} after */
export function difference(before, after) {
  const [old, updated] = [before, after].map(lines);
  const found = changes(old, updated);
  if (!found.length) return h("p", null, t("write.same"));
  const parts = found.map(({ from, to, new_from, new_to }, at) => [
    contextLines(old.slice(at && found[at - 1].to, from), at > 0, true),
    old.slice(from, to).map((text) => line("del", "-", text)),
    updated.slice(new_from, new_to).map((text) => line("ins", "+", text)),
  ]);
  return h("pre", { class: "difference" }, parts, contextLines(old.slice(found[found.length - 1].to), true, false));
}

/** Equal lines: the first ones if a change is before them, the last ones if one comes after them. @param {string[]} texts @param {boolean} isAfter @param {boolean} isBefore */
function contextLines(texts, isAfter, isBefore) {
  const first = isAfter ? Math.min(CONTEXT_LINES, texts.length) : 0;
  const last = isBefore ? Math.max(texts.length - CONTEXT_LINES, first) : texts.length;
  return [
    texts.slice(0, first).map((text) => line("span", " ", text)),
    last > first && h("span", { class: "quiet" }, t("write.equal", { count: last - first }), "\n"),
    texts.slice(last).map((text) => line("span", " ", text)),
  ];
}

/** How many lines a write changes. @param {string} before @param {string} after */
export const changedLines = (before, after) =>
  changes(lines(before), lines(after)).reduce((sum, { from, to, new_from, new_to }) => sum + Math.max(to - from, new_to - new_from), 0);

/** Letters that turn or hide what stands beside them: in a review they are shown by their number. */
const INVISIBLE_CHARACTERS = /[\u200b\u202a-\u202e\u2060\u2066-\u2069\ufeff]/g;

/** @param {string} tag @param {string} sign @param {string} text */
function line(tag, sign, text) {
  const hasNewline = text.endsWith("\n");
  const shown = text.replace(/\r?\n$/, "").replace(
    INVISIBLE_CHARACTERS,
    (letter) => `‹U+${letter.charCodeAt(0).toString(16).toUpperCase()}›`,
  );
  return h(
    tag,
    null,
    `${sign} ${shown}`,
    tag !== "span" && !hasNewline && h("i", { class: "quiet" }, ` ${t("write.no_end")}`),
    "\n",
  );
}

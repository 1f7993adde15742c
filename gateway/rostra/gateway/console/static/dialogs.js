// The console's dialogs. Every write starts with a review dialog, which shows what will change, the equivalent command, and a button that
// confirms the write.

import { explain } from "./app.js";
import { changes, lines } from "./difference.js";
import { h, render } from "./dom.js";
import { copy } from "./parts.js";
import { agent, Failure } from "./server.js";
import { t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */
/** @typedef {import("./dom.js").Child} Child */

/**
 * The contents of a review dialog.
 * - `title` is a confirmation prompt, or names the object.
 * - `changes` shows what will happen. If it has input fields, it is a function, and the fields call `update`.
 * - `action` is the label of the confirm button: a verb and its object.
 * - `confirm` is a text that the user must type first.
 * - `field` is the label of a text input whose value is passed to `command` and `write`.
 * - `write` performs the write. It is absent if this agent cannot do that, and the dialog then only shows the command.
 * - `reload` loads the new state after a `Conflict`. By default, the page's cached responses are reloaded.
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
/** The usual messages for these HTTP statuses promise a retry, but dialogs never retry. */
const RETRY_STATUSES = [429, 503];

/** Thrown by `write` if nothing was written because the object has changed since the user saw it. */
export class Conflict extends Error {}

/**
 * Returns a button that starts a write, or false if the console is read-only. Errors before the review are shown in a dialog.
 *
 * The button appears only once the permissions are loaded. Without its `key`, it would then reuse the DOM element of another button, which
 * the user may be about to press.
 * @param {string} label @param {() => unknown} action @param {Record<string, any>} [props]
 */
export const change = (label, action, props) => !agent.read_only && button(label, action, { key: label, ...props });

/**
 * Returns a button that runs `action`, and shows any error in a dialog.
 * @param {string} label @param {() => unknown} action @param {Record<string, any>} [props]
 */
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
 * Returns an input for the `changes` of a `Plan`. It edits `values[name]`, and is a checkbox if that is a boolean.
 * @param {string} label @param {Record<string, any>} values @param {string} name @param {() => void} update
 */
export function field(label, values, name, update) {
  const isCheckbox = typeof values[name] === "boolean";
  const oninput = (/** @type {any} */ { target }) => ((values[name] = isCheckbox ? target.checked : target.value), update());
  return isCheckbox
    ? h("label", { key: name, class: "option" }, h("input", { type: "checkbox", checked: values[name], oninput }), label)
    : h("label", { key: name, class: "confirm" }, label, h("input", { value: values[name], oninput, autocomplete: "off" }));
}

/** Shows an error message in a dialog. @param {string} message */
export const showError = (message) => show(h("p", { role: "alert" }, message));

/**
 * Shows a dialog whose only button closes it, and resolves when it is closed. Does nothing if a dialog is already open.
 * @param {...Child} children
 */
export async function show(...children) {
  if (document.querySelector("dialog[open]")) return;
  const dialog = document.createElement("dialog");
  render(dialog, children, h("button", { onclick: () => dialog.close() }, t("write.close")));
  document.body.append(dialog);
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  dialog.remove();
}

/**
 * Opens the review dialog, and writes if the user confirms. Resolves to whether the write succeeded. Leaving the page closes the dialog.
 * @param {Page} page @param {Plan} plan @returns {Promise<boolean>}
 */
export function review(page, plan) {
  // Ignore a second click that came while the first one was still loading data.
  if (document.querySelector("dialog")) return Promise.resolve(false);
  const dialog = document.createElement("dialog");
  const state = { typed: "", busy: false, done: false, /** @type {Error | null} */ error: null };
  /** The subset of `Page` that `copy` needs. @type {any} */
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
  // Never focus a button: Enter may still be held down from opening the dialog, and must not confirm the write.
  /** @type {HTMLElement} */ (dialog.querySelector("input") ?? dialog.querySelector("h2")).focus();
  confirmByEnter(dialog);
  page.stopped.signal.addEventListener("abort", () => dialog.close());
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      // The button that opened the dialog is often gone after the write.
      if (state.done) document.querySelector("h1")?.focus();
      resolve(state.done);
    });
  });
}

/**
 * Lets Enter in a field press the confirm button, once the user has done anything else in the dialog. An Enter before that may be a repeat
 * of the one that opened it.
 * @param {HTMLDialogElement} dialog
 */
function confirmByEnter(dialog) {
  let isUsed = false;
  for (const type of ["input", "pointerdown", "focusout"]) dialog.addEventListener(type, () => (isUsed = true));
  dialog.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || event.repeat || event.isComposing || !isUsed || !(event.target instanceof HTMLInputElement)) return;
    event.preventDefault();
    /** @type {HTMLElement | null} */ (dialog.querySelector("#confirm"))?.click();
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
            id: "confirm",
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

/** Shows a diff of two texts, with three lines of context around each change. @param {string} before @param {string} after */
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

/**
 * Shows the context in a run of unchanged lines: its first lines if it follows a change, and its last lines if it precedes one.
 * @param {string[]} texts @param {boolean} isAfter @param {boolean} isBefore
 */
function contextLines(texts, isAfter, isBefore) {
  const first = isAfter ? Math.min(CONTEXT_LINES, texts.length) : 0;
  const last = isBefore ? Math.max(texts.length - CONTEXT_LINES, first) : texts.length;
  return [
    texts.slice(0, first).map((text) => line("span", " ", text)),
    last > first && h("span", { class: "quiet" }, t("write.equal", { count: last - first }), "\n"),
    texts.slice(last).map((text) => line("span", " ", text)),
  ];
}

/** Returns the number of lines that a write changes. @param {string} before @param {string} after */
export const changedLines = (before, after) =>
  changes(lines(before), lines(after)).reduce((sum, { from, to, new_from, new_to }) => sum + Math.max(to - from, new_to - new_from), 0);

/** Characters that are invisible or change the text direction. A diff shows their code points instead. */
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

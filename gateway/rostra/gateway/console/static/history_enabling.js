// The button and dialog that enable KV history for a prefix, as `rostra kv history enable` does.

import { change, field, review } from "./dialogs.js";
import { h } from "./dom.js";
import { quoted } from "./parts.js";
import { mayWrite } from "./permissions.js";
import { agent, write } from "./server.js";
import { keyPath } from "./values.js";
import { addWords, t } from "./words.js";

/** @typedef {import("./app.js").Page} Page */

addWords({
  "enable.begin": ["Enable history …", "启用历史记录……"],
  "enable.title": ["Enable key history?", "保留键的旧版本？"],
  "enable.prefix": ["Key prefix (empty for all keys)", "键的前缀（留空表示所有键）"],
  "enable.keep": ["Versions per key (1 to 1000)", "每个键的版本数（1 到 1000）"],
  "enable.warning": [
    "Anyone who can read a key can read its previous values, even after the key is deleted. Do not enable history for secrets.",
    "旧值与当前值同样可见，删除键之后也是如此。请勿为机密启用历史记录。",
  ],
  "enable.do": ["Enable history", "启用历史记录"],
});

/** @param {Page} page @param {string} prefix The default for the prefix field. */
export const enableButton = (page, prefix) => mayWrite(page, "operator") && change(t("enable.begin"), () => enable(page, prefix));

/** @param {Page} page @param {string} prefix */
async function enable(page, prefix) {
  const { dc } = page.route;
  const form = { prefix, keep: "20" };
  const flag = dc === agent.datacenter ? "" : `-datacenter ${quoted(dc)} `;
  const done = await review(page, {
    title: t("enable.title"),
    changes: (update) => [
      field(t("enable.prefix"), form, "prefix", update),
      field(t("enable.keep"), form, "keep", update),
      h("p", { class: "notice" }, t("enable.warning")),
    ],
    command: () => `rostra kv history enable ${flag}-keep ${quoted(form.keep)} ${quoted(form.prefix)}`,
    action: t("enable.do"),
    write: () => write("PUT", keyPath(form.prefix, dc, { keep: form.keep }).replace("/v1/kv/", "/v1/operator/kv-history/")),
  });
  if (done) page.forget("/v1/kv-history/");
}

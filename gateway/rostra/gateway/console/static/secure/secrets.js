// The Secrets section of the Members page: shows each secret's age and rotation progress, as `rostra rotate status` does. In names,
// "authority" is the certificate authority (CA), and "sealed" means encrypted.

import { h } from "../dom.js";
import { isOver, listed, namesOf, SECRETS } from "../members.js";
import { mark, table } from "../parts.js";
import { to } from "../routes.js";
import { since } from "../times.js";
import { t } from "../words.js";
import { withResponse } from "./sections.js";

/** @typedef {import("../app.js").Page} Page */

const MANAGEMENT_TOKENS = "/v1/acl/tokens?policy=00000000-0000-0000-0000-000000000001";
const TOKENS_POLL_INTERVAL_S = 30;

/** @param {Page} page */
export const secrets = (page) => withResponse(page, "keyring", SECRETS, (status) => view(page, status));

/** Abbreviates a public key to its last characters, which are enough to distinguish keys. @param {string} key */
export const shortKey = (key) => `age1…${key.slice(-8)}`;

/** @param {Page} page @param {any} status */
function view(page, { Dates, GossipKey, Authority, Backups }) {
  const tokens = withResponse(page, "acl", MANAGEMENT_TOKENS, oldestToken, TOKENS_POLL_INTERVAL_S);
  const rows = [
    { name: "gossip-key", age: age(Dates.GossipKey, Dates.First), state: progress("gossip-key", GossipKey) },
    { name: "authority", age: age(Dates.Authority, Dates.First), state: progress("authority", Authority) },
    { name: "backup-key", age: Backups.Key !== "" && age(Dates.BackupKey, Dates.First), state: backupKey(Backups) },
    { name: "token", age: tokens, state: h("a", { href: to("acls/tokens", { q: "global-management" }) }, t("secrets.show_tokens")) },
  ];
  /** @type {import("../parts.js").Column[]} */
  const columns = [
    { title: t("secrets.secret"), class: "tight", cell: ({ name }) => h("b", null, t(`secrets.${name}`)) },
    { title: t("secrets.age"), class: "medium", narrow: "under", named: true, cell: (row) => row.age },
    { title: t("services.state"), narrow: "under", cell: (row) => row.state },
    { title: t("secrets.command"), class: "tight", narrow: "under", cell: ({ name }) => h("code", null, command(name)) },
  ];
  return table(columns, rows, ({ name }) => name, { label: t("secure.secrets") });
}

/** @type {Record<string, string>} */
const FILES = { "backup-key": " secrets/backup.key", token: " -file secrets/admin.env" };

/** @param {string} name */
const command = (name) => `rostra rotate ${name}${FILES[name] ?? ""}`;

/**
 * Shows a secret's age. For a secret that was never rotated this is a lower bound: the initial secrets come from a file or a backup, so
 * they are older than the log.
 * @param {string | null} changed @param {string | null} first
 */
function age(changed, first) {
  if (changed) return since(Date.parse(changed));
  return first ? [t("secrets.at_least"), " ", since(Date.parse(first))] : t("state.unknown");
}

/** @param {any[]} tokens */
function oldestToken(tokens) {
  if (!tokens.length) return t("secrets.no_token");
  const created_ms = tokens.reduce((oldest, { CreateTime }) => Math.min(oldest, Date.parse(CreateTime)), Infinity);
  return [since(created_ms), tokens.length > 1 && t("secrets.oldest", { count: tokens.length })];
}

/**
 * Shows the progress of a rotation. In the last step, nodes may be waiting for the other secret.
 * @param {string} name @param {{Step: number, Steps: number, Waiting: any[]}} change
 */
function progress(name, change) {
  if (isOver(change)) return t("secrets.at_rest");
  const { Step, Steps, Waiting } = change;
  const offline = Waiting.filter((node) => !node.Alive);
  const sentences = [
    t(Step < Steps ? `secrets.${name}_${Step}` : "secrets.no_step"),
    Waiting.length > 0 && t("secrets.waiting", { names: listed(namesOf(Waiting)) }),
    offline.length > 0 && t("member.key_waits", { names: listed(namesOf(offline)) }),
  ];
  return [mark("warning"), " ", sentences.filter(Boolean).join(" ")];
}

/** @param {{Key: string, Servers: any[]}} backups */
function backupKey(backups) {
  const own = backups.Servers.filter((server) => server.OwnKey);
  return [
    backups.Key ? t("secrets.sealed", { key: shortKey(backups.Key) }) : t("secrets.no_key"),
    own.length > 0 && ` ${t("secrets.own_key", { names: listed(namesOf(own)) })}`,
  ];
}

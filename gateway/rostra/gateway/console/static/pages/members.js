// The Members page: shows the admitted nodes, invitations, secrets and backups of a secure cluster.

import "../secure/words.js";
import { h } from "../dom.js";
import { backups } from "../secure/backups.js";
import { invitations } from "../secure/invitations.js";
import { machines } from "../secure/machines.js";
import { secrets } from "../secure/secrets.js";
import { agent } from "../server.js";
import { t } from "../words.js";

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("nav.members"),
  view(page) {
    if (!agent.secure_cluster || page.route.dc !== agent.datacenter) return h("p", { class: "empty" }, t("secure.not"));
    return Object.entries({ machines, invitations, secrets, backups }).map(([name, view]) =>
      h("section", { key: name, class: "secure" }, name !== "machines" && h("h2", null, t(`secure.${name}`)), view(page))
    );
  },
};

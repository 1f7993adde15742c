// The OIDC callback page: completes a login after the identity provider redirects the browser here.

import { h } from "../dom.js";
import { loginChoices } from "../gate.js";
import { finishLogin } from "../login.js";
import { t } from "../words.js";

/** @type {import("../app.js").PageModule} */
export default {
  title: () => t("login.title"),
  view(page) {
    const { response } = page.load("login", {
      by: () => {
        // The code must not stay in the address bar, the history or a bookmark.
        history.replaceState(null, "", location.pathname);
        return finishLogin(page.route.query);
      },
    });
    return response ? loginChoices(page, response) : h("p", null, t("live.loading"));
  },
};

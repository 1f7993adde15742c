// Shows status results (the server's `verdicts`) as a table: the state of each subject, with details and advice.

import { h } from "./dom.js";
import { badge, subjectOf, table } from "./parts.js";
import { t } from "./words.js";

/** @type {import("./parts.js").Column[]} */
const VERDICTS = [
  { title: t("services.state"), class: "tight", cell: (row) => badge(row.state) },
  { title: t("now.what"), class: "name", cell: subjectOf },
  {
    title: t("status.details"),
    class: "sentences",
    narrow: "under",
    cell: ({ text, advice }) => [text, advice && h("p", null, h("b", null, t("status.advice")), " ", advice)],
  },
];

/** @param {any[]} verdicts @param {string} label */
export const verdictTable = (verdicts, label) => table(VERDICTS, verdicts, (row) => row.subject, { label });

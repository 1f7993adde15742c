"""The deliberate breaks since the last release. Each is a comment in the row of the upgrade notes that has its upgrade step:

    | Scripts that call `kv get -keys` | Before | Use `-names` <!-- breaks command: kv get -keys --> |

Only the section about the last release counts, so the list is empty again after each release.
"""

import re

from ..deploy.previous import LAST, ROOT

NOTES = ROOT / "docs/reference/upgrade-notes.md"
KINDS = ("command", "setting", "variable", "route", "response", "label", "contract", "rpc", "metric", "python", "guide")
"""Each kind belongs to one test, which can therefore tell that a listed break does not happen."""
COMMENT = re.compile(r"<!--\s*breaks?\b(.*?)-->")


def listed(kind):
    """Returns the text of each break of this kind."""
    assert kind in KINDS
    return [text for its_kind, text in parse(NOTES.read_text(), LAST) if its_kind == kind]


def parse(notes, version):
    """Yields the kind and the text of each break since ``version``. Raises ``ValueError`` for one that is malformed."""
    minor = re.escape(version.rpartition(".")[0])
    section = "".join(re.findall(rf"(?ms)^## From {minor}\b.*?(?=^## |\Z)", notes))
    for line in section.splitlines():
        for comment in COMMENT.findall(line):
            kind, _, text = map(str.strip, comment.partition(":"))
            if kind not in KINDS or not text:
                raise ValueError(f"expected <!-- breaks KIND: TEXT -->, with one of {', '.join(KINDS)}: {line}")
            if kind == "guide" and not re.match(r".+ =>", text):
                raise ValueError(f"expected <!-- breaks guide: OLD TEXT => NEW TEXT -->: {line}")
            if not re.fullmatch(r"\|.*\|[^|]*\w[^|]*\|", COMMENT.sub("", line)):
                raise ValueError(f"a break belongs in a table row whose last cell has the upgrade step: {line}")
            yield kind, text


def covers(text, fact):
    """Whether the fact starts with the whole names of a break's text, in which ``*`` stands for anything."""
    return bool(re.match(".*".join(map(re.escape, text.split("*"))) + r"(?![\w/-])", fact))

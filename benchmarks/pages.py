"""The samples of a run, and the pages that are made from them: all rows with plots, and the five rows of README.md."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec
import plots
from rows import Row
from targets import GUARDED, OPEN, TARGETS

FOLDER: Final = "docs/benchmarks/"
SAMPLES: Final = f"{FOLDER}fleet.json"
PLOTS: Final = {OPEN: "open.svg", GUARDED: "guarded.svg"}
MARKED: Final = re.compile(r"(<!-- benchmarks -->\n).*?(<!-- end of benchmarks -->)", re.DOTALL)
MISSING: Final = "not measured"
TITLES: Final = {
    "the mix, warm": "processor time for a request, in a mix of DNS, health, keys and watches, for known names",
    "DNS of 3,000 services, cold": "time for 1,000 DNS questions, for names that were never asked before",
    "DNS of 3,000 services, warm": "time for 1,000 DNS questions, for names that were asked before",
    "client agent: memory": "memory of a client agent",
    "a lone write": "processor time for a write that comes alone",
    "a lone read": "processor time for a read that comes alone",
    "client agent: processor time at rest": "processor time of a client agent at rest",
    "client agent: processor time until its first answer": "processor time to start a client agent",
    "the command `members`": "time for the command `members`",
    "the command `kv get`": "time for the command `kv get`",
    "keys, cold": "time for 1,000 first reads of keys",
    "keys, warm": "time for 1,000 repeated reads of keys",
    "lists, cold": "time for 1,000 first lists of ten keys",
    "lists, warm": "time for 1,000 repeated lists of ten keys",
    "keys on new connections, cold": "time for 1,000 first reads of keys, each on a new connection",
    "keys on new connections, warm": "time for 1,000 repeated reads of keys, each on a new connection",
    "puts, cold": "time for 1,000 writes of different keys",
    "puts, warm": "time for 1,000 writes of keys in use",
    "status": "time for 1,000 questions for the leader's address",
    "DNS of a popular service": "time for 1,000 DNS questions for one service",
    "health of 500 changing instances": "time for 1,000 health reads of 500 changing instances",
}
"""What README.md calls each row that has a target. It shows the first four, or the fifth in place of one that is the worst."""


class Report(msgspec.Struct):
    """All of a run. ``about`` is the machine and the versions. ``rows`` are by setting. ``problems`` say why rows are missing."""

    about: dict[str, str]
    rows: dict[str, list[Row]] = msgspec.field(default_factory=lambda: {setting: [] for setting in TARGETS})
    problems: dict[str, str] = msgspec.field(default_factory=dict)

    def find(self, setting: str, name: str) -> Row | None:
        """None also if the row has no ratio."""
        return next((row for row in self.rows[setting] if row.name == name and row.ratio), None)

    def add(self, setting: str, row: Row) -> None:
        """Replaces an earlier row of that name in its place."""
        self.rows[setting] = list({each.name: each for each in (*self.rows[setting], row)}.values())
        self.problems.pop(f"{row.name}, {setting}", None)

    def targets(self) -> list[tuple[str, str, Row | None]]:
        """The setting, the name and the row of each target."""
        return [(setting, name, self.find(setting, name)) for setting, names in TARGETS.items() for name in names]


def read(root: Path) -> Report:
    return msgspec.json.decode((root / SAMPLES).read_bytes(), type=Report)


def files(report: Report, root: Path) -> dict[str, str]:
    """Returns the text of each published file by its path. Text outside of the markers is taken from the pages in ``root``."""
    made = {SAMPLES: re.sub(r'(?=\{"name":)', "\n", msgspec.json.encode(report).decode()) + "\n"}
    made |= {FOLDER + name: plots.ratios(setting.capitalize(), report.rows[setting]) for setting, name in PLOTS.items()}
    for name, text in (("README.md", headlines(report)), (f"{FOLDER}README.md", results(report))):
        before = (root / name).read_text()
        if not (found := MARKED.search(before)):
            raise SystemExit(f"{name} has no markers for the figures")
        made[name] = f"{before[: found.end(1)]}\n{text}\n{before[found.start(2) :]}"
    return made


def summary(report: Report) -> str:
    rows = [row for _, _, row in report.targets()]
    missing = sum(row is None for row in rows)
    reached = sum(row is not None and row.is_reached is True for row in rows)
    return f"{reached} of {len(rows)} targets are reached" + (f", and {missing} were {MISSING}." if missing else ".")


def results(report: Report) -> str:
    """All rows. One that has a target is listed even if it was not measured."""
    parts = [summary(report) + "\n", _table(("", ""), list(report.about.items()))]
    parts += [f"A run failed: {what}.\n" for what in report.problems]
    for setting, rows in report.rows.items():
        lines = [_cells(row) for row in rows if row.ratio]
        lines += [[name, MISSING, "", "", "", ""] for name in TARGETS[setting] if report.find(setting, name) is None]
        parts += [f"## {setting.capitalize()}\n", f"![Ratios {setting}]({PLOTS[setting]})\n"]
        parts.append(_table(("", "rostra", "Consul", "rostra ÷ Consul", "target", "reached"), lines))
    return "\n".join(parts)


def _cells(row: Row) -> list[str]:
    assert row.peer_value
    *figures, ratio = _compared(row.value, row.peer_value, row.unit)
    target = "" if row.wanted is None else f"{'≥' if row.more_is_better else '≤'} {row.wanted:g}"
    verdict = {True: "yes", False: "no", None: ""}[row.is_reached]
    return [row.name, *figures, f"**{ratio}**" if plots.advantage(row) < 1 else ratio, target, verdict]


def headlines(report: Report) -> str:
    """The table of README.md. Every row is a cost, so less is always better. The last is the worst of all rows that have a target."""
    measured = [(plots.advantage(row), setting, name) for setting, name, row in report.targets() if row]
    worst = min(measured)[1:] if measured else None
    lines = [[TITLES[name], *_as_cost(report.find(OPEN, name))] for name in TITLES if (OPEN, name) != worst][:4]
    if worst:
        setting, name = worst
        title = TITLES[name] if setting == OPEN else f"{TITLES[name]}, {setting}"
        lines.append([f"where rostra loses most: {title}", *_as_cost(report.find(setting, name))])
    about = report.about
    where = f"rostra {about['rostra']} on {about['machine']}; Python {about['Python']}. " if about else ""
    table = _table(("less is better", "rostra", "Consul", "rostra ÷ Consul"), lines)
    return f"{table}\n{where}[All figures]({FOLDER}README.md), also with access control.\n"


def _as_cost(row: Row | None) -> list[str]:
    """A rate becomes the time for 1,000 requests."""
    if row is None or not row.peer_value:
        return [MISSING, "", ""]
    if row.more_is_better:
        return _compared(1e6 / row.value, 1e6 / row.peer_value, "ms")
    return _compared(row.value, row.peer_value, row.unit)


def _compared(ours: float, peers: float, unit: str) -> list[str]:
    """Both with three digits, and the quotient of what is shown."""
    ours, peers = float(f"{ours:.3g}"), float(f"{peers:.3g}")
    ratio = ours / peers
    return [f"{ours:,g} {unit}", f"{peers:,g} {unit}", f"{ratio:.2f}" if ratio < 10 else f"{ratio:.1f}"]


def _table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    return "".join(f"| {' | '.join(line)} |\n" for line in (heads, ["---"] * len(heads), *rows)) if rows else ""

"""The samples of the runs, and the pages that are made from them: all rows with plots, and the table of README.md."""

from __future__ import annotations

import math
import re
import statistics
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import lost_leader_page
import msgspec
import plots
from rows import Row
from targets import GUARDED, LARGE, LIMITS, OPEN, TARGETS

FOLDER: Final = "docs/benchmarks/"
SAMPLES: Final = f"{FOLDER}samples.json"
PLOTS: Final = {OPEN: "open.svg", GUARDED: "guarded.svg", LARGE: "large.svg"}
MARKED: Final = re.compile(r"(<!-- benchmarks -->\n).*?(<!-- end of benchmarks -->)", re.DOTALL)
MISSING: Final = "not measured"
HEADLINES: Final = {
    "DNS, a known name": (OPEN, "DNS of 3,000 services, warm"),
    "DNS, a new name": (OPEN, "DNS of 3,000 services, cold"),
    "read a key": (OPEN, "keys, warm"),
    "write a key": (OPEN, "puts, warm"),
    "processor time of a lone read": (OPEN, "a lone read"),
    "processor time of a key, with gzip": (OPEN, "a key at a server, with gzip"),
    "processor time of a first read of health": (OPEN, "a first read of health through a client"),
    "processor time of a first list of all checks": (OPEN, "a first read of the list of checks at a server"),
    "processor time of a lone write": (OPEN, "a lone write after a pause"),
    "processor time of popular DNS, with Consul's cache": (OPEN, "popular DNS through a client, `use_cache`"),
    "median latency at 200 requests a second": (OPEN, "200 requests a second: median latency"),
    "p99 latency at 200 requests a second": (OPEN, "200 requests a second: p99 latency"),
    "from a failed check to DNS": (OPEN, "from a failed check to DNS"),
    "until 1,000 watchers have a change, with Consul's cache": (OPEN, "1,000 watchers, `?cached`: until the last has the change"),
    "anonymous memory of a client agent": (OPEN, "client agent: anonymous memory"),
    "anonymous memory of a large server": (LARGE, "memory after the start"),
}
"""The rows of README.md: the part and the name of each, by its title."""
KINDS: Final = {
    "repeated DNS and health reads": r"^(DNS|health).*(warm|popular|second|changing)|^popular|^repeated",
    "keys": r"^keys|^lists, |^a key |^a folder |^a lone read",
    "writes": r"^puts|write",
    "new names": r"^a (lone )?first (DNS|read of health)|^(DNS|health).*cold",
    "long lists": r"read of the list|^`/v1/",
    "watchers": r"watchers",
}
"""What the sentence of README.md judges, and a pattern for the rows of each."""


class Part(msgspec.Struct):
    """What one run found. ``about`` is the machine and the versions. ``problems`` has the error of each row or step that failed."""

    about: dict[str, str] = msgspec.field(default_factory=dict)
    rows: list[Row] = msgspec.field(default_factory=list)
    problems: dict[str, str] = msgspec.field(default_factory=dict)

    def find(self, name: str) -> Row | None:
        return next((row for row in self.rows if row.name == name), None)

    def add(self, row: Row) -> None:
        """Replaces an earlier row of that name in its place."""
        self.rows = list({each.name: each for each in (*self.rows, row)}.values())


Report = dict[str, Part]
"""Has every part, by its name."""


def read(root: Path) -> Report:
    return msgspec.json.decode((root / SAMPLES).read_bytes(), type=Report)


def files(report: Report, root: Path) -> dict[str, str]:
    """Returns the text of each published file by its path. Text outside of the markers is taken from the pages in ``root``."""
    made = {SAMPLES: re.sub(r'(?=\{"name":)', "\n", msgspec.json.encode(report).decode()) + "\n"}
    made |= {FOLDER + file: plots.ratios(name.capitalize(), report[name].rows) for name, file in PLOTS.items()}
    patroni = lost_leader_page.read(root)
    texts = {
        "README.md": headlines(report, [lost_leader_page.headline(patroni)]),
        f"{FOLDER}README.md": results(report),
        lost_leader_page.PAGE: _patroni(patroni),
    }
    for name, text in texts.items():
        before = (root / name).read_text()
        if not (found := MARKED.search(before)):
            raise SystemExit(f"{name} has no markers for the figures")
        made[name] = f"{before[: found.end(1)]}\n{text}\n{before[found.start(2) :]}"
    return made


def _patroni(found: lost_leader_page.Results) -> str:
    trials = _table(("the leader is", *lost_leader_page.CONTENDERS), lost_leader_page.lines(found))
    return f"{trials}\n{_table(('the run', ''), list(found.about.items()))}"


def with_target(part: str, row: Row) -> Row:
    return msgspec.structs.replace(row, wanted=TARGETS[part].get(row.name), limit=LIMITS[part].get(row.name))


def summary(report: Report) -> str:
    rows = [part.find(target) for name, part in report.items() for target in _targets(name)]
    missing = sum(row is None for row in rows)
    reached = sum(row is not None and row.is_reached is True for row in rows)
    return f"{reached} of {len(rows)} targets are reached" + (f", and {missing} were {MISSING}." if missing else ".")


def _targets(part: str) -> list[str]:
    return [*TARGETS[part], *LIMITS[part]]


def results(report: Report) -> str:
    """All rows. One that has a target is listed even if it was not measured."""
    texts = [summary(report) + "\n"]
    for name, part in report.items():
        heads = ["", "rostra", "Consul", "rostra ÷ Consul", "samples", "target", "reached", *(["longest turn"] if name == LARGE else [])]
        lines = [cells(row) for row in part.rows] + [[target, MISSING] for target in _targets(name) if part.find(target) is None]
        texts.append(f"## {name.capitalize()}\n")
        texts += [f"**Failed: {what}** ({error}).\n" for what, error in part.problems.items()]
        texts += [f"![Ratios: {name}]({PLOTS[name]})\n", _table(heads, lines), _table(("the run", ""), list(part.about.items()))]
    return "\n".join(filter(None, texts))


def cells(row: Row) -> list[str]:
    target = ""
    if row.wanted is not None:
        target = f"{'≥' if row.more_is_better else '≤'} {row.wanted:g}"
    elif row.limit is not None:
        target = f"≤ {row.limit:g} {row.unit}"
    verdict = {True: "yes", False: "no", None: ""}[row.is_reached]
    turn = "" if row.turn_ms is None else f"{_number(row.turn_ms)} ms"
    return [row.name, _figure(row.ours, row.unit), _figure(row.peers, row.unit), _ratio(row), str(len(row.ours)), target, verdict, turn]


def headlines(report: Report, further: Sequence[Sequence[str]] = ()) -> str:
    """The sentence and the table of README.md."""
    compared = [row for part in report.values() for row in part.rows if row.ratio]
    won = sum(plots.advantage(row) > 1 for row in compared)
    lines = []
    for title, (part, name) in HEADLINES.items():
        row = report[part].find(name)
        if row is None or row.peer_value is None or row.ratio is None:
            lines.append([title, MISSING])
        else:
            lines.append(
                [title, _figure([row.value], row.unit), _figure([row.peer_value], row.unit), _ratio(row, _digits(row.ratio, row.ratios))]
            )
    about = report[OPEN].about
    version = f"rostra {about['rostra']}" if about else "rostra"
    sentence = f"{version} is {verdict(report)}: it is better than Consul in {won} of [all {len(compared)} rows]({FOLDER}README.md)."
    for name, other in report.items():
        if other.rows and other.about.get("rostra") != about.get("rostra"):
            sentence += f" The part *{name}* is from rostra {other.about.get('rostra')}, on {other.about.get('date', '')[:10]}."
    return f"{sentence}\n\n{_table(('', 'rostra', 'Consul', 'rostra ÷ Consul (range of the pairs)'), [*lines, *further])}"


def verdict(report: Report) -> str:
    """For which kinds of requests rostra wins more than half of the rows. Parts that measured another version do not count."""
    version = report[OPEN].about.get("rostra")
    rows = [row for part in report.values() if part.about.get("rostra") == version for row in part.rows if row.ratio]
    kinds: dict[str, list[str]] = {"faster": [], "slower": []}
    for kind, pattern in KINDS.items():
        if won := [plots.advantage(row) > 1 for row in rows if re.search(pattern, row.name)]:
            kinds["faster" if 2 * sum(won) > len(won) else "slower"].append(kind)
    return "; and ".join(f"mostly {word} for {', '.join(found)}" for word, found in kinds.items() if found) or MISSING


def _figure(samples: Sequence[float], unit: str) -> str:
    """The median, and the range if the samples differ."""
    if not samples:
        return ""
    return f"{_number(statistics.median(samples))} {unit}{_range([_number(min(samples)), _number(max(samples))])}"


def _digits(ratio: float, ratios: Sequence[float]) -> int:
    """Two, unless the rounds differ by a unit of the first digit. A single sample may differ by a third in the next run."""
    spread = max(ratios) - min(ratios) if len(ratios) > 1 else ratio / 3
    return 2 if spread < 10 ** math.floor(math.log10(ratio)) else 1


def _ratio(row: Row, digits: int = 2) -> str:
    if row.ratio is None:
        return ""
    text = _number(row.ratio, digits)
    ends = (min(row.ratios), max(row.ratios)) if row.ratios else (row.ratio, row.ratio)
    spread = _range([_number(end, 2 if end >= 1 else digits) for end in ends])
    return (f"**{text}**" if plots.advantage(row) < 1 else text) + spread


def _range(ends: Sequence[str]) -> str:
    return f" ({ends[0]} to {ends[1]})" if ends[0] != ends[1] else ""


def _number(value: float, digits: int = 3) -> str:
    return f"{float(f'{value:.{digits}g}'):,.10g}"


def _table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Each row is cut or filled to the length of ``heads``."""
    lines = [[*line, *[""] * len(heads)][: len(heads)] for line in (heads, ["---"] * len(heads), *rows)]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines) if rows else ""

"""The samples of the runs, and the pages that are made from them: all rows with plots, and the table of README.md."""

from __future__ import annotations

import re
import statistics
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import lost_leader_page
import msgspec
import plots
from rows import CONSUL, Row
from targets import (
    CONTAINERS,
    CPU_TIME,
    ETCD,
    FOOTPRINT,
    GRPC,
    GUARDED,
    LARGE,
    LATENCY,
    LAYOUTS,
    LIMITS,
    ONE_PROCESS,
    OPEN,
    PAIRED,
    RATE,
    REPLICA,
    SEPARATE,
    TARGETS,
    layout_row,
)

FOLDER: Final = "docs/benchmarks/"
SAMPLES: Final = f"{FOLDER}samples.json"
PLOTS: Final = {OPEN: "open.svg", GUARDED: "guarded.svg", GRPC: "grpc.svg", ETCD: "etcd.svg", LARGE: "large.svg"}
MARKED: Final = re.compile(r"(<!-- benchmarks -->\n).*?(<!-- end of benchmarks -->)", re.DOTALL)
MISSING: Final = "not measured"
HEADLINES: Final = {
    "DNS, repeated names": (OPEN, "DNS, 3,000 services, warm"),
    "DNS, new names": (OPEN, "DNS, 3,000 services, cold"),
    "KV reads over HTTP": (OPEN, "KV reads, warm"),
    "`/v1/catalog/nodes`, one server": (LAYOUTS, layout_row(ONE_PROCESS, "`/v1/catalog/nodes`")),
    "`NAME.node.consul`, one server": (LAYOUTS, layout_row(ONE_PROCESS, "`NAME.node.consul`")),
    "`/v1/catalog/nodes`, one server, separate processes": (LAYOUTS, layout_row(SEPARATE, "`/v1/catalog/nodes`")),
    "`NAME.node.consul`, one server, separate processes": (LAYOUTS, layout_row(SEPARATE, "`NAME.node.consul`")),
    "p99 latency at 200 requests/s": (OPEN, "200 requests/s: p99 latency"),
    "Notifying 400 gRPC watchers (CPU time)": (GRPC, "400 gRPC watchers vs. `?cached`: CPU time"),
    "KV write over gRPC (CPU time)": (ETCD, "gRPC KV writes: CPU time"),
    "Client agent memory (anonymous)": (OPEN, "client agent: anonymous memory"),
    "Server memory (anonymous)": (LARGE, "memory after startup"),
}
"""The rows of README.md: the part and the name of each, by its title."""
KINDS: Final = {
    "repeated service lookups": r"^(DNS|health).*(warm|hot|second|changing)|^repeated health",
    "KV reads": r"^KV (prefix )?read",
    "writes": r"write",
    "first-time DNS lookups of services": r"^first DNS|^DNS.*cold",
    "first-time health queries": r"^first health|^health.*cold",
    "node lookups": r"node lookup",
    "large lists": r"^first list|^`/v1/|^repeated `List",
    "watches": r"watchers",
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
    stored = msgspec.json.decode((root / SAMPLES).read_bytes(), type=Report)
    return {name: stored.get(name, Part()) for name in TARGETS}


def files(report: Report, root: Path) -> dict[str, str]:
    """Returns the text of each published file by its path. Text outside of the markers is taken from the pages in ``root``."""
    made = {SAMPLES: re.sub(r'(?=\{"name":)', "\n", msgspec.json.encode(report).decode()) + "\n"}
    made |= {FOLDER + file: plots.ratios(_heading(name), report[name].rows) for name, file in PLOTS.items()}
    patroni = lost_leader_page.read(root)
    texts = {
        "README.md": headlines(report),
        f"{FOLDER}README.md": results(report),
        lost_leader_page.PAGE: _patroni(patroni),
    }
    for name, text in texts.items():
        before = (root / name).read_text()
        if not (found := MARKED.search(before)):
            raise SystemExit(f"{name} has no markers for the figures")
        made[name] = f"{before[: found.end(1)]}\n{text}\n{before[found.start(2) :]}"
    return made


def _heading(part: str) -> str:
    return part if part.startswith(("gRPC", "p99")) else part[0].upper() + part[1:]


def _patroni(found: lost_leader_page.Results) -> str:
    trials = _table(("Leader failure", *lost_leader_page.CONTENDERS), lost_leader_page.lines(found))
    return f"{trials}\n{_table(('Environment', ''), list(found.about.items()))}"


def with_target(part: str, row: Row) -> Row:
    return msgspec.structs.replace(row, wanted=TARGETS[part].get(row.name), limit=LIMITS[part].get(row.name))


def summary(report: Report) -> str:
    rows = [part.find(target) for name, part in report.items() for target in _targets(name)]
    missing = sum(row is None for row in rows)
    reached = sum(row is not None and row.is_reached is True for row in rows)
    return f"{reached} of {len(rows)} targets are met" + (f", and {missing} were {MISSING}." if missing else ".")


def _targets(part: str) -> list[str]:
    return [*TARGETS[part], *LIMITS[part]]


def results(report: Report) -> str:
    """All rows. One that has a target is listed even if it was not measured."""
    texts = [summary(report) + "\n"]
    for name, part in report.items():
        baselines = {row.peer for row in part.rows if row.peers}
        baseline = next(iter(baselines)) if len(baselines) == 1 else "Baseline"
        heads = ["Benchmark", "rostra", baseline, "Ratio", "Samples", "Target", "Met", *(["Longest stall"] if name == LARGE else [])]
        lines = [cells(row, name_baseline=len(baselines) > 1) for row in part.rows if name != LAYOUTS]
        lines += [[target, MISSING] for target in _targets(name) if part.find(target) is None]
        texts.append(f"## {_heading(name)}\n")
        texts += [f"**Failed: {what}** ({error}).\n" for what, error in part.problems.items()]
        texts += _layout_tables(part) if name == LAYOUTS else [f"![Ratios: {name}]({PLOTS[name]})\n"]
        texts += [_table(heads, lines), _table(("Environment", ""), list(part.about.items()))]
    return "\n".join(filter(None, texts))


def _layout_tables(part: Part) -> list[str]:
    """Returns one table for each measure, with a column for each layout."""
    layouts = (ONE_PROCESS, PAIRED, SEPARATE, CONTAINERS, REPLICA)
    texts = ["Each cell shows the median, followed by its ratio to Consul.\n"]
    for measure in (RATE, CPU_TIME, LATENCY, FOOTPRINT):
        names = dict.fromkeys(row.name.split(": ")[1] for row in part.rows if row.name.endswith(f": {measure} vs. {CONSUL}"))
        lines = [[name, *(_layout_cell(part, layout, name, measure) for layout in layouts)] for name in names]
        texts.append(_table([_heading(each) for each in (measure, *layouts)], lines))
    return texts


def _layout_cell(part: Part, layout: str, name: str, measure: str) -> str:
    consul = part.find(layout_row(layout, name, measure))
    if consul is None:
        return MISSING
    return f"{_figure([consul.value], consul.unit)} ({_median_ratio(consul)})"


def _separate_cost(part: Part) -> list[str]:
    def figure(layout: str, name: str) -> str:
        row = part.find(layout_row(layout, name, FOOTPRINT))
        return "" if row is None else _figure([row.value], row.unit)

    figures = [figure(layout, name) for layout in (SEPARATE, ONE_PROCESS) for name in ("anonymous memory", "CPU time")]
    sentence = "An idle server with separate processes uses {} of memory and {} of CPU time, compared with {} and {} in one process."
    return [sentence.format(*figures)] if all(figures) else []


def cells(row: Row, *, name_baseline: bool = False) -> list[str]:
    target = ""
    if row.wanted is not None:
        target = f"{'≥' if row.more_is_better else '≤'} {row.wanted:g}"
    elif row.limit is not None:
        target = f"≤ {row.limit:g} {row.unit}"
    verdict = {True: "yes", False: "no", None: ""}[row.is_reached]
    turn = "" if row.turn_ms is None else f"{_number(row.turn_ms)} ms"
    baseline = (f"{row.peer}: " if name_baseline and row.peers else "") + _figure(row.peers, row.unit)
    return [row.name, _figure(row.ours, row.unit), baseline, _ratio(row), str(len(row.ours)), target, verdict, turn]


def headlines(report: Report) -> str:
    """The sentence and the table of README.md."""
    lines = []
    for title, (part, name) in HEADLINES.items():
        row = report[part].find(name)
        if row is None or row.peer_value is None or row.ratio is None:
            lines.append([title, MISSING])
        else:
            baseline = f"{row.peer}: {_figure([row.peer_value], row.unit)}"
            lines.append([title, _figure([row.value], row.unit), baseline, _comparison(row)])
    wins = f"{_wins(report, CONSUL)}, and {_wins(report, 'etcd')}"
    sentences = [
        *_separate_cost(report[LAYOUTS]),
        f"Across [all benchmarks]({FOLDER}README.md) except the layouts, {_release(report[OPEN])} wins {wins}.",
    ]
    for name, other in report.items():
        if other.rows and _release(other) != _release(report[OPEN]):
            sentences.append(f"The results under *{_heading(name)}* were measured with {_release(other)}.")
    return "\n".join([_table(("Benchmark", "rostra", "Compared with", "rostra is"), lines), *sentences, "", verdict(report)])


def _judged(report: Report) -> list[Part]:
    """The layouts repeat each request twelve times, and would outweigh the other parts."""
    return [part for name, part in report.items() if name != LAYOUTS]


def _compared_with(system: str, parts: Iterable[Part]) -> list[Row]:
    """Returns the rows whose baseline is ``system`` in any configuration. Some rows compare rostra with itself instead."""
    return [row for part in parts for row in part.rows if row.ratio and row.peer.startswith(system)]


def _wins(report: Report, system: str) -> str:
    rows = _compared_with(system, _judged(report))
    return f"{sum(plots.advantage(row) > 1 for row in rows)} of {len(rows)} comparisons with {system}"


def _release(part: Part) -> str:
    """Returns the name and version of the measured release, without the commit."""
    return f"rostra {part.about.get('rostra', '').partition(' (')[0]}".strip()


def _comparison(row: Row) -> str:
    """Describes the result in words. It is marked as noisy unless the same system won every round."""
    advantage = plots.advantage(row)
    factor = _number(max(advantage, 1 / advantage), 2)
    if factor == "1":
        return "similar"
    better, worse = ("smaller", "larger") if row.unit == "MB" else ("faster", "slower")
    noise = " (noisy)" if row.ratios and min(row.ratios) <= 1 <= max(row.ratios) else ""
    return f"{factor}\N{MULTIPLICATION SIGN} {better if advantage > 1 else worse}{noise}"


def verdict(report: Report) -> str:
    """Lists the request types by whether rostra wins most of their rows. Parts that measured another version do not count."""
    rows = _compared_with(CONSUL, (part for part in _judged(report) if _release(part) == _release(report[OPEN])))
    kinds: dict[str, list[str]] = {"faster": [], "slower": []}
    for kind, pattern in KINDS.items():
        if won := [plots.advantage(row) > 1 for row in rows if re.search(pattern, row.name)]:
            kinds["faster" if 2 * sum(won) > len(won) else "slower"].append(kind)
    return "".join(f"- Usually {word} than Consul: {', '.join(found)}.\n" for word, found in kinds.items() if found)


def _figure(samples: Sequence[float], unit: str) -> str:
    """The median, and the range if the samples differ."""
    if not samples:
        return ""
    return f"{_number(statistics.median(samples))} {unit}{_range([_number(min(samples)), _number(max(samples))])}"


def _ratio(row: Row) -> str:
    if row.ratio is None:
        return ""
    ends = (min(row.ratios), max(row.ratios)) if row.ratios else (row.ratio, row.ratio)
    spread = _range([_number(end, 2) for end in ends])
    return _median_ratio(row) + spread


def _median_ratio(row: Row) -> str:
    if row.ratio is None:
        return MISSING
    text = _number(row.ratio, 2)
    return f"**{text}**" if plots.advantage(row) < 1 else text


def _range(ends: Sequence[str]) -> str:
    return f" ({ends[0]} to {ends[1]})" if ends[0] != ends[1] else ""


def _number(value: float, digits: int = 3) -> str:
    return f"{float(f'{value:.{digits}g}'):,.10g}"


def _table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Each row is cut or filled to the length of ``heads``."""
    lines = [[*line, *[""] * len(heads)][: len(heads)] for line in (heads, ["---"] * len(heads), *rows)]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines) if rows else ""

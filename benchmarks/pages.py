"""The samples of the runs, and the tables that are made from them. The pages show a selection of the rows, and the samples have all."""

import re
import statistics
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import lock_holders_page
import lost_leader_page
import msgspec
import scale_page
import spring_page
from row_names import (
    CONTAINERS,
    ETCD,
    FOOTPRINT,
    GRPC,
    GUARDED,
    LARGE,
    LAYOUTS,
    LONGEST_TURN,
    ONE_PROCESS,
    OPEN,
    PAIRED,
    PARTS,
    RATE,
    REPLICA,
    SEPARATE,
    layout_row,
)
from rows import CONSUL, Row

from tests.interop.locks.scenes import Scene

DIRECTORY: Final = "docs/benchmarks/"
SAMPLES: Final = f"{DIRECTORY}samples.json"
MARKED: Final = re.compile(r"(<!-- benchmarks -->\n).*?(<!-- end of benchmarks -->)", re.DOTALL)
MISSING: Final = "not measured"
HEADLINES: Final = {
    "`/v1/catalog/nodes`": ("`/v1/catalog/nodes`", RATE),
    "`NAME.node.consul`": ("`NAME.node.consul`", RATE),
    "KV reads": ("KV read", RATE),
    "KV writes": ("KV write", RATE),
    "Idle memory": ("anonymous memory", FOOTPRINT),
}
"""The rows of README.md: the name and the measure in the part ``LAYOUTS``, by title."""
HEADLINE_LAYOUTS: Final = {ONE_PROCESS: "One process", CONTAINERS: "Five services"}
"""The columns of README.md: the title of each layout."""
CLUSTER_HEADLINES: Final = {"KV reads": "KV reads, warm", "KV writes": "KV writes, warm"}
"""The rows of README.md for three servers: the name in the part ``GUARDED``, by title."""
SHOWN: Final = {
    GUARDED: (
        "first DNS query, server",
        "DNS, hot service",
        "first health read, server",
        "KV read, server",
        "KV read, via client, sequential",
        "KV writes, warm",
        "mixed workload, cold",
        "mixed workload, warm",
        "server: anonymous memory",
        "client agent: anonymous memory",
        "client agent: startup CPU time",
    ),
    OPEN: ("KV write, via client, sequential", "check failure until DNS update", "1,000 watchers: CPU time", "200 requests/s: p99 latency"),
    GRPC: ("400 gRPC watchers: CPU time", "`UpdateTtl`, same status, via client"),
    ETCD: ("gRPC KV reads: CPU time", "gRPC KV writes: CPU time", "400 gRPC KV watchers: CPU time"),
    LARGE: ("startup CPU time", "memory after startup", "backup: elapsed time", "restore: elapsed time", LONGEST_TURN),
}
"""The rows of the benchmark page, by part."""
SHOWN_FOR_LAYOUTS: Final = {
    "`/v1/catalog/nodes`": RATE,
    "`/v1/catalog/nodes`, beside 200 writes/s": RATE,
    "`NAME.node.consul`": RATE,
    "KV read": RATE,
    "KV write": RATE,
    "KV write, one connection": RATE,
    "health, 1,000 new services, 3 reads each": RATE,
    "CPU time": FOOTPRINT,
    "anonymous memory": FOOTPRINT,
}
"""The rows of the part ``LAYOUTS``, with their measures."""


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


type Report = dict[str, Part]
"""Has every part, by its name."""


def read(root: Path) -> Report:
    stored = msgspec.json.decode((root / SAMPLES).read_bytes(), type=Report)
    return {name: stored.get(name, Part()) for name in PARTS.values()}


def files(report: Report, root: Path) -> dict[str, str]:
    """Returns the text of each published file by its path. Text outside of the markers is taken from the pages in ``root``."""
    made = {SAMPLES: re.sub(r'(?=\{"name":)', "\n", msgspec.json.encode(report).decode()) + "\n"}
    patroni = lost_leader_page.read(root)
    texts = {
        "README.md": headlines(report),
        f"{DIRECTORY}README.md": results(report),
        lost_leader_page.PAGE: _patroni(patroni),
        scale_page.PAGE: _scale(scale_page.read(root)),
        spring_page.PAGE: _spring(spring_page.read(root)),
        lock_holders_page.PAGE: lock_holders(lock_holders_page.read(root), lock_holders_page.SHOWN),
    }
    return made | {name: with_figures(root / name, text) for name, text in texts.items()}


def with_figures(page: Path, text: str) -> str:
    """Returns the page with ``text`` between its markers."""
    before = page.read_text()
    if not (found := MARKED.search(before)):
        raise SystemExit(f"{page} has no markers for the figures")
    return f"{before[: found.end(1)]}\n{text}\n{before[found.start(2) :]}"


def _heading(part: str) -> str:
    return part if part.startswith("gRPC") else part[0].upper() + part[1:]


def measured_with(runs: Iterable[Mapping[str, str]]) -> str:
    """Returns a sentence with the versions and the machine of some runs. The samples have the rest of their environment."""
    known = [about for about in runs if about]
    rostra, python, machine = ("; ".join(dict.fromkeys(about[subject] for about in known)) for subject in ("rostra", "Python", "machine"))
    return f"Measured with rostra {rostra}, on Python {python}. Machine: {machine}.\n" if known else ""


def _patroni(found: lost_leader_page.Results) -> str:
    return f"{_table(('Leader failure', *lost_leader_page.CONTENDERS), lost_leader_page.lines(found))}\n{measured_with([found.about])}"


def _scale(results: Sequence[scale_page.Result]) -> str:
    """Returns a row for each run."""
    lines = [
        [
            each.load,
            each.layout,
            each.verdict,
            *(_figure(each.samples(name), unit) or MISSING for name, unit in scale_page.COLUMNS.values()),
        ]
        for each in sorted(results, key=lambda each: (each.load, scale_page.LAYOUTS.index(each.layout)))
    ]
    return f"{_table(('Load', 'Layout', 'Result', *scale_page.COLUMNS), lines)}\n{measured_with(each.about for each in results)}"


def spring(found: spring_page.Results, measure: str) -> str:
    return _table((measure, *spring_page.SCENES), spring_page.lines(found, measure))


def _spring(found: spring_page.Results) -> str:
    """Returns the failed calls with the newest version."""
    trials = [trial for trial in found.trials if trial.contender.version == spring_page.VERSIONS[0]]
    return f"{spring(spring_page.Results(found.about, trials), spring_page.FAILED_CALLS)}\n{measured_with([found.about])}"


def lock_holders(found: lock_holders_page.Results, scenes: Sequence[Scene]) -> str:
    tables = [f"### {title}\n\n{_table(heads, rows)}" for title, (heads, *rows) in lock_holders_page.tables(found, scenes).items()]
    return "\n".join([*tables, measured_with([found.about])])


def results(report: Report) -> str:
    """Returns the selected rows and all failures of each part."""
    texts = []
    for name in (LAYOUTS, *SHOWN):
        part = report[name]
        texts.append(f"## {_heading(name)}\n")
        texts += [f"**Failed: {what}** ({error}).\n" for what, error in part.problems.items()]
        if not part.rows:
            texts.append(f"This part was {MISSING}.\n")
        else:
            texts.append(_layout_table(part) if name == LAYOUTS else _row_table(part, SHOWN[name]))
    return "\n".join([*texts, measured_with(part.about for part in report.values())])


def _row_table(part: Part, names: Sequence[str]) -> str:
    heads = ["Benchmark", "rostra", statistics.mode(row.peer for row in part.rows), "Ratio"]
    return _table(heads, [cells(row) if (row := part.find(name)) else [name, MISSING] for name in names])


def _layout_table(part: Part) -> str:
    layouts = (ONE_PROCESS, PAIRED, SEPARATE, CONTAINERS, REPLICA)
    lines = [
        [f"{measure}: {name}" if measure == FOOTPRINT else name, *(_layout_cell(part, layout, name, measure) for layout in layouts)]
        for name, measure in SHOWN_FOR_LAYOUTS.items()
    ]
    return _table(["Benchmark", *map(_heading, layouts)], lines)


def _layout_cell(part: Part, layout: str, name: str, measure: str) -> str:
    """Returns the ratio of the rates, or the idle usage with its ratio."""
    row = part.find(layout_row(layout, name, measure))
    if row is None:
        return MISSING
    return _median_ratio(row) if measure == RATE else f"{_figure(row.ours, row.unit)} ({_median_ratio(row)})"


def cells(row: Row) -> list[str]:
    turn = "" if row.turn_ms is None else f"{_number(row.turn_ms)} ms"
    return [row.name, _figure(row.ours, row.unit), _figure(row.peers, row.unit), _ratio(row), str(len(row.ours)), turn]


def headlines(report: Report) -> str:
    """Returns the table of README.md."""
    lines = [
        [title, "1", *(_comparison(report[LAYOUTS].find(layout_row(layout, name, measure))) for layout in HEADLINE_LAYOUTS)]
        for title, (name, measure) in HEADLINES.items()
    ]
    lines += [[title, "3, with TLS and ACLs", _comparison(report[GUARDED].find(name))] for title, name in CLUSTER_HEADLINES.items()]
    return _table(("Benchmark", "Servers", *HEADLINE_LAYOUTS.values()), lines)


def _comparison(row: Row | None) -> str:
    """Returns both sizes, or the ratio of the rates with the quartiles of the rounds."""
    if row is None or row.ratio is None:
        return MISSING
    if row.unit == "MB":
        size = f"{row.value:.0f} MB"
        return f"{f'**{size}**' if row.ratio > 1 else size} ({CONSUL}: {row.peer_value:.0f})"
    if len(row.ratios) < 2:
        return _median_ratio(row)
    low, _, high = statistics.quantiles(row.ratios, method="inclusive")
    return f"{_median_ratio(row)} ({_number(low, 2)}\N{EN DASH}{_number(high, 2)})"


def _figure(samples: Sequence[float], unit: str) -> str:
    return f"{_number(statistics.median(samples))} {unit}" if samples else ""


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
    return f"**{text}**" if (row.ratio < 1 if row.more_is_better else row.ratio > 1) else text


def _range(ends: Sequence[str]) -> str:
    return f" ({ends[0]} to {ends[1]})" if ends[0] != ends[1] else ""


def _number(value: float, digits: int = 3) -> str:
    return f"{float(f'{value:.{digits}g}'):,.10g}"


def _table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Each row is cut or filled to the length of ``heads``."""
    lines = [[*line, *[""] * len(heads)][: len(heads)] for line in (heads, ["---"] * len(heads), *rows)]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines) if rows else ""

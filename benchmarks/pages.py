"""The samples of the runs, and the pages that are made from them: all rows with plots, and the table of README.md."""

import re
import statistics
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import lock_holders_page
import lost_leader_page
import msgspec
import plots
import scale_page
import spring_page
from row_names import (
    CONTAINERS,
    CPU_TIME,
    ETCD,
    FOOTPRINT,
    GRPC,
    GUARDED,
    LARGE,
    LATENCY,
    LAYOUTS,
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

DIRECTORY: Final = "docs/benchmarks/"
SAMPLES: Final = f"{DIRECTORY}samples.json"
PLOTS: Final = {OPEN: "open.svg", GUARDED: "guarded.svg", GRPC: "grpc.svg", ETCD: "etcd.svg", LARGE: "large.svg"}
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
    made |= {DIRECTORY + file: plots.ratios(_heading(name), report[name].rows) for name, file in PLOTS.items()}
    patroni = lost_leader_page.read(root)
    texts = {
        "README.md": headlines(report),
        f"{DIRECTORY}README.md": results(report),
        lost_leader_page.PAGE: _patroni(patroni),
        scale_page.PAGE: _scale(scale_page.read(root)),
        spring_page.PAGE: spring(spring_page.read(root)),
        lock_holders_page.PAGE: lock_holders(lock_holders_page.read(root)),
    }
    return made | {name: with_figures(root / name, text) for name, text in texts.items()}


def with_figures(page: Path, text: str) -> str:
    """Returns the page with ``text`` between its markers."""
    before = page.read_text()
    if not (found := MARKED.search(before)):
        raise SystemExit(f"{page} has no markers for the figures")
    return f"{before[: found.end(1)]}\n{text}\n{before[found.start(2) :]}"


def _heading(part: str) -> str:
    return part if part.startswith(("gRPC", "p99")) else part[0].upper() + part[1:]


def _patroni(found: lost_leader_page.Results) -> str:
    trials = _table(("Leader failure", *lost_leader_page.CONTENDERS), lost_leader_page.lines(found))
    return f"{trials}\nMeasured on {found.about['date']} with rostra {found.about['rostra']} and Consul {found.about['Consul']}.\n"


def _scale(results: Sequence[scale_page.Result]) -> str:
    """Returns a table for each load, with a column for each layout."""
    if not results:
        return f"These benchmarks were {MISSING}.\n"
    texts = []
    for load in dict.fromkeys(each.load for each in results):
        runs = {each.layout: each for each in results if each.load == load}
        columns = [runs.get(layout) for layout in scale_page.LAYOUTS]
        names = dict.fromkeys(row.name for each in runs.values() for row in each.rows)
        lines = [["result", *(each.verdict if each else MISSING for each in columns)]]
        lines += [[name, *(_scale_cell(each, name) for each in columns)] for name in names]
        texts.append(f"### {load}\n\n{_table(('Measurement', *map(_heading, scale_page.LAYOUTS)), lines)}")
    subjects = ("machine", "Python", "rostra")
    environment = [[name, "; ".join(dict.fromkeys(each.about[name] for each in results))] for name in subjects]
    return "\n".join([*texts, "### Environment\n", _table(("Subject", "Value"), environment)])


def _scale_cell(result: scale_page.Result | None, name: str) -> str:
    row = next((row for row in result.rows if row.name == name), None) if result else None
    return _figure(row.ours, row.unit).strip() if row else MISSING


def spring(found: spring_page.Results) -> str:
    """Returns a table for each measure of ``spring_failures.py``, followed by the environment."""
    heads = ("Spring Cloud Consul, system, layout", *spring_page.SCENES)
    tables = [f"### {measure}\n\n{_table(heads, spring_page.lines(found, measure))}" for measure in spring_page.MEASURES]
    return "\n".join([*tables, "### Environment\n", _table(("Subject", "Value"), list(found.about.items()))])


def lock_holders(found: lock_holders_page.Results) -> str:
    """Returns the tables of ``lock_holders.py``, followed by the environment."""
    tables = [f"### {title}\n\n{_table(heads, rows)}" for title, (heads, *rows) in lock_holders_page.tables(found).items()]
    return "\n".join([*tables, "### Environment\n", _table(("Subject", "Value"), list(found.about.items()))])


def results(report: Report) -> str:
    """Returns the rows and failures, followed by the environment."""
    texts = []
    for name, part in report.items():
        texts.append(f"## {_heading(name)}\n")
        texts += [f"**Failed: {what}** ({error}).\n" for what, error in part.problems.items()]
        if not part.rows:
            texts.append(f"This part was {MISSING}.\n")
        elif name == LAYOUTS:
            texts += _layout_tables(part)
        else:
            texts += [f"![Ratios: {name}]({PLOTS[name]})\n", _row_table(name, part)]
    return "\n".join(filter(None, [*texts, "## Environment\n", _environment(report)]))


def _row_table(name: str, part: Part) -> str:
    """The column is named after the usual baseline. A row with another one names it. Single endpoints and methods that have no baseline
    appear only in the samples."""
    baseline = statistics.mode(row.peer for row in part.rows)
    shown = [row for row in part.rows if row.peers or not re.fullmatch("`[^`]+`", row.name)]
    heads = ["Benchmark", "rostra", baseline, "Ratio", "Samples", *(["Longest stall"] if name == LARGE else [])]
    return _table(heads, [cells(row, name_baseline=row.peer != baseline) for row in shown])


def _environment(report: Report) -> str:
    """Returns one table for all parts. A value that differs between them names its parts."""
    parts_by_value: dict[str, dict[str, list[str]]] = {}
    for word, name in PARTS.items():
        for subject, value in report[name].about.items():
            parts_by_value.setdefault(subject, {}).setdefault(value, []).append(f"`{word}`")
    lines = []
    for subject, values in parts_by_value.items():
        labelled = [value if len(values) == 1 else f"{', '.join(words)}: {value}" for value, words in values.items()]
        lines.append([subject, "; ".join(labelled)])
    return _table(("Subject", "Value, by part"), lines)


def _layout_tables(part: Part) -> list[str]:
    """Returns one table for each measure, with a column for each layout."""
    layouts = (ONE_PROCESS, PAIRED, SEPARATE, CONTAINERS, REPLICA)
    texts = ["Each cell shows the median, followed by its ratio to Consul.\n"]
    for measure in (RATE, CPU_TIME, LATENCY, FOOTPRINT):
        units = {row.name.split(": ")[1]: row.unit for row in part.rows if row.name.endswith(f": {measure} vs. {CONSUL}")}
        lines = [[f"{name} ({unit})", *(_layout_cell(part, layout, name, measure) for layout in layouts)] for name, unit in units.items()]
        texts.append(_table([_heading(each) for each in (measure, *layouts)], lines))
    return texts


def _layout_cell(part: Part, layout: str, name: str, measure: str) -> str:
    consul = part.find(layout_row(layout, name, measure))
    if consul is None:
        return MISSING
    return f"{_number(consul.value)} ({_median_ratio(consul)})"


def cells(row: Row, *, name_baseline: bool = False) -> list[str]:
    turn = "" if row.turn_ms is None else f"{_number(row.turn_ms)} ms"
    baseline = (f"{row.peer}: " if name_baseline and row.peers else "") + _figure(row.peers, row.unit)
    return [row.name, _figure(row.ours, row.unit), baseline, _ratio(row), str(len(row.ours)), turn]


def headlines(report: Report) -> str:
    """Returns the table of README.md."""
    lines = [
        [title, *(_comparison(report[LAYOUTS].find(layout_row(layout, name, measure))) for layout in HEADLINE_LAYOUTS)]
        for title, (name, measure) in HEADLINES.items()
    ]
    return _table(("Benchmark", *HEADLINE_LAYOUTS.values()), lines)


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
    return f"**{text}**" if plots.advantage(row) < 1 else text


def _range(ends: Sequence[str]) -> str:
    return f" ({ends[0]} to {ends[1]})" if ends[0] != ends[1] else ""


def _number(value: float, digits: int = 3) -> str:
    return f"{float(f'{value:.{digits}g}'):,.10g}"


def _table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Each row is cut or filled to the length of ``heads``."""
    lines = [[*line, *[""] * len(heads)][: len(heads)] for line in (heads, ["---"] * len(heads), *rows)]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines) if rows else ""

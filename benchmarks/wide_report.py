"""The results of the wide benchmark, and their tables in Markdown."""

import statistics
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace
from wide_cases import Group
from wide_data import Access
from wide_measure import LACKING

MEAN: Final = "geometric mean of routes, DNS names and commands"
MEAN_KINDS: Final = ("http", "dns", "command")
TARGETS: Final = {MEAN: (0.85, 1.3), Group.AGENT: (1.5, 2.0), Group.DNS: (1.5, 2.0), Group.CROSSING: (3.0, 8.0)}
"""The highest ratio to Consul's CPU time that is wanted, in one process and in five."""
GROWTH_NOISE: Final = 2.0
"""A row is listed if its CPU time grows by this factor more than its response."""
ACCESS_WORDS: Final = {Access.OFF: "no ACLs", Access.ON: "ACLs", Access.SECURE: "secure"}


class Cell(Struct, frozen=True, order=True):
    """The conditions of a measurement. ``size`` is the number of nodes."""

    layout: str
    size: int
    access: Access
    mode: str

    @property
    def conditions(self) -> str:
        return f"{self.size} nodes, {ACCESS_WORDS[self.access]}, {self.mode}"

    def __str__(self) -> str:
        return f"{self.layout}, {self.conditions}"


class Result(Struct, frozen=True, omit_defaults=True):
    """One row in one cell, in µs of CPU time for each request."""

    name: str
    kind: str
    cell: Cell
    group: Group | None = None
    ours_us: float | None = None
    consul_us: float | None = None
    response_bytes: int = 0
    error: str = ""
    client_us: float | None = None
    """The Python client's own time, which is not part of ``ours_us``."""

    @property
    def ratio(self) -> float | None:
        return self.ours_us / self.consul_us if self.ours_us and self.consul_us else None


class Rest(Struct, frozen=True):
    """A system with its catalog, before the first row."""

    system: str
    size: int
    access: Access
    memory_mb: float


class Run(Struct):
    about: dict[str, str]
    results: list[Result] = []
    rest: list[Rest] = []

    @property
    def failures(self) -> list[Result]:
        return [result for result in self.results if result.error not in ("", LACKING)]

    @property
    def layouts(self) -> list[str]:
        return list(dict.fromkeys(result.cell.layout for result in self.results))


def text(run: Run, limit: int) -> str:
    """Returns the whole report. ``limit`` is the length of the lists of rows."""
    tables = {
        "Worst gaps: CPU time ÷ Consul's, as the geometric mean of a row's cells": worst_rows(run, limit),
        "Geometric means": means(run),
        "Targets": targets(run),
        f"Rows whose CPU time grows over {GROWTH_NOISE:g} times as much as their response": _growth(run, limit),
        "Costliest rows that Consul lacks": _without_ratio(run, limit),
        "The Python client's own CPU time": _client_times(run, limit),
        "Anonymous memory at rest": _memory({"MB": run}),
        "Not measured": _errors(run),
    }
    return sections(tables)


def comparison(before: Run, after: Run, limit: int) -> str:
    """Compares the cells and rows that have a ratio in both runs."""
    shared = set.intersection(*({(each.name, each.cell) for each in run.results if each.ratio} for run in (before, after)))
    runs = [replace(run, results=[each for each in run.results if (each.name, each.cell) in shared]) for run in (before, after)]
    old, new = (_grouped(run.results, lambda each: (each.name, each.cell.layout)) for run in runs)

    def table(keys: Iterable[tuple[str, str]]) -> str:
        rows = ([f"`{key[0]}`", key[1], _mean_ratio(old[key]), _mean_ratio(new[key])] for key in list(keys)[:limit])
        return _table(["Row", "Layout", "Before", "After"], rows)

    tables = {
        "Worst rows before": table(sorted(old, key=lambda key: -_mean_ratio(old[key]))),
        "Worst rows after": table(sorted(new, key=lambda key: -_mean_ratio(new[key]))),
        "Rows that lost most": table(sorted(new, key=lambda key: _mean_ratio(old[key]) / _mean_ratio(new[key]))),
        "Geometric means before": means(runs[0]),
        "Geometric means after": means(runs[1]),
        "Targets before": targets(runs[0]),
        "Targets after": targets(runs[1]),
        "Anonymous memory at rest": _memory({"MB before": before, "MB after": after}),
    }
    return sections(tables) if shared else "The runs have no row in common.\n"


def worst_rows(run: Run, limit: int) -> str:
    def line(name: str, results: Sequence[Result]) -> list[object]:
        by_layout, worst = _grouped(results, lambda each: each.cell.layout), max(results, key=lambda each: each.ratio or 0)
        ratios = [_mean_ratio(by_layout[layout]) if layout in by_layout else None for layout in run.layouts]
        return [f"`{name}`", *ratios, f"{worst.ours_us:,.0f} ÷ {worst.consul_us:,.0f} µs: {worst.cell}"]

    by_name = _grouped(_with_ratio(run), lambda each: each.name)
    ordered = sorted(by_name.items(), key=lambda item: -_mean_ratio(item[1]))[:limit]
    return _table(["Row", *run.layouts, "Worst cell"], (line(*item) for item in ordered))


def means(run: Run) -> str:
    kinds = {"Routes, names and commands": MEAN_KINDS, "gRPC": ("grpc",), "Python": ("python",)}

    def line(conditions: str, results: Sequence[Result]) -> list[object]:
        return [conditions, *(_by_layout(run, [each for each in results if each.kind in own], _mean_ratio) for own in kinds.values())]

    cells = _grouped(_with_ratio(run), lambda each: each.cell.conditions)
    lines = [line(*item) for item in [*cells.items(), ("all", _with_ratio(run))] if item[1]]
    return _table(["Cell", *(f"{title}: {' / '.join(run.layouts)}" for title in kinds)], lines)


def targets(run: Run) -> str:
    def lines() -> Iterator[list[object]]:
        for title, limits in TARGETS.items():
            results = [each for each in _with_ratio(run) if (each.kind in MEAN_KINDS if title == MEAN else each.group == title)]
            by_layout = _grouped(results, lambda each: each.cell.layout)
            for layout, limit in zip(("one", "five"), limits, strict=True):
                if own := by_layout.get(layout):
                    ratios = {name: _mean_ratio(cells) for name, cells in _grouped(own, lambda each: each.name).items()}
                    worst, above = max(ratios, key=ratios.__getitem__), sum(ratio > limit for ratio in ratios.values())
                    yield [title, layout, limit, _mean_ratio(own), f"{above} of {len(ratios)}", f"{ratios[worst]:.1f} `{worst}`"]

    return _table(["Rows", "Layout", "Target", "Mean", "Rows above", "Worst row"], lines())


def _growth(run: Run, limit: int) -> str:
    """Compares the largest catalog with the smallest. Python rows have no response size, and their HTTP rows stand for them."""
    sizes = [each.cell.size for each in run.results] or [0]
    measured = [each for each in run.results if each.ours_us and each.kind != "python"]
    small = {(each.name, each.cell): each for each in measured if each.cell.size == min(sizes)}
    factors = defaultdict(list)
    for large in measured:
        if large.cell.size == max(sizes) > min(sizes) and (first := small.get((large.name, replace(large.cell, size=min(sizes))))):
            pairs = ((large.ours_us, first.ours_us), (large.response_bytes, first.response_bytes), (large.consul_us, first.consul_us))
            factors[large.name].append([new / old if new and old else 1.0 for new, old in pairs])
    grown = {name: [statistics.geometric_mean(each) for each in zip(*own, strict=True)] for name, own in factors.items()}
    has_consul = {each.name for each in _with_ratio(run)}
    lines = [
        [f"`{name}`", cpu, response, consul if name in has_consul else None]
        for name, (cpu, response, consul) in sorted(grown.items(), key=lambda item: item[1][1] / item[1][0])
        if cpu > GROWTH_NOISE * max(response, 1)
    ]
    return _table(["Row", "CPU time grows by", "Response grows by", "Consul's CPU time grows by"], lines[:limit])


def _without_ratio(run: Run, limit: int) -> str:
    return _costs(run, [each for each in run.results if each.ours_us and not each.ratio], lambda each: each.ours_us, limit)


def _client_times(run: Run, limit: int) -> str:
    return _costs(run, [each for each in run.results if each.client_us], lambda each: each.client_us, limit // 3)


def _costs(run: Run, results: Sequence[Result], cost_us: Callable[[Result], float | None], limit: int) -> str:
    def mean_ms(own: Sequence[Result]) -> float:
        return statistics.geometric_mean(cost_us(each) or 1 for each in own) / 1000

    ordered = sorted(_grouped(results, lambda each: each.name).items(), key=lambda item: -mean_ms(item[1]))[:limit]
    return _table(["Row", f"ms: {' / '.join(run.layouts)}"], ([f"`{name}`", _by_layout(run, own, mean_ms)] for name, own in ordered))


def _memory(runs: dict[str, Run]) -> str:
    by_run = [{(each.system, each.size, ACCESS_WORDS[each.access]): each.memory_mb for each in run.rest} for run in runs.values()]
    return _table(["System", "Nodes", "Access", *runs], ([*key, *(own.get(key) for own in by_run)] for key in by_run[0]))


def _errors(run: Run) -> str:
    failed = _grouped((each for each in run.results if each.error), lambda each: each.name)
    return _table(
        ["Row", "Cells", "First cell", "Reason"], ([f"`{name}`", len(own), own[0].cell, own[0].error] for name, own in failed.items())
    )


def _with_ratio(run: Run) -> list[Result]:
    return [each for each in run.results if each.ratio]


def _mean_ratio(results: Sequence[Result]) -> float:
    return statistics.geometric_mean(each.ratio for each in results if each.ratio)


def _by_layout(run: Run, results: Sequence[Result], figure: Callable[[Sequence[Result]], float]) -> str:
    own = _grouped(results, lambda each: each.cell.layout)
    return " / ".join(_written(figure(own[layout]) if layout in own else None) for layout in run.layouts)


def _grouped[K: Hashable](results: Iterable[Result], key: Callable[[Result], K]) -> dict[K, list[Result]]:
    groups: dict[K, list[Result]] = {}
    for result in results:
        groups.setdefault(key(result), []).append(result)
    return groups


def _written(value: object) -> str:
    if isinstance(value, float):
        return f"{value:.2f}" if value < 10 else f"{value:.1f}"
    return "-" if value is None else str(value).replace("|", "\\|")


def _table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Returns an empty text if there are no rows."""
    lines = [f"| {' | '.join(map(_written, row))} |\n" for row in [head, ["---"] * len(head), *rows]]
    return "".join(lines) if len(lines) > 2 else ""


def sections(tables: dict[str, str]) -> str:
    return "\n".join(f"## {title}\n\n{table}" for title, table in tables.items() if table)

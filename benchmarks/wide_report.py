"""The results of the wide benchmark, and their tables."""

import statistics
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct
from wide_cases import Group
from wide_measure import LACKING


class Cell(Struct, frozen=True, order=True):
    """The conditions of a measurement. ``size`` is the number of nodes."""

    layout: str
    size: int
    acl: bool
    mode: str

    def __str__(self) -> str:
        return f"{self.layout}, {self.size} nodes, {'ACLs' if self.acl else 'no ACLs'}, {self.mode}"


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

    @property
    def ratio(self) -> float | None:
        return self.ours_us / self.consul_us if self.ours_us and self.consul_us else None


class Rest(Struct, frozen=True):
    """A system with its catalog, before the first row."""

    system: str
    size: int
    acl: bool
    memory_mb: float


class Run(Struct):
    about: dict[str, str]
    results: list[Result] = []
    rest: list[Rest] = []

    @property
    def failures(self) -> list[Result]:
        return [result for result in self.results if result.error not in ("", LACKING)]


def text(run: Run, limit: int) -> str:
    lines = []
    for r in sorted(run.results, key=lambda r: -(r.ratio or 0)):
        lines.append(f"{r.ratio or 0:6.2f} {r.ours_us or 0:8.0f} µs {r.consul_us or 0:8.0f} µs  {r.name}  [{r.cell}] {r.error}")
    by = defaultdict(list)
    for r in run.results:
        if r.ratio:
            by[r.cell].append(r.ratio)
    lines += [f"geometric mean {statistics.geometric_mean(v):.2f}  [{c}]" for c, v in sorted(by.items())]
    return "\n".join(lines)

"""The stored results of ``many_agents.py`` and ``many_calls.py``, from which ``pages.py`` makes the tables."""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec
from row_names import CONTAINERS, ONE_PROCESS
from rows import Row

PAGE: Final = "docs/benchmarks/scale.md"
SAMPLES: Final = "docs/benchmarks/scale.json"
LAYOUTS: Final = (ONE_PROCESS, CONTAINERS)
COLUMNS: Final = {
    "Busiest server": (r"(steady|changes/s): busiest server", "%"),
    "Largest server": (r"(steady|changes/s): largest server", "MB"),
    "Served again after": (r"have reconnected|heartbeat confirmed|wake all watchers", "s"),
}
"""What the page shows of a run: a pattern for the name of a row, and its unit."""


class Result(msgspec.Struct, frozen=True):
    """One run. ``load`` and ``layout`` name its row in the page."""

    load: str
    layout: str
    verdict: str
    about: dict[str, str]
    rows: list[Row]

    def samples(self, pattern: str) -> Sequence[float]:
        return next((row.ours for row in self.rows if re.search(pattern, row.name)), ())


def read(root: Path) -> list[Result]:
    return msgspec.json.decode((root / SAMPLES).read_bytes(), type=list[Result])


def store(root: Path, result: Result) -> None:
    """Replaces the earlier run with the same load and layout."""
    results = {(each.load, each.layout): each for each in (*read(root), result)}
    (root / SAMPLES).write_bytes(msgspec.json.encode([*results.values()]).replace(b'{"load"', b'\n{"load"') + b"\n")

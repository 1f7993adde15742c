"""The stored results of ``many_agents.py`` and ``many_calls.py``, from which ``pages.py`` makes the tables."""

from pathlib import Path
from typing import Final

import msgspec
from row_names import CONTAINERS, ONE_PROCESS
from rows import Row

PAGE: Final = "docs/benchmarks/scale.md"
SAMPLES: Final = "docs/benchmarks/scale.json"
LAYOUTS: Final = (ONE_PROCESS, CONTAINERS)


class Result(msgspec.Struct, frozen=True):
    """One run. ``load`` is the heading of its table, and ``layout`` its column."""

    load: str
    layout: str
    verdict: str
    about: dict[str, str]
    rows: list[Row]


def read(root: Path) -> list[Result]:
    return msgspec.json.decode((root / SAMPLES).read_bytes(), type=list[Result])


def store(root: Path, result: Result) -> None:
    """Replaces the earlier run with the same load and layout."""
    results = {(each.load, each.layout): each for each in (*read(root), result)}
    (root / SAMPLES).write_bytes(msgspec.json.encode([*results.values()]).replace(b'{"load"', b'\n{"load"') + b"\n")

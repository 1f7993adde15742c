"""The switch that makes bounded tables small knows them all."""

import re
from pathlib import Path

import pytest

from rostra.catalog.store.deletions import Deletions
from rostra.gateway.reads.resultsets import ResultSets
from tests.support.small_tables import SIZE, TABLES, shrink_tables

ROOT = Path(__file__).parents[2]
FORGETS = re.compile(
    r"(?:if|while) len\(self[\w.]*\) >=? (MAX_\w+|self\._limit)\b.*\n.*(?:\.clear\(|\.pop\w*\(|\._forget_oldest\(|next\(iter\(|del )"
)
"""The usual form of a table that forgets: a comparison of its length, and a removal in the next line."""


@pytest.mark.ci
def test_each_table_that_forgets_is_listed():
    found = set()
    for directory in (ROOT / "services/rostra/catalog", ROOT / "services/rostra/views", ROOT / "gateway/rostra/gateway"):
        for path in directory.rglob("*.py"):
            module = ".".join(path.relative_to(directory.parent).with_suffix("").parts)
            found.update((module, limit) for limit in FORGETS.findall(path.read_text()))
    assert ("views.access.callers", "MAX_TOKENS") in found
    assert not found - {(module, limit) for module, limits in TABLES.items() for limit in (*limits, "self._limit")}


def test_limits_that_are_default_arguments_shrink_too(monkeypatch):
    shrink_tables(monkeypatch)
    deletions, results = Deletions(), ResultSets()
    for number in range(1, 20):
        deletions.note(number, [b"%d" % number])
        results.get(number, bytes)
    assert len(deletions) == len(results) == SIZE

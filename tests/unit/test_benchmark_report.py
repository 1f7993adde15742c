"""What benchmarks found, as rows, and the report that is made of them."""

from __future__ import annotations

import importlib
import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from xml.etree import ElementTree

import msgspec
import pytest

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def benchmarks() -> Iterator[Any]:
    """The modules of the folder, which are scripts and import each other by name."""
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(ROOT / "benchmarks")
        patch.setitem(sys.modules, "fleet", None)  # a package of the simulations has this name too, and gets it back afterwards
        del sys.modules["fleet"]
        names = ("fleet", "fleet_data", "fleet_operations", "machine", "pages", "report", "rows", "targets")
        yield SimpleNamespace(**{name: importlib.import_module(name) for name in names})


@pytest.fixture
def found(benchmarks: Any) -> Any:
    """A report in which rostra is twice as good as Consul in every row that has a target."""
    report = benchmarks.pages.Report(dict.fromkeys(("machine", "rostra", "Consul", "Python"), "of a test"))
    rates = {case.name for case in benchmarks.fleet.CASES if case.rate}
    for setting, targets in benchmarks.targets.TARGETS.items():
        for name, wanted in targets.items():
            ours, unit = (8000.0, "requests/s") if name in rates else (2000.0, "µs")
            report.add(
                setting, benchmarks.rows.Row(name=name, unit=unit, ours=[ours], peers=[4000.0], more_is_better=name in rates, wanted=wanted)
            )
    return report


def table(benchmarks: Any, report: Any) -> list[list[str]]:
    """The cells of the README's table, without its head."""
    return [line[2:-2].split(" | ") for line in benchmarks.pages.headlines(report).splitlines() if line.startswith("|")][2:]


def test_a_ratio_is_the_quotient_of_the_medians(benchmarks: Any) -> None:
    row = benchmarks.rows.Row(name="", unit="", ours=[1.0, 8.0, 9.0], peers=[1.0, 2.0, 9.0])
    assert row.ratio == 4.0
    assert row.is_reached is None
    assert benchmarks.rows.Row(name="", unit="", ours=[1.0]).ratio is None
    assert benchmarks.rows.Row(name="", unit="", ours=[-1.0], peers=[1.0]).ratio is None


@pytest.mark.parametrize(
    ("value", "more_is_better", "wanted", "limit", "reached"),
    [(4.0, True, 2.0, None, True), (3.0, True, 2.0, None, False), (3.0, False, 2.0, None, True), (3.0, False, None, 2.0, False)],
)
def test_what_is_wanted_is_a_least_or_a_most(
    benchmarks: Any, value: float, more_is_better: bool, wanted: float | None, limit: float | None, reached: bool
) -> None:
    row = benchmarks.rows.Row(name="", unit="", ours=[value], peers=[2.0], more_is_better=more_is_better, wanted=wanted, limit=limit)
    assert row.is_reached is reached


def test_rows_are_written_but_for_what_never_ended(benchmarks: Any, tmp_path: Path) -> None:
    row = benchmarks.rows.Row
    whole = row(name="a", unit="s", ours=[1.0], peers=[2.0], peer="etcd", limit=3.0, at=4.0, more_is_better=False)
    benchmarks.rows.write(tmp_path / "rows", [whole, row(name="b", unit="s", ours=[float("inf")])])
    assert msgspec.json.decode((tmp_path / "rows").read_bytes(), type=list[row]) == [whole]


@pytest.mark.parametrize("target", [0, 8, 9, 11, 14, 16, 19, 21])
def test_the_readme_has_five_costs_and_the_last_is_the_worst_target(benchmarks: Any, found: Any, target: int) -> None:
    setting, name, row = found.targets()[target]
    found.add(setting, msgspec.structs.replace(row, ours=[1234.5 if row.more_is_better else 12345.6]))
    found.add(setting, benchmarks.rows.Row(name="without a target", unit="requests/s", ours=[1.0], peers=[100.0]))
    lines = table(benchmarks, found)
    assert len({line[0].removeprefix("where rostra loses most: ") for line in lines}) == len(lines) == 5
    assert lines[-1][0].startswith(f"where rostra loses most: {benchmarks.pages.TITLES[name]}")
    assert lines[-1][0].endswith("with access control") == (setting == benchmarks.targets.GUARDED)
    assert [float(line[3]) > 1 for line in lines] == [False, False, False, False, True]
    for _, *figures, ratio in lines:
        ours, peers = (float(figure.split()[0].replace(",", "")) for figure in figures)
        assert f"{ours / peers:.2f}" == ratio


def test_a_row_that_fails_is_named_and_the_others_are_saved(benchmarks: Any, found: Any, tmp_path: Path) -> None:
    setting = benchmarks.targets.OPEN
    found.rows[setting] = [row for row in found.rows[setting] if row.name != "the mix, warm"]
    run = benchmarks.report.Run(benchmarks.report.parse(["-out", str(tmp_path)]), found, 0.0)
    with run.attempt(f"the mix, warm, {setting}"):
        raise TimeoutError
    assert benchmarks.pages.read(tmp_path) == found
    page = (tmp_path / "docs/benchmarks/README.md").read_text()
    assert "26 of 29 targets are reached, and 1 were not measured." in page
    assert "A run failed: the mix, warm, without access control." in page
    assert "| the mix, warm | not measured |" in page
    assert "| status | 8,000 requests/s | 4,000 requests/s | 2.00 | ≥ 1 | yes |" in page
    assert table(benchmarks, found)[0][1:] == ["not measured", "", ""]
    for name in re.findall(r"\]\((\w+\.svg)\)", page):
        assert ElementTree.parse(tmp_path / "docs/benchmarks" / name).getroot().tag.endswith("svg")
    written, before = ((root / "README.md").read_text() for root in (tmp_path, ROOT))
    assert benchmarks.pages.MARKED.sub("", written) == benchmarks.pages.MARKED.sub("", before)
    assert len(written.splitlines()) <= 120


def test_the_published_figures_are_those_of_the_samples(benchmarks: Any) -> None:
    """``python benchmarks/report.py -render`` writes them again."""
    files = benchmarks.pages.files(benchmarks.pages.read(ROOT), ROOT)
    assert [name for name, text in files.items() if (ROOT / name).read_text() != text] == []


def test_every_target_is_a_row_that_is_measured(benchmarks: Any, found: Any) -> None:
    run = benchmarks.report.Run(benchmarks.report.parse([]), found, 0.0)
    for setting, targets in benchmarks.targets.TARGETS.items():
        names = [name for name, _, _ in run.rows(setting, [], None)]
        assert len(names) == len(set(names))
        assert set(names) >= {*targets, *(case.name for case in benchmarks.fleet.CASES)}


def test_cold_rows_ask_for_no_name_twice_and_for_none_that_was_asked_before(benchmarks: Any) -> None:
    fleet, data = benchmarks.fleet, benchmarks.fleet_data
    side, (services, keys) = fleet.Side(SimpleNamespace(access=False), ["session"]), benchmarks.fleet_operations.watched()
    is_cold = [isinstance(case, fleet.Cold | fleet.EarlyDns) for case in fleet.CASES]
    assert is_cold == sorted(is_cold, reverse=True), "they come first"
    asked = Counter({*map(data.service, [*services, *range(data.SERVICES)]), *map(data.key, [*keys, *range(data.TEAMS)])})
    for case in [case for case in fleet.CASES if isinstance(case, fleet.Cold)] * fleet.ROUNDS:
        for request in case.requests(side):
            text = request[0] if isinstance(request[0], str) else request[0].decode()
            assert "X-Consul-Token" not in text
            names = re.findall(r"service-\d+|team-\d+/app-\d+/(?:key-\d+)?", text)[:1]
            assert names or "/session/renew/" in text or "/check/pass/" in text
            asked.update(names)
    assert max(asked.values()) == 1
    read = Counter(name.rpartition("/")[0] + "/" for name in asked if "/key-" in name)
    assert read.keys() & asked.keys() == set(), "no listed folder has a key that was read"


@pytest.mark.parametrize(
    ("variables", "is_debians", "is_optimised"),
    [
        ({"CONFIG_ARGS": "'--prefix=/opt' '--enable-optimizations'"}, False, True),
        ({"CONFIG_ARGS": "'--enable-optimizations=no'"}, False, False),
        ({"CONFIG_ARGS": "'--enable-shared'", "PY_CORE_CFLAGS": "-O3 -fprofile-use -fprofile-correction"}, False, True),
        ({"CONFIG_ARGS": "'--enable-shared'", "PY_CORE_CFLAGS": "-O3", "PGO_PROF_USE_FLAG": "-fprofile-use"}, False, False),
        ({"CONFIG_ARGS": "'--enable-shared'"}, True, True),
        ({"CONFIG_ARGS": "'--with-pydebug'", "Py_DEBUG": 1}, True, False),
    ],
)
def test_the_build_of_python_is_recognised(benchmarks: Any, variables: dict[str, object], is_debians: bool, is_optimised: bool) -> None:
    assert bool(benchmarks.machine.optimisation_of(variables, is_debians=is_debians)) is is_optimised


@pytest.mark.parametrize(
    ("words", "optimisation", "reason"),
    [([], "", "without profile-guided optimisation"), (["-tiny"], "yes", "cannot be published"), (["-only", "a"], "yes", "differ in")],
)
def test_misleading_figures_are_not_published(
    benchmarks: Any, found: Any, monkeypatch: pytest.MonkeyPatch, words: list[str], optimisation: str, reason: str
) -> None:
    monkeypatch.setattr(benchmarks.machine, "optimisation", lambda: optimisation)
    assert benchmarks.report.first_report(benchmarks.report.parse(words), found.about).about == found.about
    with pytest.raises(SystemExit, match=reason):
        benchmarks.report.first_report(benchmarks.report.parse(["-publish", *words]), found.about)

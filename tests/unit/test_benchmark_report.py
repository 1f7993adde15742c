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
    """A report that has every row with a target, and those of the README. rostra is twice as good as Consul in each."""
    pages, targets = benchmarks.pages, benchmarks.targets
    about = dict.fromkeys(("machine", "rostra", "Consul", "Python"), "of a test")
    report = {part: pages.Part(dict(about)) for part in targets.TARGETS}
    rates = {case.name for case in benchmarks.fleet.CASES if case.rate}
    for part, name in [*((part, name) for part, names in targets.TARGETS.items() for name in names), *pages.HEADLINES.values()]:
        ours, unit = (8000.0, "requests/s") if name in rates else (2000.0, "µs")
        row = benchmarks.rows.Row(name=name, unit=unit, ours=[ours], peers=[4000.0], more_is_better=name in rates)
        report[part].add(pages.with_target(part, row))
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


def test_the_readme_counts_the_rows_that_are_won_and_marks_those_that_are_lost(benchmarks: Any, found: Any) -> None:
    part = found[benchmarks.targets.OPEN]
    part.add(msgspec.structs.replace(part.find("keys, warm"), ours=[1000.0, 3000.0, 2000.0], peers=[4000.0] * 3))
    part.add(benchmarks.rows.cost_row("not compared", "s", [1.0]))
    compared = sum(len(part.rows) for part in found.values()) - 1
    assert f"better than Consul in {compared - 1} of [all {compared} rows]" in benchmarks.pages.headlines(found)
    lines = table(benchmarks, found)
    assert [line for line in lines if "**" in line[3]] == [["read a key", "2,000 requests/s", "4,000 requests/s", "**0.5** (0.2 to 0.8)"]]


def test_a_row_has_the_number_of_its_samples_and_a_range_if_they_differ(benchmarks: Any) -> None:
    row, cells = benchmarks.rows.cost_row, benchmarks.pages.cells
    assert cells(row("a", "µs", [1200.0, 1263.0, 1259.0], [2067.0, 1776.0, 3966.0]))[:5] == [
        "a", "1,260 µs (1,200 to 1,260)", "2,070 µs (1,780 to 3,970)", "0.61 (0.32 to 0.71)", "3",
    ]  # fmt: skip
    assert cells(row("b", "MB", [84.0], [56.0]))[:5] == ["b", "84 MB", "56 MB", "**1.5**", "1"]


def run_of(benchmarks: Any, report: Any, part: str, folder: Path) -> Any:
    return benchmarks.report.Run(benchmarks.report.parse(["-out", str(folder)]), report, part, 0.0)


@pytest.mark.parametrize("name", ["three servers: elections", "three servers: requests that fail", "lists that are not answered"])
def test_one_election_or_failed_request_fails_the_run(benchmarks: Any, found: Any, tmp_path: Path, name: str) -> None:
    run = run_of(benchmarks, found, benchmarks.targets.LARGE, tmp_path)
    run.keep(benchmarks.rows.cost_row(name, "", [0]))
    assert run.failures() == []
    run.keep(benchmarks.rows.cost_row(name, "", [1]))
    assert run.failures() == [name]


def test_the_longest_turn_is_that_of_all_rows(benchmarks: Any, found: Any, tmp_path: Path) -> None:
    run = run_of(benchmarks, found, benchmarks.targets.LARGE, tmp_path)
    for number, turn_ms in enumerate([20.0, 400.0, None, 30.0]):
        run.keep(benchmarks.rows.cost_row(str(number), "ms", [1.0], turn_ms=turn_ms))
    longest = run.part.find(benchmarks.targets.LONGEST_TURN)
    assert (longest.value, longest.is_reached) == (400.0, False)


def test_a_row_that_fails_is_named_and_the_others_are_saved(benchmarks: Any, found: Any, tmp_path: Path) -> None:
    run, name = run_of(benchmarks, found, benchmarks.targets.OPEN, tmp_path), "DNS of 3,000 services, warm"
    run.part.rows.remove(run.part.find(name))
    with run.attempt(name):
        raise TimeoutError
    assert run.failures() == [name]
    assert benchmarks.pages.read(tmp_path) == found
    page = (tmp_path / "docs/benchmarks/README.md").read_text()
    assert "20 of 30 targets are reached, and 8 were not measured." in page
    assert f"**Failed: {name}** (TimeoutError)." in page
    assert f"| {name} | not measured |" in page
    assert "| DNS of 3,000 services, cold | 8,000 requests/s | 4,000 requests/s | 2 | 1 | ≥ 1 | yes |" in page
    assert table(benchmarks, found)[0][1:] == ["not measured", "", ""]
    for name in re.findall(r"\]\((\w+\.svg)\)", page):
        assert ElementTree.parse(tmp_path / "docs/benchmarks" / name).getroot().tag.endswith("svg")
    written, before = ((root / "README.md").read_text() for root in (tmp_path, ROOT))
    assert benchmarks.pages.MARKED.sub("", written) == benchmarks.pages.MARKED.sub("", before)


def test_the_published_figures_are_those_of_the_samples(benchmarks: Any) -> None:
    """``python benchmarks/report.py -render`` writes them again."""
    files = benchmarks.pages.files(benchmarks.pages.read(ROOT), ROOT)
    assert [name for name, text in files.items() if (ROOT / name).read_text() != text] == []


def test_every_target_is_a_row_that_is_measured(benchmarks: Any, found: Any) -> None:
    """tests/process/test_benchmark_large.py checks those of the large size."""
    for part in (benchmarks.targets.OPEN, benchmarks.targets.GUARDED):
        names, targets = [name for name, _, _ in run_of(benchmarks, found, part, Path()).rows([], None)], benchmarks.targets.TARGETS[part]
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
    [
        ([], "", "without profile-guided optimisation"),
        (["-tiny"], "yes", "cannot be published"),
        (["-scale", "0.5"], "yes", "cannot be published"),
        (["-only", "a"], "yes", "differ in"),
    ],
)
def test_misleading_figures_are_not_published(
    benchmarks: Any, found: Any, monkeypatch: pytest.MonkeyPatch, words: list[str], optimisation: str, reason: str
) -> None:
    monkeypatch.setattr(benchmarks.machine, "optimisation", lambda: optimisation)
    about = found[benchmarks.targets.OPEN].about
    assert benchmarks.report.first_report(benchmarks.report.parse(words), about).keys() == found.keys()
    with pytest.raises(SystemExit, match=reason):
        benchmarks.report.first_report(benchmarks.report.parse(["-publish", *words]), about)


def test_demotions_are_counted_by_fault_and_contender(benchmarks):
    page = benchmarks.pages.lost_leader_page
    trials = [page.Trial(contender, fault, is_demoted=False, outage_s=0) for contender in page.CONTENDERS for fault in page.FAULTS]
    results = page.Results({}, [*trials, page.Trial(page.OURS, page.FROZEN, is_demoted=True, outage_s=7)])
    assert page.lines(results)[:2] == [["killed", "0 of 1", "0 of 1", "0 of 1"], ["frozen", "1 of 2 (7 s)", "0 of 1", "0 of 1"]]
    assert page.headline(results)[1:] == ["1 of 4", "0 of 3; tuned, 0 of 3"]


@pytest.mark.parametrize(("ours", "shown"), [([75, 76, 77], "**0.76**"), ([64, 76, 79], "**0.8**"), ([42], "**0.4**"), ([153], "1.5")])
def test_a_ratio_of_the_readme_has_the_digits_that_its_samples_bear(benchmarks, found, ours, shown):
    part = found[benchmarks.targets.OPEN]
    part.add(msgspec.structs.replace(part.find("keys, warm"), ours=ours, peers=[100] * len(ours)))
    assert table(benchmarks, found)[2][3].split()[0] == shown


def test_the_verdict_of_the_readme_follows_from_the_published_samples(benchmarks):
    rows = [row for part in benchmarks.pages.read(ROOT).values() for row in part.rows if row.ratio]

    def share_won(pattern):
        won = [benchmarks.pages.plots.advantage(row) > 1 for row in rows if re.search(pattern, row.name)]
        return sum(won) / len(won)

    assert share_won("^(DNS|health).*(warm|popular|second|changing)") == 1
    for slower in ("^keys", "^puts|write", "^a first|^(DNS|health).*cold", "^`/v1/"):
        assert share_won(slower) < 0.5, slower

"""What benchmarks found, as rows, and the report that is made of them."""

import asyncio
import gzip
import importlib
import re
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from rostra.consensus.core.timing import MAX_DELAY_S
from tests.interop.locks.contest import Contest, Term
from tests.interop.locks.scenes import Fault, Kind, Place, Scene

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def benchmarks() -> Iterator[Any]:
    """The modules of the directory, which are scripts and import each other by name."""
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(ROOT / "benchmarks")
        patch.setitem(sys.modules, "fleet", None)  # a package of the simulations has this name too, and gets it back afterwards
        del sys.modules["fleet"]
        names = ("fleet", "fleet_data", "fleet_delays", "fleet_lists", "fleet_load", "fleet_operations", "grpc_load")
        names += ("machine", "pages", "report", "rows", "row_names")
        yield SimpleNamespace(**{name: importlib.import_module(name) for name in names})


@pytest.fixture
def found(benchmarks: Any) -> Any:
    """A report with the README's rows. rostra is twice as good as Consul in each."""
    pages, names = benchmarks.pages, benchmarks.row_names
    about = dict.fromkeys(("machine", "rostra", "Consul", "Python"), "of a test")
    report = {part: pages.Part(dict(about)) for part in names.PARTS.values()}
    rows = [(names.LAYOUTS, names.layout_row(layout, *row)) for row in pages.HEADLINES.values() for layout in pages.HEADLINE_LAYOUTS]
    for part, name in [*rows, *((names.GUARDED, name) for name in pages.CLUSTER_HEADLINES.values())]:
        report[part].add(benchmarks.rows.Row(name=name, unit="requests/s", ours=[8000.0], peers=[4000.0]))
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


def test_the_readme_shows_each_layout_in_its_own_column(benchmarks, found):
    names = benchmarks.row_names
    part = found[names.LAYOUTS]
    part.add(msgspec.structs.replace(part.find(names.layout_row(names.ONE_PROCESS, "KV read")), ours=[1000.0]))
    part.rows.remove(part.find(names.layout_row(names.CONTAINERS, "KV read")))
    assert table(benchmarks, found)[2] == ["KV reads", "1", "**0.25**", "not measured"]


def test_the_readme_says_which_cluster_a_row_describes(benchmarks, found):
    part = found[benchmarks.row_names.GUARDED]
    part.add(msgspec.structs.replace(part.find("KV writes, warm"), ours=[2800.0]))
    writes = [line[1:3] for line in table(benchmarks, found) if line[0] == "KV writes"]
    assert writes == [["1", "2"], ["3, with TLS and ACLs", "**0.7**"]]


def test_a_row_has_the_number_of_its_samples_and_a_range_if_they_differ(benchmarks: Any) -> None:
    row, cells = benchmarks.rows.cost_row, benchmarks.pages.cells
    assert cells(row("a", "µs", [1200.0, 1263.0, 1259.0], [2067.0, 1776.0, 3966.0]))[:5] == [
        "a", "1,260 µs", "2,070 µs", "0.61 (0.32 to 0.71)", "3",
    ]  # fmt: skip
    assert cells(row("b", "MB", [84.0], [56.0]))[:5] == ["b", "84 MB", "56 MB", "**1.5**", "1"]


def run_of(benchmarks: Any, report: Any, part: str, directory: Path) -> Any:
    return benchmarks.report.Run(benchmarks.report.parse(["-out", str(directory)]), report, part, 0.0)


@pytest.mark.parametrize("name", ["three servers: elections", "three servers: failed requests", "failed list requests"])
def test_one_election_or_failed_request_fails_the_run(benchmarks: Any, found: Any, tmp_path: Path, name: str) -> None:
    run = run_of(benchmarks, found, benchmarks.row_names.LARGE, tmp_path)
    run.keep(benchmarks.rows.cost_row(name, "", [0]))
    assert run.failures() == []
    run.keep(benchmarks.rows.cost_row(name, "", [1]))
    assert run.failures() == [name]


def test_the_longest_turn_is_that_of_all_rows(benchmarks: Any, found: Any, tmp_path: Path) -> None:
    run = run_of(benchmarks, found, benchmarks.row_names.LARGE, tmp_path)
    for number, turn_ms in enumerate([20.0, 400.0, None, 30.0]):
        run.keep(benchmarks.rows.cost_row(str(number), "ms", [1.0], turn_ms=turn_ms))
    longest = run.part.find(benchmarks.row_names.LONGEST_TURN)
    assert longest.value == 400.0


def test_a_row_that_fails_is_named_and_the_others_are_saved(benchmarks: Any, found: Any, tmp_path: Path) -> None:
    run, name = run_of(benchmarks, found, benchmarks.row_names.GUARDED, tmp_path), "KV writes, warm"
    run.part.rows.remove(run.part.find(name))
    with run.attempt(name):
        raise TimeoutError
    assert run.failures() == [name]
    assert benchmarks.pages.read(tmp_path) == found
    page = (tmp_path / "docs/benchmarks/README.md").read_text()
    assert f"**Failed: {name}** (TimeoutError)." in page
    assert f"| {name} | not measured |" in page
    assert "## Large data set\n\nThis part was not measured." in page
    assert run.part.find("KV reads, warm").ratio == 2
    written, before = ((root / "README.md").read_text() for root in (tmp_path, ROOT))
    assert benchmarks.pages.MARKED.sub("", written) == benchmarks.pages.MARKED.sub("", before)


def test_the_published_figures_are_those_of_the_samples(benchmarks: Any) -> None:
    """``python benchmarks/report.py -render`` writes them again."""
    files = benchmarks.pages.files(benchmarks.pages.read(ROOT), ROOT)
    assert [name for name, text in files.items() if (ROOT / name).read_text() != text] == []


def test_the_published_rows_are_those_that_a_run_measures(benchmarks):
    names, report = benchmarks.row_names, benchmarks.pages.read(ROOT)
    for part in (names.OPEN, names.GUARDED):
        run = run_of(benchmarks, report, part, Path())
        measured = [name for name, _, _ in run.rows([], benchmarks.report.fleet_agent.Clients([], None, 0), None)]
        assert set(measured) >= {*names.GUARDED_ROWS, *(case.name for case in benchmarks.fleet.CASES)}
        assert list(filter(run.is_chosen, measured)) == [row.name for row in run.part.rows]
    assert all(map(report[names.LARGE].find, names.FAILURE_COUNTS))
    assert "not measured" not in benchmarks.pages.headlines(report) + benchmarks.pages.results(report)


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
    about = found[benchmarks.row_names.OPEN].about
    assert benchmarks.report.first_report(benchmarks.report.parse(words), about).keys() == found.keys()
    with pytest.raises(SystemExit, match=reason):
        benchmarks.report.first_report(benchmarks.report.parse(["-publish", *words]), about)


def test_demotions_are_counted_by_fault_and_contender(benchmarks):
    page = benchmarks.pages.lost_leader_page
    trials = [page.Trial(contender, fault, is_demoted=False, outage_s=0) for contender in page.CONTENDERS for fault in page.FAULTS]
    results = page.Results({}, [*trials, page.Trial(page.OURS, page.FROZEN, is_demoted=True, outage_s=7)])
    assert page.lines(results)[:2] == [["killed", "0 of 1", "0 of 1", "0 of 1"], ["frozen", "1 of 2 (7 s)", "0 of 1", "0 of 1"]]


def test_two_holders_are_bold_and_a_missing_scene_is_not_shown_as_safe(benchmarks):
    page = benchmarks.pages.lock_holders_page
    late = Contest(Place.CLIENT, Kind.GO_LOCK, [Term(-5)], [Term(21.2)])
    in_time = Contest(Place.CLIENT, Kind.GO_LOCK_RETRIES, [Term(-5, 13.8)], [Term(21.2)])
    results = page.Results({}, [page.Trial(page.OURS, Scene(Fault.PARTITIONED, Place.CLIENT), [late, in_time])])
    failures, harmless = page.tables(results, page.SCENES).values()
    assert failures[1][:4] == ["Client partitioned", "rostra", "**never / 21**", "14 / 21"]
    assert failures[2] == ["", "Consul", "not measured"]
    assert {row[2] for row in harmless[1:]} == {"not measured"}


@pytest.mark.parametrize(
    ("ours", "unit", "shown"),
    [
        ([10, 290, 300, 310, 900], "requests/s", "3 (2.9\N{EN DASH}3.1)"),
        ([50, 64, 76, 110, 120], "requests/s", "**0.76** (0.64\N{EN DASH}1.1)"),
        ([150], "requests/s", "1.5"),
        ([300], "MB", "**300 MB** (Consul: 100)"),
        ([42], "MB", "42 MB (Consul: 100)"),
    ],
)
def test_the_readme_gives_each_result_with_its_range(benchmarks, found, ours, unit, shown):
    name = benchmarks.row_names.layout_row(benchmarks.row_names.ONE_PROCESS, "KV read")
    row = benchmarks.rows.Row(name=name, unit=unit, ours=ours, peers=[100] * len(ours), more_is_better=unit == "requests/s")
    found[benchmarks.row_names.LAYOUTS].add(row)
    assert table(benchmarks, found)[2][2] == shown


def test_the_page_names_each_version_that_was_measured(benchmarks, found):
    found[benchmarks.row_names.LARGE].about["rostra"] = "older"
    assert "Measured with rostra of a test; older, on Python of a test. Machine: of a test." in benchmarks.pages.results(found)


def test_a_lone_write_is_no_series(benchmarks):
    assert benchmarks.fleet.PAUSE_S > MAX_DELAY_S


def test_no_process_of_rostra_is_asked_for_a_list_twice(benchmarks, monkeypatch):
    lists, asked = benchmarks.fleet_lists, []

    async def note(side, agent, reads):
        asked.append((side.fleet.name, agent.host))
        return 1.0

    async def stay(side):
        pass

    def side(name):
        agents = [SimpleNamespace(host=number) for number in range(4)]
        start = lambda number: nullcontext(SimpleNamespace(host=number))  # noqa: E731
        return benchmarks.fleet.Side(SimpleNamespace(name=name, agents=agents, listener=lambda of_leader: agents[1], start_agent=start))

    monkeypatch.setattr(lists, "_cost_ms", note)
    monkeypatch.setattr(lists, "keep_at_leader", stay)
    monkeypatch.setattr(lists, "wait_for_response", lambda agent: None)
    first = lists.FirstLists([side("rostra"), side("consul")], ExitStack())
    assert asyncio.run(first.at_servers([])) == asyncio.run(first.through_clients([])) == [[1.0] * 3] * 2
    assert [host for name, host in asked if name == "rostra"] == [0, 1, 2, 6, 7, 8]
    assert [host for name, host in asked if name == "consul"] == [1, 1, 1, 3, 3, 3]


@pytest.mark.parametrize(("uses_leader", "settings", "restarts", "failed"), [([True], None, 0, 0), ([False, False, True], None, 2, 0),
                         ([True], {"a": 1}, 1, 0), ([False] * 13, None, 12, 1)])  # fmt: skip
def test_the_client_of_consul_is_restarted_until_it_uses_the_leader(benchmarks, monkeypatch, uses_leader, settings, restarts, failed):
    responses, started = iter(uses_leader), []

    async def look(side):
        return next(responses)

    def restart(further):
        started.append(further)
        side.fleet.client_settings = further

    side = benchmarks.fleet.Side(SimpleNamespace(name="consul", client_settings={}, restart_client=restart))
    monkeypatch.setattr(benchmarks.fleet, "_uses_leader", look)
    asyncio.run(benchmarks.fleet.keep_at_leader(side, settings))
    assert (started, side.rows_at_follower) == ([settings or {}] * restarts, failed)


def test_a_compressed_answer_is_checked_like_a_plain_one(benchmarks):
    request = benchmarks.fleet_operations.with_gzip(lambda traffic: benchmarks.fleet_data.http("GET", "/", b"", b"wanted"))(None)
    assert request.data.startswith(b"GET / HTTP/1.1\r\nAccept-Encoding: gzip\r\nHost:")

    async def ask(*responses):
        connection, loop = benchmarks.fleet_load.Connection(), asyncio.get_running_loop()
        for header, body in responses:
            response = b"HTTP/1.1 200 OK\r\n%sContent-Length: %d\r\n\r\n%s" % (header, len(body), body)
            connection.transport = SimpleNamespace(write=lambda data, response=response: loop.call_soon(connection.data_received, response))
            assert (await connection.ask(request)).body == b"wanted"

    asyncio.run(ask((b"Content-Encoding: gzip\r\n", gzip.compress(b"wanted")), (b"", b"wanted")))
    with pytest.raises(benchmarks.fleet_load.WrongResponse):
        asyncio.run(ask((b"Content-Encoding: gzip\r\n", gzip.compress(b"other"))))


def test_latency_at_a_fixed_rate_includes_the_wait_for_a_connection(benchmarks, monkeypatch):
    delays, clock = benchmarks.fleet_delays, SimpleNamespace(now=0.0)

    async def ask(request):
        clock.now += 1.0

    monkeypatch.setattr(delays, "time", SimpleNamespace(monotonic=lambda: clock.now))
    assert asyncio.run(delays.paced_ms([SimpleNamespace(ask=ask)], "abc", float("inf"))) == [1000, 2000, 3000]
    assert delays.percentile(range(1, 201), 0.99) == 198


def test_each_shown_row_has_the_baseline_that_its_column_names(benchmarks):
    pages = benchmarks.pages
    report = pages.read(ROOT)
    for part, names in pages.SHOWN.items():
        (baseline,) = {row.peer for row in map(report[part].find, names) if row.peers}
        assert f"| Benchmark | rostra | {baseline} | Ratio |\n| --- | --- | --- | --- |\n| {names[0]} |" in pages.results(report)


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_change_completes_only_when_every_watcher_has_received_it(benchmarks, is_lost):
    async def scenario():
        written, received = asyncio.get_running_loop().create_future(), []

        async def write(marker):
            written.set_result(marker.encode())

        async def stream(stale_messages):
            yield b"initial"
            marker = await written
            for _ in range(stale_messages):
                yield b"stale"
                await asyncio.sleep(0)
            if stale_messages and is_lost:
                return
            received.append(stale_messages)
            yield marker
            await asyncio.Event().wait()

        async with benchmarks.grpc_load.watching([stream(0), stream(10)], write) as change:
            await change()
            assert received == [0, 10]

    with pytest.raises(ExceptionGroup) if is_lost else nullcontext() as raised:
        asyncio.run(scenario())
    assert not is_lost or raised.group_contains(benchmarks.fleet_load.WrongResponse)


def test_leftover_work_is_not_mistaken_for_idle_usage(benchmarks, monkeypatch):
    load, shares = benchmarks.grpc_load, iter([0.9, 0.8, 0.6, 0.4, 0.03, 0.02, 0.04])

    async def measure(meter, work):
        work.close()
        return load.Cost(next(shares), 1.0)

    monkeypatch.setattr(load.Meter, "measure", measure)
    assert asyncio.run(load.Meter.calibrate(None)).idle_share == 0.02


def test_a_layout_shows_its_ratio_to_consul(benchmarks, found):
    names, layouts = benchmarks.row_names, benchmarks.report.layouts
    found[names.LAYOUTS].add(layouts._row(names.SEPARATE, "CPU time", names.FOOTPRINT, "ms/s", [[2], [1]]))
    assert "| idle: CPU time | not measured | not measured | 2 ms/s (**2**) | not measured |" in benchmarks.pages.results(found)

"""The wide benchmark has a row or a reason for everything that the product offers, and its report computes what it says."""

import asyncio
import importlib
import inspect
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import get_args
from unittest.mock import MagicMock

import pytest
from google.protobuf import text_format

from rostra.cli.main import COMMANDS, SERVERS
from rostra.client import Client, stream
from rostra.client.locks import Election, Lock
from rostra.dns.core import names
from rostra.gateway.routes import build_table
from rostra.gateway.settings import GatewaySettings


@pytest.fixture(scope="module")
def wide():
    """The modules of the benchmark, which are scripts and import each other by name."""
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
        patch.setitem(sys.modules, "fleet", None)  # a package of the simulations has this name too, and gets it back afterwards
        del sys.modules["fleet"]
        parts = ("cases", "commands", "data", "dns", "grpc", "http", "python", "report")
        yield SimpleNamespace(main=importlib.import_module("wide"), **{part: importlib.import_module(f"wide_{part}") for part in parts})


@pytest.fixture(scope="module")
def values(wide):
    return wide.data.Catalog(10, 1, "").values(0)


def assert_complete(offered, timed, reasons):
    assert set(offered) - set(timed) - set(reasons) == set(), "these need a row, or a reason"
    assert {*timed, *reasons} - set(offered) == set(), "these are gone"
    assert set(timed) & set(reasons) == set(), "these have a row, and need no reason"


def test_every_route_has_a_row_or_a_reason(wide):
    table = build_table(MagicMock(), GatewaySettings())[0]

    def route_of(case):
        method, target = case.request.split()
        route = table.route(method, target.partition("?")[0])
        return f"{method} {route.path}" if route else case.request

    assert_complete([f"{route.method} {route.path}" for route in table.routes], set(map(route_of, wide.http.CASES)), wide.http.REASONS)


def test_every_kind_of_dns_name_has_a_row(wide, values):
    timed = set()
    for case in wide.dns.CASES:
        labels = tuple(wide.cases.fill(case.question, values).encode().split(b"."))
        timed.add("reverse" if names.read_reverse(labels) else type(names.read_form(labels[:-1], "dc1")).__name__)
        timed |= set(map(bytes.decode, labels)) & set(names.KINDS)
    assert_complete([*(form.__name__ for form in get_args(names.Form.__value__)), *names.KINDS, "reverse"], timed, {})


def test_every_grpc_method_has_a_row_or_a_reason(wide):
    assert_complete(wide.grpc.PATHS, [case.method for case in wide.grpc.CASES], wide.grpc.REASONS)


def test_the_grpc_requests_fit_the_contracts(wide):
    for case in wide.grpc.CASES:
        request_type, response_type = wide.grpc.message_types(case.method)
        for text in case.messages:
            text_format.Parse(text, request_type())
        assert not case.has or case.has in response_type.DESCRIPTOR.fields_by_name, case.name


def test_every_call_of_the_python_client_has_a_row_or_a_reason(wide):
    classes = (Client, *Client.__annotations__.values(), Lock, Election, stream.Registration)
    methods = [f"{each.__name__}.{name}" for each in classes for name, member in vars(each).items() if inspect.isfunction(member)]
    offered = [*(name for name in methods if "._" not in name), f"stream.{stream.registered.__name__}"]
    assert_complete(offered, [case.function for case in wide.python.CASES], wide.python.REASONS)


def test_every_command_has_a_row_or_a_reason(wide):
    def command_of(case):
        return max((name for name in COMMANDS if f"{case.line} ".startswith(f"{name} ")), key=len, default=case.line)

    assert_complete([*COMMANDS, *SERVERS], set(map(command_of, wide.commands.CASES)), wide.commands.REASONS)


def test_the_rows_have_different_names(wide):
    assert len({case.name for case in wide.main.CASES}) == len(wide.main.CASES)


@pytest.mark.parametrize(
    ("name", "status", "body"),
    [("GET /v1/catalog/nodes", 403, b"denied"), ("GET /v1/catalog/nodes", 200, b"[]\n"), ("GET /v1/kv/$key", 200, b'[{"Key": "other"}]')],
)
def test_an_error_or_an_empty_list_is_not_timed(wide, values, name, status, body):
    async def exchange(_):
        return wide.cases.Response(status, 0, body)

    call = wide.http.BY_NAME[name].call(SimpleNamespace(token=lambda admin: ""), values, alone=False)
    with pytest.raises(wide.cases.WrongResponse):
        asyncio.run(call(SimpleNamespace(kept=SimpleNamespace(exchange=exchange))))


def run_of(wide, *rows):
    """Each row has a name, a catalog size, both CPU times and the size of the response."""
    report = wide.report
    cells = {size: report.Cell("five", size, wide.data.Access.OFF, "flood") for size in (10, 100)}
    return report.Run({}, [report.Result(name, "http", cells[size], None, *figures) for name, size, *figures in rows])


def test_the_report_has_the_worst_gap_first_and_the_geometric_mean(wide):
    run = run_of(wide, ("good", 10, 50.0, 100.0, 1), ("bad", 10, 800.0, 100.0, 1), ("only ours", 10, 9000.0, None, 1))
    assert [line.split(" | ")[:2] for line in wide.report.worst_rows(run, 5).splitlines()[2:]] == [
        ["| `bad`", "8.00"],
        ["| `good`", "0.50"],
    ]
    assert "| all | 2.00 | - | - |" in wide.report.means(run)
    assert "| five | 1.30 | 2.00 | 1 of 2 | 8.0 `bad` |" in wide.report.targets(run)
    assert "| `only ours` | 9.00 |" in wide.report.text(run, 5)


def test_the_report_lists_only_the_rows_that_outgrow_their_response(wide):
    small = [(name, 10, 10.0, 10.0, 100) for name in ("list", "scan")]
    run = run_of(wide, *small, ("list", 100, 100.0, 10.0, 1000), ("scan", 100, 100.0, 10.0, 100))
    growth = wide.report.text(run, 5).partition("CPU time grows over")[2]
    assert "| `scan` | 10.0 | 1.00 | 1.00 |" in growth
    assert "`list`" not in growth


def test_a_comparison_leaves_out_the_rows_that_one_run_lacks(wide):
    before = run_of(wide, ("old", 10, 800.0, 100.0, 1), ("new", 10, None, 100.0, 0))
    after = run_of(wide, ("old", 10, 400.0, 200.0, 1), ("new", 10, 900.0, 1.0, 1))
    text = wide.report.comparison(before, after, 10)
    assert "| `old` | five | 8.00 | 2.00 |" in text
    assert "`new`" not in text

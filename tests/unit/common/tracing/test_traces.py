"""What is taken from the headers of a stranger, and what a step passes on."""

import logging
import re
import sys
from types import SimpleNamespace

import pytest

from rostra.common.telemetry.logs import TextFormatter
from rostra.common.tracing.export import SDK_FAILED, enabling_variable, exporting
from rostra.common.tracing.steps import SPANS, STEP, Step, start_step
from rostra.common.tracing.traces import accept, bounded, log_fields, parts

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
PARENT = f"00-{TRACE}-00f067aa0ba902b7-01"
BAD_IDS = ["a b", "a\r\nSet-Cookie: x", "a\n", "x" * 129, "ä", "<b>", '"', " ", "\0"]
BAD_PARENTS = [
    *(PARENT.upper(), PARENT[:-1], PARENT + "0", PARENT + "-x", PARENT + "\n", "ff" + PARENT[2:], "0g" + PARENT[2:], f"01{PARENT[2:]}x"),
    *(PARENT.replace(TRACE, "0" * 32), PARENT.replace("00f067aa0ba902b7", "0" * 16), "1"),
]


def test_the_id_is_that_of_the_client_or_of_its_trace() -> None:
    assert parts(accept("deploy-17", PARENT)) == ("deploy-17", PARENT, "")
    assert parts(accept("deploy-17 ", "")) == ("deploy-17", "", "")
    assert parts(accept("", PARENT + "\t")) == (TRACE, PARENT, "")
    assert accept("", "") == ""


def test_a_later_version_of_traceparent_is_read_as_far_as_it_is_known() -> None:
    assert parts(accept("", f"07{PARENT[2:]}-more")) == (TRACE, PARENT, "")


@pytest.mark.parametrize("bad", BAD_IDS)
def test_an_invalid_id_is_replaced(bad: str) -> None:
    assert re.fullmatch("[0-9a-f]{32}", accept(bad, ""))
    assert accept(bad, PARENT) == f"{TRACE} {PARENT}"


@pytest.mark.parametrize("bad", BAD_PARENTS)
def test_an_invalid_traceparent_is_ignored(bad: str) -> None:
    assert (accept("", bad), accept("id", bad), parts(f"id {bad}")) == ("", "id", ("id", "", ""))


def test_an_invalid_trace_of_another_process_is_in_no_line(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, "rostra")
    start_step("catalog", "write", f"<b> {PARENT}").end()
    assert (caplog.records, log_fields("a\nb"), bounded("x" * 698)) == ([], {}, "")
    assert bounded(longest := accept("x" * 128, PARENT, f"a={'1' * 254},b={'2' * 253}")) == longest
    assert len(longest) == 697


def test_a_line_has_the_id_only_until_the_step_ends() -> None:
    record, step = logging.makeLogRecord({"name": "rostra.gossip", "msg": "joined"}), Step(f"id {PARENT}")
    before = STEP.set(step)
    try:
        assert TextFormatter().format(record).endswith(f"joined: x_request_id=id trace_id={TRACE}")
        step.end()
        assert TextFormatter().format(record).endswith("joined")
    finally:
        STEP.reset(before)


def test_the_variables_that_ask_for_spans() -> None:
    endpoint = {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://collector:4318"}
    assert (enabling_variable(endpoint), enabling_variable({"OTEL_TRACES_EXPORTER": "otlp"})) == (
        "OTEL_EXPORTER_OTLP_ENDPOINT",
        "OTEL_TRACES_EXPORTER",
    )
    for environ in ({}, {"OTEL_SERVICE_NAME": "x"}, endpoint | {"OTEL_SDK_DISABLED": "TRUE"}, endpoint | {"OTEL_TRACES_EXPORTER": "none"}):
        assert not enabling_variable(environ)


async def test_without_the_extra_one_line_says_so(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setenv("OTEL_TRACES_EXPORTER", "console")
    monkeypatch.setitem(sys.modules, "opentelemetry.sdk.resources", None)
    monkeypatch.delitem(sys.modules, "rostra.common.tracing.sdk", raising=False)
    with exporting("rostra", "n1"):
        assert SPANS.start is None
    (line,) = caplog.messages
    assert line.startswith("spans are not exported: OTEL_TRACES_EXPORTER needs the extra rostra[otel]")


@pytest.mark.parametrize(("names", "reason"), [({}, "ImportError"), ({"Tracer": lambda: None}, "TypeError")])
async def test_a_changed_sdk_is_neither_a_missing_extra_nor_a_wrong_variable(monkeypatch, caplog, names, reason):
    monkeypatch.setenv("OTEL_TRACES_EXPORTER", "console")
    monkeypatch.setitem(sys.modules, "rostra.common.tracing.sdk", SimpleNamespace(**names))
    with exporting("rostra", "n1"):
        assert SPANS.start is None
    assert [(each.message, each.reason.partition("(")[0]) for each in caplog.records] == [(SDK_FAILED, reason)]


@pytest.mark.parametrize(
    ("state", "kept"),
    [
        ("a=1 2 ,\t,7@b=x:y", "a=1 2,7@b=x:y"),
        ("A=1,b=ä,c=1\r\n,d=,e=1=2,f=1,f=2", "f=1"),
        (",".join(f"k{number}=1" for number in range(40)), ",".join(f"k{number}=1" for number in range(32))),
        (f"a={'1' * 256},b={'2' * 256},c=3", f"a={'1' * 256},c=3"),
        (",".join(f"{key}={'1' * 120}" for key in "abcde"), ",".join(f"{key}={'1' * 120}" for key in "abcd")),
    ],
    ids=["spaces", "invalid", "many", "long members", "long list"],
)
def test_tracestate_keeps_its_valid_members_within_the_limits(state: str, kept: str) -> None:
    assert accept("", PARENT, state) == f"{TRACE} {PARENT} {kept}"
    assert parts(f"id {PARENT} {state}") == ("id", PARENT, kept)
    assert accept("id", "invalid", state) == "id"

"""``rostra changes``: what happened, the newest last."""

import json
import time
from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any

import pytest

from rostra.cli import exits
from rostra.cli.commands import changes
from rostra.cli.commands.changes import format_change, parse_since_ms
from rostra.errors import BadRequest

from .conftest import FakeAgent, Rostra

PATH = "GET /v1/console/changes"
NOW = 1_700_000_000_000
HOUR = 3_600_000


def change(index: int, kind: str = "check", **fields: Any) -> dict[str, Any]:
    usual = {"node": "n1", "service": "web", "id": "http", "before": "passing", "after": "critical", "removed": False}
    return {"index": index, "time_ms": NOW + index, "kind": kind, **usual, "detail": "", "instances": 1, "count": 1, **fields}


def key(**fields: Any) -> dict[str, Any]:
    return change(1, "key", **{"id": "app/x", "node": "", "service": "", "before": "", "after": "", **fields})


def part(*rows: dict[str, Any], index: int = 99, following: int = 0, reaches_ms: int = 0) -> dict[str, Any]:
    return {"index": index, "now_ms": NOW, "reaches_ms": reaches_ms, "rows": list(rows), "next": following, "per_step": []}


def test_the_newest_is_last_and_all_parts_are_read(rostra: Rostra, agent: FakeAgent) -> None:
    parts = {"": part(change(9), change(8), following=8), "8": part(change(7))}
    agent.responses[PATH] = lambda query: parts[query.get("before", [""])[0]]
    outcome = rostra("changes", "-last=10m", "-service=web", "-node=n1", "-kind=check", "-datacenter=dc2", "htt", "-format=json")
    assert [row["index"] for row in json.loads(outcome.out)] == [7, 8, 9]
    asked = {"last": ["600000ms"], "service": ["web"], "node": ["n1"], "kind": ["check"], "dc": ["dc2"], "q": ["htt"], "limit": ["1000"]}
    assert [request.query for request in agent.requests] == [asked, {**asked, "before": ["8"]}]
    assert outcome.err == ""


@pytest.mark.parametrize(("age_ms", "is_shown"), [(1000, True), (2 * HOUR, False)])
def test_a_restore_in_that_time_has_the_first_line(rostra: Rostra, agent: FakeAgent, age_ms: int, is_shown: bool) -> None:
    agent.responses[PATH] = part(change(9)) | {"restore": {"index": 5, "time_ms": NOW - age_ms}}
    assert rostra("changes").out.splitlines()[0].endswith("catalog: restored from a backup") == is_shown
    assert len(json.loads(rostra("changes", "-format=json").out)) == 1


@pytest.mark.parametrize(
    ("fields", "first"),
    [
        ({"hidden": ["key", "node"]}, "Results may be hidden: the token may not read all keys and nodes."),
        ({"known_leader": False}, "Results may be old: the server that answered knows no leader."),
        ({"reaches_ms": NOW - 1000}, "The server remembers only the changes since"),
    ],
)
def test_an_empty_answer_that_is_limited_does_not_say_that_nothing_changed(rostra: Rostra, agent: FakeAgent, fields, first: str) -> None:
    agent.responses[PATH] = part() | fields
    limit, result = rostra("changes").err.splitlines()
    assert limit.startswith(first)
    assert result == "No change is visible in this time."


@pytest.mark.parametrize(
    ("row", "text"),
    [
        (change(1, detail="timeout\nmore"), 'check "http" of web on n1: passing → critical: timeout'),
        (change(1, id="serfHealth", service="", instances=14), 'check "serfHealth" on n1: passing → critical (14 instances)'),
        (change(1, before=""), 'check "http" of web on n1: registered, critical'),
        (change(1, after="", removed=True), 'check "http" of web on n1: removed'),
        (change(1, count=14, id=""), "14 checks of web on n1: passing → critical"),
        (change(1, "service", count=2, id="", service="", before="", after="passing"), "2 instances on n1: registered, passing"),
        (change(1, "node", service="", id="", before="", after="passing", detail="10.0.0.1"), "node n1: registered, passing: 10.0.0.1"),
        (change(1, "node", count=3, node="", service="", id="", removed=True), "3 nodes: removed"),
        (
            change(1, "service", id="w1", before="", after="passing", detail="10.0.0.1:80"),
            "instance w1 of web on n1: registered, passing: 10.0.0.1:80",
        ),
        (change(1, id="_service_maintenance:w1", detail="swap"), "instance w1 of web on n1: maintenance begins: swap"),
        (change(1, id="_node_maintenance", service="", removed=True, instances=3), "node n1: maintenance ends (3 instances)"),
        (key(id="_node_maintenance"), "key _node_maintenance: written"),
        (key(), "key app/x: written"),
        (key(detail="locked"), "key app/x: locked"),
        (key(removed=True), "key app/x: removed"),
        (key(removed=True, count=12, detail="prefix"), '12 keys that begin with "app/x": removed'),
        (key(removed=True, count=2, id=""), "2 keys: removed"),
    ],
)
def test_a_change_is_a_sentence(row: dict[str, Any], text: str) -> None:
    assert format_change(row).partition("  ")[2] == text


@pytest.mark.parametrize(
    ("by", "text"),
    [
        ({"kind": ""}, "critical"),
        ({"kind": "token", "accessor": "a1", "description": "de\x1bploy\nmore"}, 'critical  [by token a1 "de\\u001bploy"]'),
        ({"kind": "agent", "accessor": "a1", "removed": True}, "critical  [by the agent, with token a1 deleted]"),
        ({"kind": "token", "accessor": "a1", "name": "a\x1bda", "removed": True}, 'critical  [by "a\\u001bda", token a1 deleted]'),
        ({"kind": "unknown"}, "critical  [author unknown]"),
    ],
)
def test_a_change_says_by_whom(by: dict[str, Any], text: str) -> None:
    assert format_change(change(1, by={"accessor": "", "name": "", "description": "", "removed": False, **by})).endswith(text)


def test_a_node_comes_before_what_is_registered_with_it(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses[PATH] = part(change(9), change(8, "node"), change(8, "service"))
    rows = json.loads(rostra("changes", "-format=json").out)
    assert [(row["index"], row["kind"]) for row in rows] == [(8, "node"), (8, "service"), (9, "check")]


def test_the_time_has_a_date_if_it_is_not_today() -> None:
    now = time.time()
    assert format_change(change(1, time_ms=round(now * 1000))).startswith(time.strftime("%H:%M:%S  ", time.localtime(now)))
    assert format_change(change(1, time_ms=round(now * 1000) - 48 * HOUR)).startswith(
        time.strftime("%Y-%m-%d %H:%M:%S  ", time.localtime(now - 48 * 3600))
    )


def test_it_says_how_far_back_the_server_remembers(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses[PATH] = part(change(1), reaches_ms=NOW - HOUR + 1)
    assert rostra("changes").err.startswith("The server remembers only the changes since ")
    agent.responses[PATH] = part(change(1), reaches_ms=NOW - HOUR)
    assert rostra("changes").err == ""
    agent.responses[PATH] = part()
    assert (rostra("changes").out, rostra("changes").err) == ("", "Nothing changed in this time.\n")
    assert rostra("changes", "-format=json").out == "[]\n"


def test_since_takes_a_time_of_day_a_date_or_both() -> None:
    now = datetime.now()
    for then in (now - timedelta(minutes=1), now + timedelta(minutes=1)):
        passed = then if then <= now else then - timedelta(days=1)
        assert parse_since_ms(f"{then:%H:%M:%S}") == int(passed.timestamp()) * 1000
    assert parse_since_ms("2026-12-18T14:02:07Z") == 1_797_602_527_000
    assert parse_since_ms("2026-12-18 14:02") == round(datetime(2026, 12, 18, 14, 2).timestamp() * 1000)
    assert parse_since_ms("2026-12-18") == round(datetime(2026, 12, 18).timestamp() * 1000)
    for text in ("yesterday", "25:00", "2026-13-01", "10m"):
        with pytest.raises(BadRequest, match=text):
            parse_since_ms(text)


def test_arguments_that_make_no_sense_ask_nobody(rostra: Rostra, agent: FakeAgent) -> None:
    for arguments in (["-last=1h", "-since=14:00"], ["-last=-1h"], ["-kind=x"], ["-since=x"], ["a", "b"]):
        assert rostra("changes", *arguments).code == exits.FAILED
    assert not agent.requests


def test_follow_goes_on_with_new_changes_and_survives_a_restart(rostra: Rostra, agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    responses: Iterator[object] = iter(
        [
            part(change(3), index=3),
            part(change(3), index=3),
            (500, "No cluster leader"),
            part(change(5), change(4), change(3), index=5),
            part(change(5), index=5),
            part(change(6, detail="last"), change(5), index=6),
        ]
    )
    pauses: list[float] = []

    def sleep(pause_s: float) -> None:
        pauses.append(pause_s)
        if len(pauses) == 7:
            raise KeyboardInterrupt

    monkeypatch.setattr(changes.time, "sleep", sleep)
    agent.responses[PATH] = lambda query: next(responses)
    outcome = rostra("changes", "-follow", "-format=json", "-node=n1")
    assert [json.loads(row)["index"] for row in outcome.out.splitlines()] == [3, 4, 5, 6]
    assert outcome.code == exits.OK
    assert "No cluster leader" in outcome.err
    assert pauses == [1.0, 1.0, 5.0, 1.0, 1.0, 1.0, 1.0]
    assert agent.requests[1].query == {"node": ["n1"], "since": [str(NOW - changes.OVERLAP_MS)], "limit": ["1000"]}

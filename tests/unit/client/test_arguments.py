"""Plain mistakes work, or name the argument."""

import inspect
import math
from annotationlib import Format
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from rostra.client import BadSetting, Check, Client, Instance, Service, stream, sync
from rostra.client import httpx2 as for_httpx2
from rostra.client.httpx import AsyncTransport, Transport

from .blocking_catalog import instance
from .small_agent import SmallAgent, answer

RIGHT = {"Service": Service("a"), "Instance": Instance.from_json(instance("a")), "Status": "passing", "bool": True, "Moment": 1}


async def test_every_public_argument_is_checked(client: Client) -> None:
    parts = client, client.agent, client.catalog, client.health, client.keys, client.sessions, stream.registered(Service("a"))
    methods = [method for part in parts for name, method in inspect.getmembers(part, inspect.ismethod) if not name.startswith("_")]
    assert len(methods) > 25
    for function in (
        Check,
        Service,
        Client,
        sync.Client,
        sync.Client().health.choose,
        stream.registered,
        Transport,
        AsyncTransport,
        for_httpx2.Transport,
        for_httpx2.AsyncTransport,
        *methods,
    ):
        parameters = {
            name: each
            for name, each in inspect.signature(function, annotation_format=Format.STRING).parameters.items()
            if name != "options"
        }
        needed = {name: RIGHT.get(each.annotation, "a") for name, each in parameters.items() if each.default is each.empty}
        for name, each in parameters.items():
            with pytest.raises(BadSetting, match=f"^{name}: expected "):
                await function(**{**needed, name: "false" if each.annotation == "bool" else object()})


@pytest.mark.parametrize(
    ("given", "text"),
    [("10s", "10000ms"), ("1m30.5s", "90500ms"), ("250ms", "250ms"), ("2", "2000ms"), (timedelta(hours=1), "3600000ms"), (None, "10000ms"),
     (math.inf, "9000000000000ms")],
)  # fmt: skip
def test_a_time_may_be_written_as_in_a_configuration(given: Any, text: str) -> None:
    assert Check(tcp="a:1", interval=given).to_json()["Interval"] == text


def test_one_value_stands_for_several_and_digits_for_a_number() -> None:
    service = Service("x", "80", tags="prod", checks=Check(ttl=1))
    assert service == Service("x", 80, tags=("prod",), checks=(Check(ttl=1),))


def test_what_was_right_stays_as_it_was(tmp_path: Path) -> None:
    service = Service("x", tags=["a"], meta={"a": "b"}, id=None)
    assert (service.tags, service.meta, replace(service)) == (["a"], {"a": "b"}, service)
    assert Service("x", tags=(tag for tag in "ab")).to_json()["Tags"] == ["a", "b"]
    (tmp_path / "token").write_text("secret")
    Client(None, token=None, token_file=tmp_path / "token", timeout=None)


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (lambda: Check(ttl="10 minutes"), "ttl: expected seconds, as in 10 or \"1m30s\", not '10 minutes'"),
        (lambda: Check(ttl=math.nan), 'ttl: expected seconds, as in 10 or "1m30s", not nan'),
        (lambda: Service(None), "name: expected text, not None"),
        (lambda: Service("x", tags=["a", 1]), "tags[1]: expected text, not int"),
        (lambda: Service("x", meta={"version": 2}), "meta['version']: expected text, not int"),
        (lambda: Service("x", checks=[{"ttl": 1}]), "checks[0]: expected rostra.client.Check, not dict"),
        (lambda: Service("x", more={"A": {1}}), "more['A']: expected what JSON can hold: Object of type set is not JSON serializable"),
        (lambda: Client(token=["secret"]), "token: expected text, not list"),
        (lambda: Client().lock("a", ttl=0), "ttl: expected more than 0 s, not 0"),
        (lambda: Client().election("a", ttl="0s"), "ttl: expected more than 0 s, not 0.0"),
        (lambda: Client().lock("a", value=5), "value: expected bytes or text, not int"),
    ],
)
def test_a_message_says_what_was_expected(make: Callable[[], object], message: str) -> None:
    with pytest.raises(BadSetting) as error:
        make()
    assert str(error.value) == message


async def test_text_is_written_as_utf8_and_none_still_expects_no_key(agent: SmallAgent, client: Client) -> None:
    agent.script(*[answer(True)] * 3)
    await client.keys.put("a", "grün", timeout="1h")
    await client.keys.put("a", bytearray(b"b"), expected=None)
    await client.keys.delete("a", expected=None)
    assert [(request.body, request.query) for request in agent.requests] == [
        ("grün".encode(), {}),
        (b"b", {"cas": "0"}),
        (b"", {"cas": "0"}),
    ]

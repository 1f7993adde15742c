"""Requests in the log: each once, whatever way it takes, and only for who wants to see them."""

import asyncio
import logging
import re

import pytest

from ..conftest import World
from .dialects import fill, read_responses

TARGETS = [
    ("GET", "/v1/catalog/nodes?stale", 200),
    ("GET", "/v1/catalog/nodes?stale", 200),
    ("GET", "/v1/catalog/nodes", 200),
    ("GET", "/v1/catalog/nodes?index=x", 400),
    ("GET", "/v1/status/leader", 200),
    ("GET", "/v1/none?token=secret&pretty", 404),
    ("PUT", "/v1/catalog/register", 400),
]


async def ask_all(world: World) -> list[int]:
    """In one piece, on one connection; the statuses of the responses."""
    connection = await world.connect()
    connection.writer.write(b"".join(f"{method} {target} HTTP/1.1\r\nHost: test\r\n\r\n".encode() for method, target, _ in TARGETS))
    responses = await read_responses(connection.reader, len(TARGETS))
    return [int(response[9:12]) for response in responses]


async def test_each_request_is_a_line_at_level_debug(world: World, caplog: pytest.LogCaptureFixture) -> None:
    fill(world)
    caplog.set_level(logging.DEBUG, "rostra.gateway.http")
    assert await ask_all(world) == [status for *_, status in TARGETS]
    lines = [vars(record) for record in caplog.records if record.message == "request finished"]
    wanted = [(method, target.replace("secret", "<hidden>"), status) for method, target, status in TARGETS]
    assert [(line["method"], line["url"], line["status"]) for line in lines] == wanted
    assert all(re.fullmatch(r"127\.0\.0\.1:\d+", line["from"]) and line["latency_ms"] > 0 for line in lines)


async def test_nobody_pays_for_lines_that_nobody_reads(world: World, caplog: pytest.LogCaptureFixture) -> None:
    fill(world)
    caplog.set_level(logging.INFO, "rostra.gateway.http")
    await ask_all(world)
    assert [record.message for record in caplog.records] == ["registration refused"]


async def test_answers_from_the_memo_are_lines_too(world: World, caplog: pytest.LogCaptureFixture) -> None:
    fill(world)
    caplog.set_level(logging.DEBUG, "rostra.gateway.http")
    connection = await world.connect()
    targets = ["/v1/catalog/nodes?stale&token=secret", "/v1/catalog/nodes", "/v1/kv/a"]
    for target in [target for target in targets for _ in range(2)]:
        connection.writer.write(f"GET {target} HTTP/1.1\r\nHost: test\r\n\r\n".encode())
        await read_responses(connection.reader, 1)
    assert world.answered_from("memo") == 2 * len(targets) - 1
    await asyncio.sleep(0)
    urls = [record.url for record in caplog.records if record.message == "request finished"]
    assert urls == [target.replace("secret", "<hidden>") for target in targets for _ in range(2)]

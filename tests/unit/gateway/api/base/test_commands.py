"""Writes without a task: the commands of one turn of the event loop go to the catalog together, and each request has its own answer."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from rostra.common.model.changes import Command
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.views.reader import Outcome
from rostra.errors import Conflict, NoLeader
from rostra.gateway.api.base.commands import CommandBatch


def put(name: str) -> KeyOperation:
    return KeyOperation(KeyVerb.SET, name.encode(), b"")


class Request:
    """Notes what it is told."""

    client = "10.0.0.1"

    def __init__(self) -> None:
        self.told: list[Outcome | str] = []

    def committed(self, command: Command, outcome: Outcome) -> None:
        self.told.append(outcome)

    def not_begun(self) -> None:
        self.told.append("not begun")


class Writer:
    """A catalog that tells outcomes when the test does."""

    def __init__(self, refusal: Exception | None = None, *, is_near: bool = True) -> None:
        self.refusal = refusal
        self.is_near = is_near
        self.tell: dict[bytes, Callable[[Outcome], None]] = {}
        self.shown = asyncio.Event()
        self.shown.set()

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        raise AssertionError("the request does that in its task")

    def write_soon(self, command: Command, tell: Callable[[Outcome], None]) -> bool:
        if self.refusal is not None:
            raise self.refusal
        assert isinstance(command, KeyOperation)
        self.tell[command.key] = tell
        return self.is_near

    def shows(self, index: int) -> bool:
        return self.shown.is_set()

    async def show(self, index: int) -> None:
        await self.shown.wait()

    async def caught_up(self, index: int, *, timeout_s: float) -> bool:
        raise AssertionError("not after a write")


def joined(writer: Writer, *names: str) -> list[Request]:
    batch = CommandBatch(writer, asyncio.ensure_future)
    requests = [Request() for _ in names]
    for request, name in zip(requests, names, strict=True):
        batch.join(request, put(name))
    return requests


async def turns(count: int = 5) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def test_a_catalog_that_has_to_wait_tells_each_outcome() -> None:
    writer = Writer()
    batch = CommandBatch(writer, asyncio.ensure_future)
    for name in ("a", "b"):
        request = Request()
        batch.join(request, put(name))
        await turns()
        assert request.told == []
        writer.tell[name.encode()](9)
        await turns()
        assert request.told == [9]


async def test_no_request_is_answered_before_the_views_show_its_write() -> None:
    writer = Writer()
    writer.shown.clear()
    (request,) = joined(writer, "a")
    await turns()
    writer.tell[b"a"](7)
    await turns()
    assert request.told == []
    writer.shown.set()
    await turns()
    assert request.told == [7]


@pytest.mark.parametrize("writer", [Writer(is_near=False), Writer(refusal=NoLeader())])
async def test_a_request_waits_in_its_task_if_the_catalog_did_nothing(writer: Writer) -> None:
    (request,) = joined(writer, "a")
    await turns()
    assert request.told == ["not begun"]


async def test_a_request_waits_in_its_task_if_the_leader_is_lost_meanwhile() -> None:
    writer = Writer()
    (request,) = joined(writer, "a")
    await turns()
    writer.tell[b"a"](NoLeader())
    assert request.told == [], "it must not write within the call"
    await turns()
    assert request.told == ["not begun"]


async def test_a_command_that_is_refused_at_once_has_its_error() -> None:
    refusal = Conflict("no")
    (request,) = joined(Writer(refusal=refusal), "a")
    await turns()
    assert request.told == [refusal]

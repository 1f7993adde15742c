"""Writes without a task: each command acts for the token of its request, and each request has its own answer."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from rostra.common.model.changes import Command
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.errors import Conflict, NoLeader
from rostra.gateway.api.base.commands import CommandBatch
from rostra.gateway.http.request import Request
from rostra.views.reader import Outcome

IN_TASK = 99
"""The index of a write that waited in a task."""


class Writer:
    """A catalog that tells outcomes when the test does. ``callers`` has token and client of each attempt."""

    def __init__(self, refusal: Exception | None = None, *, is_near: bool = True) -> None:
        self.refusal = refusal
        self.is_near = is_near
        self.callers: list[tuple[str, str]] = []
        self.tell: dict[bytes, Callable[[Outcome], None]] = {}
        self.shown = asyncio.Event()
        self.shown.set()

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        self.callers.append((TOKEN.get(), CLIENT.get()))
        if command.key == b"defect":
            raise ValueError("a defect")
        return IN_TASK

    def write_soon(self, command: Command, tell: Callable[[Outcome], None]) -> bool:
        self.callers.append((TOKEN.get(), CLIENT.get()))
        if self.refusal is not None:
            raise self.refusal
        self.tell[command.key] = tell
        return self.is_near

    def shows(self, index: int) -> bool:
        return self.shown.is_set()

    async def show(self, index: int) -> None:
        await self.shown.wait()


def written(writer: Writer, *names: str) -> list[list[Outcome | Exception]]:
    """Writes a key for each name, with that name as token and client. Returns what each request is told."""
    batch = CommandBatch(writer, asyncio.ensure_future)
    told: list[list[Outcome | Exception]] = [[] for _ in names]
    for outcomes, name in zip(told, names, strict=True):
        batch.write(Request(secret=name, client=name), KeyOperation(KeyVerb.SET, name.encode(), b""), outcomes.append)
    return told


async def turns(count: int = 5) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def test_each_request_has_its_own_outcome_and_none_before_the_views_show_the_writes() -> None:
    writer, taken = Writer(), Conflict("taken")
    writer.shown.clear()
    told = written(writer, "a", "b", "c")
    writer.tell[b"a"](7)
    writer.tell[b"b"](taken)
    await turns()
    assert told == [[], [], []]
    writer.shown.set()
    await turns()
    assert told == [[7], [taken], []]


@pytest.mark.parametrize("writer", [Writer(is_near=False), Writer(refusal=NoLeader())])
async def test_a_request_waits_in_a_task_if_the_catalog_did_nothing(writer: Writer) -> None:
    told = written(writer, "a")
    await turns()
    assert told == [[IN_TASK]]


async def test_each_attempt_acts_for_its_own_request_also_if_the_leader_is_lost_meanwhile() -> None:
    writer = Writer()
    told = written(writer, "a", "", "b")
    callers = [("a", "a"), ("", ""), ("b", "b")]
    for tell in writer.tell.values():
        tell(NoLeader())
    assert writer.callers == callers, "it must not write within the call"
    await turns()
    assert writer.callers == callers * 2
    assert told == [[IN_TASK]] * 3
    assert TOKEN.get() == ""


async def test_a_command_that_is_refused_at_once_has_its_error() -> None:
    refusal = Conflict("no")
    assert written(Writer(refusal=refusal), "a") == [[refusal]]


async def test_after_a_defect_the_request_has_an_answer() -> None:
    (told,) = written(Writer(is_near=False), "defect")
    await turns()
    assert [type(error) for error in told] == [ValueError]

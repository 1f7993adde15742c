"""Which writes are committed together, if consensus commits at once."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pytest

from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.driver.command_writer import MAX_BYTES_AT_ONCE, CommandWriter
from rostra.common.model.commands import EncodedCommand
from rostra.common.model.consensus import Committed
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.errors import BadRequest

from ..conftest import World


def put(value: bytes = b"") -> KeyOperation:
    return KeyOperation(KeyVerb.SET, b"k", value)


@pytest.fixture
def batches(near: World, monkeypatch: pytest.MonkeyPatch) -> list[Sequence[EncodedCommand]]:
    """What is committed at once."""
    found: list[Sequence[EncodedCommand]] = []

    def commit(batch: Sequence[EncodedCommand]) -> Sequence[CommandOutcome]:
        found.append(batch)
        for each in batch:
            near.role.writes.applied(each.request_id, CommandOutcome(len(found)))
        return [CommandOutcome(len(found))] * len(batch)

    monkeypatch.setattr(near.role.writes, "_commit_at_once", commit)
    return found


async def test_the_first_write_of_a_turn_does_not_wait_and_the_others_go_together(near: World, batches: list[Sequence[object]]) -> None:
    writes = near.role.writes
    assert await asyncio.gather(*(writes.write(put()) for _ in range(5))) == [1, 2, 2, 2, 2]
    assert list(map(len, batches)) == [1, 4]
    await asyncio.gather(*(writes.write(put()) for _ in range(5)))
    assert list(map(len, batches)) == [1, 4, 5], "after a turn with several writes, the first one waits too"
    await writes.write(put())
    batches.clear()
    told: list[CommandOutcome] = []
    assert writes.start(put(), told.append) is None
    assert told


async def test_a_batch_that_is_committed_at_once_is_small(near: World, batches: list[Sequence[EncodedCommand]]) -> None:
    """Nothing else runs while it is applied."""
    await asyncio.gather(*(near.role.writes.write(put(bytes(1000))) for _ in range(100)))
    assert len(batches) < 30
    assert max(sum(len(each.data) for each in batch) for batch in batches) <= MAX_BYTES_AT_ONCE


async def test_a_call_writes_as_many_commands_as_do_not_take_long(near: World, batches: list[Sequence[EncodedCommand]]) -> None:
    writes = near.role.writes
    invalid = KeyOperation(KeyVerb.SET, b"", b"")
    commands = [put(bytes(3000)), invalid, put(bytes(3000)), put(bytes(3000))]
    first, refused, second = writes.write_at_once(commands)
    assert (first, second) == (1, 1)
    assert isinstance(refused, BadRequest)
    assert list(map(len, batches)) == [2]
    assert writes.write_at_once([put(bytes(10 * MAX_BYTES_AT_ONCE))]) == [2], "a long one alone"


async def test_a_call_writes_nothing_if_consensus_would_have_to_wait(near: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(near.role.writes, "_commit_at_once", lambda _: ())
    assert near.role.writes.write_at_once([put(), put()]) == ()


class LedElsewhere:
    """The log of a server that does not lead."""

    def __init__(self, writes: CommandWriter) -> None:
        self.handed_over: list[int] = []
        self._writes = writes

    def propose_if_leader(self, *_: object, **__: object) -> None:
        return None

    async def propose(self, commands: Sequence[bytes], **_: object) -> list[Committed]:
        self.handed_over.append(len(commands))
        for data in commands:
            self._writes.applied(self._writes.command_of(data)[0], CommandOutcome(7))
        return [Committed(7, 1)] * len(commands)


async def test_a_server_that_does_not_lead_hands_its_writes_over_by_a_call(near: World, monkeypatch: pytest.MonkeyPatch) -> None:
    writes = near.role.writes
    log = LedElsewhere(writes)
    monkeypatch.setattr(writes, "_commit_at_once", lambda _: ())
    monkeypatch.setattr(writes._consensus, "near_log", log)
    assert await asyncio.gather(*(writes.write(put()) for _ in range(5))) == [7] * 5
    assert log.handed_over == [5]

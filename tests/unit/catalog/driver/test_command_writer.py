"""Writes that reach the log of the same process by a call."""

import asyncio
from collections.abc import Sequence

import pytest

from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.driver.command_writer import CommandWriter
from rostra.common.model.consensus import Committed
from rostra.common.model.keys import KeyOperation, KeyVerb

from ..conftest import World


def put(value: bytes = b"") -> KeyOperation:
    return KeyOperation(KeyVerb.SET, b"k", value)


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


async def test_a_server_that_does_not_lead_hands_its_writes_over_by_a_call(
    in_process_world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    writes = in_process_world.role.writes
    log = LedElsewhere(writes)
    monkeypatch.setattr(writes._consensus, "in_process_log", log)
    assert await asyncio.gather(*(writes.write(put()) for _ in range(5))) == [7] * 5
    assert log.handed_over == [5]

"""Endpoints whose work is one command, such as ``PUT /v1/kv/{key}``.

Such a request needs no task, which would cost more than the write itself. The commands of one turn of the event loop go to the views
together (``CommandBatch``), which tell each outcome later.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final, Generic, Protocol, TypeAlias, TypeVar

from rostra.common.model.changes import Command
from rostra.common.rpc.caller import CLIENT
from rostra.common.views.reader import BatchWriter, Outcome, Writer
from rostra.errors import NoLeader, RostraError
from rostra.gateway.api.base.remote_datacenters import Datacenters, other_datacenter
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.request import Request

TRY_AGAIN_S: Final = 1.0
"""If the leader is lost so soon after a write has begun, it begins once more. Later, the hold time would pass twice."""

CommandT = TypeVar("CommandT", bound=Command)


class CommandEndpoint(Generic[CommandT]):
    """``read`` makes the command from a request, and names the datacenter for it. ``answer`` makes the answer from its outcome, or raises
    the error."""

    def __init__(
        self,
        read: Callable[[Request], tuple[CommandT, str]],
        answer: Callable[[Request, CommandT, Outcome], Answer],
        writer: Writer,
        datacenters: Datacenters,
        datacenter: str,
    ) -> None:
        self.answer = answer
        self.read = read
        self._own = writer
        self._datacenters = datacenters
        self._datacenter = datacenter

    def prepare(self, request: Request) -> CommandT | None:
        """The command, or None if it is for another datacenter."""
        command, datacenter = self.read(request)
        return None if other_datacenter(datacenter, self._datacenter) else command

    async def handle(self, request: Request) -> Answer:
        """The endpoint."""
        command, datacenter = self.read(request)
        other = other_datacenter(datacenter, self._datacenter)
        writer = self._datacenters.reach(other) if other else self._own
        outcome: Outcome
        try:
            outcome = await writer.write(command)
        except RostraError as error:
            outcome = error
        return self.answer(request, command, outcome)


class Waiting(Protocol):
    """A request that waits for its command. ``client`` is the address that it came from."""

    @property
    def client(self) -> str: ...

    def committed(self, command: Command, outcome: Outcome) -> None:
        """Called when reads of this agent show the write, or when it was refused."""
        ...

    def not_begun(self) -> None:
        """Called instead if nothing was done with the command: the request must wait for it in a task."""
        ...


Told: TypeAlias = tuple[Waiting, Command, Outcome]


class CommandBatch:
    """Collects the commands of one turn of the event loop, and their outcomes."""

    def __init__(self, writer: BatchWriter, spawn: Callable[[Coroutine[Any, Any, None]], object]) -> None:
        self._writer = writer
        self._spawn = spawn
        self._waiting: list[tuple[Waiting, Command]] = []
        self._told: list[Told] = []

    def join(self, request: Waiting, command: Command) -> None:
        """Adds a request."""
        if not self._waiting:
            asyncio.get_running_loop().call_soon(self.write)
        self._waiting.append((request, command))

    def write(self) -> None:
        """Writes what was collected."""
        waiting, self._waiting = self._waiting, []
        for request, command in waiting:
            self._write_soon(request, command)

    def _write_soon(self, request: Waiting, command: Command) -> None:
        loop = asyncio.get_running_loop()
        began = loop.time()

        def tell(outcome: Outcome) -> None:
            if isinstance(outcome, NoLeader) and loop.time() < began + TRY_AGAIN_S:
                loop.call_soon(request.not_begun)  # the task tries again while there is time
                return
            if not self._told:
                loop.call_soon(self._answer_told)
            self._told.append((request, command, outcome))

        CLIENT.set(request.client)
        try:
            has_begun = self._writer.write_soon(command, tell)
        except NoLeader:
            has_begun = False
        except RostraError as error:
            request.committed(command, error)
            return
        if not has_begun:
            request.not_begun()

    def _answer_told(self) -> None:
        told, self._told = self._told, []
        self._answer(told)

    def _answer(self, told: Sequence[Told]) -> None:
        """Answers the requests as soon as the views show their writes."""
        index = max([outcome for _, _, outcome in told if isinstance(outcome, int)], default=0)
        if self._writer.shows(index):
            _answer_now(told)
        else:
            self._spawn(self._answer_later(told, index))

    async def _answer_later(self, told: Sequence[Told], index: int) -> None:
        await self._writer.show(index)
        _answer_now(told)


def _answer_now(told: Sequence[Told]) -> None:
    for request, command, outcome in told:
        request.committed(command, outcome)

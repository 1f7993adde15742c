"""Endpoints whose work is one command, such as ``PUT /v1/kv/{key}``.

Such a request needs no task, which would cost more than the write itself. The outcomes of one turn of the event loop wait for the views
together (``CommandBatch``).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final, Generic, TypeAlias, TypeVar

from rostra.common.model.changes import Command
from rostra.common.rpc.caller import CLIENT, acting_for
from rostra.errors import NoLeader, RostraError
from rostra.gateway.api.base.remote_datacenters import Datacenters, other_datacenter
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.request import Request
from rostra.views.reader import BatchWriter, Outcome, Writer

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


Done: TypeAlias = Callable[[Outcome | Exception], None]
"""Called once: when reads of this agent show the write, or with its error."""
Told: TypeAlias = tuple[Done, Outcome]


class CommandBatch:
    """Writes commands, and collects the outcomes of one turn of the event loop."""

    def __init__(self, writer: BatchWriter, spawn: Callable[[Coroutine[Any, Any, None]], object]) -> None:
        self._writer = writer
        self._spawn = spawn
        self._told: list[Told] = []

    def write(self, request: Request, command: Command, done: Done) -> None:
        """Begins the write of an admitted request. It acts for the token of that request, by which the catalog judges it."""
        loop = asyncio.get_running_loop()
        began = loop.time()

        def tell(outcome: Outcome) -> None:
            if isinstance(outcome, NoLeader) and loop.time() < began + TRY_AGAIN_S:
                self._spawn(self._write_in_task(request, command, done))  # it tries again while there is time
                return
            if not self._told:
                loop.call_soon(self._answer_told)
            self._told.append((done, outcome))

        CLIENT.set(request.client)
        try:
            with acting_for(request.secret):
                has_begun = self._writer.write_soon(command, tell)
        except NoLeader:
            has_begun = False
        except RostraError as error:
            done(error)
            return
        if not has_begun:
            self._spawn(self._write_in_task(request, command, done))

    async def _write_in_task(self, request: Request, command: Command, done: Done) -> None:
        CLIENT.set(request.client)
        outcome: Outcome | Exception
        try:
            with acting_for(request.secret):
                outcome = await self._writer.write(command)
        except Exception as error:  # nobody else would answer the request
            outcome = error
        done(outcome)

    def _answer_told(self) -> None:
        """Answers the requests as soon as the views show their writes."""
        told, self._told = self._told, []
        index = max([outcome for _, outcome in told if isinstance(outcome, int)], default=0)
        if self._writer.shows(index):
            _answer_now(told)
        else:
            self._spawn(self._answer_later(told, index))

    async def _answer_later(self, told: Sequence[Told], index: int) -> None:
        await self._writer.show(index)
        _answer_now(told)


def _answer_now(told: Sequence[Told]) -> None:
    for done, outcome in told:
        done(outcome)

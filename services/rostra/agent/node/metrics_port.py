"""The metrics port. If processes of one node have the same ``metrics_addr``, the first one listens there and answers for the whole node.

``/metrics`` has the text format of Prometheus. ``/health/live`` answers 200 while the event loop runs; it does not depend on a leader.
``/health/ready`` answers 200 if every role is ready, otherwise 503 with the names of the roles that are not. With ``?voter``, a process
with consensus also needs its vote.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import os
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from rostra.agent.node.node import Node
from rostra.agent.process import Role
from rostra.common.model.processes import ProcessState
from rostra.common.rpc.time_slices import take_turn
from rostra.common.telemetry.consul_names import NO_OTHERS, exposition
from rostra.common.telemetry.metrics import TEXT_FORMAT
from rostra.errors import AddressTaken, RostraError

if TYPE_CHECKING:
    from rostra.consensus.service.engine import Engine

log = logging.getLogger("rostra.agent")

AGAIN_S: Final = 1.0
REQUEST_TIMEOUT_S: Final = 5.0
MAX_HEAD_BYTES: Final = 8192


class MetricsPort:
    """An HTTP server for GET requests without a body, with one request for each connection. With ``may_share``, an address in use
    is no error, and is taken when it becomes free."""

    name = "metrics port"

    def __init__(self, address: str, parts: Sequence[Role], node: Node, engine: Engine | None, *, may_share: bool) -> None:
        self._address = address
        self._parts = tuple(parts)
        self._server: asyncio.Server | None = None
        self._node = node
        self._engine = engine
        self._may_share = may_share
        self._waiting: asyncio.Task[None] | None = None

    async def start(self) -> None:
        try:
            await self._listen()
        except AddressTaken as error:
            if not self._may_share:
                raise
            log.warning("%s; if a process of this node has it, that one answers for all", error)
            self._node.own.shared_metrics_address = self._address
            self._waiting = asyncio.create_task(self._take_over(), name=self.name)

    async def stop(self) -> None:
        if self._waiting is not None:
            self._waiting.cancel()
        if self._server is not None:
            self._server.close()

    async def metrics(self) -> bytes:
        await take_turn(self.name)
        return exposition(await self._node.metrics() if self._is_shared else NO_OTHERS)

    def not_ready(self) -> list[str]:
        others = [each for each in self._node.listed() if each.id != self._node.own.id] if self._is_shared else []
        waiting = dict.fromkeys(part.name for part in self._parts if not part.ready)
        return [*waiting, *(each.name for each in others if each.state != ProcessState.RUNNING.value)]

    @property
    def _is_shared(self) -> bool:
        return self._waiting is not None or any(each.shared_metrics_address == self._address for each in self._node.listed())

    async def _take_over(self) -> None:
        while True:
            await asyncio.sleep(AGAIN_S)
            with contextlib.suppress(RostraError):
                await self._listen()
                return

    async def _listen(self) -> None:
        host, _, port = self._address.rpartition(":")
        try:
            self._server = await asyncio.start_server(self._serve, host.strip("[]") or "127.0.0.1", int(port), limit=MAX_HEAD_BYTES)
        except (OSError, ValueError) as error:
            reason = os.strerror(error.errno) if isinstance(error, OSError) and error.errno else error
            kind = AddressTaken if isinstance(error, OSError) and error.errno == errno.EADDRINUSE else RostraError
            raise kind(f"metrics port: cannot listen on {self._address}: {reason}") from None

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                head = await reader.readuntil(b"\r\n\r\n")
                status, content_type, body = await self._answer(head.split(b" ", 2)[1])
                headers = f"Content-Type: {content_type}\r\nContent-Length: {len(body)}\r\nConnection: close"
                writer.write(f"HTTP/1.1 {status}\r\n{headers}\r\n\r\n".encode() + body)
                await writer.drain()
        except (TimeoutError, OSError, IndexError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
            pass  # not an HTTP request, or the client has closed the connection
        finally:
            writer.close()

    async def _answer(self, target: bytes) -> tuple[str, str, bytes]:
        path, _, query = target.partition(b"?")
        match path:
            case b"/metrics":
                return "200 OK", TEXT_FORMAT, await self.metrics()
            case b"/health/live":
                return "200 OK", "text/plain", b"alive\n"
            case b"/health/ready":
                if waiting := self.not_ready():
                    return "503 Service Unavailable", "text/plain", f"not ready: {', '.join(waiting)}\n".encode()
                if query == b"voter" and self._engine is not None and self._engine.state in ("learner", "unconfigured"):
                    return "503 Service Unavailable", "text/plain", b"not ready: this server has no vote\n"
                return "200 OK", "text/plain", b"ready\n"
            case _:
                return "404 Not Found", "text/plain", b"/metrics /health/live /health/ready\n"

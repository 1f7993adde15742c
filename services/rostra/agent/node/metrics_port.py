"""The HTTP port for metrics and health probes.

If several processes of a node have the same ``metrics_addr``, the first one listens there, and responds for the whole node.

- ``/metrics`` returns the Prometheus text format.
- ``/health/live`` returns 200 while the event loop runs. It does not depend on a leader.
- ``/health/ready`` returns 200 if every role is ready, and neither the HTTP nor the DNS port is taken on all its addresses. Otherwise it
  returns 503 with their names. With ``?voter``, the server must also be a Raft voter.
- ``/health/connected`` additionally requires contact with a leader.
"""

import asyncio
import contextlib
import logging
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Final

from rostra.agent.node.node import Node
from rostra.agent.node.own import lacks_vote
from rostra.agent.node.roster import troubles_of
from rostra.agent.process import Role
from rostra.common.loop.time_slices import take_turn
from rostra.common.model.processes import ProcessState
from rostra.common.net.accepting import Acceptor, as_streams
from rostra.common.net.listening import bind_port, listen_error
from rostra.common.net.sending import SendProgress
from rostra.common.taken_ports import closed_listeners
from rostra.common.telemetry import troubles
from rostra.common.telemetry.consul_names import NO_OTHERS, exposition
from rostra.common.telemetry.metrics import TEXT_FORMAT
from rostra.connecting.streams import write_if_open
from rostra.errors import AddressTaken, RostraError
from rostra.v1.processes_pb2 import NodeProcess
lazy from rostra.consensus.service.engine import Engine

log = logging.getLogger("rostra.agent")

RETRY_DELAY_S: Final = 1.0
RETRIES_BEFORE_WARNING: Final = 10
"""The time that another process of the node gets to report that it has the port, in retries."""
REQUEST_TIMEOUT_S: Final = 5.0
WRITE_TIMEOUT_S: Final = 60.0
"""A client that reads nothing between two checks at this interval is disconnected."""
MAX_HEAD_BYTES: Final = 8192
_UP_STATES: Final = frozenset(state.value for state in ProcessState if state.is_up)


class _HttpPort(ABC):
    """An HTTP server for GET requests without a body, with one request for each connection."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._listeners: list[Acceptor] = []

    async def stop(self) -> None:
        while self._listeners:
            self._listeners.pop().close()

    async def _listen(self) -> None:
        host, _, port = self._address.rpartition(":")
        try:
            found = await asyncio.get_running_loop().getaddrinfo(host.strip("[]") or "127.0.0.1", int(port), type=socket.SOCK_STREAM)
        except OSError as error:
            raise listen_error("metrics port", self._address, error) from None
        except ValueError as error:
            raise RostraError(f"metrics port: cannot listen on {self._address}: {error}") from None
        with contextlib.ExitStack() as on_error:
            addresses = {str(address[0]) for *_, address in found}
            bound = [on_error.enter_context(bind_port("metrics port", each, int(port), socket.SOCK_STREAM)) for each in addresses]
            on_error.pop_all()
        self._listeners = [Acceptor("metrics", each, as_streams(self._serve, MAX_HEAD_BYTES)) for each in bound]

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                head = await reader.readuntil(b"\r\n\r\n")
                status, content_type, body = await self._respond(head.split(b" ", 2)[1])
                headers = f"Content-Type: {content_type}\r\nContent-Length: {len(body)}\r\nConnection: close"
                write_if_open(writer, f"HTTP/1.1 {status}\r\n{headers}\r\n\r\n".encode() + body)
        except TimeoutError, OSError, IndexError, asyncio.IncompleteReadError, asyncio.LimitOverrunError:
            pass  # not an HTTP request, or the client has closed the connection
        finally:
            writer.close()
            _disconnect_if_stalled(writer.transport, SendProgress(writer.transport))

    @abstractmethod
    async def _respond(self, target: bytes) -> tuple[str, str, bytes]:
        """Returns the status, the content type and the body."""


class StartupProbes(_HttpPort):
    """Serves the port until the roles have started. ``/health/live`` succeeds, and every other path returns 503 with ``reason``."""

    reason = "starting"

    async def start(self) -> None:
        await self._listen()

    async def _respond(self, target: bytes) -> tuple[str, str, bytes]:
        if target.partition(b"?")[0] == b"/health/live":
            return "200 OK", "text/plain", b"alive\n"
        return "503 Service Unavailable", "text/plain", f"not ready: {self.reason}\n".encode()


class MetricsPort(_HttpPort):
    """Serves the metrics and the health probes of a running process.

    With ``may_share``, an address that is in use is no error; this process binds it once it becomes free. It warns only if the listener
    is not one of the node's processes. ``disconnection`` returns why the process has no contact with a leader, or an empty string.
    """

    name = "metrics port"

    def __init__(
        self,
        address: str,
        parts: Sequence[Role],
        node: Node,
        engine: Engine | None,
        *,
        may_share: bool,
        disconnection: Callable[[], str] = str,
    ) -> None:
        super().__init__(address)
        self._parts = tuple(parts)
        self._node = node
        self._engine = engine
        self._may_share = may_share
        self._disconnection = disconnection
        self._take_over_task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        try:
            await self._listen()
        except AddressTaken as error:
            if not self._may_share:
                raise
            log.info(
                "metrics port in use, normally by the process that serves all of this node's metrics", extra={"address": self._address}
            )
            self._node.own.shared_metrics_address = self._address
            self._take_over_task = asyncio.create_task(self._take_over(error), name=self.name)

    async def stop(self) -> None:
        if self._take_over_task is not None:
            self._take_over_task.cancel()
        await super().stop()

    async def metrics(self) -> bytes:
        await take_turn(self.name)
        return exposition(await self._node.metrics() if self._is_shared else NO_OTHERS)

    def not_ready(self) -> list[str]:
        waiting = dict.fromkeys(part.name for part in self._parts if not part.ready)
        others = self._others()
        taken = dict.fromkeys(closed_listeners([*troubles.active(), *(trouble for each in others for trouble in troubles_of(each))]))
        taken.pop("gRPC port", None)  # Consul has no default gRPC port, so a second agent on a host often leaves it unchanged
        return [*waiting, *taken, *(each.name for each in others if each.state != ProcessState.RUNNING.value)]

    def _others(self) -> list[NodeProcess]:
        """Returns the other processes for which this port responds."""
        return [each for each in self._node.listed() if each.id != self._node.own.id] if self._is_shared else []

    @property
    def _is_shared(self) -> bool:
        """Whether another process of the node has the same metrics address."""
        return self._take_over_task is not None or any(each.shared_metrics_address == self._address for each in self._node.listed())

    async def _listen(self) -> None:
        await super()._listen()
        self._node.own.metrics_address = self._address

    async def _take_over(self, error: AddressTaken) -> None:
        """Retries binding the port until the process that has it releases it."""
        unexplained = 0
        while True:
            await asyncio.sleep(RETRY_DELAY_S)
            with contextlib.suppress(RostraError):
                await self._listen()
                return
            unexplained = 0 if self._may_belong_to_node() else unexplained + 1
            if unexplained == RETRIES_BEFORE_WARNING:
                log.warning("%s. No process of this node reports that it has the port, so this one's metrics may not be served", error)

    def _may_belong_to_node(self) -> bool:
        """Whether a process of this node on this host has the port, or that is unknown because gossip does not respond."""
        host = socket.gethostname()
        return any(
            each.state == ProcessState.UNKNOWN.value
            or (each.state in _UP_STATES and (each.host, each.metrics_address) == (host, self._address))
            for each in self._others()
        )

    async def _respond(self, target: bytes) -> tuple[str, str, bytes]:
        path, _, query = target.partition(b"?")
        match path:
            case b"/metrics":
                return "200 OK", TEXT_FORMAT, await self.metrics()
            case b"/health/live":
                return "200 OK", "text/plain", b"alive\n"
            case b"/health/ready" | b"/health/connected":
                if waiting := self.not_ready():
                    return "503 Service Unavailable", "text/plain", f"not ready: {', '.join(waiting)}\n".encode()
                if query == b"voter" and (lacks_vote(self._engine) or any(each.lacks_vote for each in self._others())):
                    return "503 Service Unavailable", "text/plain", b"not ready: this server is not a voter\n"
                if path == b"/health/ready":
                    return "200 OK", "text/plain", b"ready\n"
                if reason := self._disconnection():
                    return "503 Service Unavailable", "text/plain", f"not connected: {reason}\n".encode()
                return "200 OK", "text/plain", b"connected\n"
            case _:
                return "404 Not Found", "text/plain", b"/metrics /health/live /health/ready /health/connected\n"


def _disconnect_if_stalled(transport: asyncio.WriteTransport, progress: SendProgress) -> None:
    """Aborts a closing connection whose client has stopped reading. It would otherwise stay open until its buffer is empty."""
    if not transport.get_write_buffer_size():
        return
    if progress.has_advanced():
        asyncio.get_running_loop().call_later(WRITE_TIMEOUT_S, _disconnect_if_stalled, transport, progress)
    else:
        transport.abort()

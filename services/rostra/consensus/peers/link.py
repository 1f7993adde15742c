"""The connection that carries Raft messages to one peer: a queue and a stream, which is opened again after a failure. Raft repeats
messages that a broken stream loses."""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Sequence
from typing import Any, Final, Protocol

from grpc import aio
from prometheus_client import Counter

from rostra.common.role_clients.streams import BidiStream, Request, Response
from rostra.common.rpc.status import error_from_detail
from rostra.common.rpc.stream_tasks import StreamTasks
from rostra.consensus.core.messages import AppendRequest, Message
from rostra.consensus.core.model import PeerId
from rostra.consensus.peers.wire import MAX_BATCH_BYTES, message_to_proto, size_of
from rostra.errors import RostraError, Unavailable
from rostra.v1 import common_pb2, raft_pb2
from rostra.v1.raft_pb2_grpc import RaftServiceStub

log = logging.getLogger("rostra.consensus")

MAX_WAITING: Final = 4096
"""Maximum number of messages that wait for one peer. If there are more, all are dropped, and Raft probes the peer again."""

DELAY_S: Final = 0.002
"""A message that can wait is delayed for at most this long, so that it can be sent together with another one."""
LONGER_DELAY_S: Final = 0.01
"""The limit while other messages follow within this time, as they do if a client writes one entry after the other."""

_DROPPED = Counter("rostra_consensus_dropped_messages_total", "Messages to a peer that were dropped because too many waited", ["peer"])


class PeerAccess(Protocol):
    """What is needed to connect to a peer, repeatedly. ``Peers`` provides it."""

    def channel(self, peer: PeerId) -> aio.Channel | None: ...

    def address(self, peer: PeerId) -> str: ...

    def hello(self) -> common_pb2.Hello: ...

    def pause_s(self, failures: int) -> float: ...

    def lost(self, peer: PeerId) -> None: ...


class PeerStream(BidiStream[Request, Response]):
    """A stream to one server. It does not open if another node answers at the address."""

    def __init__(self, peer: PeerId, method: Any, *opening: Request) -> None:
        super().__init__(method, *opening)
        self._node_id = peer.node_id

    def _accept(self, message: Any) -> None:
        super()._accept(message)
        if message.hello.node.id != self._node_id:
            raise Unavailable(f"the address belongs to the {self.peer}")


class ExchangeStream(PeerStream[raft_pb2.ExchangeRequest, raft_pb2.ExchangeResponse]):
    """Sends messages and receives refusals."""

    async def send(self, batch: Sequence[Message]) -> None:
        """Sends the messages in order."""
        request = raft_pb2.ExchangeRequest()  # filled in place, because each constructor copies the entries
        request.batch.messages.extend(map(message_to_proto, batch))
        await self.write(request)

    async def refusal(self) -> RostraError:
        """Waits until the peer refuses a message. Raises an error when the stream ends."""
        return error_from_detail((await self.read()).refusal)


class Link:
    """Queues and sends the messages for one peer."""

    def __init__(self, peers: PeerAccess, peer: PeerId) -> None:
        self._peers = peers
        self._peer = peer
        self._waiting: deque[Message] = deque()
        self._arrived = asyncio.Event()
        self._departure: asyncio.TimerHandle | None = None
        self._delay_s = DELAY_S
        self._delayed_at = -math.inf
        self._connected = False

    def put(self, batch: Sequence[Message], *, can_wait: bool = False) -> None:
        """Queues the messages in order. With ``can_wait`` they may be delayed for up to ``LONGER_DELAY_S``."""
        if len(self._waiting) + len(batch) > MAX_WAITING:
            _DROPPED.labels(self._peer.node_id).inc(len(self._waiting))
            self._waiting.clear()
            self._peers.lost(self._peer)
        now = time.monotonic()
        if can_wait and not self._waiting:
            self._delayed_at = now
        self._waiting.extend(batch)
        if not can_wait:
            self._delay_s = LONGER_DELAY_S if now < self._delayed_at + LONGER_DELAY_S else DELAY_S
            self._arrived.set()
        elif self._departure is None:
            self._departure = asyncio.get_running_loop().call_later(self._delay_s, self._depart)

    def _depart(self) -> None:
        """Sends what still waits. The timer may be that of an earlier message, which was sent together with others."""
        self._departure = None
        if not self._waiting:
            return
        left_s = self._delayed_at + self._delay_s - time.monotonic()
        if left_s > 0:
            self._departure = asyncio.get_running_loop().call_later(left_s, self._depart)
        else:
            self._arrived.set()

    async def run(self) -> None:
        """Sends queued messages until cancelled. Opens a new stream after each failure."""
        failures = 0
        while True:
            await self._arrived.wait()
            address = self._peers.address(self._peer)
            try:
                channel = self._peers.channel(self._peer)
                if channel is None:
                    raise Unavailable("the address of the peer is not known")
                stub = RaftServiceStub(channel)
                async with ExchangeStream(self._peer, stub.Exchange, raft_pb2.ExchangeRequest(hello=self._peers.hello())) as stream:
                    failures = 0
                    self._report(address, connected=True)
                    await self._pump(stream)
            except RostraError as error:
                failures += 1
                self._report(address, connected=False, reason=error)
            self._waiting.clear()
            self._arrived.clear()
            self._peers.lost(self._peer)
            await asyncio.sleep(self._peers.pause_s(failures))

    async def _pump(self, stream: ExchangeStream) -> None:
        async with StreamTasks() as tasks:
            reader = tasks.start(self._read(stream), f"consensus: refusals of {self._peer.node_id}")
            while not reader.done():
                await self._arrived.wait()
                self._arrived.clear()
                while self._waiting and not reader.done():
                    await stream.send(self._take())

    async def _read(self, stream: ExchangeStream) -> None:
        try:
            while True:
                refusal = await stream.refusal()
                log.warning("peer refuses messages of this server", extra={"peer": self._peer.node_id, "reason": refusal})
        finally:
            self._arrived.set()

    def _take(self) -> list[Message]:
        batch: list[Message] = []
        size = 0
        while self._waiting and (not batch or size + size_of(self._waiting[0]) <= MAX_BATCH_BYTES):
            message = self._waiting.popleft()
            if self._waiting and _makes_redundant(self._waiting[0], message):
                continue
            size += size_of(message)
            batch.append(message)
        return batch

    def _report(self, address: str, *, connected: bool, reason: RostraError | None = None) -> None:
        if connected == self._connected and not (reason and self._connected):
            return
        self._connected = connected
        where = {"peer": self._peer.node_id, "address": address}
        if connected:
            log.info("peer connected", extra=where)
        else:
            log.warning("peer lost", extra={**where, "reason": reason})


def _makes_redundant(later: Message, notice: Message) -> bool:
    """Whether ``notice`` only announces a commit index that the message after it announces as well."""
    if not isinstance(notice, AppendRequest) or not notice.is_notice or not isinstance(later, AppendRequest):
        return False
    # An append in the pipeline ends at or after the entries that the peer is known to have. So the peer can take its commit index too.
    return later.term == notice.term and later.commit_index >= notice.commit_index

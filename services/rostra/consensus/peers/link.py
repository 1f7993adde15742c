"""Carries Raft messages to one peer over a *link*: a queue, and a stream that is reopened after a failure. A stream opens with an exchange
of Hello messages, in which each side identifies its node and cluster. Messages may be lost when the stream breaks; Raft resends them."""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from grpc import aio
from prometheus_client import Counter

from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.role_clients.streams import BidiStream
from rostra.common.rpc.status import error_from_detail
from rostra.consensus.core.messages import Message
from rostra.consensus.core.model import PeerId
from rostra.consensus.peers.wire import MAX_BATCH_BYTES, message_to_proto, size_of
from rostra.errors import RostraError, Unavailable
from rostra.v1 import common_pb2, raft_pb2
from rostra.v1.raft_pb2_grpc import RaftServiceStub

log = logging.getLogger("rostra.consensus")

MAX_WAITING: Final = 4096
"""Maximum number of messages that wait for one peer. If there are more, all are dropped, and Raft probes the peer again."""

_DROPPED = Counter("rostra_consensus_dropped_messages_total", "Messages to a peer that were dropped because too many were queued", ["peer"])


class PeerAccess(Protocol):
    """The part of ``Peers`` that is needed to connect and reconnect to a peer."""

    lost: Callable[[PeerId], None]
    """Reports to Raft that messages to this peer may have been lost."""

    def channel(self, peer: PeerId) -> aio.Channel | None: ...

    def address(self, peer: PeerId) -> str: ...

    def hello(self) -> common_pb2.Hello: ...

    async def check_version(self, hello: common_pb2.Hello) -> None: ...

    def pause_s(self, failures: int) -> float: ...


class PeerStream[Request, Response](BidiStream[Request, Response]):
    """A stream to one server. Opening it fails if a different node responds at the address."""

    def __init__(self, peer: PeerId, method: Any, *opening: Request) -> None:
        super().__init__(method, *opening)
        self._node_id = peer.node_id
        self.hello = common_pb2.Hello()

    def _accept(self, message: Any) -> None:
        super()._accept(message)
        self.hello = message.hello
        if message.hello.node.id != self._node_id:
            raise Unavailable(f"the address belongs to the {self.peer}")


class ExchangeStream(PeerStream[raft_pb2.ExchangeRequest, raft_pb2.ExchangeResponse]):
    """Sends Raft messages, and receives an error (a *refusal*) for each one that the peer rejects."""

    async def send(self, batch: Sequence[Message]) -> None:
        """Sends the messages in order."""
        request = raft_pb2.ExchangeRequest()  # filled in place, because each constructor copies the entries
        for message in batch:
            message_to_proto(message, request.batch.messages.add())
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
        """Wakes the sender: set when a message is queued, and when the stream ends."""
        self._connected = False

    def put(self, message: Message) -> None:
        """Queues a message. All messages that are queued in one iteration of the event loop are sent together."""
        if len(self._waiting) >= MAX_WAITING:
            _DROPPED.labels(self._peer.node_id).inc(len(self._waiting))
            self._waiting.clear()
            self._peers.lost(self._peer)
        self._waiting.append(message)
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
                    raise Unavailable("the peer's address is unknown")
                stub = RaftServiceStub(channel)
                async with ExchangeStream(self._peer, stub.Exchange, raft_pb2.ExchangeRequest(hello=self._peers.hello())) as stream:
                    await self._peers.check_version(stream.hello)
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
                    await stream.send(self._next_batch())

    async def _read(self, stream: ExchangeStream) -> None:
        try:
            while True:
                refusal = await stream.refusal()
                log.warning("peer rejected messages from this server", extra={"peer": self._peer.node_id, "reason": refusal})
        finally:
            self._arrived.set()

    def _next_batch(self) -> list[Message]:
        batch = [self._waiting.popleft()]
        size = size_of(batch[0]) if self._waiting else 0
        while self._waiting and (size := size + size_of(self._waiting[0])) <= MAX_BATCH_BYTES:
            batch.append(self._waiting.popleft())
        return batch

    def _report(self, address: str, *, connected: bool, reason: RostraError | None = None) -> None:
        if connected == self._connected and not (reason and self._connected):
            return
        self._connected = connected
        where = {"peer": self._peer.node_id, "address": address}
        if connected:
            log.info("peer connected", extra=where)
        else:
            log.warning("lost connection to peer", extra={**where, "reason": reason})

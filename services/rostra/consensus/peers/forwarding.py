"""Forwards the proposals of this server's clients to the leader, over one stream with many proposals in flight.

The stream opens with a Hello message, in which this server identifies itself. Two values pass through to the leader unchanged:
``only_in_term``, if not 0, is the only term in which the commands may be appended, and ``level`` is their format version.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

from rostra.common.model.consensus import Committed
from rostra.common.role_clients.streams import milliseconds
from rostra.common.rpc.status import error_from_detail
from rostra.common.tracing.steps import TRACES
from rostra.consensus.core.model import PeerId
from rostra.consensus.peers.link import PeerAccess, PeerStream
from rostra.consensus.peers.wire import MAX_BATCH_BYTES
from rostra.consensus.service.proposals import Outcome
from rostra.errors import NotLeader, RostraError, Unavailable, UnknownOutcome
from rostra.v1 import consensus_pb2
from rostra.v1.consensus_pb2_grpc import ConsensusServiceStub

OVERHEAD_BYTES: Final = 64
"""The maximum size of a proposal in a message, without its data and its trace."""


class ForwardStream(PeerStream[consensus_pb2.ProposeRequest, consensus_pb2.ProposeResponse]):
    """A stream of proposals to the leader, marked as forwarded."""

    async def send(self, first: int, commands: Sequence[bytes], only_in_term: int, level: int, timeout_s: float) -> None:
        """Sends the commands, numbered from ``first``, in messages of at most ``MAX_BATCH_BYTES``. The context variable ``TRACES`` supplies
        the trace context of each command."""
        timeout_ms, size = milliseconds(timeout_s), 0
        proposals: list[consensus_pb2.Proposal] = []
        traces = TRACES.get() or [""] * len(commands)
        for number, (data, trace) in enumerate(zip(commands, traces, strict=True), first):
            proposal = consensus_pb2.Proposal(
                sequence=number, data=data, timeout_ms=timeout_ms, only_in_term=only_in_term, forwarded=True, level=level, trace=trace
            )
            size += len(data) + len(trace) + OVERHEAD_BYTES
            if proposals and size > MAX_BATCH_BYTES:
                await self._send(proposals)
                proposals, size = [], len(data) + len(trace) + OVERHEAD_BYTES
            proposals.append(proposal)
        await self._send(proposals)

    async def _send(self, proposals: Sequence[consensus_pb2.Proposal]) -> None:
        await self.write(consensus_pb2.ProposeRequest(batch=consensus_pb2.ProposalBatch(proposals=proposals)))

    async def receive(self) -> list[tuple[int, Outcome]]:
        """Waits for the next results, and returns each with the sequence number of its proposal."""
        results = (await self.read()).results.results
        return [
            (each.sequence, error_from_detail(each.error) if each.HasField("error") else Committed(each.index, each.term))
            for each in results
        ]


class Forwarder:
    """Forwards proposals to one leader."""

    def __init__(self, peers: PeerAccess, leader: PeerId) -> None:
        self._peers = peers
        self._leader = leader
        self._stream: ForwardStream | None = None
        self._opened = asyncio.Event()
        self._wanted = asyncio.Event()
        """Set when a caller needs the stream, so that ``run`` opens it."""
        self._callers_waiting = 0
        self._sending = asyncio.Lock()
        self._senders: set[asyncio.Task[None]] = set()
        self._next = 1
        """The sequence number of the next proposal."""
        self._waiting: dict[int, asyncio.Future[Outcome]] = {}
        """The future of each pending proposal, by sequence number."""

    async def propose(self, commands: Sequence[bytes], only_in_term: int, level: int, timeout_s: float) -> list[Outcome]:
        """Returns the outcomes. Raises an error only if nothing was sent. A proposal that was sent but got no response has the outcome
        ``UnknownOutcome``."""
        loop = asyncio.get_running_loop()
        until = loop.time() + timeout_s
        if not self.keep_open():
            await self._open(min(timeout_s, 1.0))
        first, self._next = self._next, self._next + len(commands)
        futures: list[asyncio.Future[Outcome]] = [loop.create_future() for _ in commands]
        self._waiting.update(enumerate(futures, first))
        # A write blocks while the leader hangs, and gRPC would close the stream for all callers if it were cancelled. So a task does it.
        sender = loop.create_task(self._send(first, commands, only_in_term, level, timeout_s), name="consensus: forward proposals")
        self._senders.add(sender)
        sender.add_done_callback(self._senders.discard)
        try:
            async with asyncio.timeout_at(until):
                return [await each for each in futures]
        except TimeoutError:
            unknown = UnknownOutcome(f"the leader did not respond within {timeout_s:g} s")
            return [each.result() if each.done() and not each.cancelled() else unknown for each in futures]
        except Unavailable as error:
            if isinstance(error, NotLeader):
                raise
            return [UnknownOutcome(str(error)) for _ in commands]
        finally:
            for number in range(first, first + len(commands)):
                self._waiting.pop(number, None)

    async def _send(self, first: int, commands: Sequence[bytes], only_in_term: int, level: int, timeout_s: float) -> None:
        """Sends the commands, unless the caller has stopped waiting. An error is reported through the future of the first command."""
        async with self._sending:
            future = self._waiting.get(first)
            if future is None or future.done():
                return
            try:
                if self._stream is None:
                    raise NotLeader(self._leader.node_id)
                await self._stream.send(first, commands, only_in_term, level, timeout_s)
            except RostraError as error:
                if not future.done():
                    future.set_exception(error)

    def keep_open(self) -> bool:
        """Whether the stream is open now. If it is not, ``run`` opens it in the background."""
        self._wanted.set()
        return self._opened.is_set()

    async def _open(self, limit_s: float) -> None:
        self._callers_waiting += 1
        try:
            async with asyncio.timeout(limit_s):
                await self._opened.wait()
        except TimeoutError:
            raise NotLeader(self._leader.node_id) from None
        finally:
            self._callers_waiting -= 1

    async def run(self) -> None:
        """Keeps a stream to the leader open while callers need one."""
        failures = 0
        while True:
            await self._wanted.wait()
            with contextlib.suppress(RostraError):
                channel = self._peers.channel(self._leader)
                if channel is not None:
                    hello = consensus_pb2.ProposeRequest(hello=self._peers.hello())
                    async with ForwardStream(self._leader, ConsensusServiceStub(channel).Propose, hello) as self._stream:
                        failures = 0
                        self._opened.set()
                        await self._receive(self._stream)
            self._stream = None
            self._opened.clear()
            if not self._callers_waiting:
                self._wanted.clear()
            self.give_up("lost the connection to the leader")
            failures += 1
            await asyncio.sleep(self._peers.pause_s(failures))

    def give_up(self, reason: str) -> None:
        """Completes every pending proposal with ``UnknownOutcome``, including those that have not been sent yet."""
        for future in self._waiting.values():
            if not future.done():
                future.set_result(UnknownOutcome(reason))

    async def _receive(self, stream: ForwardStream) -> None:
        while True:
            for number, outcome in await stream.receive():
                future = self._waiting.get(number)
                if future is not None and not future.done():
                    future.set_result(outcome)

"""ConsensusService on the gRPC port: the leader and the servers, from the sources of ``/v1/status``.

The status of the consensus role is not forwarded. Client agents and replicas have no such role, and its status contains digests of tickets,
the secrets with which servers authenticate to each other.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

import grpc

from rostra.common.listener.rates import Operation, Rates
from rostra.common.model.identity import Identity
from rostra.common.model.servers import Leader, RaftSource
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import POLL_S
from rostra.common.rpc.hello import check_hello, make_hello
from rostra.errors import BadRequest
from rostra.v1 import consensus_pb2

CONSENSUS_SERVICE: Final = "rostra.v1.ConsensusService"


class PublicConsensus:
    """Serves ``GetStatus`` and ``WatchLeadership``. ``use_views`` marks the views as in use, because an idle agent only rarely receives its
    server's heartbeats, which name the leader."""

    def __init__(self, raft: RaftSource, use_views: Callable[[], None], identity: Identity, rates: Rates) -> None:
        self._raft = raft
        self._use_views = use_views
        self._identity = identity
        self._rates = rates
        self._leader = Leader()
        self._changes = 0
        self._polling = asyncio.Lock()

    def add_to(self, handlers: Handlers) -> None:
        """Adds the two methods without the generated stubs, which client agents do not load."""
        status = (
            consensus_pb2.ConsensusServiceGetStatusRequest.FromString,
            consensus_pb2.ConsensusServiceGetStatusResponse.SerializeToString,
        )
        watch = consensus_pb2.WatchLeadershipRequest.FromString, consensus_pb2.WatchLeadershipResponse.SerializeToString
        methods: dict[str, grpc.RpcMethodHandler[Any, Any]] = {
            "GetStatus": grpc.unary_unary_rpc_method_handler(self.GetStatus, *status),
            "WatchLeadership": grpc.unary_stream_rpc_method_handler(self.WatchLeadership, *watch),
        }
        handlers.add_registered_method_handlers(CONSENSUS_SERVICE, methods)

    async def GetStatus(
        self, request: consensus_pb2.ConsensusServiceGetStatusRequest, context: Any
    ) -> consensus_pb2.ConsensusServiceGetStatusResponse:
        if request.ticket_for:
            raise BadRequest("ticket_for can be used only by servers, on the server port", field="ticket_for")
        self._check_rate_limit()
        peers = await self._raft.peers()
        await self._refresh()
        return consensus_pb2.ConsensusServiceGetStatusResponse(leadership=self._leadership(), peers=peers)

    async def WatchLeadership(
        self, request: consensus_pb2.WatchLeadershipRequest, context: Any
    ) -> AsyncIterator[consensus_pb2.WatchLeadershipResponse]:
        # A ``Hello`` is the handshake message in which each side of a stream describes itself.
        if request.HasField("hello"):
            check_hello(request.hello)
        self._check_rate_limit()
        yield consensus_pb2.WatchLeadershipResponse(hello=make_hello(self._identity, "gateway"))
        await self._refresh()
        while True:
            sent = self._changes
            yield consensus_pb2.WatchLeadershipResponse(leadership=self._leadership())
            await self._wait_for_change(sent)

    def _check_rate_limit(self) -> None:
        """Applies the rate limit. The shared method table (``who_may_call``) sets none for these methods, because it would also apply
        between servers."""
        if self._rates.is_on:
            self._rates.admit(Operation.OPERATOR, is_direct_client=True)

    async def _wait_for_change(self, sent: int) -> None:
        """Polls for a change of leader, because a heartbeat can also expire without an event. One stream polls for all. The lock is fair,
        so after a change every waiting stream gets the lock and returns before any stream polls again."""
        if self._changes != sent:
            return
        async with self._polling:
            while self._changes == sent:
                await asyncio.sleep(POLL_S)
                await self._refresh()

    async def _refresh(self) -> None:
        self._use_views()
        leader = await self._raft.leader()
        if leader != self._leader:
            self._leader = leader
            self._changes += 1

    def _leadership(self) -> consensus_pb2.Leadership:
        name, address = self._leader
        is_leader = self._identity.server and name == self._identity.name
        return consensus_pb2.Leadership(leader=name, leader_address=address, is_leader=is_leader)

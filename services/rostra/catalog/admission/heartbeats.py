"""Tracks the heartbeats of replicas (DNS and gateway processes without a node).

Only the leader keeps them, in memory, so they cost no log entry. Followers forward them to the leader. A heartbeat says whether the replica
is *disconnected*: it reaches an admission port, but no server port. A replica is *overdue* if the leader has had no heartbeat from it for
``HEARTBEAT_TIMEOUT_S``.
"""

import asyncio
from typing import Final

from rostra.catalog.admission.edges import ReplicaFailures
from rostra.catalog.cluster.presence import ReplicaPresence
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.store import fold
from rostra.common.model.admission import HEARTBEAT_TIMEOUT_S
from rostra.common.role_clients.calls import response_of
from rostra.errors import NotLeader, PermissionDenied, RostraError
from rostra.v1.catalog_stream_pb2 import TrackReplicasRequest, TrackReplicasResponse
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from rostra.v1.common_pb2 import GATEWAY_PRESENCE_UNKNOWN

LEADER_TIMEOUT_S: Final = 1.0


class Heartbeats:
    """Forwards heartbeats to the leader, and tracks them while this server leads."""

    def __init__(self, parts: CatalogParts) -> None:
        self._parts = parts
        self.presence = ReplicaPresence()
        """Which replicas are connected, and how late the application heartbeats that they relay are."""
        self._term = 0
        self._last: dict[str, tuple[float, bool]] = {}
        """By case-folded name: the time of the last heartbeat in ``_term``, and whether the replica was disconnected."""
        self._refused_term: int | None = None

    @property
    def is_refused(self) -> bool:
        """Whether the leader has refused ``survey`` in the current term. That happens in a cluster with ACLs but no certificates, where the
        call needs a secret server credential (a ticket) that only the consensus role has."""
        return self._refused_term == self._parts.leadership.current.term

    async def record(self, name: str, *, is_disconnected: bool) -> bool:
        """Records the heartbeat of an authenticated replica. Returns False if the leader may have missed it."""
        try:
            await self._call_leader(TrackReplicasRequest(name=fold(name), is_disconnected=is_disconnected))
        except RostraError:
            return False
        return True

    async def survey(self) -> TrackReplicasResponse:
        """Returns what the leader knows about the replicas. A refused request is not repeated, because the leader logs it as an
        intrusion."""
        unknown = TrackReplicasResponse(gateways=GATEWAY_PRESENCE_UNKNOWN)
        if self.is_refused:
            return unknown
        term = self._parts.leadership.current.term
        try:
            return await self._call_leader(TrackReplicasRequest())
        except RostraError as error:
            if isinstance(error, PermissionDenied):
                self._refused_term = term
            return unknown

    async def failures(self) -> ReplicaFailures:
        """Returns the failures that the leader has detected. If it does not respond, returns none, and callers rely on the time of each
        replica's last report in the log."""
        response = await self.survey()
        return ReplicaFailures(frozenset(response.overdue), frozenset(response.disconnected))

    def track(self, request: TrackReplicasRequest) -> TrackReplicasResponse:
        """Serves ``TrackReplicas``. Raises ``NotLeader`` on a follower."""
        leadership = self._parts.leadership.current
        if not leadership.is_leader:
            raise NotLeader
        if self._term != leadership.term:  # another server may have received the heartbeats meanwhile
            self._term, self._last = leadership.term, {}
        now = asyncio.get_running_loop().time()
        if request.name not in self._last:
            admitted = self._parts.driver.state.store.access.tokens.members
            self._last = {name: last for name, last in self._last.items() if name in admitted}
        if request.name:
            self._last[request.name] = now, request.is_disconnected
            return TrackReplicasResponse()
        return TrackReplicasResponse(
            overdue=[name for name, (at, _) in self._last.items() if now - at >= HEARTBEAT_TIMEOUT_S],
            disconnected=[name for name, (_, is_disconnected) in self._last.items() if is_disconnected],
            connected=self.presence.replicas(now),
            gateways=self.presence.gateways(now),
            heartbeats=self.presence.health(now),
        )

    async def _call_leader(self, request: TrackReplicasRequest) -> TrackReplicasResponse:
        if self._parts.leader.is_here:
            return self.track(request)
        async with self._parts.leader.until_replaced():
            stub = CatalogStreamServiceStub(await self._parts.leader.get())
            return await response_of(stub.TrackReplicas(request, timeout=LEADER_TIMEOUT_S))

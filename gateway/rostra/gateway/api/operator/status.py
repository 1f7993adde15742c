"""``/v1/status``: https://developer.hashicorp.com/consul/api-docs/status"""

from __future__ import annotations

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES
from rostra.gateway.api.base.remote_datacenters import Datacenters, other_datacenter
from rostra.gateway.api.base.upstreams import RaftInfo
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.render import render_json
from rostra.gateway.http.request import Request
from rostra.gateway.settings import GatewaySettings


class StatusReads:
    """Each method is an endpoint."""

    def __init__(self, raft: RaftInfo, datacenters: Datacenters, settings: GatewaySettings) -> None:
        self._raft = raft
        self._datacenters = datacenters
        self._settings = settings

    async def leader(self, request: Request) -> Answer:
        """The address of the leader, or an empty string if there is none."""
        other = self._other(request)
        address = await self._leader_of(other) if other else await self._raft.leader_address()
        return render_json(request, address, self._settings)

    async def peers(self, request: Request) -> Answer:
        other = self._other(request)
        peers = self._datacenters.servers(other) if other else await self._raft.peers()
        return render_json(request, list(peers), self._settings)

    async def _leader_of(self, datacenter: str) -> str:
        """The leader's address from a server there. The stale read makes sure that the connection is up and the address known."""
        views = self._datacenters.reach(datacenter)
        return (await views.read((NODES,), Consistency.STALE)).contact.leader_address

    def _other(self, request: Request) -> str:
        return other_datacenter(request.parameters.get("dc"), self._settings.datacenter)

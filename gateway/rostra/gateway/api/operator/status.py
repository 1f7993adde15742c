"""``/v1/status``: https://developer.hashicorp.com/consul/api-docs/status"""

from collections.abc import Sequence
from functools import partial

from rostra.common.model.catalog import CONSUL_SERVICE
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic, TopicKind
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import NO_PERMISSIONS
from rostra.gateway.api.base.route import RateLimiting, Route
from rostra.gateway.http.request import Request, check_read_parameters
from rostra.gateway.http.response import HttpResponse


class StatusReads(EndpointGroup):
    """The endpoints that return the addresses of the servers."""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, permissions=NO_PERMISSIONS, parameters=("dc",), checks=(check_read_parameters,), rated=RateLimiting.OPERATOR)
        return [
            route("GET", "/v1/status/leader", "Returns the Raft leader.", self.leader, is_trivial=True, version=self._versions.leader),
            route("GET", "/v1/status/peers", "Lists the Raft peers.", self.peers, version=self._versions.peers),
        ]

    async def leader(self, request: Request) -> HttpResponse:
        """Returns the address of the leader, or an empty string if there is none."""
        other = self._remote_datacenter(request)
        self._backends.reader.mark_used()  # a client agent uses its server's last heartbeat, and an idle one rarely gets any
        address = await self._leader_of(other) if other else await self._backends.raft.leader_address()
        return self._json(request, address)

    async def peers(self, request: Request) -> HttpResponse:
        other = self._remote_datacenter(request)
        peers = self._backends.datacenters.servers(other) if other else await self._backends.raft.peers()
        return self._json(request, list(peers))

    async def _leader_of(self, datacenter: str) -> str:
        """Returns the leader's address in another datacenter. The stale read ensures that the connection is up and the address known."""
        views = self._backends.datacenters.reach(datacenter)
        return (await views.read((Topic(TopicKind.SERVICE, CONSUL_SERVICE),), Consistency.STALE)).contact.leader_address

"""``/v1/console/coordinates``: the network coordinates of all nodes, for the console's map. The numbers are rounded to keep the response
small, because there may be 10,000 nodes."""

import time
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import in_slices, start_request
from rostra.common.model.catalog import Node
from rostra.common.model.consistency import Consistency
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.members import MemberStatus
from rostra.common.model.topics import NODES
from rostra.errors import NoPath
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.remote_datacenters import no_path
from rostra.gateway.api.operator.node_coordinates import NodeCoordinates
from rostra.gateway.console.hidden import filter_headers, hidden_from
from rostra.gateway.http.encoding import encode_json, join_list
from rostra.gateway.http.render import render_encoded
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpResponse
from rostra.views.reader import Reader

ZONE_KEYS: Final = ("zone", "availability_zone", "region")
"""The metadata keys that can name a node's zone. The first one that a node has is used."""
_STATES: Final = {MemberStatus.ALIVE: "passing", MemberStatus.FAILED: "critical"}


class MapNodeRecord(Struct):
    """A node with its zone and its network coordinate."""

    name: str
    state: str
    zone: str
    vec: list[float]
    height: float
    adjustment: float


class NodeMap(EndpointGroup):
    """The endpoint for the map."""

    def __init__(self, context: EndpointContext, nodes: NodeCoordinates) -> None:
        super().__init__(context)
        self._nodes = nodes

    async def coordinates(self, request: Request) -> HttpResponse:
        """Lists the nodes that have a coordinate and that the token may see, in order of name."""
        datacenter, caller = self._remote_datacenter(request), request.permissions.caller
        coordinates, states, reader = await (self._read_remote(datacenter) if datacenter else self._read_local())
        nodes = (await reader.read(request.permissions.scope_topics((NODES,)), Consistency.STALE)).views[0].values()
        zones = {node.name: _zone(node.meta) async for node in in_slices(list(nodes), await start_request()) if isinstance(node, Node)}
        rows = [
            _row(name, coordinate, states.get(name, ""), zones.get(name, ""))
            async for name, coordinate in in_slices(sorted(coordinates.items(), key=lambda each: each[0]), await start_request())
            if caller.allows(Resource.NODE, Level.READ, name)
        ]
        hidden = hidden_from(request, node="")
        body = b'{"now_ms":%d,"nodes":%b,"hidden":%b}' % (time.time_ns() // 1_000_000, join_list(rows), encode_json(hidden))
        return render_encoded(request, body, self._settings, headers=filter_headers(hidden))

    async def _read_local(self) -> tuple[Mapping[str, Coordinate], Mapping[str, str], Reader]:
        members, _ = await self._backends.gossip.list_members()
        states = {member.name: _STATES.get(member.status, "") for member in members}
        return await self._nodes(), states, self._backends.reader

    async def _read_remote(self, datacenter: str) -> tuple[Mapping[str, Coordinate], Mapping[str, str], Reader]:
        """Reads another datacenter. Its gossip does not reach this agent, so the states of its nodes are unknown."""
        try:
            return await self._backends.datacenters.coordinates(datacenter), {}, self._backends.datacenters.reach(datacenter)
        except NoPath as error:
            raise no_path() from error


def _zone(meta: Mapping[str, str]) -> str:
    return next((meta[key] for key in ZONE_KEYS if meta.get(key)), "")


def _row(name: str, coordinate: Coordinate, state: str, zone: str) -> bytes:
    """Encodes one node. Coordinates are in milliseconds, rounded to a tenth."""
    vector = [round(value * 1000, 1) for value in coordinate.vector]
    return encode_json(MapNodeRecord(name, state, zone, vector, round(coordinate.height * 1000, 1), round(coordinate.adjustment * 1000, 1)))

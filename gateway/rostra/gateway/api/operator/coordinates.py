"""``/v1/coordinate``: network coordinates of the nodes. https://developer.hashicorp.com/consul/api-docs/coordinate

Consul's servers keep all coordinates in the catalog. Here gossip keeps those of members, and the catalog only those that were sent to
``/v1/coordinate/update``. Those of another datacenter come from a server there.

Topics exclude coordinates, because each update would wake all node and service watchers. Another agent therefore sees an update up to a
second later, and a blocking query up to 5 s later.

DNS does not use the coordinates of nodes without an agent.
"""

import asyncio
import random
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from msgspec import Struct, field

from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.model.catalog import CoordinateUpdate
from rostra.common.model.commands import check_command
from rostra.common.model.coordinates import Coordinate
from rostra.common.role_clients.gossip import WAN
from rostra.common.rpc.caller import TOKEN
from rostra.errors import BadRequest, NoPath
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.permissions import NO_PERMISSIONS, READ, SEE_NODES, WRITE_NODE, On, Requirement
from rostra.gateway.api.base.remote_datacenters import no_path, other_datacenter
from rostra.gateway.api.base.route import UNKNOWN_NAME, Route
from rostra.gateway.api.operator.node_coordinates import MAX_SCOPES, CoordinateIndex, NodeCoordinates
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Request, check_partition, check_read_parameters
from rostra.gateway.http.response import DONE, Header, HttpError, HttpResponse, filtered_if
from rostra.gateway.reads.reads import JITTER_FRACTION, contact_headers
from rostra.views.access.callers import current_caller

POLL_INTERVAL_S: Final = 5.0
"""Interval at which a blocking query polls for changes. Coordinates of members change every second; Consul's servers collect these changes
for the same interval."""


class CoordinateRecord(Struct, rename="pascal"):
    """A network coordinate."""

    vec: tuple[float, ...]
    error: float
    adjustment: float
    height: float


class NodeCoordinateRecord(Struct, rename="pascal"):
    """A node's coordinate."""

    node: str
    segment: str
    coord: CoordinateRecord


class AreaRecord(Struct, rename="pascal"):
    """The servers of a datacenter."""

    datacenter: str
    area_id: str = field(name="AreaID")
    coordinates: list[NodeCoordinateRecord]


class CoordinateOfBody(Body):
    """A network coordinate in a request. ``vec`` has eight numbers, in seconds."""

    vec: list[float] = []
    error: float = 0.0
    adjustment: float = 0.0
    height: float = 0.0


class CoordinateBody(Body):
    """``/v1/coordinate/update``."""

    node: str = ""
    segment: str = ""
    partition: str = ""
    datacenter: str = ""
    coord: CoordinateOfBody | None = None


def coordinate_record(coordinate: Coordinate) -> CoordinateRecord:
    return CoordinateRecord(coordinate.vector, coordinate.error, coordinate.adjustment, coordinate.height)


class CoordinateEndpoints(EndpointGroup):
    """The coordinate endpoints. Their blocking queries count towards the gateway's limit on blocking queries."""

    def __init__(self, context: EndpointContext, nodes: NodeCoordinates) -> None:
        super().__init__(context)
        self._nodes = nodes
        self._changes: dict[tuple[str, str], CoordinateIndex] = {}
        """The last polled coordinates, by datacenter and by what the request's token may read there."""
        self._poll_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        """One lock per datacenter, so that an unresponsive one does not delay queries for the others."""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, version=lambda _request: self._nodes.version())
        read = partial(route, parameters=("dc", "segment", "index", "wait"), checks=(check_read_parameters, check_partition))
        return [
            route("GET", "/v1/coordinate/datacenters", "Lists the network coordinates of the servers of all datacenters.", self.datacenters,
                  NO_PERMISSIONS),
            read("GET", "/v1/coordinate/nodes", "Lists the network coordinates of the nodes.", self.nodes, (SEE_NODES,)),
            read("GET", "/v1/coordinate/node/{node}", "Shows the network coordinate of a node.", self.node,
                 (Requirement(Resource.NODE, READ, On.PATH),), errors=UNKNOWN_NAME),
            Route("PUT", "/v1/coordinate/update", "Sets the network coordinate of a node without an agent.", self.update, (WRITE_NODE,),
                  ("dc",), checks=(check_partition,), body=CoordinateBody),
        ]  # fmt: skip

    async def datacenters(self, request: Request) -> HttpResponse:
        """Lists the servers in the WAN pool, by datacenter. Member names there end in ``.DATACENTER``."""
        areas: dict[str, list[NodeCoordinateRecord]] = {}
        for name, coordinate in sorted((await self._wan_coordinates()).items()):
            node, _, datacenter = name.rpartition(".")
            areas.setdefault(datacenter, []).append(_record(node, coordinate))
        return self._json(request, [AreaRecord(datacenter, "wan", found) for datacenter, found in areas.items()])

    async def _wan_coordinates(self) -> Mapping[str, Coordinate]:
        try:
            return await self._backends.gossip.list_coordinates(WAN)
        except BadRequest:  # this agent is not in the WAN pool
            _, coordinates = await self._backends.catalog.describe_wan_pool()
            if not coordinates:  # nor is the server
                raise
            return coordinates

    async def nodes(self, request: Request) -> HttpResponse:
        index, found = await self._wait_for_records(request, None)
        visible = await self._visible(request, found)
        # The servers of another datacenter have left out the hidden nodes already.
        hides = request.permissions.caller.hides_any(Resource.NODE) if self._remote_datacenter(request) else len(visible) < len(found)
        return self._response(request, index, visible, *filtered_if(hides))

    async def node(self, request: Request) -> HttpResponse:
        """Returns the coordinate of a node, or 404 if it has none."""
        if (caller := await self._caller(request)) is not None:
            caller.require(Resource.NODE, Level.READ, request.tail)
        index, found = await self._wait_for_records(request, request.tail)
        found = await self._visible(request, found)  # the name in the path may differ in case
        return self._response(request, index, found) if found else HttpResponse(404)

    async def update(self, request: Request) -> HttpResponse:
        """Sets the coordinate of a node without an agent; the application that monitors the node calls this. As in Consul, an update for an
        unregistered node is ignored."""
        body = decode_body(request.body, CoordinateBody)
        if body.segment:
            raise HttpError(400, "Network segments are not supported in this version of Consul")
        if body.partition not in ("", "default"):
            raise HttpError(400, "Partition: admin partitions are not supported")
        if body.coord is None:
            raise HttpError(400, "Missing Coord")
        coordinate = Coordinate(tuple(body.coord.vec), body.coord.error, body.coord.adjustment, body.coord.height)
        update = CoordinateUpdate(body.node, coordinate)
        check_command(update)
        datacenter = other_datacenter(body.datacenter or request.parameters.get("dc"), self._settings.datacenter)
        await self._nodes.update(update, datacenter)
        return DONE

    async def _caller(self, request: Request) -> Caller | None:
        """Returns the caller that the request acts for. Returns None if access control is off, or if the servers of another datacenter have
        already applied it."""
        return None if self._remote_datacenter(request) else await current_caller(self._backends.callers)

    async def _visible(self, request: Request, found: list[NodeCoordinateRecord]) -> list[NodeCoordinateRecord]:
        caller = await self._caller(request)
        return found if caller is None else [each for each in found if caller.allows(Resource.NODE, Level.READ, each.node)]

    async def _wait_for_records(self, request: Request, name: str | None) -> tuple[int, list[NodeCoordinateRecord]]:
        """Returns the index and the records, once the index exceeds that of the request or the wait time has passed."""
        options, datacenter, clock = self._options(request), self._remote_datacenter(request), asyncio.get_running_loop().time
        index, found = (await self._poll(datacenter)).select(name)
        if options.index and index <= options.index:
            end = clock() + options.wait_s * (1 + random.random() * JITTER_FRACTION)
            with self._query_slots:
                while index <= options.index and (left_s := end - clock()) > 0:
                    await asyncio.sleep(min(left_s, POLL_INTERVAL_S))
                    async with self._poll_locks[datacenter]:  # the first query polls on behalf of all the others
                        index, found = (await self._poll(datacenter, POLL_INTERVAL_S / 2)).select(name)
        if request.parameters.get("segment"):
            return index, []  # network segments are not supported
        return index, [_record(each, coordinate) for each, coordinate in found]

    async def _poll(self, datacenter: str, max_age_s: float = 0.0) -> CoordinateIndex:
        """Returns the coordinates of a datacenter, at most ``max_age_s`` old."""
        loop = asyncio.get_running_loop()
        # Tokens that may read the same nodes share an entry. For another datacenter that is not known here, so each token has its own.
        cache_key = datacenter, TOKEN.get() if datacenter else await self._nodes.scope()
        changes = self._changes.get(cache_key)
        if changes is None or loop.time() - changes.polled_at >= max_age_s:
            try:
                coordinates = await (self._backends.datacenters.coordinates(datacenter) if datacenter else self._nodes())
            except NoPath as error:
                raise no_path() from error
            if cache_key not in self._changes and len(self._changes) >= MAX_SCOPES:
                self._changes.clear()
            changes = self._changes.setdefault(cache_key, CoordinateIndex())
            changes.update(coordinates, loop.time(), time.time())
        return changes

    def _response(self, request: Request, index: int, found: list[NodeCoordinateRecord], *headers: Header) -> HttpResponse:
        return self._json(request, found, (*contact_headers(index, self._backends.reader.contact), *headers))


def _record(name: str, coordinate: Coordinate) -> NodeCoordinateRecord:
    return NodeCoordinateRecord(name, "", coordinate_record(coordinate))

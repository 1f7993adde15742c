"""Forwards requests for other datacenters to one of their servers.

The WAN gossip pool shows which datacenters and servers exist. Links, which are read-only connections to other clusters, add further ones.
Each datacenter and link has a *route* (``datacenter_route``), which chooses the server and switches to another when that fails. A *kept*
route stays open while it is unused. Servicers use the decorators at the end of this module.

A route is kept so that the first query waits for no handshake, and a closed port causes the warning ``datacenter_unreachable`` before a
query needs it. The list of datacenters comes from WAN gossip, so a server that restarts during an outage of one may omit it until it is
reachable again.

https://developer.hashicorp.com/consul/api-docs/catalog#list-datacenters
"""

import asyncio
import contextlib
import enum
import math
import random
import statistics
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Protocol

from grpc import aio

from rostra.catalog.federation.datacenter_route import DatacenterRoute
from rostra.catalog.federation.link_route import LinkRoute, OutgoingLink
from rostra.common.listener.rate_limited_methods import OPERATIONS
from rostra.common.listener.rates import Operation
from rostra.common.loop.back_off import BackOff
from rostra.common.loop.stream_tasks import StreamTasks, write_all
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.distance import distances_from
from rostra.common.model.identity import Identity
from rostra.common.model.links import LinkState
from rostra.common.model.members import Member, MemberChange, MemberChangeKind, MemberStatus
from rostra.common.model.servers import Datacenter, DatacenterHealth, is_server, server_address
from rostra.common.role_clients.gossip import WAN, MemberEvent, Members
from rostra.common.rpc.first_response import first_response
from rostra.common.rpc.status import CALL_FAILURES, error_from_failure, error_from_rpc, require_decoded
from rostra.errors import BadRequest, NoLeader, NoPath, RostraError, Unavailable, UnknownOutcome
from rostra.version import is_too_old, too_old_message
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason

MAX_HEDGED_SERVERS: Final = 3
"""Maximum number of servers in a datacenter to which the same read is sent."""
NO_POOL_RETRY_S: Final = 5.0
"""Delay before gossip is queried again if it has no WAN pool."""

type ConnectToServer = Callable[[str, str], aio.Channel]
"""Opens a channel to a server, given its HOST:PORT and its datacenter."""

type Stub = Callable[[aio.Channel], Any]
"""A generated stub class."""
type RemoteMethod = Callable[[aio.Channel], Callable[..., Any]]
"""Returns the method of a stub on this channel: ``lambda channel: SnapshotServiceStub(channel).SaveSnapshot``."""


class CallKind(enum.Enum):
    """What happens to a forwarded call when its route switches to another server."""

    REPEATABLE = enum.auto()
    """The call fails with ``Unavailable``, and its caller retries."""
    WRITE = enum.auto()
    """The call fails with ``UnknownOutcome``. Only a caller with a request ID retries."""
    BACKUP = enum.auto()
    """The call continues. A large backup can saturate the network or the server, and so be the cause of the switch."""


def cannot_connect(address: str, datacenter: str) -> aio.Channel:
    """The ``ConnectToServer`` of a catalog that cannot reach other servers. Raises ``NoPath``."""
    raise NoPath


class Gossip(Protocol):
    """The part of ``GossipClient`` that ``DatacenterRouter`` needs."""

    async def list_members(self, pool: str = ...) -> tuple[Sequence[Member], bool]: ...

    async def list_coordinates(self, pool: str = ...) -> Mapping[str, Coordinate]: ...

    def watch_members(self, pool: str = ...) -> AsyncIterator[MemberEvent]: ...


class DatacenterRouter:
    """Finds the other datacenters, and keeps a route open to each one."""

    def __init__(self, identity: Identity, gossip: Gossip, connect: ConnectToServer, rng: random.Random) -> None:
        self._identity = identity
        self._gossip = gossip
        self._connect = connect
        self._rng = rng
        self._routes: dict[str, DatacenterRoute] = {}
        """The routes, by lowercase datacenter name."""
        self._new_routes: asyncio.Queue[DatacenterRoute] = asyncio.Queue()
        """The routes that have not been started yet, at most one per datacenter."""
        self._links: dict[str, LinkRoute] = {}
        """The routes of the links, by name. A link shadows a WAN datacenter of the same name."""
        self._wan: Sequence[Datacenter] = ()
        """The WAN datacenters. Empty until gossip has responded."""
        self._announced: Sequence[Datacenter] = ()
        """The list that was last passed to the callback of ``follow``."""
        self._on_change: Callable[[Sequence[Datacenter]], None] | None = None

    @property
    def own(self) -> str:
        """The datacenter of this server."""
        return self._identity.datacenter

    def is_remote(self, datacenter: str) -> bool:
        """Whether requests for ``datacenter`` must be forwarded. An empty name means this datacenter."""
        return datacenter.lower() not in ("", self._identity.datacenter.lower())

    def is_link(self, datacenter: str) -> bool:
        return datacenter.lower() in self._links

    def is_refused(self, datacenter: str) -> bool:
        """Whether ``datacenter`` is a link that the other cluster, its provider, has revoked."""
        return self.is_link(datacenter) and self._links[datacenter.lower()].link.state is LinkState.REFUSED

    def set_links(self, links: Sequence[OutgoingLink], connect: Callable[[OutgoingLink, str], aio.Channel]) -> None:
        """Keeps a route for each of these links, and aborts the calls of all other links.

        ``connect`` opens a channel to an address that authorizes and filters the link's calls.
        """
        former, self._links = self._links, {}
        for link in links:
            if not self.is_remote(link.name):  # this datacenter was restored from a backup that has a link with its name
                continue
            old = former.get(link.name)
            if old is not None and old.can_serve(link):
                route = former.pop(link.name)
            else:
                route = LinkRoute(self._identity, link, partial(connect, link), self._rng, self._announce)
                # It is still the same link, so an outage keeps counting from the same time.
                if old is not None and old.link is link:
                    route.due_at = old.due_at
                self._new_routes.put_nowait(route)
            route.update_servers()
            self._links[link.name] = route
        for route in former.values():
            route.retire()
        self._announce()

    async def list(self) -> Sequence[Datacenter]:
        """Returns the WAN datacenters and then the links, each sorted by distance."""
        wan = await self._list_wan()
        return self._with_links(wan, sorted(self._links.values(), key=lambda route: route.health().round_trip_s or math.inf))

    def _with_links(self, wan: Sequence[Datacenter], links: Iterable[LinkRoute]) -> Sequence[Datacenter]:
        return [*(each for each in wan if not self.is_link(each.name)), *(route.describe() for route in links)]

    def _announce(self) -> None:
        """Passes a changed list to the callback of ``follow``. Links do not wait for gossip."""
        if self._on_change is None or not (self._wan or self._links or self._announced):
            return
        found = self._with_links(self._wan or [Datacenter(self.own)], self._links.values())
        if found != self._announced:
            self._announced = found
            self._on_change(found)

    async def _list_wan(self) -> Sequence[Datacenter]:
        """Returns the WAN datacenters, nearest first. While gossip is unavailable, returns its last list, or raises if there is none."""
        own = self._identity.datacenter
        try:
            members, _ = await self._gossip.list_members(WAN)
            coordinates = await self._gossip.list_coordinates(WAN)
        except BadRequest:  # there is no WAN pool
            return [Datacenter(own)]
        except RostraError:
            if not self._wan:
                raise
            return self._wan
        return by_distance(own, f"{self._identity.name}.{own}", members, coordinates)

    async def follow(self, on_change: Callable[[Sequence[Datacenter]], None]) -> None:
        """Calls ``on_change`` with the list of datacenters whenever a datacenter or one of its servers appears or disappears. Runs until
        cancelled.

        The list is sorted by name, with this datacenter first. While gossip is unavailable, the last list stays valid.
        """
        back_off = BackOff(self._rng)
        self._on_change, self._announced = on_change, ()
        self._announce()

        def update(members: Sequence[Member]) -> None:
            if (found := by_distance(self.own, "", members, {})) != self._wan:
                self._wan = found
                self._keep_routes(found)
                self._announce()

        while True:
            known: dict[str, Member] = {}
            try:
                async for event in self._gossip.watch_members(WAN):
                    back_off.reset()
                    if isinstance(event, Members):
                        known = {member.name: member for member in event.members}
                    elif isinstance(event, MemberChange):
                        known[event.member.name] = event.member
                        if event.kind is MemberChangeKind.REAPED:
                            del known[event.member.name]
                    update(tuple(known.values()))
            except BadRequest:  # there is no WAN pool, but gossip may be restarted with one
                update(())
                await asyncio.sleep(NO_POOL_RETRY_S)
            except RostraError:
                pass
            await asyncio.sleep(back_off.next_delay_s())

    async def node_coordinates(self) -> Mapping[str, Coordinate]:
        """Returns the coordinates of this datacenter's members, by name. Raises ``Unavailable``."""
        return await self._gossip.list_coordinates()

    async def forward(self, method: RemoteMethod, request: Any, datacenter: str, timeout_s: float | None, kind: CallKind) -> Any:
        """Forwards a unary call to the chosen server of ``datacenter``, and returns its response. Raises ``NoPath``."""
        route = await self._route(datacenter)
        async with route.choose_server() as (connection, channel):
            return await _await_on_route(connection, kind, _call(route, method(channel), request, timeout_s))

    async def forward_hedged(self, method: RemoteMethod, request: Any, datacenter: str, within_s: float) -> Any:
        """Like ``forward``, for a read that cannot wait for the route to switch servers.

        If the chosen server fails or is slow, the read is also sent to others. Their responses count only if ``meta`` shows a leader. Two
        round trips are added to ``within_s``.
        """
        route = await self._route(datacenter)
        try:
            return await self._send_hedged(route, method, request, within_s)
        except RostraError:
            if not route.is_closed:
                raise
        return await self._send_hedged(await self._route(datacenter), method, request, within_s)  # a new certificate has replaced the route

    async def _send_hedged(self, route: DatacenterRoute, method: RemoteMethod, request: Any, within_s: float) -> Any:
        await route.wait_until_open()
        within_s += 2 * route.round_trip_s

        async def call_chosen() -> Any:
            async with route.choose_server() as (connection, channel):
                return await _await_on_route(connection, CallKind.REPEATABLE, _call(route, method(channel), request, within_s))

        async def call_other(address: str) -> Any:
            with route.channel_to(address) as channel:
                response = await _call(route, method(channel), request, within_s)
            if not response.meta.known_leader:
                raise NoLeader
            return response

        others = [each.address for each in route.candidates() if each.address != route.server]
        spares = [partial(call_other, address) for address in self._rng.sample(others, min(MAX_HEDGED_SERVERS - 1, len(others)))]
        return await first_response([call_chosen, *spares], next_after_s=within_s / MAX_HEDGED_SERVERS, within_s=within_s)

    async def forward_stream(
        self, method: RemoteMethod, datacenter: str, first: Any, more: Any = None, kind: CallKind = CallKind.REPEATABLE
    ) -> AsyncGenerator[Any]:
        """Forwards ``first``, or a stream of ``first`` and then ``more``, to the chosen server of ``datacenter``, and yields its responses.
        Raises ``NoPath``."""
        route = await self._route(datacenter)
        first = route.translate_request(first)
        async with route.choose_server() as (connection, channel):
            call = method(channel)(first) if more is None else method(channel)()
            try:
                async with StreamTasks() as stream_tasks:
                    if more is not None:
                        await _await_on_route(connection, kind, call.write(first))
                        stream_tasks.start(write_all(route.noting_use(more), call), f"catalog: requests to {datacenter}")
                    while (response := await _await_on_route(connection, kind, call.read())) is not aio.EOF:
                        yield route.translate_response(require_decoded(response))
            except aio.AioRpcError as error:
                raise error_from_rpc(error) from None
            finally:
                call.cancel()

    def is_confirmed(self, datacenter: str) -> bool:
        """Whether the leader of ``datacenter`` has just confirmed that the route's server is up to date."""
        route = self._routes.get(datacenter.lower())
        return route is not None and route.is_confirmed

    def health(self, datacenter: str) -> DatacenterHealth | None:
        """Returns the health of the route to ``datacenter``, or None if there is no route, as for this server's own datacenter."""
        route = self._links.get(datacenter.lower()) or self._routes.get(datacenter.lower())
        return route.health() if route is not None else None

    def kept_routes(self) -> Mapping[str, DatacenterRoute]:
        """Returns the route to each other datacenter that is currently listed, by lowercase name."""
        return {name: route for name, route in (self._routes | self._links).items() if route.is_kept}

    async def run(self) -> None:
        """Runs the routes until cancelled. They are started from this task, so that none inherits the token of a request."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                route = await self._new_routes.get()
                tasks.create_task(route.run(), name="catalog: route to another datacenter")

    async def close(self) -> None:
        """Closes all routes, which aborts the forwarded calls."""
        for route in (*self._routes.values(), *self._links.values()):
            await route.close()

    async def _route(self, datacenter: str) -> DatacenterRoute:
        """Returns the route to a datacenter. Raises ``NoPath`` if it has no living server."""
        name = datacenter.lower()
        while (link_route := self._links.get(name)) is not None:
            await link_route.wait_until_open()
            if link_route is self._links.get(name):  # a new certificate replaces the route
                link_route.require_up()
                return link_route
        remote = next((each for each in await self.list() if each.name.lower() == name), None)
        if remote is None or not remote.servers:
            raise NoPath(f"{NoPath()}: {remote.refusal}") if remote is not None and remote.refusal else NoPath
        route = self._open(remote)
        route.set_servers(remote.servers)
        return route

    def _open(self, remote: Datacenter) -> DatacenterRoute:
        route = self._routes.get(remote.name.lower())
        if route is None or route.is_closed:
            route = DatacenterRoute(self._identity, remote.name, lambda address: self._connect(address, remote.name), self._rng)
            self._routes[remote.name.lower()] = route
            self._new_routes.put_nowait(route)
        return route

    def _keep_routes(self, datacenters: Sequence[Datacenter]) -> None:
        """Keeps a route to each of these. The other routes close when their calls have finished."""
        others = {each.name.lower(): each for each in datacenters if self.is_remote(each.name)}
        self._routes = {name: route for name, route in self._routes.items() if not route.is_closed}
        for remote in others.values():
            self._open(remote)
        for name, route in self._routes.items():
            route.is_kept = name in others
            with contextlib.suppress(RostraError):  # the route shows as down, and the next call gets the error
                route.set_servers(others[name].servers if route.is_kept else ())


async def _await_on_route[T](connection: Connection, kind: CallKind, response: Awaitable[T]) -> T:
    """Awaits the response. Raises an error, depending on ``kind``, if the route leaves the server first."""
    match kind:
        case CallKind.REPEATABLE:
            return await connection.await_call(response, Reason.ENDED)
        case CallKind.WRITE:
            try:  # a stopping server closes the route's stream but still completes its open requests, so abort only for a worse reason
                return await connection.await_call(response, Reason.LATE)
            except Unavailable as error:
                if type(error) is not Unavailable:  # the subclasses say whether the write happened
                    raise
                raise UnknownOutcome(f"the request was forwarded, but {error}; it may or may not have been applied") from None
        case CallKind.BACKUP:
            return await response


async def _call(route: DatacenterRoute, call: Callable[..., Any], request: Any, timeout_s: float | None) -> Any:
    try:
        return route.translate_response(require_decoded(await call(route.translate_request(request), timeout=timeout_s)))
    except CALL_FAILURES as failure:
        raise error_from_failure(failure) from None


def by_distance(own: str, node: str, members: Sequence[Member], coordinates: Mapping[str, Coordinate]) -> Sequence[Datacenter]:
    """Returns the datacenters, sorted by the median round trip from ``node`` to their living servers.

    ``own`` is first. Datacenters without coordinates follow the others, and those whose servers have all failed or are too old are last.
    """
    distance = distances_from(node, coordinates)
    servers: dict[str, list[str]] = {own: []}
    trips: dict[str, list[float]] = {}
    refusals: dict[str, str] = {}
    for member in sorted(members, key=lambda member: member.name):
        datacenter = member.tags.get("dc", "")
        if not is_server(member.tags, datacenter):
            continue
        if member.status is MemberStatus.FAILED:
            servers.setdefault(datacenter, [])
        elif member.status is MemberStatus.ALIVE and is_too_old(build := member.tags.get("build", "")):
            servers.setdefault(datacenter, [])
            refusals[datacenter] = too_old_message(f"server {member.name}", build)
        elif member.status is MemberStatus.ALIVE:
            servers.setdefault(datacenter, []).append(server_address(member))
            trips.setdefault(datacenter, []).append(distance(member.name) if distance is not None else math.inf)
    others = sorted(trips.keys() - {own}, key=lambda datacenter: (_median(trips[datacenter]), datacenter))
    failed = sorted(servers.keys() - trips.keys() - {own})
    return [Datacenter(name, servers[name], refusal=refusals.get(name, "")) for name in (own, *others, *failed)]


def _median(trips: Sequence[float]) -> float:
    return statistics.median(trips)


type UnaryMethod = Callable[[Any, Any, Any], Awaitable[Any]]
type StreamMethod = Callable[[Any, Any, Any], AsyncIterator[Any]]


def in_any_datacenter(stub: Stub) -> Callable[[UnaryMethod], UnaryMethod]:
    """Returns a decorator for a servicer's unary method that forwards requests for another datacenter to a server there.

    The servicer must have a ``datacenters`` attribute, and the request's header names the datacenter. ``stub`` is the service's generated
    stub class.
    """

    def decorate(method: UnaryMethod) -> UnaryMethod:
        remote, kind = _same_method(stub, method), _kind_of(stub, method)

        async def handle(servicer: Any, request: Any, context: Any) -> Any:
            datacenters: DatacenterRouter = servicer.datacenters
            datacenter = request.header.datacenter
            if not datacenters.is_remote(datacenter):
                return await method(servicer, request, context)
            return await datacenters.forward(remote, request, datacenter, context.time_remaining(), kind)

        return handle

    return decorate


def stream_in_any_datacenter(stub: Stub) -> Callable[[StreamMethod], StreamMethod]:
    """Like ``in_any_datacenter``, for a method with one request and a stream of responses."""

    def decorate(method: StreamMethod) -> StreamMethod:
        remote, kind = _same_method(stub, method), _kind_of(stub, method)

        def handle(servicer: Any, request: Any, context: Any) -> AsyncIterator[Any]:
            datacenters: DatacenterRouter = servicer.datacenters
            datacenter = request.header.datacenter
            if not datacenters.is_remote(datacenter):
                return method(servicer, request, context)
            return datacenters.forward_stream(remote, datacenter, request, kind=kind)

        return handle

    return decorate


def _kind_of(stub: Stub, method: Callable[..., Any]) -> CallKind:
    service, name = stub.__name__.removesuffix("Stub"), method.__name__
    if service == "SnapshotService":
        return CallKind.BACKUP
    may_write = OPERATIONS.get(f"/rostra.v1.{service}/{name}") in (Operation.WRITE, Operation.OPERATOR)
    return CallKind.WRITE if may_write and not name.startswith(("Get", "List")) else CallKind.REPEATABLE


def _same_method(stub: Stub, method: Callable[..., Any]) -> RemoteMethod:
    """Returns the stub method that corresponds to this servicer method. gRPC gives both the same name."""
    name = method.__name__
    return lambda channel: getattr(stub(channel), name)

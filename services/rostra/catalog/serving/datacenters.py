"""Forwards requests for other datacenters to one of their servers. The WAN pool shows which datacenters and servers there are.
``datacenter_link`` chooses the server.

https://developer.hashicorp.com/consul/api-docs/catalog#list-datacenters
"""

from __future__ import annotations

import asyncio
import enum
import math
import random
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Protocol, TypeVar

from grpc import aio

from rostra.catalog.serving.datacenter_link import DatacenterLink
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberChange, MemberStatus
from rostra.common.model.nearness import distances_from
from rostra.common.model.servers import Datacenter, is_server, server_address
from rostra.common.role_clients.gossip import WAN, MemberEvent, Members
from rostra.common.rpc.back_off import BackOff
from rostra.common.rpc.first_answer import first_answer
from rostra.common.rpc.rated_methods import OPERATIONS
from rostra.common.rpc.rates import Operation
from rostra.common.rpc.status import error_from_rpc, readable
from rostra.common.rpc.stream_tasks import StreamTasks, write_all
from rostra.errors import BadRequest, NoLeader, NoPath, RostraError, Unavailable, UnknownOutcome
from rostra.views.connection import Connection
from rostra.views.failover import Reason

SERVERS_ASKED: Final = 3
"""Most servers of a datacenter that are asked the same."""
NO_POOL_S: Final = 5.0
"""Pause before gossip without a WAN pool is asked again."""

ConnectElsewhere = Callable[[str, str], aio.Channel]
"""Makes a channel to a server from its HOST:PORT and its datacenter."""

Stub = Callable[[aio.Channel], Any]
"""A generated stub class."""
RemoteMethod = Callable[[aio.Channel], Callable[..., Any]]
"""Returns the method of a stub on this channel: ``lambda channel: SnapshotServiceStub(channel).SaveSnapshot``."""

T = TypeVar("T")


class CallKind(enum.Enum):
    """What becomes of a forwarded call when the link leaves its server."""

    REPEATABLE = enum.auto()
    """It ends with ``Unavailable``, and its caller asks again."""
    WRITE = enum.auto()
    """It ends with ``UnknownOutcome``. Only a caller with a request ID asks again."""
    BACKUP = enum.auto()
    """It stays. A large backup can fill the network or the server, and so cause the move itself."""


def nowhere(address: str, datacenter: str) -> aio.Channel:
    """The ``ConnectElsewhere`` of a catalog that cannot reach other servers. Raises ``NoPath``."""
    raise NoPath


class Gossip(Protocol):
    """The part of ``GossipClient`` that ``DatacenterRouter`` needs."""

    async def list_members(self, pool: str = ...) -> tuple[Sequence[Member], bool]: ...

    async def list_coordinates(self, pool: str = ...) -> Mapping[str, Coordinate]: ...

    def watch_members(self, pool: str = ...) -> AsyncIterator[MemberEvent]: ...


class DatacenterRouter:
    """Finds the other datacenters, and has a link to each one that is in use."""

    def __init__(self, identity: Identity, gossip: Gossip, connect: ConnectElsewhere, rng: random.Random) -> None:
        self._identity = identity
        self._gossip = gossip
        self._connect = connect
        self._rng = rng
        self._links: dict[str, DatacenterLink] = {}
        """By the name of the datacenter, in lower case."""
        self._new_links: asyncio.Queue[DatacenterLink] = asyncio.Queue()
        """Those that do not run yet: at most one for each datacenter."""

    @property
    def own(self) -> str:
        """The datacenter of this server."""
        return self._identity.datacenter

    def is_remote(self, datacenter: str) -> bool:
        """Whether requests for ``datacenter`` must be forwarded. An empty name means this datacenter."""
        return datacenter.lower() not in ("", self._identity.datacenter.lower())

    async def list(self) -> Sequence[Datacenter]:
        """The datacenters, nearest first. Only this one if there is no WAN pool, or if gossip does not answer."""
        own = self._identity.datacenter
        try:
            members, _ = await self._gossip.list_members(WAN)
            coordinates = await self._gossip.list_coordinates(WAN)
        except RostraError:
            return [Datacenter(own)]
        return by_distance(own, f"{self._identity.name}.{own}", members, coordinates)

    async def follow(self, tell: Callable[[Sequence[Datacenter]], None]) -> None:
        """Calls ``tell`` with the datacenters whenever one of them or one of their servers comes or goes. They are in order of name, this
        one first. While gossip does not answer, the last list stays valid. Runs until cancelled."""
        back_off = BackOff(self._rng)
        told: Sequence[Datacenter] = ()

        def take(members: Sequence[Member]) -> None:
            nonlocal told
            if (found := by_distance(self.own, "", members, {})) != told:
                told = found
                self._tell_links(found)
                tell(found)

        while True:
            alive: dict[str, Member] = {}
            try:
                async for event in self._gossip.watch_members(WAN):
                    back_off.reset()
                    if isinstance(event, Members):
                        alive = {member.name: member for member in event.members}
                    elif isinstance(event, MemberChange):
                        alive[event.member.name] = event.member
                        if event.member.status is not MemberStatus.ALIVE:
                            del alive[event.member.name]
                    take(tuple(alive.values()))
            except BadRequest:  # there is no WAN pool, but gossip may be restarted with one
                take(())
                await asyncio.sleep(NO_POOL_S)
            except RostraError:
                pass
            await asyncio.sleep(back_off.next_delay_s())

    async def node_coordinates(self) -> Mapping[str, Coordinate]:
        """The coordinates of this datacenter's members, by name. Raises ``Unavailable``."""
        return await self._gossip.list_coordinates()

    async def forward(self, method: RemoteMethod, request: Any, datacenter: str, timeout_s: float | None, kind: CallKind) -> Any:
        """Forwards a unary call to the chosen server of ``datacenter``, and returns its answer. Raises ``NoPath``."""
        link = await self._link(datacenter)
        async with link.chosen() as (connection, channel):
            return await _follow(connection, kind, _call(method(channel), request, timeout_s))

    async def ask_soon(self, method: RemoteMethod, request: Any, datacenter: str, within_s: float) -> Any:
        """``forward`` for a read that has less time than a link needs to move: also asks further servers if the chosen one fails or
        does not answer soon. Their answers count only if ``meta`` shows a leader."""
        link = await self._link(datacenter)

        async def ask_chosen() -> Any:
            async with link.chosen() as (connection, channel):
                return await _follow(connection, CallKind.REPEATABLE, _call(method(channel), request, within_s))

        async def ask_other(address: str) -> Any:
            with link.channel_to(address) as channel:
                answer = await _call(method(channel), request, within_s)
            if not answer.meta.known_leader:
                raise NoLeader
            return answer

        others = [each.address for each in link.candidates() if each.address != link.server]
        spares = [partial(ask_other, address) for address in self._rng.sample(others, min(SERVERS_ASKED - 1, len(others)))]
        return await first_answer([ask_chosen, *spares], next_after_s=within_s / SERVERS_ASKED, within_s=within_s)

    async def forward_stream(
        self, method: RemoteMethod, datacenter: str, first: Any, more: Any = None, kind: CallKind = CallKind.REPEATABLE
    ) -> AsyncGenerator[Any, None]:
        """Forwards ``first``, or a stream of ``first`` and then ``more``, to the chosen server of ``datacenter``, and yields its answers.
        Raises ``NoPath``."""
        link = await self._link(datacenter)
        async with link.chosen() as (connection, channel):
            call = method(channel)(first) if more is None else method(channel)()
            try:
                async with StreamTasks() as stream_tasks:
                    if more is not None:
                        await _follow(connection, kind, call.write(first))
                        stream_tasks.start(write_all(more, call), f"catalog: requests to {datacenter}")
                    while (answer := await _follow(connection, kind, call.read())) is not aio.EOF:
                        yield readable(answer)
            except aio.AioRpcError as error:
                raise error_from_rpc(error) from None
            finally:
                call.cancel()

    def is_confirmed(self, datacenter: str) -> bool:
        """Whether the leader of ``datacenter`` has just confirmed that the server to which calls go is up to date."""
        link = self._links.get(datacenter.lower())
        return link is not None and link.is_confirmed

    async def run(self) -> None:
        """Runs the links until cancelled. So none of them inherits the token of a request."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                link = await self._new_links.get()
                tasks.create_task(link.run(), name="catalog: link to another datacenter")

    async def close(self) -> None:
        """Ends all forwarded calls."""
        for link in tuple(self._links.values()):
            await link.close()

    async def _link(self, datacenter: str) -> DatacenterLink:
        """The link to a datacenter, made at its first use. Raises ``NoPath`` if that has no living server."""
        name = datacenter.lower()
        there = next((each for each in await self.list() if each.name.lower() == name), None)
        if there is None or not there.servers:
            raise NoPath
        link = self._links.get(name)
        if link is not None and not link.is_closed:
            link.take(there.servers)
            return link
        link = DatacenterLink(self._identity, there.name, lambda address: self._connect(address, there.name), self._rng)
        link.take(there.servers)
        self._links[name] = link
        self._new_links.put_nowait(link)
        return link

    def _tell_links(self, datacenters: Sequence[Datacenter]) -> None:
        servers = {each.name.lower(): each.servers for each in datacenters}
        self._links = {name: link for name, link in self._links.items() if not link.is_closed}
        for name, link in self._links.items():
            link.take(servers.get(name, ()))


async def _follow(connection: Connection, kind: CallKind, answer: Awaitable[T]) -> T:
    """Returns the answer, unless the link leaves the server first."""
    match kind:
        case CallKind.REPEATABLE:
            return await connection.follow(answer, Reason.ENDED)
        case CallKind.WRITE:
            try:  # a server that stops has ended the link's stream, and still answers its open requests
                return await connection.follow(answer, Reason.LATE)
            except Unavailable as error:
                if type(error) is not Unavailable:  # the more exact errors say what was done
                    raise
                raise UnknownOutcome(f"the request was forwarded, but {error}; it may or may not have been applied") from None
        case CallKind.BACKUP:
            return await answer


async def _call(call: Callable[..., Any], request: Any, timeout_s: float | None) -> Any:
    try:
        return readable(await call(request, timeout=timeout_s))
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None


def by_distance(own: str, node: str, members: Sequence[Member], coordinates: Mapping[str, Coordinate]) -> Sequence[Datacenter]:
    """Datacenters with a living server, by the median round trip from ``node`` to their servers; ``own`` is first, unknown ones last."""
    distance = distances_from(node, coordinates)
    servers: dict[str, list[str]] = {own: []}
    trips: dict[str, list[float]] = {}
    for member in sorted(members, key=lambda member: member.name):
        datacenter = member.tags.get("dc", "")
        if member.status is MemberStatus.ALIVE and is_server(member.tags, datacenter):
            servers.setdefault(datacenter, []).append(server_address(member))
            trips.setdefault(datacenter, []).append(distance(member.name) if distance is not None else math.inf)
    others = sorted(trips.keys() - {own}, key=lambda datacenter: (_median(trips[datacenter]), datacenter))
    return [Datacenter(datacenter, servers[datacenter]) for datacenter in (own, *others)]


def _median(trips: Sequence[float]) -> float:
    import statistics  # only a cluster of several datacenters pays for it

    return statistics.median(trips)


UnaryMethod = Callable[[Any, Any, Any], Awaitable[Any]]
StreamMethod = Callable[[Any, Any, Any], AsyncIterator[Any]]


def in_any_datacenter(stub: Stub, as_forwarded: Callable[[Any], Any] = lambda request: request) -> Callable[[UnaryMethod], UnaryMethod]:
    """Decorates a unary method of a servicer that has ``datacenters``: forwards requests for another datacenter to a server there.
    ``stub`` is the generated stub class of the service. The datacenter is in the header of the request. ``as_forwarded`` returns
    the request to forward."""

    def decorate(method: UnaryMethod) -> UnaryMethod:
        remote, kind = _same_method(stub, method), _kind_of(stub, method)

        async def answer(servicer: Any, request: Any, context: Any) -> Any:
            datacenters: DatacenterRouter = servicer.datacenters
            datacenter = request.header.datacenter
            if not datacenters.is_remote(datacenter):
                return await method(servicer, request, context)
            return await datacenters.forward(remote, as_forwarded(request), datacenter, context.time_remaining(), kind)

        return answer

    return decorate


def stream_in_any_datacenter(stub: Stub) -> Callable[[StreamMethod], StreamMethod]:
    """``in_any_datacenter`` for a method that answers one request with a stream."""

    def decorate(method: StreamMethod) -> StreamMethod:
        remote, kind = _same_method(stub, method), _kind_of(stub, method)

        def answer(servicer: Any, request: Any, context: Any) -> AsyncIterator[Any]:
            datacenters: DatacenterRouter = servicer.datacenters
            datacenter = request.header.datacenter
            if not datacenters.is_remote(datacenter):
                return method(servicer, request, context)
            return datacenters.forward_stream(remote, datacenter, request, kind=kind)

        return answer

    return decorate


def _kind_of(stub: Stub, method: Callable[..., Any]) -> CallKind:
    service, name = stub.__name__.removesuffix("Stub"), method.__name__
    if service == "SnapshotService":
        return CallKind.BACKUP
    may_write = OPERATIONS.get(f"/rostra.v1.{service}/{name}") in (Operation.WRITE, Operation.OPERATOR)
    return CallKind.WRITE if may_write and not name.startswith(("Get", "List")) else CallKind.REPEATABLE


def _same_method(stub: Stub, method: Callable[..., Any]) -> RemoteMethod:
    """The method of the stub with the name of this method of a servicer. gRPC gives both the same name."""
    name = method.__name__
    return lambda channel: getattr(stub(channel), name)

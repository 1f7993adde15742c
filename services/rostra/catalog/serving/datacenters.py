"""Forwards requests for other datacenters to one of their servers. The WAN pool shows which datacenters and servers there are.

https://developer.hashicorp.com/consul/api-docs/catalog#list-datacenters
"""

from __future__ import annotations

import asyncio
import math
import random
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Protocol

from grpc import aio

from rostra.common.model.coordinates import Coordinate
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberChange, MemberStatus
from rostra.common.model.nearness import distances_from
from rostra.common.model.servers import Datacenter, is_server, server_address
from rostra.common.role_clients.gossip import WAN, MemberEvent, Members
from rostra.common.rpc.back_off import BackOff
from rostra.common.rpc.first_answer import first_answer
from rostra.common.rpc.status import error_from_rpc, readable
from rostra.common.rpc.stream_tasks import StreamTasks, write_all
from rostra.errors import BadRequest, NoPath, RostraError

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


def nowhere(address: str, datacenter: str) -> aio.Channel:
    """The ``ConnectElsewhere`` of a catalog that cannot reach other servers. Raises ``NoPath``."""
    raise NoPath


class Gossip(Protocol):
    """The part of ``GossipClient`` that ``DatacenterRouter`` needs."""

    async def list_members(self, pool: str = ...) -> tuple[Sequence[Member], bool]: ...

    async def list_coordinates(self, pool: str = ...) -> Mapping[str, Coordinate]: ...

    def watch_members(self, pool: str = ...) -> AsyncIterator[MemberEvent]: ...


class DatacenterRouter:
    """Finds the other datacenters, and keeps a channel to each used server while that server is alive."""

    def __init__(self, identity: Identity, gossip: Gossip, connect: ConnectElsewhere, rng: random.Random) -> None:
        self._identity = identity
        self._gossip = gossip
        self._connect = connect
        self._rng = rng
        self._channels: dict[str, aio.Channel] = {}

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

    async def forward(self, method: RemoteMethod, request: Any, datacenter: str, timeout_s: float | None) -> Any:
        """Forwards a unary call to a server of ``datacenter``, and returns its answer. Raises ``NoPath``."""
        there = await self._find(datacenter)
        return await _call(method(self._channel(there, self._rng.choice(there.servers))), request, timeout_s)

    async def ask_soon(self, method: RemoteMethod, request: Any, datacenter: str, within_s: float) -> Any:
        """``forward`` for a read that must not wait for one server: asks further ones if it fails or does not answer soon."""
        there = await self._find(datacenter)
        servers = self._rng.sample(there.servers, min(SERVERS_ASKED, len(there.servers)))
        calls = [partial(_call, method(self._channel(there, address)), request, within_s) for address in servers]
        return await first_answer(calls, next_after_s=within_s / SERVERS_ASKED, within_s=within_s)

    async def forward_stream(self, method: RemoteMethod, datacenter: str, first: Any, more: Any = None) -> AsyncGenerator[Any, None]:
        """Forwards ``first``, or a stream of ``first`` and then ``more``, to a server of ``datacenter``, and yields its answers.
        Raises ``NoPath``."""
        there = await self._find(datacenter)
        start = method(self._channel(there, self._rng.choice(there.servers)))
        call = start(first) if more is None else start()
        try:
            async with StreamTasks() as stream_tasks:
                if more is not None:
                    await call.write(first)
                    stream_tasks.start(write_all(more, call), f"catalog: requests to {datacenter}")
                async for answer in call:
                    yield readable(answer)
        except aio.AioRpcError as error:
            raise error_from_rpc(error) from None
        finally:
            call.cancel()

    async def close(self) -> None:
        for channel in self._channels.values():
            await channel.close()
        self._channels.clear()

    async def _find(self, datacenter: str) -> Datacenter:
        """The datacenter with its living servers. Raises ``NoPath`` if it has none. Closes the channels to servers that are gone."""
        known = {each.name.lower(): each for each in await self.list()}
        there = known.get(datacenter.lower())
        if there is None or not there.servers:
            raise NoPath
        alive = {address for each in known.values() for address in each.servers}
        for address in self._channels.keys() - alive:
            await self._channels.pop(address).close()
        return there

    def _channel(self, there: Datacenter, address: str) -> aio.Channel:
        """The channel to one of its servers."""
        if address not in self._channels:
            self._channels[address] = self._connect(address, there.name)
        return self._channels[address]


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
        remote = _same_method(stub, method)

        async def answer(servicer: Any, request: Any, context: Any) -> Any:
            datacenters: DatacenterRouter = servicer.datacenters
            datacenter = request.header.datacenter
            if not datacenters.is_remote(datacenter):
                return await method(servicer, request, context)
            return await datacenters.forward(remote, as_forwarded(request), datacenter, context.time_remaining())

        return answer

    return decorate


def stream_in_any_datacenter(stub: Stub) -> Callable[[StreamMethod], StreamMethod]:
    """``in_any_datacenter`` for a method that answers one request with a stream."""

    def decorate(method: StreamMethod) -> StreamMethod:
        remote = _same_method(stub, method)

        def answer(servicer: Any, request: Any, context: Any) -> AsyncIterator[Any]:
            datacenters: DatacenterRouter = servicer.datacenters
            datacenter = request.header.datacenter
            if not datacenters.is_remote(datacenter):
                return method(servicer, request, context)
            return datacenters.forward_stream(remote, datacenter, request)

        return answer

    return decorate


def _same_method(stub: Stub, method: Callable[..., Any]) -> RemoteMethod:
    """The method of the stub with the name of this method of a servicer. gRPC gives both the same name."""
    name = method.__name__
    return lambda channel: getattr(stub(channel), name)

"""Client of ``GossipService``: members, user events, gossip keys and coordinates. Takes and returns domain values."""

import enum
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from typing import Final

from grpc import aio
from msgspec import Struct

from rostra.common.model.coordinates import Coordinate
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberChange, MemberChangeKind, MemberStatus
from rostra.common.model.proto_coordinates import coordinates_from_proto
from rostra.common.role_clients.calls import messages_of, response_of
from rostra.common.rpc.hello import check_hello, make_hello
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.pages import all_pages
from rostra.v1 import gossip_pb2
from rostra.v1.gossip_pb2_grpc import GossipServiceStub

JOIN_TIMEOUT_S: Final = 30.0
"""Joining tries each address in turn."""
LEAVE_TIMEOUT_S: Final = 30.0
"""Leaving waits until the pool has been informed."""
LAN: Final = "lan"
WAN: Final = "wan"
KEYS_TIMEOUT_S: Final = 30.0
"""Key requests go to every member and wait for the responses."""


class KeyAction(enum.Enum):
    """An operation on a gossip key. The value is the number in the protobuf contract."""

    INSTALL = 1
    USE = 2
    REMOVE = 3


class PoolStatus(Struct, frozen=True):
    """The status of one gossip pool on the queried node.

    ``settled`` is whether its member list is complete. ``has_private_keys`` is whether the gossip encryption keys of both pools are stored
    in the replicated log. They are then changed through the log, and not by Serf's key queries.
    """

    port: int
    settled: bool
    encrypted: bool
    stats: Mapping[str, str]
    has_private_keys: bool = False


class GossipStatus(Struct, frozen=True):
    """The identity of the node, and the status of its pools."""

    identity: Identity
    build: str
    pools: Mapping[str, PoolStatus]
    pinned_cluster: str = ""
    """A prefix of the ID of the only cluster that this server accepts (the server is "pinned" to that cluster), or empty if it accepts
    any."""
    stays_out: bool = False
    """Whether the node has not joined the LAN pool since ``rostra leave``."""
    joined_cluster: str = ""
    """A prefix of the ID of the cluster that the node has joined, or empty if that is unknown."""


class Members(Struct, frozen=True):
    """The member list, sorted by name. ``settled`` is whether the list is complete."""

    members: Sequence[Member]
    settled: bool


class Settled(Struct, frozen=True):
    """The event that the member list is complete from now on."""


type MemberEvent = Members | MemberChange | Settled


class JoinOutcome(Struct, frozen=True):
    """The result of a join: the number of addresses that responded, and the reason for each failure by address."""

    joined: int
    failures: Mapping[str, str]


class UserEvent(Struct, frozen=True):
    """A user event. ``lost`` is the number of events before it that were dropped because the reader was too slow."""

    name: str
    payload: bytes
    ltime: int
    coalesce: bool
    lost: int = 0


class KeyList(Struct, frozen=True):
    """The result of listing the gossip keys: how many members have each key (base64), and how many use it as their primary key. ``errors``
    maps each failed member to its error."""

    keys: Mapping[str, int]
    primary_keys: Mapping[str, int]
    members: int
    errors: Mapping[str, str]


class KeyChange(Struct, frozen=True):
    """The result of a key change: how many members were contacted, and how many responded. ``errors`` maps each failed member to its
    error."""

    members: int
    responses: int
    errors: Mapping[str, str]


_POOL_NAMES: Final = {gossip_pb2.POOL_LAN: LAN, gossip_pb2.POOL_WAN: WAN}
_POOL_NUMBERS: Final = {name: number for number, name in _POOL_NAMES.items()}
_STATUSES: Final = {
    gossip_pb2.MEMBER_STATUS_ALIVE: MemberStatus.ALIVE,
    gossip_pb2.MEMBER_STATUS_LEAVING: MemberStatus.LEAVING,
    gossip_pb2.MEMBER_STATUS_LEFT: MemberStatus.LEFT,
    gossip_pb2.MEMBER_STATUS_FAILED: MemberStatus.FAILED,
}
_STATUS_NUMBERS: Final = {status: number for number, status in _STATUSES.items()}
_CHANGES: Final = {
    gossip_pb2.MEMBER_CHANGE_KIND_JOINED: MemberChangeKind.JOINED,
    gossip_pb2.MEMBER_CHANGE_KIND_UPDATED: MemberChangeKind.UPDATED,
    gossip_pb2.MEMBER_CHANGE_KIND_LEAVING: MemberChangeKind.LEAVING,
    gossip_pb2.MEMBER_CHANGE_KIND_LEFT: MemberChangeKind.LEFT,
    gossip_pb2.MEMBER_CHANGE_KIND_FAILED: MemberChangeKind.FAILED,
    gossip_pb2.MEMBER_CHANGE_KIND_REAPED: MemberChangeKind.REAPED,
}


class GossipClient:
    """Calls the gossip role over a channel, which the caller must close. Methods raise ``rostra.errors``.

    ``role`` is the caller's role. ``identity`` is None if the caller does not know yet which node it belongs to.
    """

    def __init__(self, channel: aio.Channel, identity: Identity | None = None, role: str = "client") -> None:
        self._stub = GossipServiceStub(channel)
        self._hello = make_hello(identity or Identity("", "", ""), role)

    async def ping(self, timeout_s: float) -> None:
        """Raises an error unless the gossip role responds in time. The cost does not grow with the number of members."""
        await response_of(self._stub.GetStatus(gossip_pb2.GetStatusRequest(without_pools=True), timeout=timeout_s))

    async def get_status(self, timeout_s: float = HOLD_S, *, without_pools: bool = False) -> GossipStatus:
        """Returns the identity of the node, and the status of its pools."""
        response = await response_of(self._stub.GetStatus(gossip_pb2.GetStatusRequest(without_pools=without_pools), timeout=timeout_s))
        identity = Identity(
            name=response.node.name,
            id=response.node.id,
            datacenter=response.node.datacenter,
            address=response.advertise_address,
            wan_address=response.advertise_wan_address,
            server=response.server,
        )
        pools = {
            _POOL_NAMES[one.pool]: PoolStatus(one.port, one.settled, one.encrypted, dict(one.stats), one.private_keys)
            for one in response.pools
            if one.pool in _POOL_NAMES
        }
        return GossipStatus(identity, response.build, pools, response.pinned_cluster, response.stays_out, response.joined_cluster)

    async def list_members(
        self, pool: str = LAN, status: MemberStatus | None = None, timeout_s: float | None = None, *, name: str = ""
    ) -> tuple[Sequence[Member], bool]:
        """Returns the members sorted by name, and whether the list is complete. With ``name``, other members may be omitted."""
        wanted = _STATUS_NUMBERS[status] if status is not None else gossip_pb2.MEMBER_STATUS_UNSPECIFIED
        members: list[Member] = []
        settled = False

        def fetch_page(after: str) -> Awaitable[gossip_pb2.ListMembersResponse]:
            request = gossip_pb2.ListMembersRequest(pool=_pool(pool), status=wanted, paged=True, after=after, name=name)
            return response_of(self._stub.ListMembers(request, timeout=timeout_s or HOLD_S))

        async for response in all_pages(fetch_page):
            members += map(member_from_proto, response.members)
            settled = response.settled
        return members, settled

    async def watch_members(self, pool: str = LAN, on_heartbeat: Callable[[], None] | None = None) -> AsyncIterator[MemberEvent]:
        """Yields the complete list, then the changes in order. Another complete list replaces everything before it. ``on_heartbeat`` is
        called for each empty message with which the gossip role shows that it is alive."""
        request = gossip_pb2.WatchMembersRequest(hello=self._hello, pool=_pool(pool), heartbeats=on_heartbeat is not None)
        parts: list[Member] = []
        async with aclosing(messages_of(self._stub.WatchMembers, request)) as messages:
            async for message in messages:
                if on_heartbeat is not None and message.WhichOneof("event") is None:
                    on_heartbeat()
                    continue
                event = _member_event(message)
                if isinstance(event, Members):
                    parts += event.members
                    if message.snapshot.more:
                        continue
                    event, parts = Members(parts, event.settled), []
                if event is not None:
                    yield event

    async def join(self, addresses: Sequence[str], pool: str = LAN, timeout_s: float = JOIN_TIMEOUT_S) -> int:
        """Joins the pool through the addresses that respond, and returns their number. Raises an error if none responds."""
        return (await self.join_each(addresses, pool, timeout_s)).joined

    async def join_each(self, addresses: Sequence[str], pool: str = LAN, timeout_s: float = JOIN_TIMEOUT_S) -> JoinOutcome:
        """Joins like ``join``, but also returns the reason for each failure."""
        request = gossip_pb2.JoinRequest(pool=_pool(pool), addresses=addresses)
        response = await response_of(self._stub.Join(request, timeout=timeout_s))
        return JoinOutcome(response.joined, {failure.address: failure.reason for failure in response.failures})

    async def leave(
        self, pool: str | None = None, timeout_s: float = LEAVE_TIMEOUT_S, *, stays_out: bool = False, keeps_cluster: bool = False
    ) -> None:
        """Leaves the pool, or both pools if it is None. Gossip then stops.

        With ``stays_out``, the node does not rejoin automatically at a later start. Without ``keeps_cluster``, a server forgets the cluster
        that it is pinned to, that is, the only cluster that it accepts.
        """
        request = gossip_pb2.LeaveRequest(pool=_pool(pool), stays_out=stays_out, keeps_cluster=keeps_cluster)
        await response_of(self._stub.Leave(request, timeout=timeout_s))

    async def force_leave(self, name: str, prune: bool = False, pool: str = LAN, timeout_s: float = HOLD_S) -> None:
        """Marks a failed member as left."""
        request = gossip_pb2.ForceLeaveRequest(name=name, prune=prune, pool=_pool(pool))
        await response_of(self._stub.ForceLeave(request, timeout=timeout_s))

    async def report_missing(self, sought: Sequence[Member], failed: Sequence[Member], timeout_s: float = HOLD_S) -> None:
        """Makes gossip ping and join the members in ``sought``, which may be alive, and list those in ``failed`` as failed. Each list has
        at most ``MAX_MISSING`` members."""
        request = gossip_pb2.ReportMissingRequest(sought=map(_missing_to_proto, sought), failed=map(_missing_to_proto, failed))
        await response_of(self._stub.ReportMissing(request, timeout=timeout_s))

    async def set_tags(
        self, tags: Mapping[str, str], remove: Iterable[str] = (), pool: str | None = None, timeout_s: float = HOLD_S
    ) -> Mapping[str, str]:
        """Sets and removes tags of this member. Returns its new tags."""
        request = gossip_pb2.SetTagsRequest(pool=_pool(pool), set=tags, remove=remove)
        return dict((await response_of(self._stub.SetTags(request, timeout=timeout_s))).tags)

    async def send_user_event(
        self, name: str, payload: bytes = b"", *, coalesce: bool = False, pool: str = LAN, timeout_s: float = HOLD_S
    ) -> int:
        """Broadcasts a user event. Returns its Lamport time."""
        request = gossip_pb2.SendUserEventRequest(name=name, payload=payload, coalesce=coalesce, pool=_pool(pool))
        return int((await response_of(self._stub.SendUserEvent(request, timeout=timeout_s))).ltime)

    async def watch_user_events(self, pool: str = LAN) -> AsyncGenerator[UserEvent]:
        """Yields the user events that arrive from now on."""
        request = gossip_pb2.WatchUserEventsRequest(hello=self._hello, pool=_pool(pool))
        lost = 0
        async with aclosing(messages_of(self._stub.WatchUserEvents, request)) as messages:
            async for message in messages:
                match message.WhichOneof("event"):
                    case "hello":
                        check_hello(message.hello)
                    case "lost":
                        lost += message.lost
                    case "user_event":
                        event = message.user_event
                        yield UserEvent(event.name, event.payload, event.ltime, event.coalesce, lost)
                        lost = 0
                    case _:
                        pass  # an event of a newer version

    async def list_keys(
        self,
        pool: str = LAN,
        *,
        relay_factor: int = 0,
        local_only: bool = False,
        only: Sequence[str] = (),
        timeout_s: float = KEYS_TIMEOUT_S,
    ) -> KeyList:
        """Returns the gossip keys, and how many members have each of them. If ``only`` is not empty, only the members with these names are
        queried."""
        request = gossip_pb2.ListKeysRequest(pool=_pool(pool), relay_factor=relay_factor, local_only=local_only, only=only)
        response = await response_of(self._stub.ListKeys(request, timeout=timeout_s))
        return KeyList(dict(response.keys), dict(response.primary_keys), response.members, dict(response.errors))

    async def change_key(
        self,
        action: KeyAction,
        key: bytes,
        pool: str = LAN,
        *,
        relay_factor: int = 0,
        only: Sequence[str] = (),
        timeout_s: float = KEYS_TIMEOUT_S,
    ) -> KeyChange:
        """Installs a key on every member, makes it the primary key, or removes it. If ``only`` is not empty, these members get one
        datagram each, and no other member sees the key. Repeat the call for those that did not respond."""
        number = gossip_pb2.KeyAction.ValueType(action.value)
        request = gossip_pb2.ChangeKeyRequest(action=number, key=key, pool=_pool(pool), relay_factor=relay_factor, only=only)
        response = await response_of(self._stub.ChangeKey(request, timeout=timeout_s))
        return KeyChange(response.members, response.responses, dict(response.errors))

    async def set_keys(self, keys: Sequence[bytes], timeout_s: float = HOLD_S) -> None:
        """Stores and uses these keys, primary first, in all pools of the node. From then on, it ignores Serf's key queries."""
        await response_of(self._stub.SetKeys(gossip_pb2.SetKeysRequest(keys=keys), timeout=timeout_s))

    async def stats(self, timeout_s: float = 1.0) -> Mapping[str, Mapping[str, str]]:
        """Returns the statistics of the pools, as groups for ``rostra info``."""
        status = await self.get_status(timeout_s)
        return {f"serf_{name}": pool.stats for name, pool in status.pools.items()}

    async def list_coordinates(self, pool: str = LAN, timeout_s: float = HOLD_S, *, name: str = "") -> Mapping[str, Coordinate]:
        """Returns the network coordinates, by member name. With ``name``, other members may be omitted."""
        found: dict[str, Coordinate] = {}

        def fetch_page(after: str) -> Awaitable[gossip_pb2.ListCoordinatesResponse]:
            request = gossip_pb2.ListCoordinatesRequest(pool=_pool(pool), paged=True, after=after, name=name)
            return response_of(self._stub.ListCoordinates(request, timeout=timeout_s))

        async for response in all_pages(fetch_page):
            found |= coordinates_from_proto(response.coordinates)
        return found


def member_from_proto(message: gossip_pb2.Member) -> Member:
    """Converts a member. An unknown status becomes ``FAILED``, since this version cannot determine whether the member is reachable."""
    versions = message.versions if len(message.versions) == 6 else bytes((1, 5, 2, 2, 5, 4))
    return Member(
        name=message.name,
        address=message.address,
        port=message.port,
        tags=dict(message.tags),
        status=_STATUSES.get(message.status, MemberStatus.FAILED),
        incarnation=message.incarnation,
        status_ltime=message.status_ltime,
        pmin=versions[0],
        pmax=versions[1],
        pcur=versions[2],
        dmin=versions[3],
        dmax=versions[4],
        dcur=versions[5],
    )


def _missing_to_proto(member: Member) -> gossip_pb2.Member:
    return gossip_pb2.Member(name=member.name, address=member.address, tags=member.tags)


def _member_event(message: gossip_pb2.WatchMembersResponse) -> MemberEvent | None:
    match message.WhichOneof("event"):
        case "hello":
            check_hello(message.hello)
        case "snapshot":
            return Members([member_from_proto(member) for member in message.snapshot.members], message.snapshot.settled)
        case "change":
            kind = _CHANGES.get(message.change.kind)
            return MemberChange(kind, member_from_proto(message.change.member)) if kind is not None else None
        case "settled":
            return Settled()
        case _:
            pass  # an event of a newer version
    return None


def _pool(pool: str | None) -> gossip_pb2.Pool.ValueType:
    return gossip_pb2.POOL_UNSPECIFIED if pool is None else _POOL_NUMBERS[pool]

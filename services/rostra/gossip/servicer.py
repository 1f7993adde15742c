"""Implements the gRPC GossipService, through which the other roles list and watch members, join and leave pools, send user events and
manage the keyring.

It only converts between protobuf messages and calls to the pools. A pool is *settled* once this member has exchanged its full state with
another one, or expects to be alone. Until then, the member list may be incomplete. A watch raises ``Resync`` if its reader was too slow and
has missed changes. Gossip keys are *private* or *replicated* if they are stored in the Raft log and distributed by the servers, instead of
through gossip.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from typing import Any, Final, Protocol

from rostra.common.loop.beats import until_beat_s
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.identity import Identity
from rostra.common.model.members import MAX_MISSING, Member, MemberChange, MemberChangeKind, MemberStatus
from rostra.common.model.proto_coordinates import coordinate_to_proto
from rostra.common.role_clients.gossip import KeyAction
from rostra.common.rpc.hello import make_hello
from rostra.common.rpc.pages import first_page
from rostra.errors import BadRequest, Resync, Unavailable
from rostra.gossip.feed import FeedSubscription
from rostra.gossip.joining import JoinResult
from rostra.gossip.pool import PoolWatch
from rostra.gossip.query_run import KeyringResult
from rostra.gossip.serf.key_queries import KeyOperation
from rostra.gossip.wire.boxes import KEY_SIZES
from rostra.gossip.wire.errors import Reason
from rostra.gossip.wire.serf_messages import UserEvent
from rostra.v1 import common_pb2, gossip_pb2, gossip_pb2_grpc
from rostra.version import VERSION
lazy from rostra.gossip.replicated_keys import ReplicatedKeys

FETCH_KEY: Final = (
    "A member fetches the current gossip key as soon as it reaches a server: restart the client with -retry-join=ADDRESS of a server, or "
    "give a server the address of a former one"
)
"""Advice for a join that failed because this member has an outdated gossip key."""
HEARTBEAT_S: Final = 1.0
SETTLED_POLL_S: Final = 0.25
RELAY_FACTOR_MAX: Final = 5
MEMBERS_PER_MESSAGE: Final = 512
"""Members in one message of a snapshot. A member has a few hundred bytes, at most 2,000. So a message stays below the size limit and takes
a few milliseconds to build."""

_STATUS = {
    MemberStatus.ALIVE: gossip_pb2.MEMBER_STATUS_ALIVE,
    MemberStatus.LEAVING: gossip_pb2.MEMBER_STATUS_LEAVING,
    MemberStatus.LEFT: gossip_pb2.MEMBER_STATUS_LEFT,
    MemberStatus.FAILED: gossip_pb2.MEMBER_STATUS_FAILED,
}
_CHANGE = {
    MemberChangeKind.JOINED: gossip_pb2.MEMBER_CHANGE_KIND_JOINED,
    MemberChangeKind.RETURNED: gossip_pb2.MEMBER_CHANGE_KIND_JOINED,
    MemberChangeKind.UPDATED: gossip_pb2.MEMBER_CHANGE_KIND_UPDATED,
    MemberChangeKind.LEAVING: gossip_pb2.MEMBER_CHANGE_KIND_LEAVING,
    MemberChangeKind.LEFT: gossip_pb2.MEMBER_CHANGE_KIND_LEFT,
    MemberChangeKind.FAILED: gossip_pb2.MEMBER_CHANGE_KIND_FAILED,
    MemberChangeKind.REAPED: gossip_pb2.MEMBER_CHANGE_KIND_REAPED,
}
_POOL_NAMES = {gossip_pb2.POOL_UNSPECIFIED: "lan", gossip_pb2.POOL_LAN: "lan", gossip_pb2.POOL_WAN: "wan"}
_POOLS = {"lan": gossip_pb2.POOL_LAN, "wan": gossip_pb2.POOL_WAN}


_OPERATIONS = {
    gossip_pb2.KEY_ACTION_INSTALL: KeyOperation.INSTALL,
    gossip_pb2.KEY_ACTION_USE: KeyOperation.USE,
    gossip_pb2.KEY_ACTION_REMOVE: KeyOperation.REMOVE,
}


class GossipPool(Protocol):
    """The methods of a pool that the servicer needs."""

    def members(self) -> Sequence[Member]: ...

    def watch(self) -> PoolWatch: ...

    def watch_user_events(self) -> FeedSubscription[UserEvent]: ...

    def coordinates(self) -> Mapping[str, Coordinate]: ...

    def local_member(self) -> Member: ...

    async def join(self, addresses: Sequence[str]) -> Sequence[JoinResult]: ...

    def search(self, name: str, host: str) -> None:
        """Pings a node that is not a member, and joins it if it responds under this name."""

    def prefer(self, name: str, node_id: str, host: str) -> None:
        """Resolves a name conflict in favour of the process with this node ID."""

    def recall(self, name: str, host: str, tags: Mapping[str, str]) -> None:
        """Adds a member with the status failed, because the catalog knows it and gossip does not."""

    def on_join_attempt(self, succeeded: bool) -> None: ...

    def set_tags(self, tags: Mapping[str, str]) -> None: ...

    def user_event(self, name: str, payload: bytes, *, coalesce: bool = False) -> int: ...

    @property
    def is_encrypted(self) -> bool: ...

    @property
    def has_private_keys(self) -> bool: ...

    async def list_keys(self, *, relay_factor: int = 0, local_only: bool = False, only: Sequence[str] = ()) -> KeyringResult: ...

    async def change_keys(
        self, operation: KeyOperation, key: bytes = b"", *, relay_factor: int = 0, only: Sequence[str] = ()
    ) -> KeyringResult: ...

    async def set_keys(self, keys: Sequence[bytes]) -> None: ...


class GossipBackend(Protocol):
    """The methods of the gossip role that the servicer needs."""

    @property
    def identity(self) -> Identity: ...

    @property
    def pools(self) -> Mapping[str, GossipPool]: ...

    def pinned_cluster(self) -> str:
        """Returns the only cluster ID that this server accepts, or an empty string if it accepts any."""

    def joined_cluster(self) -> str: ...

    def stays_out(self) -> bool:
        """Whether an operator has taken this node out of the pool, so that it does not rejoin its former peers."""

    def pool_stats(self, name: str) -> Mapping[str, str]: ...

    def is_settled(self, name: str) -> bool: ...

    def port(self, name: str) -> int: ...

    async def leave(self, pools: Sequence[str], *, stays_out: bool, keeps_cluster: bool) -> None: ...

    async def force_leave(self, pool: str, name: str, *, prune: bool) -> None: ...


class GossipServicer(gossip_pb2_grpc.GossipServiceServicer):
    """Translates requests and responses. All decisions are in the pools and the role."""

    def __init__(self, gossip: GossipBackend, replicated_keys: ReplicatedKeys | None = None) -> None:
        self._replicated_keys = replicated_keys
        self._gossip = gossip

    async def GetStatus(self, request: gossip_pb2.GetStatusRequest, context: Any) -> gossip_pb2.GetStatusResponse:
        identity = self._gossip.identity
        return gossip_pb2.GetStatusResponse(
            node=common_pb2.NodeIdentity(name=identity.name, id=identity.id, datacenter=identity.datacenter),
            server=identity.server,
            advertise_address=identity.address,
            advertise_wan_address=identity.wan_address,
            build=VERSION,
            pinned_cluster=self._gossip.pinned_cluster(),
            stays_out=self._gossip.stays_out(),
            joined_cluster=self._gossip.joined_cluster(),
            pools=[
                gossip_pb2.PoolStatus(
                    pool=_POOLS[name],
                    port=self._gossip.port(name),
                    settled=self._gossip.is_settled(name),
                    encrypted=pool.is_encrypted,
                    private_keys=pool.has_private_keys,
                    stats=self._gossip.pool_stats(name),
                )
                for name, pool in self._gossip.pools.items()
                if not request.without_pools
            ],
        )

    async def ListMembers(self, request: gossip_pb2.ListMembersRequest, context: Any) -> gossip_pb2.ListMembersResponse:
        name, pool = self._pool(request.pool)
        after, only = request.after, request.name
        members = sorted((each for each in pool.members() if each.name > after and only in ("", each.name)), key=lambda each: each.name)
        found = (member_to_proto(member) for member in members if request.status in (0, _STATUS[member.status]))
        response = gossip_pb2.ListMembersResponse(settled=self._gossip.is_settled(name))
        response.next = first_page(response.members, found, lambda member: member.name, paged=request.paged)
        response.more = bool(response.next)
        return response

    async def WatchMembers(self, request: gossip_pb2.WatchMembersRequest, context: Any) -> AsyncIterator[gossip_pb2.WatchMembersResponse]:
        """Sends a Hello that identifies this node, then all members, then each change."""
        name, pool = self._pool(request.pool)
        yield gossip_pb2.WatchMembersResponse(hello=make_hello(self._gossip.identity, "gossip"))
        while True:
            watch = pool.watch()
            with watch.changes:
                settled = self._gossip.is_settled(name)
                for part in _parts(sorted(watch.snapshot, key=lambda member: member.name), settled=settled):
                    yield gossip_pb2.WatchMembersResponse(snapshot=part)
                    await asyncio.sleep(0)
                try:
                    async for message in self._changes(name, watch.changes, settled=settled, heartbeats=request.heartbeats):
                        yield message
                except Resync:
                    continue

    async def _changes(
        self, name: str, changes: FeedSubscription[MemberChange], *, settled: bool, heartbeats: bool
    ) -> AsyncIterator[gossip_pb2.WatchMembersResponse]:
        while True:
            quiet_s = until_beat_s(HEARTBEAT_S) if heartbeats else None
            try:
                async with asyncio.timeout(quiet_s if settled else SETTLED_POLL_S):
                    change = await anext(changes)
                message = gossip_pb2.MemberChange(kind=_CHANGE[change.kind], member=member_to_proto(change.member))
                yield gossip_pb2.WatchMembersResponse(change=message)
            except TimeoutError:
                if heartbeats and settled:
                    yield gossip_pb2.WatchMembersResponse()
            if not settled and self._gossip.is_settled(name):
                settled = True
                count = len(self._gossip.pools[name].members())
                yield gossip_pb2.WatchMembersResponse(settled=gossip_pb2.PoolSettled(members=count))

    async def Join(self, request: gossip_pb2.JoinRequest, context: Any) -> gossip_pb2.JoinResponse:
        if not request.addresses:
            raise BadRequest("addresses: at least one is required", field="addresses")
        _, pool = self._pool(request.pool)
        results = await pool.join(list(request.addresses))
        pool.on_join_attempt(any(not result.error for result in results))
        failures = [gossip_pb2.JoinFailure(address=each.address, reason=each.error) for each in results if each.error]
        if len(failures) == len(results):
            reasons = "; ".join(_with_address(failure.address, failure.reason) for failure in failures)
            can_fetch_key = self._replicated_keys is not None and Reason.WRONG_KEY.value in reasons
            raise Unavailable(f"{reasons}. {FETCH_KEY}" if can_fetch_key else reasons)
        return gossip_pb2.JoinResponse(joined=len(results) - len(failures), failures=failures)

    async def Leave(self, request: gossip_pb2.LeaveRequest, context: Any) -> gossip_pb2.LeaveResponse:
        everywhere = request.pool == gossip_pb2.POOL_UNSPECIFIED
        pools = ["wan", "lan"] if everywhere else [self._pool(request.pool)[0]]
        await self._gossip.leave(pools, stays_out=request.stays_out, keeps_cluster=request.keeps_cluster)
        return gossip_pb2.LeaveResponse()

    async def ForceLeave(self, request: gossip_pb2.ForceLeaveRequest, context: Any) -> gossip_pb2.ForceLeaveResponse:
        if not request.name:
            raise BadRequest("name is required", field="name")
        await self._gossip.force_leave(self._pool(request.pool)[0], request.name, prune=request.prune)
        return gossip_pb2.ForceLeaveResponse()

    async def ReportMissing(self, request: gossip_pb2.ReportMissingRequest, context: Any) -> gossip_pb2.ReportMissingResponse:
        """Handles nodes that the catalog knows and gossip lacks: pings those that may be alive (``sought``), and lists the others as
        failed."""
        for field, members in (("sought", request.sought), ("failed", request.failed)):
            if len(members) > MAX_MISSING:
                raise BadRequest(f"{field}: at most {MAX_MISSING} members", field=field)
        _, pool = self._pool(gossip_pb2.POOL_LAN)
        async for member in _yielding_between(request.sought):
            pool.search(member.name, member.address)
            pool.prefer(member.name, member.tags.get("id", ""), member.address)
        async for member in _yielding_between(request.failed):
            pool.recall(member.name, member.address, dict(member.tags))
        return gossip_pb2.ReportMissingResponse()

    async def SetTags(self, request: gossip_pb2.SetTagsRequest, context: Any) -> gossip_pb2.SetTagsResponse:
        names = list(self._gossip.pools) if request.pool == gossip_pb2.POOL_UNSPECIFIED else [self._pool(request.pool)[0]]
        for name in names:
            pool = self._gossip.pools[name]
            remaining = {tag: value for tag, value in pool.local_member().tags.items() if tag not in request.remove}
            if (tags := remaining | dict(request.set)) != pool.local_member().tags:  # each change is broadcast to all members
                pool.set_tags(tags)
        return gossip_pb2.SetTagsResponse(tags=self._gossip.pools[names[0]].local_member().tags)

    async def SendUserEvent(self, request: gossip_pb2.SendUserEventRequest, context: Any) -> gossip_pb2.SendUserEventResponse:
        if not request.name:
            raise BadRequest("name is required", field="name")
        ltime = self._pool(request.pool)[1].user_event(request.name, request.payload, coalesce=request.coalesce)
        return gossip_pb2.SendUserEventResponse(ltime=ltime)

    async def WatchUserEvents(
        self, request: gossip_pb2.WatchUserEventsRequest, context: Any
    ) -> AsyncIterator[gossip_pb2.WatchUserEventsResponse]:
        _, pool = self._pool(request.pool)
        first = gossip_pb2.WatchUserEventsResponse(hello=make_hello(self._gossip.identity, "gossip"))
        while True:
            with pool.watch_user_events() as events:  # subscribe before sending, so that no later event is missed
                yield first
                try:
                    async for event in events:
                        message = gossip_pb2.UserEvent(name=event.name, payload=event.payload, ltime=event.ltime, coalesce=event.coalesce)
                        yield gossip_pb2.WatchUserEventsResponse(user_event=message)
                except Resync:
                    first = gossip_pb2.WatchUserEventsResponse(lost=events.lost)

    async def ListKeys(self, request: gossip_pb2.ListKeysRequest, context: Any) -> gossip_pb2.ListKeysResponse:
        (name, pool), factor = self._pool(request.pool), _relay_factor(request.relay_factor)
        if not (request.only or request.local_only) and (replicated := await self._replicated_keys_for(pool)) is not None:
            found = await replicated.list_keys(name)
        else:
            found = await pool.list_keys(relay_factor=factor, local_only=request.local_only, only=request.only)
        # A message means that a member responded but could not list all its keys, so it counts as an error.
        errors = {**found.messages, **found.errors}
        return gossip_pb2.ListKeysResponse(keys=found.keys, primary_keys=found.primary_keys, members=found.members, errors=errors)

    async def ChangeKey(self, request: gossip_pb2.ChangeKeyRequest, context: Any) -> gossip_pb2.ChangeKeyResponse:
        (name, pool), factor = self._pool(request.pool), _relay_factor(request.relay_factor)
        operation = _OPERATIONS.get(request.action)
        if operation is None:
            raise BadRequest(f"unknown action {request.action}", field="action")
        if len(request.key) not in KEY_SIZES:
            raise BadRequest(f"key: must be 16, 24 or 32 bytes long, got {len(request.key)}", field="key")
        if not request.only and (replicated := await self._replicated_keys_for(pool)) is not None:
            done = await replicated.change_key(KeyAction(request.action), request.key, name)
        else:
            done = await pool.change_keys(operation, request.key, relay_factor=factor, only=request.only)
        return gossip_pb2.ChangeKeyResponse(members=done.members, responses=done.responses, errors=done.errors)

    async def SetKeys(self, request: gossip_pb2.SetKeysRequest, context: Any) -> gossip_pb2.SetKeysResponse:
        if not request.keys or any(len(key) not in KEY_SIZES for key in request.keys):
            raise BadRequest("keys: at least one is required, and each must be 16, 24 or 32 bytes long", field="keys")
        for pool in self._gossip.pools.values():
            await pool.set_keys(list(request.keys))
        return gossip_pb2.SetKeysResponse()

    async def ListCoordinates(self, request: gossip_pb2.ListCoordinatesRequest, context: Any) -> gossip_pb2.ListCoordinatesResponse:
        _, pool = self._pool(request.pool)
        after, only = request.after, request.name
        coordinates = pool.coordinates()
        names = sorted(name for name in coordinates if name > after and only in ("", name))
        found = (gossip_pb2.MemberCoordinate(name=name, coordinate=coordinate_to_proto(coordinates[name])) for name in names)
        response = gossip_pb2.ListCoordinatesResponse()
        response.next = first_page(response.coordinates, found, lambda each: each.name, paged=request.paged)
        response.more = bool(response.next)
        return response

    async def _replicated_keys_for(self, pool: GossipPool) -> ReplicatedKeys | None:
        """Returns the handler for gossip keys that are stored in the Raft log, or None if the keys are changed through gossip."""
        replicated = self._replicated_keys
        return replicated if replicated is not None and (pool.has_private_keys or await replicated.are_in_log()) else None

    def _pool(self, number: gossip_pb2.Pool.ValueType) -> tuple[str, GossipPool]:
        name = _POOL_NAMES.get(number)
        if name is None:
            raise BadRequest(f"unknown pool {number}", field="pool")
        if name not in self._gossip.pools:
            raise BadRequest("pool: client agents are not members of the WAN pool", field="pool")
        return name, self._gossip.pools[name]


async def _yielding_between(members: Sequence[gossip_pb2.Member]) -> AsyncIterator[gossip_pb2.Member]:
    """Lets other tasks run after each member, so that the responses to many pings are read before the socket's buffer is full."""
    for member in members:
        yield member
        await asyncio.sleep(0)


def _relay_factor(number: int) -> int:
    if number > RELAY_FACTOR_MAX:
        raise BadRequest(f"relay_factor: must be at most {RELAY_FACTOR_MAX}", field="relay_factor")
    return number


def _parts(members: Sequence[Member], *, settled: bool) -> Iterator[gossip_pb2.MemberSnapshot]:
    """Splits the members into messages of bounded size. An empty list gives one message."""
    for first in range(0, max(1, len(members)), MEMBERS_PER_MESSAGE):
        part = [member_to_proto(member) for member in members[first : first + MEMBERS_PER_MESSAGE]]
        yield gossip_pb2.MemberSnapshot(members=part, settled=settled, more=first + MEMBERS_PER_MESSAGE < len(members))


def member_to_proto(member: Member) -> gossip_pb2.Member:
    return gossip_pb2.Member(
        name=member.name,
        address=member.address,
        port=member.port,
        tags=member.tags,
        status=_STATUS[member.status],
        incarnation=member.incarnation,
        versions=bytes((member.pmin, member.pmax, member.pcur, member.dmin, member.dmax, member.dcur)),
        status_ltime=member.status_ltime,
    )


def _with_address(address: str, reason: str) -> str:
    """Puts the given address before the reason, unless the reason already starts with it."""
    return reason if reason.startswith(f"{address}: ") else f"{address}: {reason}"

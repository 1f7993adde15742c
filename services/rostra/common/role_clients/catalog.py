"""Client of ``CatalogService``: single reads and writes of a catalog. Takes and returns domain values."""

from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Final

from msgspec import Struct

from rostra.common.access.operations import GossipOperation
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.autopilot import AutopilotChange, AutopilotState
from rostra.common.model.catalog import (
    CoordinateUpdate,
    Deregistration,
    Registration,
)
from rostra.common.model.consensus import Configuration, RaftMember
from rostra.common.model.consistency import Consistency
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.events import Event
from rostra.common.model.proto import (
    autopilot_change_to_proto,
    autopilot_state_from_proto,
    consistency_from_proto,
    coordinate_update_to_proto,
    deregistration_to_proto,
    event_to_proto,
    registration_to_proto,
)
from rostra.common.model.proto_coordinates import coordinate_from_proto
from rostra.common.model.servers import Datacenter
from rostra.common.role_clients.calls import RetryPolicy, ServerClient
from rostra.common.role_clients.gossip import KEYS_TIMEOUT_S, KeyAction, KeyChange
from rostra.v1 import catalog_pb2, common_pb2, consensus_pb2, gossip_pb2, raft_pb2
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub

QUICK_TIMEOUT_S: Final = 1.0
"""The timeout of a request that will soon be repeated anyway."""


class ReadOptions(Struct, frozen=True):
    """The consistency mode and the filter of a read. With ``wait_index``, the read waits until the index of the result is greater, for at
    most ``wait_s``."""

    consistency: Consistency = Consistency.DEFAULT
    wait_index: int = 0
    wait_s: float = 0.0
    filter: str = ""


class Result[T](Struct, frozen=True):
    """A response with the log index of its last change, and the freshness of the server's state."""

    value: T
    index: int
    known_leader: bool
    last_contact_ms: int
    consistency: Consistency
    may_hide: bool = False
    """Whether a list may lack entries that the token may not read."""


DEFAULT: Final = ReadOptions()


class CatalogClient(ServerClient):
    """Reads and writes nodes, services and checks, and serves operators' requests about the servers.

    ``RetryPolicy.WITH_ID`` retries a write under one request ID, so that it is applied only once. ``NEVER`` does not retry an attempt that
    may have been applied. ``AT_EACH_SERVER`` tries each server once, and does not wait for a leader.
    """

    stub = CatalogServiceStub

    async def register(self, registration: Registration, *, request_id: bytes = b"") -> int:
        """Adds or updates a node, a service or checks. Returns the log index of the write."""
        request = catalog_pb2.RegisterRequest(registration=registration_to_proto(registration))
        return int((await self._call("Register", request, RetryPolicy.WITH_ID, request_id=request_id)).index)

    async def deregister(self, removal: Deregistration, *, request_id: bytes = b"") -> int:
        """Removes a node, a service or a check. Returns the log index of the write."""
        request = catalog_pb2.DeregisterRequest(deregistration=deregistration_to_proto(removal))
        return int((await self._call("Deregister", request, RetryPolicy.WITH_ID, request_id=request_id)).index)

    async def list_datacenters(self) -> Sequence[Datacenter]:
        """Returns the known datacenters, nearest first. ``link_id`` and ``link_state`` are set only for a linked cluster: a separate
        cluster that this one may read."""
        response = await self._call(
            "ListDatacenters", catalog_pb2.ListDatacentersRequest(), RetryPolicy.AT_EACH_SERVER, timeout_s=QUICK_TIMEOUT_S
        )
        return [Datacenter(each.name, tuple(each.servers), each.link_id, each.link_state) for each in response.known]

    async def list_inventory(self, options: ReadOptions = DEFAULT) -> Result[catalog_pb2.ListInventoryResponse]:
        """Returns one summary row for each service name. The result stays a protobuf message, because it is only displayed."""
        request = catalog_pb2.ListInventoryRequest(options=options_to_proto(options))
        pages = self._pages("ListInventory", request, wait_s=blocking_s(options))
        response = await anext(pages)
        async for page in pages:
            last = response.services[-1].name
            response.services.extend(each for each in page.services if each.name > last)
        return result_from(response, response.meta)

    async def get_usage(self, options: ReadOptions = DEFAULT) -> Result[catalog_pb2.GetUsageResponse]:
        """Returns the numbers of nodes, services and instances."""
        response = await self._call("GetUsage", catalog_pb2.GetUsageRequest(options=options_to_proto(options)), wait_s=blocking_s(options))
        return result_from(response, response.meta)

    async def update_coordinate(self, update: CoordinateUpdate) -> int:
        """Stores the coordinate of a node. Returns the log index of the write."""
        request = catalog_pb2.UpdateCoordinateRequest(update=coordinate_update_to_proto(update))
        return int((await self._call("UpdateCoordinate", request, RetryPolicy.WITH_ID)).index)

    async def list_node_coordinates(self, timeout_s: float = 0.0, *, stored_only: bool = False) -> Mapping[str, Coordinate]:
        """Returns the coordinates of the datacenter's nodes, by node name. With ``stored_only``, returns only those that were set with
        ``update_coordinate``."""
        request = catalog_pb2.ListNodeCoordinatesRequest(told_only=stored_only)
        found: dict[str, Coordinate] = {}
        async for page in self._pages("ListNodeCoordinates", request, RetryPolicy.AT_EACH_SERVER, timeout_s=timeout_s):
            found |= {each.name: coordinate_from_proto(each.coordinate) async for each in in_slices(page.coordinates)}
        return found

    async def get_autopilot(self, timeout_s: float = 0.0) -> AutopilotState:
        """Returns the autopilot configuration and the health of the servers, from the leader."""
        request = catalog_pb2.GetAutopilotRequest()
        return autopilot_state_from_proto(await self._call("GetAutopilot", request, timeout_s=timeout_s))

    async def set_autopilot(self, change: AutopilotChange) -> int:
        """Changes the autopilot configuration. Returns the log index of the write. Raises ``Conflict`` if it was changed meanwhile."""
        request = catalog_pb2.SetAutopilotRequest(change=autopilot_change_to_proto(change))
        return int((await self._call("SetAutopilot", request, RetryPolicy.WITH_ID)).index)

    async def get_servers(self, *, from_leader: bool = True) -> Configuration:
        """Returns the Raft configuration, from the leader or from the server that handles the request."""
        request = catalog_pb2.GetServersRequest(from_leader=from_leader)
        repeat = RetryPolicy.FREELY if from_leader else RetryPolicy.AT_EACH_SERVER
        return configuration_from_proto((await self._call("GetServers", request, repeat)).servers)

    async def remove_server(self, member: RaftMember) -> int:
        """Removes a server from the Raft configuration. Returns the index of the new configuration. Raises ``NotFound``."""
        peer = raft_pb2.PeerId(node_id=member.node_id, store_id=member.store_id)
        request = catalog_pb2.RemoveServerRequest(id=peer)
        return int((await self._call("RemoveServer", request, RetryPolicy.NEVER)).index)

    async def hand_over_leadership(self, node_id: str = "") -> str:
        """Transfers leadership to that node, or to the voter with the most entries. Returns the name of the new leader's node."""
        request = catalog_pb2.HandOverLeadershipRequest(node_id=node_id)
        return str((await self._call("HandOverLeadership", request, RetryPolicy.NEVER)).leader)

    async def authorize(self, operation: GossipOperation, member: str = "", *, request_id: bytes = b"", timeout_s: float = 0.0) -> None:
        """Raises ``PermissionDenied`` unless the current task's token permits the gossip operation. ``member`` is the member that the
        operation affects."""
        request = catalog_pb2.AuthorizeOperationRequest(operation=catalog_pb2.GossipOperation.ValueType(operation.value), member=member)
        await self._call("AuthorizeOperation", request, RetryPolicy.AT_EACH_SERVER, request_id=request_id, timeout_s=timeout_s)

    async def mirror_key_change(self, action: KeyAction | None, key: bytes = b"", *, relay_factor: int = 0) -> KeyChange:
        """Makes a server apply to the WAN pool the keyring change that was made in the LAN pool. Does nothing without ``action``."""
        number = gossip_pb2.KeyAction.ValueType(action.value if action else 0)
        request = catalog_pb2.MirrorKeyChangeRequest(action=number, key_digest=sha256(key).digest(), relay_factor=relay_factor)
        done = (await self._call("MirrorKeyChange", request, RetryPolicy.AT_EACH_SERVER, wait_s=KEYS_TIMEOUT_S if action else 0.0)).result
        return KeyChange(done.members, done.responses, dict(done.errors))

    async def mirror_wan_key_change(self, action: KeyAction, key: bytes, *, relay_factor: int = 0) -> KeyChange:
        """Makes a server apply to its LAN pool the keyring change that was made in the WAN pool."""
        number = gossip_pb2.KeyAction.ValueType(action.value)
        request = catalog_pb2.MirrorWanKeyChangeRequest(action=number, key_digest=sha256(key).digest(), relay_factor=relay_factor)
        done = (await self._call("MirrorWanKeyChange", request, RetryPolicy.AT_EACH_SERVER, wait_s=KEYS_TIMEOUT_S)).result
        return KeyChange(done.members, done.responses, dict(done.errors))

    async def describe_wan_pool(self) -> tuple[Sequence[str], Mapping[str, Coordinate]]:
        """Returns the datacenters in the WAN pool, and the coordinates of its members."""
        response = await self._call("ListDatacenters", catalog_pb2.ListDatacentersRequest(wan_pool=True), RetryPolicy.AT_EACH_SERVER)
        return tuple(response.datacenters), {each.name: coordinate_from_proto(each.coordinate) for each in response.coordinates}

    async def fire_event(self, event: Event) -> int:
        """Sends a user event to every agent of the datacenter. Returns its Lamport time. An agent stores an event only once, even if it is
        sent again."""
        request = catalog_pb2.FireEventRequest(event=event_to_proto(event))
        return int((await self._call("FireEvent", request, RetryPolicy.AT_EACH_SERVER)).ltime)


def options_to_proto(options: ReadOptions) -> common_pb2.ReadOptions:
    """Returns the options as a message."""
    return common_pb2.ReadOptions(
        consistency=common_pb2.Consistency.ValueType(options.consistency.value),
        wait_index=options.wait_index,
        wait_ms=round(options.wait_s * 1000),
        filter=options.filter,
    )


def blocking_s(options: ReadOptions) -> float:
    """Returns the time for which the server may wait for a change."""
    return (options.wait_s or 300.0) if options.wait_index else 0.0


def result_from[T](value: T, meta: common_pb2.ReadMeta) -> Result[T]:
    """Wraps a value in a ``Result``, with the index and freshness that the server reported."""
    return Result(value, meta.index, meta.known_leader, meta.last_contact_ms, consistency_from_proto(meta.consistency), meta.may_hide)


def configuration_from_proto(message: consensus_pb2.GetConfigurationResponse) -> Configuration:
    """Converts a configuration, with the progress of the members for which the message has it.

    ``store_id`` identifies a server's Raft log file. ``level`` is the highest version of the command set that the log may hold. ``unfit``
    is the reason why a server is unfit to lead, if there is one.
    """
    progress = {(one.id.node_id, one.id.store_id): one for one in message.progress}
    members = [
        _member(member, progress.get((member.id.node_id, member.id.store_id)), message.unfit.get(member.id.node_id, ""))
        for member in message.configuration.members
    ]
    level = message.configuration.level or 1
    return Configuration(message.index, message.configuration.cluster_id, members, message.leader.node_id, message.engine, level)


def _member(member: raft_pb2.RaftMember, progress: consensus_pb2.MemberProgress | None, unfit: str) -> RaftMember:
    return RaftMember(
        node_id=member.id.node_id,
        store_id=member.id.store_id,
        node_name=member.node_name,
        address=member.address,
        voter=member.suffrage == raft_pb2.SUFFRAGE_VOTER,
        match_index=None if progress is None else progress.match_index,
        last_contact_ms=None if progress is None else progress.last_contact_ms,
        cannot_write=progress is not None and progress.cannot_write,
        unfit=unfit,
    )

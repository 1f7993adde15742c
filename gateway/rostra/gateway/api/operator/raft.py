"""``/v1/operator/raft``: the servers in the Raft configuration. https://developer.hashicorp.com/consul/api-docs/operator/raft"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from msgspec import Struct, field

from rostra.common.role_clients.consensus import Configuration, RaftMember
from rostra.errors import BadRequest
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import OPERATOR_READ, OPERATOR_WRITE
from rostra.gateway.api.base.route import JSON_ONLY, RateLimiting, Route
from rostra.gateway.http.request import Request, check_read_parameters, is_set
from rostra.gateway.http.response import DONE, HttpError, HttpResponse

PROTOCOL_VERSION: Final = "3"
"""Consul's Raft protocol version in which members are identified by ID, as they are here."""
UNKNOWN_NODE: Final = "(unknown)"


class ServerRecord(Struct):
    """A member of the Raft configuration. A member that does not vote yet is a learner."""

    id: str = field(name="ID")
    node: str = field(name="Node")
    address: str = field(name="Address")
    leader: bool = field(name="Leader")
    protocol_version: str = field(name="ProtocolVersion")
    voter: bool = field(name="Voter")


class ConfigurationRecord(Struct, rename="pascal"):
    """The Raft configuration. ``Index`` is the log index of the entry that holds it."""

    servers: list[ServerRecord]
    index: int


class TransferRecord(Struct, rename="pascal"):
    """The response after a transfer of leadership. A failed transfer gives an error instead."""

    success: bool


class RaftOperator(EndpointGroup):
    """The endpoints for the Raft configuration of this datacenter or another one."""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, rated=RateLimiting.OPERATOR)
        return [
            route("GET", "/v1/operator/raft/configuration", "Lists the servers of the Raft configuration.", self.configuration,
                  OPERATOR_READ, ("dc", "stale"), checks=(check_read_parameters,), version=self._configuration_version),
            route("DELETE", "/v1/operator/raft/peer", "Removes a server from the Raft configuration.", self.remove_peer, OPERATOR_WRITE,
                  ("dc", "id", "address")),
            route("POST", "/v1/operator/raft/transfer-leader", "Transfers leadership to another server.", self.transfer_leader,
                  OPERATOR_WRITE, ("dc", "id"), responses=JSON_ONLY),
        ]  # fmt: skip

    def _configuration_version(self, request: Request) -> object:
        """The catalog's version shows that this server is as current as the leader. Its value matters only for the token's permissions, so
        without access control a commit does not change the result."""
        catalog, raft, callers = self._versions.catalog(request), self._backends.raft_version(), self._backends.callers
        if catalog is None or raft is None:
            return None
        return raft, catalog if callers is not None and callers.is_on else None

    async def configuration(self, request: Request) -> HttpResponse:
        found = await self._catalog_client(request).get_servers(from_leader=not is_set(request.parameters, "stale"))
        servers = [_record(member, found.leader_id) for member in found.members]
        return self._json(request, ConfigurationRecord(servers, found.index))

    async def remove_peer(self, request: Request) -> HttpResponse:
        """Removes the server with this ``id`` or ``address``. A member is a node together with its log store (its Raft log on disk), so one
        node can be listed several times. ``id`` then names one member as ``NODE/STORE``."""
        node_id, address = request.parameters.get("id"), request.parameters.get("address")
        if node_id and address:
            raise HttpError(400, "Bad request: Must specify only one of ?id or ?address")
        if not node_id and not address:
            raise HttpError(400, "Bad request: Must specify either ?id with the server's ID or ?address with IP:port of peer to remove")
        catalog = self._catalog_client(request)
        found = await catalog.get_servers()
        member = _find_member(found, "id", node_id, _has_id) if node_id else _find_member(found, "address", address, _has_address)
        await catalog.remove_server(member)
        return DONE

    async def transfer_leader(self, request: Request) -> HttpResponse:
        """Transfers leadership to the server with this ``id``, or to the most up-to-date voter."""
        catalog, node_id = self._catalog_client(request), request.parameters.get("id")
        if node_id:
            _find_member(await catalog.get_servers(), "id", node_id, _has_id)
        await catalog.hand_over_leadership(node_id)
        return self._json(request, TransferRecord(True))


def _record(member: RaftMember, leader_id: str) -> ServerRecord:
    leads = member.voter and member.node_id == leader_id
    return ServerRecord(member.node_id, member.node_name or UNKNOWN_NODE, member.address, leads, PROTOCOL_VERSION, member.voter)


def _has_id(member: RaftMember, text: str) -> bool:
    return text in (member.node_id, f"{member.node_id}/{member.store_id}")


def _has_address(member: RaftMember, text: str) -> bool:
    return member.address == text


def _find_member(found: Configuration, name: str, text: str, matches: Callable[[RaftMember, str], bool]) -> RaftMember:
    members = [member for member in found.members if matches(member, text)]
    if not members:
        raise HttpError(500, f'{name} "{text}" was not found in the Raft configuration')
    if len(members) > 1:
        stores = ", ".join(f"{member.node_id}/{member.store_id}" for member in members)
        raise BadRequest(f'{name} "{text}" matches several Raft log stores: specify one of {stores} as ?id', field=name)
    return members[0]

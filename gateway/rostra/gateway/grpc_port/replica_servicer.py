"""AgentService in a *replica*, a gateway without a node. It passes services, checks and sessions to the servers, which keep them on a
*virtual node* for each client address.

Nothing is forwarded to an agent, because behind a load balancer the next request would reach a different one.
"""

import asyncio
import logging
import math
from collections.abc import Mapping
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Final

from google.protobuf.message import DecodeError

from rostra.common.agent_api.messages import requested_wait_s
from rostra.common.agent_api.unknown import warning_if_unknown
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.proto_keys import session_to_proto
from rostra.common.model.servers import CLIENT_ROLE, ROLE_TAG
from rostra.common.model.sessions import Session
from rostra.common.role_clients.heartbeat_outbox import HeartbeatOutbox
from rostra.common.rpc.caller import CLIENT, peer_address, take_token
from rostra.common.rpc.handlers import SMALL_REQUEST_BYTES, Handlers
from rostra.common.rpc.wrapping import behaviour_of, refuse, with_behaviour
from rostra.errors import RostraError, Unavailable, Unsupported
from rostra.gateway.grpc_port.client_address import client_address, sender_address
from rostra.v1 import agent_pb2, sessions_pb2
from rostra.v1.agentless_pb2 import SendHeartbeatRequest
from rostra.v1.sessions_pb2 import CreateSessionRequest
from rostra.version import VERSION
from rostra.views.servers import Servers

log = logging.getLogger("rostra.agent")

CREATE_SESSION: Final = "/rostra.v1.SessionService/CreateSession"
WARN_EVERY_S: Final = 60.0
NO_AGENT: Final = "this gateway is a replica, and has no node of its own: send this request to an agent"
_HTTP_CLIENT: Final[ContextVar[tuple[str, str]]] = ContextVar("addresses of the HTTP client", default=("", ""))


class ReplicaAgent:
    """Implements a part of AgentService, and the ``Replica`` interface that the HTTP endpoints use. ``address_source`` is the setting
    ``agentless.client_address``, which says where a client's address is taken from. ``outbox`` queues TTL heartbeats for the leader."""

    def __init__(self, identity: Identity, servers: Servers, outbox: HeartbeatOutbox, address_source: str = "") -> None:
        self._identity = identity
        self._servers = servers
        self._outbox = outbox
        self._address_source = address_source
        self._client = outbox.client
        self._warned_at = -math.inf

    @property
    def member(self) -> Member:
        identity = self._identity
        tags = {ROLE_TAG: CLIENT_ROLE, "dc": identity.datacenter, "id": identity.id, "build": VERSION, "replica": "1"}
        return Member(identity.name, identity.address, 0, tags, MemberStatus.ALIVE, 0)

    async def server_node(self) -> str:
        return (await self._servers.connection()).server.name

    def note_client(self, peer: str, headers: Mapping[str, str]) -> None:
        _HTTP_CLIENT.set(self._addresses_in(peer, headers))

    async def create_session(self, session: Session) -> str | None:
        response = await self.create_virtual_session(sessions_pb2.CreateSessionRequest(session=session_to_proto(session)), None)
        return None if response is None else response.id

    async def create_virtual_session(
        self, request: sessions_pb2.CreateSessionRequest, context: Any
    ) -> sessions_pb2.CreateSessionResponse | None:
        """Creates a session on the client's virtual node. Returns None if that node cannot hold it, so that the session needs a server's
        node."""
        response: sessions_pb2.CreateSessionResponse | None = None
        address, _ = self._addresses(context)
        try:
            response = await self._client.call(address, "create_session", request, request_id=request.header.request_id)
        except Unsupported as error:
            if (now := asyncio.get_running_loop().time()) - self._warned_at >= WARN_EVERY_S:
                self._warned_at = now
                log.warning("session cannot use a virtual node, and will be invalidated if its server fails", extra={"reason": str(error)})
        return response

    async def RegisterService(self, request: agent_pb2.RegisterServiceRequest, context: Any) -> Any:
        return await self._forward("register_service", request, context)

    async def DeregisterService(self, request: agent_pb2.DeregisterServiceRequest, context: Any) -> Any:
        with warning_if_unknown("service", request.service_id):
            return await self._forward("deregister_service", request, context)

    async def RegisterCheck(self, request: agent_pb2.RegisterCheckRequest, context: Any) -> Any:
        if not request.check.service_id:
            raise Unsupported(f"a check requires a ServiceID, because {NO_AGENT}")
        return await self._forward("register_check", request, context)

    async def DeregisterCheck(self, request: agent_pb2.DeregisterCheckRequest, context: Any) -> Any:
        with warning_if_unknown("check", request.check_id):
            return await self._forward("deregister_check", request, context)

    async def SetMaintenance(self, request: agent_pb2.SetMaintenanceRequest, context: Any) -> Any:
        if not request.service_id:
            raise Unsupported(NO_AGENT)
        return await self._forward("set_maintenance", request, context)

    async def UpdateTtl(self, request: agent_pb2.UpdateTtlRequest, context: Any) -> Any:
        return await self._forward("update_ttl", request, context)

    async def ListLocalServices(self, request: agent_pb2.ListLocalServicesRequest, context: Any) -> Any:
        return await self._forward("list_services", request, context)

    async def ListLocalChecks(self, request: agent_pb2.ListLocalChecksRequest, context: Any) -> Any:
        return await self._forward("list_checks", request, context)

    async def WaitForLocalService(self, request: agent_pb2.WaitForLocalServiceRequest, context: Any) -> Any:
        with suppress(Unavailable):
            return await self._forward("wait_for_service", request, context, requested_wait_s(request))
        # A call is retried only within the hold time, the time that a request waits for a leader. If its server fails later, this fetches
        # the current service from another one.
        return await self._forward("wait_for_service", agent_pb2.WaitForLocalServiceRequest(known=request.known), context)

    async def _forward(self, kind: str, request: Any, context: Any, wait_s: float = 0.0) -> Any:
        address, sender = self._addresses(context)
        if kind == "update_ttl":
            heartbeat = SendHeartbeatRequest(client_address=address, update_ttl=request, sender_address=sender)
            return (await self._outbox.send(heartbeat)).update_ttl
        return await self._client.call(address, kind, request, sender=sender, wait_s=wait_s)

    def _addresses_in(self, peer: str, headers: Mapping[str, str]) -> tuple[str, str]:
        """Returns the address that selects the virtual node and, if that is empty, the apparent address of the sender."""
        address = client_address(self._address_source, peer, headers)
        return address, "" if address else sender_address(peer, headers)

    def _addresses(self, context: Any) -> tuple[str, str]:
        """Returns the addresses of the current request. Also notes the peer of a gRPC call, for the audit log."""
        if context is None or getattr(context, "is_in_process", False):
            return _HTTP_CLIENT.get()
        CLIENT.set(peer_address(context))
        return self._addresses_in(CLIENT.get(), {key: str(value) for key, value in context.invocation_metadata() or ()})


def with_virtual_sessions(handlers: Handlers, replica: ReplicaAgent, datacenter: str) -> Handlers:
    """Creates sessions that name no node on the client's virtual node. Other requests, including invalid ones, are still forwarded."""
    handler = handlers.methods[CREATE_SESSION]
    forward = behaviour_of(handler)

    async def create(data: bytes, context: Any) -> Any:
        if (request := _without_node(data, datacenter)) is not None:
            take_token(context)
            try:
                if (response := await replica.create_virtual_session(request, context)) is not None:
                    return response.SerializeToString()
            except RostraError as error:
                await refuse(CREATE_SESSION, error, context)
        return await forward(data, context)

    return Handlers({**handlers.methods, CREATE_SESSION: with_behaviour(handler, create, None)})


def _without_node(data: bytes, datacenter: str) -> CreateSessionRequest | None:
    """Returns the decoded request if it is for this datacenter, and its session neither names a node nor owns one. Otherwise returns
    None."""
    if not isinstance(data, bytes) or len(data) > SMALL_REQUEST_BYTES:  # a catalog in this process takes decoded requests
        return None
    try:
        request = CreateSessionRequest.FromString(data)
    except DecodeError:
        return None
    is_local = request.header.datacenter.lower() in ("", datacenter.lower())
    return request if is_local and not request.session.node and not request.session.owns_node else None

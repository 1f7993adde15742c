"""Serves the operator methods of ConsensusService to callers with a token, at the server port.

Client agents of version 0.2 use them to list servers, remove a server and transfer leadership.
"""

from typing import Any

from grpc import aio

from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.hold_time import HOLD_S
from rostra.errors import PermissionDenied
from rostra.v1 import catalog_pb2, catalog_pb2_grpc, consensus_pb2, consensus_pb2_grpc


class OperatorsByCatalog(consensus_pb2_grpc.ConsensusServiceServicer):
    """Forwards each call to the catalog behind ``channel``, which checks the token, writes the audit log and performs the operation."""

    def __init__(self, channel: aio.Channel) -> None:
        self._catalog = catalog_pb2_grpc.CatalogServiceStub(channel)

    async def GetConfiguration(
        self, request: consensus_pb2.GetConfigurationRequest, context: Any
    ) -> consensus_pb2.GetConfigurationResponse:
        forwarded = catalog_pb2.GetServersRequest(from_leader=request.from_leader)
        response: catalog_pb2.GetServersResponse = await response_of(self._catalog.GetServers(forwarded, timeout=_remaining_s(context)))
        return response.servers

    async def ChangeMember(self, request: consensus_pb2.ChangeMemberRequest, context: Any) -> consensus_pb2.ChangeMemberResponse:
        if request.action != consensus_pb2.MEMBER_CHANGE_ACTION_REMOVE or request.only_at_index:  # a new member would get all secrets
            raise PermissionDenied("Permission denied: a token can only remove a member, without only_at_index")
        forwarded = catalog_pb2.RemoveServerRequest(id=request.member.id)
        response = await response_of(self._catalog.RemoveServer(forwarded, timeout=_remaining_s(context)))
        return consensus_pb2.ChangeMemberResponse(index=response.index)

    async def TransferLeadership(
        self, request: consensus_pb2.TransferLeadershipRequest, context: Any
    ) -> consensus_pb2.TransferLeadershipResponse:
        forwarded = catalog_pb2.HandOverLeadershipRequest(node_id=request.node_id)
        response = await response_of(self._catalog.HandOverLeadership(forwarded, timeout=_remaining_s(context)))
        return consensus_pb2.TransferLeadershipResponse(leader=response.leader)


def _remaining_s(context: Any) -> float:
    remaining: float | None = context.time_remaining()
    return HOLD_S if remaining is None else remaining

"""Client of ``AgentlessService``. It carries the messages of AgentService unchanged; ``kind`` is the name of their field."""

from __future__ import annotations

import copy
from functools import cached_property
from typing import Any

from rostra.common.role_clients.calls import Repeat, ServerClient
from rostra.common.role_clients.heartbeat_queue import HeartbeatQueue
from rostra.v1 import agentless_pb2
from rostra.v1.agentless_pb2_grpc import AgentlessServiceStub
from rostra.v1.common_pb2 import ConnectedReplica


class AgentlessClient(ServerClient):
    """``address`` is that of the application, and selects the virtual node."""

    stub = AgentlessServiceStub

    @cached_property
    def _heartbeats(self) -> HeartbeatQueue:
        return HeartbeatQueue()

    async def call(self, address: str, kind: str, request: Any, *, request_id: bytes = b"", wait_s: float = 0.0, sender: str = "") -> Any:
        """Returns the response to the request. After a write, waits a moment until the views of this process show it."""
        fields = {"client_address": address, kind: request}
        if kind in agentless_pb2.GetVirtualNodeRequest.DESCRIPTOR.fields_by_name:
            return getattr(await self._call("GetVirtualNode", agentless_pb2.GetVirtualNodeRequest(**fields), wait_s=wait_s), kind)
        if kind == "update_ttl":
            async with self._heartbeats.turn():
                response = await self._call("SendHeartbeat", agentless_pb2.SendHeartbeatRequest(sender_address=sender, **fields))
        else:
            change = agentless_pb2.ChangeVirtualNodeRequest(**fields)
            response = await self._call("ChangeVirtualNode", change, Repeat.WITH_ID, request_id=request_id)
        if response.index:
            await self._servers.catch_up(response.index)
        return getattr(response, kind)

    async def report(self, replica: ConnectedReplica) -> None:
        await self._call("ReportReplica", agentless_pb2.ReportReplicaRequest(replica=replica))

    async def forward(self, method: str, request: Any, timeout_s: float) -> Any:
        """Sends a request that a follower has received to the leader."""
        return await self._call(method, copy.deepcopy(request), request_id=request.header.request_id, timeout_s=timeout_s)

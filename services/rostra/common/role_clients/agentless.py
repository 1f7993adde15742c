"""Client of ``AgentlessService``, which serves the agent API for applications that have no agent. The servers keep a virtual node for each
of them.

The service carries the messages of ``AgentService`` unchanged. ``kind`` is the name of the field that holds such a message.
"""

import asyncio
import copy
from functools import cached_property
from typing import Any

from rostra.common.role_clients.calls import RetryPolicy, ServerClient
from rostra.v1 import agentless_pb2
from rostra.v1.agentless_pb2_grpc import AgentlessServiceStub


class AgentlessClient(ServerClient):
    """Reads and changes virtual nodes. ``address`` is the application's address, and selects its virtual node."""

    stub = AgentlessServiceStub

    @cached_property
    def changes(self) -> dict[int, float]:
        """The start time of each pending change, oldest first. A TTL may already be running while its application still waits for the
        response."""
        return {}

    async def call(self, address: str, kind: str, request: Any, *, sender: str = "", request_id: bytes = b"", wait_s: float = 0.0) -> Any:
        """Returns the response to the request. After a write, waits briefly until this process's views reflect it. ``sender`` is
        the apparent address of a client of the shared node."""
        fields = {"client_address": address, kind: request}
        if kind in agentless_pb2.GetVirtualNodeRequest.DESCRIPTOR.fields_by_name:
            return getattr(await self._call("GetVirtualNode", agentless_pb2.GetVirtualNodeRequest(**fields), wait_s=wait_s), kind)
        change = agentless_pb2.ChangeVirtualNodeRequest(sender_address=sender, **fields)
        self.changes[id(change)] = asyncio.get_running_loop().time()
        try:
            response = await self._call("ChangeVirtualNode", change, RetryPolicy.WITH_ID, request_id=request_id)
        finally:
            del self.changes[id(change)]
        return getattr(await self._wait_until_visible(response), kind)

    async def send_heartbeat(self, request: agentless_pb2.SendHeartbeatRequest) -> agentless_pb2.SendHeartbeatResponse:
        response: agentless_pb2.SendHeartbeatResponse = await self._wait_until_visible(await self._call("SendHeartbeat", request))
        return response

    async def report(self, request: agentless_pb2.ReportReplicaRequest) -> Any:
        return await self._call("ReportReplica", request)

    async def forward(self, method: str, request: Any, timeout_s: float) -> Any:
        """Forwards a request that a follower has received to the leader."""
        return await self._call(method, copy.deepcopy(request), request_id=request.header.request_id, timeout_s=timeout_s)

    async def _wait_until_visible(self, response: Any) -> Any:
        if response.index:
            await self._servers.catch_up(response.index)
        return response

"""Client of ``ConsoleService``, which gives the web console the current problems, their start times and recent changes. Takes and returns
protobuf messages, because the responses are only displayed."""

from typing import Any

from google.protobuf.message import Message

from rostra.common.role_clients.calls import ServerClient
from rostra.common.role_clients.catalog import DEFAULT, ReadOptions, blocking_s, options_to_proto
from rostra.v1 import console_pb2
from rostra.v1.console_pb2_grpc import ConsoleServiceStub


class ConsoleClient(ServerClient):
    """Reads the console's data. The client fills in the ``header`` and ``read`` fields of each request."""

    stub = ConsoleServiceStub

    async def get_overview(self, options: ReadOptions = DEFAULT, *, separate_maintenance: bool = False) -> console_pb2.GetOverviewResponse:
        """Returns the current problems, worst first, and the latest changes."""
        request = console_pb2.GetOverviewRequest(separate_maintenance=separate_maintenance)
        return await self._read("GetOverview", request, options, console_pb2.GetOverviewResponse)

    async def list_service_health(
        self, request: console_pb2.ListServiceHealthRequest, options: ReadOptions = DEFAULT
    ) -> console_pb2.ListServiceHealthResponse:
        """Returns the services with the number of their instances in each state."""
        return await self._read("ListServiceHealth", request, options, console_pb2.ListServiceHealthResponse)

    async def list_node_health(
        self, request: console_pb2.ListNodeHealthRequest, options: ReadOptions = DEFAULT
    ) -> console_pb2.ListNodeHealthResponse:
        """Returns the nodes with their state."""
        return await self._read("ListNodeHealth", request, options, console_pb2.ListNodeHealthResponse)

    async def list_instances(
        self, request: console_pb2.ListInstancesRequest, options: ReadOptions = DEFAULT
    ) -> console_pb2.ListInstancesResponse:
        """Returns the instances of a service or of a node, with their checks."""
        return await self._read("ListInstances", request, options, console_pb2.ListInstancesResponse)

    async def list_changes(
        self, request: console_pb2.ListChangesRequest, options: ReadOptions = DEFAULT
    ) -> console_pb2.ListChangesResponse:
        """Returns the latest changes, the newest first."""
        return await self._read("ListChanges", request, options, console_pb2.ListChangesResponse)

    async def get_service_history(
        self, request: console_pb2.GetServiceHistoryRequest, options: ReadOptions = DEFAULT
    ) -> console_pb2.GetServiceHistoryResponse:
        """Returns how many instances of a service were in each state over time."""
        return await self._read("GetServiceHistory", request, options, console_pb2.GetServiceHistoryResponse)

    async def get_node_impact(
        self, node: str, options: ReadOptions = DEFAULT, *, service: str = "", service_id: str = ""
    ) -> console_pb2.GetNodeImpactResponse:
        """Returns how many usable instances each affected service would have left without the node, or without some of its instances."""
        request = console_pb2.GetNodeImpactRequest(node=node, service=service, id=service_id)
        return await self._read("GetNodeImpact", request, options, console_pb2.GetNodeImpactResponse)

    async def count_unrun_checks(self, options: ReadOptions = DEFAULT) -> console_pb2.CountUnrunChecksResponse:
        """Returns the number of checks that no agent runs, and the first of those checks."""
        return await self._read("CountUnrunChecks", console_pb2.CountUnrunChecksRequest(), options, console_pb2.CountUnrunChecksResponse)

    async def list_locks(self, request: console_pb2.ListLocksRequest, options: ReadOptions = DEFAULT) -> console_pb2.ListLocksResponse:
        """Returns the locked keys with the sessions that hold them."""
        return await self._read("ListLocks", request, options, console_pb2.ListLocksResponse)

    async def find(
        self, query: str, limit: int = 0, options: ReadOptions = DEFAULT, *, separate_maintenance: bool = False
    ) -> console_pb2.FindResponse:
        """Returns the best matches for a text among services, nodes, addresses, tags and keys."""
        request = console_pb2.FindRequest(query=query, limit=limit, separate_maintenance=separate_maintenance)
        return await self._read("Find", request, options, console_pb2.FindResponse)

    async def _read[Response: Message](self, method: str, request: Any, options: ReadOptions, _kind: type[Response]) -> Response:
        request.read.CopyFrom(options_to_proto(options))
        response: Response = await self._call(method, request, wait_s=blocking_s(options))
        return response

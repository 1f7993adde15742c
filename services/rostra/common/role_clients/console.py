"""Client of ``ConsoleService``: what is wrong, since when, and what changed. Takes and returns the messages of the contract, because the
answers are only shown."""

from __future__ import annotations

from typing import Any, TypeVar

from google.protobuf.message import Message
from grpc import aio

from rostra.common.role_clients.calls import TIMEOUT_S, answer_of, request_header
from rostra.common.role_clients.catalog import DEFAULT, ReadOptions, longest_s, options_to_proto
from rostra.v1 import console_pb2
from rostra.v1.console_pb2_grpc import ConsoleServiceStub

Request = TypeVar("Request", bound=Message)


class ConsoleClient:
    """Calls one catalog, for its own datacenter or the named one. The client sets ``header`` and ``read`` of the requests. Methods raise
    ``rostra.errors``."""

    def __init__(self, channel: aio.Channel, datacenter: str = "") -> None:
        self._stub: Any = ConsoleServiceStub(channel)
        self._datacenter = datacenter

    async def get_overview(self, options: ReadOptions = DEFAULT, timeout_s: float = TIMEOUT_S) -> console_pb2.GetOverviewResponse:
        """What is wrong now, the worst first, and the latest changes."""
        answer: console_pb2.GetOverviewResponse = await self._ask(
            self._stub.GetOverview, console_pb2.GetOverviewRequest(), options, timeout_s
        )
        return answer

    async def list_service_health(
        self, request: console_pb2.ListServiceHealthRequest, options: ReadOptions = DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> console_pb2.ListServiceHealthResponse:
        """The services with the number of their instances in each state."""
        answer: console_pb2.ListServiceHealthResponse = await self._ask(self._stub.ListServiceHealth, request, options, timeout_s)
        return answer

    async def list_node_health(
        self, request: console_pb2.ListNodeHealthRequest, options: ReadOptions = DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> console_pb2.ListNodeHealthResponse:
        """The nodes with their state."""
        answer: console_pb2.ListNodeHealthResponse = await self._ask(self._stub.ListNodeHealth, request, options, timeout_s)
        return answer

    async def list_instances(
        self, request: console_pb2.ListInstancesRequest, options: ReadOptions = DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> console_pb2.ListInstancesResponse:
        """The instances of a service or of a node, with their checks."""
        answer: console_pb2.ListInstancesResponse = await self._ask(self._stub.ListInstances, request, options, timeout_s)
        return answer

    async def list_changes(
        self, request: console_pb2.ListChangesRequest, options: ReadOptions = DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> console_pb2.ListChangesResponse:
        """The latest changes, the newest first."""
        answer: console_pb2.ListChangesResponse = await self._ask(self._stub.ListChanges, request, options, timeout_s)
        return answer

    async def get_service_history(
        self, request: console_pb2.GetServiceHistoryRequest, options: ReadOptions = DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> console_pb2.GetServiceHistoryResponse:
        """How many instances of a service were in each state over time."""
        answer: console_pb2.GetServiceHistoryResponse = await self._ask(self._stub.GetServiceHistory, request, options, timeout_s)
        return answer

    async def get_node_impact(
        self, node: str, options: ReadOptions = DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> console_pb2.GetNodeImpactResponse:
        """Which services would have how many usable instances left without the node."""
        request = console_pb2.GetNodeImpactRequest(node=node)
        answer: console_pb2.GetNodeImpactResponse = await self._ask(self._stub.GetNodeImpact, request, options, timeout_s)
        return answer

    async def list_locks(
        self, request: console_pb2.ListLocksRequest, options: ReadOptions = DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> console_pb2.ListLocksResponse:
        """The locked keys with the sessions that hold them."""
        answer: console_pb2.ListLocksResponse = await self._ask(self._stub.ListLocks, request, options, timeout_s)
        return answer

    async def find(
        self, query: str, limit: int = 0, options: ReadOptions = DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> console_pb2.FindResponse:
        """The best matches for a text among services, nodes, addresses, tags and keys."""
        request = console_pb2.FindRequest(query=query, limit=limit)
        answer: console_pb2.FindResponse = await self._ask(self._stub.Find, request, options, timeout_s)
        return answer

    async def _ask(self, method: Any, request: Request, options: ReadOptions, timeout_s: float) -> Any:
        complete: Any = type(request)()  # the caller may send its request again
        complete.CopyFrom(request)
        complete.header.CopyFrom(request_header(self._datacenter, timeout_s))
        complete.read.CopyFrom(options_to_proto(options))
        return await answer_of(method(complete, timeout=longest_s(options, timeout_s)))

"""``ConsoleService`` with responses that a test sets, behind the real client."""

import asyncio
from collections.abc import Sequence
from typing import Any

from rostra.common.role_clients.console import ConsoleClient
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import NoPath, RostraError
from rostra.v1 import console_pb2 as console
from rostra.v1 import dns_pb2
from rostra.v1.console_pb2_grpc import ConsoleServiceServicer, add_ConsoleServiceServicer_to_server


class SmallConsole(ConsoleServiceServicer):
    """Answers each method with the last message of its type that ``show`` was given. A request with a wait_index waits for a later one."""

    def __init__(self) -> None:
        self.asked: list[Any] = []
        self.tokens: list[str] = []
        self.waiting = 0
        self.failure: RostraError | None = None
        self._responses: dict[type, Any] = {}
        self._changed = asyncio.Event()
        handlers = Handlers()
        handlers.add(add_ConsoleServiceServicer_to_server, self)
        self._channel = InProcessChannel(handlers, verify=True)

    def show(self, response: Any) -> None:
        """Replaces the response of one method."""
        self._responses[type(response)] = response
        self._changed.set()
        self._changed = asyncio.Event()

    def of(self, datacenter: str) -> ConsoleClient:
        if datacenter not in ("", "dc2"):
            raise NoPath
        if self.failure is not None:
            raise self.failure
        return ConsoleClient(self._channel, datacenter)

    async def _answer(self, request: Any, kind: type) -> Any:
        self.asked.append(request)
        self.tokens.append(TOKEN.get())
        self.waiting += 1
        try:
            async with asyncio.timeout(request.read.wait_ms / 1000 if request.read.wait_index else 0):
                while index_of(self._responses.get(kind, kind())) <= request.read.wait_index:
                    await self._changed.wait()
        except TimeoutError:
            pass
        finally:
            self.waiting -= 1
        return self._responses.get(kind, kind())

    async def GetOverview(self, request: Any, context: Any) -> Any:
        return await self._answer(request, console.GetOverviewResponse)

    async def ListServiceHealth(self, request: Any, context: Any) -> Any:
        return await self._answer(request, console.ListServiceHealthResponse)

    async def ListNodeHealth(self, request: Any, context: Any) -> Any:
        return await self._answer(request, console.ListNodeHealthResponse)

    async def ListInstances(self, request: Any, context: Any) -> Any:
        return await self._answer(request, console.ListInstancesResponse)

    async def ListChanges(self, request: Any, context: Any) -> Any:
        return await self._answer(request, console.ListChangesResponse)

    async def GetServiceHistory(self, request: Any, context: Any) -> Any:
        return await self._answer(request, console.GetServiceHistoryResponse)

    async def CountUnrunChecks(self, request: Any, context: Any) -> Any:
        return console.CountUnrunChecksResponse()

    async def GetNodeImpact(self, request: Any, context: Any) -> Any:
        return await self._answer(request, console.GetNodeImpactResponse)

    async def ListLocks(self, request: Any, context: Any) -> Any:
        return await self._answer(request, console.ListLocksResponse)

    async def Find(self, request: Any, context: Any) -> Any:
        return await self._answer(request, console.FindResponse)


def index_of(response: Any) -> int:
    meta = response.summary.meta if hasattr(response, "summary") else response.meta
    return int(meta.index)


class SmallExplanations:
    """What the dns role says about the instances in ``explained``, by node and service ID."""

    def __init__(self) -> None:
        self.explained: dict[tuple[str, str], dns_pb2.Explanation] = {}
        self.failure: RostraError | None = None

    async def explain(self, service: str, instances: Sequence[tuple[str, str]], *, datacenter: str) -> dns_pb2.ExplainResponse:
        if self.failure is not None:
            raise self.failure
        found = [self.explained[each] for each in instances if each in self.explained]
        return dns_pb2.ExplainResponse(
            explanations=found, name=f"{service}.service{datacenter and f'.{datacenter}'}.consul", ttl_s=5, answered=2
        )

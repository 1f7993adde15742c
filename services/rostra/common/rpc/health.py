"""The standard gRPC health service, ``grpc.health.v1``: its handlers for a listener, and client helpers
(https://github.com/grpc/grpc/blob/master/doc/health-checking.md)."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Any, Final

import grpc
from grpc import aio

from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.status import NO_RESPONSE
from rostra.errors import NotFound
from rostra.standard.health_pb2 import HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse

SERVICE: Final = "grpc.health.v1.Health"
POLL_S: Final = 0.25
HANDSHAKE_S: Final = 0.5

type Readiness = Mapping[str, Callable[[], bool | Awaitable[bool]]]
"""Maps each full service name to a function that returns whether its role is ready. The function is asynchronous if the role is in another
process. The empty name stands for the whole process, which is serving by default."""


async def is_only_busy(error: str, connect: Callable[[str], aio.Channel], *addresses: str) -> bool:
    """Whether a call timed out only because a process is busy: every process on its path still accepts a new connection.

    gRPC's own threads perform the handshake, so it does not wait behind requests. It does fail at a firewall or a frozen process.
    """
    if NO_RESPONSE not in error:
        return False
    for address in addresses:
        async with connect(address) as channel:
            channel.get_state(try_to_connect=True)
            await asyncio.sleep(HANDSHAKE_S)
            if channel.get_state() is not grpc.ChannelConnectivity.READY:
                return False
    return True


async def is_serving(channel: aio.Channel, service: str = "", timeout_s: float | None = None) -> bool:
    """Whether a server reports that a service is serving, or for an empty name the server itself. Raises ``AioRpcError`` if the call
    fails."""
    check: Any = channel.unary_unary(
        f"/{SERVICE}/Check", request_serializer=HealthCheckRequest.SerializeToString, response_deserializer=HealthCheckResponse.FromString
    )
    response = await check(HealthCheckRequest(service=service), timeout=timeout_s)
    return response is not None and response.status == HealthCheckResponse.SERVING  # None: gRPC could not decode it


def only_while(condition: Callable[[], bool], readiness: Readiness) -> Readiness:
    """Returns a readiness in which neither the process nor any service serves while ``condition`` is false."""

    def gated(is_ready: Callable[[], bool | Awaitable[bool]]) -> Callable[[], bool | Awaitable[bool]]:
        return lambda: condition() and is_ready()

    return {"": condition, **{service: gated(is_ready) for service, is_ready in readiness.items()}}


def health_handlers(readiness: Readiness) -> Handlers:
    """Returns the handlers of the methods ``Check``, ``List`` and ``Watch``."""
    servicer, handlers = _Servicer(readiness), Handlers()
    codec = HealthCheckRequest.FromString, HealthCheckResponse.SerializeToString
    methods: dict[str, grpc.RpcMethodHandler[Any, Any]] = {
        "Check": grpc.unary_unary_rpc_method_handler(servicer.check, *codec),
        "List": grpc.unary_unary_rpc_method_handler(servicer.list, HealthListRequest.FromString, HealthListResponse.SerializeToString),
        "Watch": grpc.unary_stream_rpc_method_handler(servicer.watch, *codec),
    }
    handlers.add_registered_method_handlers(SERVICE, methods)
    return handlers


class _Servicer:
    def __init__(self, readiness: Readiness) -> None:
        self._readiness = readiness

    async def check(self, request: HealthCheckRequest, context: Any) -> HealthCheckResponse:
        if request.service and request.service not in self._readiness:
            raise NotFound(f"service {request.service} is not served here")
        return HealthCheckResponse(status=await self._status(request.service))

    async def list(self, request: HealthListRequest, context: Any) -> HealthListResponse:
        names = ("", *self._readiness)
        statuses = await asyncio.gather(*map(self._status, names))
        return HealthListResponse(statuses={name: HealthCheckResponse(status=status) for name, status in zip(names, statuses, strict=True)})

    async def watch(self, request: HealthCheckRequest, context: Any) -> AsyncIterator[HealthCheckResponse]:
        last = None
        while True:
            status = await self._status(request.service)
            if status != last:
                last = status
                yield HealthCheckResponse(status=status)
            await asyncio.sleep(POLL_S)

    async def _status(self, service: str) -> HealthCheckResponse.ServingStatus.ValueType:
        ready = self._readiness.get(service)
        if ready is None:
            return HealthCheckResponse.SERVICE_UNKNOWN if service else HealthCheckResponse.SERVING
        response = ready()
        is_ready = response if isinstance(response, bool) else await response
        return HealthCheckResponse.SERVING if is_ready else HealthCheckResponse.NOT_SERVING

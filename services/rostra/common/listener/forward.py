"""Proxies gRPC methods to roles in other processes by forwarding their bytes. A node's public listener thus offers every method, even if
its roles run in separate processes."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from typing import Any, Final

import grpc
from grpc import aio

from rostra.common.loop.stream_tasks import write_all
from rostra.common.rpc.caller import CLIENT, client_addresses, take_token
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import Readiness, is_serving
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.long_calls import forwarded_wait_s
from rostra.common.rpc.status import end_call
from rostra.v1 import (
    acl_pb2,
    acl_replication_pb2,
    agent_pb2,
    agentless_pb2,
    catalog_pb2,
    catalog_stream_pb2,
    console_pb2,
    event_pb2,
    gossip_pb2,
    keys_pb2,
    link_pb2,
    maintenance_pb2,
    queries_pb2,
    registration_pb2,
    secrets_pb2,
    sessions_pb2,
    snapshot_pb2,
)

HEALTH_TIMEOUT_S: Final = 1.0
SLOW_METHODS: Final = frozenset(
    f"/rostra.v1.{service}/{method}"
    for service, methods in {
        "AgentService": ("WaitForLocalService", "Join", "Leave", "Reload", "SetToken"),
        "LinkService": ("AddLink",),
        "MaintenanceService": ("OrderMaintenance",),
        "SecretsService": ("ChangeGossipKey",),
    }.items()
    for method in methods
)
"""The unary methods that can take longer than a write, and end on their own. They get up to ``SLOW_S`` more."""
SLOW_S: Final = 3600.0
CONTRACTS: Final = (
    acl_pb2, acl_replication_pb2, agent_pb2, catalog_pb2, catalog_stream_pb2, console_pb2, event_pb2, gossip_pb2, keys_pb2, queries_pb2,
    maintenance_pb2, registration_pb2, secrets_pb2, sessions_pb2, snapshot_pb2, agentless_pb2, link_pb2,
)  # fmt: skip
"""The protobuf modules with the services that a process may forward."""
SERVICES: Final = {name: service for contract in CONTRACTS for name, service in contract.DESCRIPTOR.services_by_name.items()}


def forward(services: Iterable[str], channel: aio.Channel, limit_s: float = HOLD_S) -> Handlers:
    """Returns handlers that forward these services of ``rostra.v1``, unchanged, to the process behind ``channel``.

    ``limit_s`` is the timeout of a unary call that arrives without one. The wait time of a blocking read is added to it.
    """
    handlers = Handlers()
    for service in services:
        descriptor = SERVICES[service]
        for method in descriptor.methods:
            path = f"/{descriptor.full_name}/{method.name}"
            handlers.methods[path] = _forwarder(path, channel, method.client_streaming, method.server_streaming, limit_s)
    return handlers


def readiness(services: Iterable[str], channel: aio.Channel) -> Readiness:
    """Returns a function for each service, which checks whether it is ready in the process behind ``channel``."""

    def readiness_check(service: str) -> Callable[[], Awaitable[bool]]:
        async def is_ready() -> bool:
            try:
                return await is_serving(channel, service, HEALTH_TIMEOUT_S)
            except aio.AioRpcError:
                return False

        return is_ready

    return {f"rostra.v1.{service}": readiness_check(f"rostra.v1.{service}") for service in services}


def _forwarder(
    path: str, channel: aio.Channel, client_streaming: bool, server_streaming: bool, limit_s: float
) -> grpc.RpcMethodHandler[Any, Any]:
    # grpc.aio inspects whether a handler is a coroutine function, so each handler must be defined by ``async def``, not by a lambda.
    if not server_streaming:
        call: Any = channel.unary_unary(path)
        limit_s += SLOW_S if path in SLOW_METHODS else 0.0

        async def unary(request: bytes, context: Any) -> bytes:
            return await _unary(path, call, request, context, limit_s)

        return grpc.unary_unary_rpc_method_handler(unary)
    if not client_streaming:
        watch: Any = channel.unary_stream(path)

        async def stream(request: bytes, context: Any) -> AsyncGenerator[bytes]:
            _take_stream_caller(context)
            async with contextlib.aclosing(_relay_responses(watch(request), None, context)) as responses:
                async for response in responses:
                    yield response

        return grpc.unary_stream_rpc_method_handler(stream)
    exchange: Any = channel.stream_stream(path)

    async def bidirectional(requests: Any, context: Any) -> AsyncGenerator[bytes]:
        _take_stream_caller(context)
        async with contextlib.aclosing(_relay_responses(exchange(), requests, context)) as responses:
            async for response in responses:
                yield response

    return grpc.stream_stream_rpc_method_handler(bidirectional)


async def _unary(path: str, call: Any, request: bytes, context: Any, limit_s: float) -> bytes:
    remaining = context.time_remaining()
    # The forwarded call carries the token and the address of the original client.
    take_token(context)
    CLIENT.set(client_addresses()[0])  # otherwise this process would count as the caller
    try:
        response: bytes = await call(request, timeout=limit_s + forwarded_wait_s(path, request) if remaining is None else remaining)
    except aio.AioRpcError as error:
        await _pass_on(error, context)
    return response


def _take_stream_caller(context: Any) -> None:
    """Adopts the call's token, and its client address if an agent has named one. An agent's own stream must name no client, or it would be
    rate limited."""
    take_token(context)
    client, agent = client_addresses()
    if agent:
        CLIENT.set(client)


async def _relay_responses(call: Any, requests: Any, context: Any) -> AsyncGenerator[bytes]:
    pump = asyncio.ensure_future(write_all(requests, call)) if requests is not None else None
    try:
        async for response in call:
            yield response
    except aio.AioRpcError as error:
        await _pass_on(error, context)
    finally:
        if pump is not None:
            pump.cancel()
        call.cancel()


async def _pass_on(error: aio.AioRpcError, context: Any) -> None:
    """Fails the call with the forwarded error. ``end_call`` adds the standard error details, which errors from a batch, from an older
    server or from the channel itself lack."""
    await end_call(context, error.code(), error.details() or "", error.trailing_metadata() or ())
